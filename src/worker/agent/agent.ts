import type { SessionInfo } from '#proto'
import { ShoalError, type Timer, unavailable } from '../../common/index.js'
import type { Agent, AgentModules, AgentOptions } from '../contract.js'
import {
  ANNOUNCE_TIMEOUT_MS,
  BACKOFF_MAX_MS,
  BACKOFF_MIN_MS,
  overloadAllowanceMs,
  RECONNECT_SPREAD_MS,
  REGISTER_TIMEOUT_MS,
  rebalanceMs,
  STABLE_SESSION_MS,
} from '../options.js'
import { TaskSet } from '../tasks/index.js'
import { ManagerSelector } from './manager-selector.js'
import { MemberList } from './member-list.js'
import { Session, type SessionState } from './session.js'
import { StatusReporter } from './status-reporter.js'
import { type Check, checkDispatcher, type Dial, dialDispatcher } from './stream.js'

/** How long a leaving node tries to stop and remove its tasks, in ms. After that it leaves anyway. */
const LEAVE_MAX_MS = 60_000

/** Replacements for gRPC. */
interface Transport {
  readonly dial?: Dial
  readonly check?: Check
}

/**
 * The worker's side of the cluster. It keeps a session with some manager, runs the tasks that are assigned to this
 * node, and reports on them. Tasks never depend on a session: they continue from disk before the first one, and between
 * any two.
 */
export function createAgent(options: AgentOptions, modules: AgentModules & Transport): Agent {
  return new SessionAgent(options, modules)
}

class SessionAgent implements Agent {
  readonly #tasks: TaskSet
  readonly #reporter: StatusReporter
  readonly #memory: SessionState
  readonly #dial: Dial
  readonly #selector: ManagerSelector
  /** The manager of the current session. */
  #address: string | null = null
  /** The manager for the next session, if the current one was ended on purpose. */
  #target: string | null = null
  /** The preferred manager, if its last check failed. */
  #unavailable: string | null = null
  #session: Session | null = null
  #loop: Promise<void> | null = null
  #wait: AbortController | null = null
  #rebalanceTimer: Timer | null = null
  #isStopped = false
  #onRestartStored: (() => void) | null = null
  /** Whether the manager of the last session had accepted this node. */
  #wasRegistered = false

  constructor(
    options: AgentOptions,
    private readonly modules: AgentModules & Transport,
  ) {
    this.#memory = {
      instanceId: 1 + Math.floor(modules.rng.random() * 0xffff_fffe),
      sessionId: '',
      node: null,
      resyncMs: Number.NEGATIVE_INFINITY,
      members: new MemberList(),
      awaitsAssignments: false,
    }
    this.#reporter = new StatusReporter(modules.clock, () => this.#tasks.isStarting)
    this.#dial = modules.dial ?? dialDispatcher
    this.#selector = new ManagerSelector(options.nodeId, () => modules.managers())
    this.#tasks = new TaskSet(options, {
      clock: modules.clock,
      logger: modules.logger,
      executor: modules.executor,
      records: modules.records,
      onStatus: (taskId, status) => this.#reporter.enqueue(taskId, status),
    })
  }

  get connected(): boolean {
    return this.#session?.isRegistered ?? false
  }

  async start(): Promise<void> {
    await this.#tasks.start()
    this.#loop = this.#run()
  }

  async announceRestart(): Promise<void> {
    const { clock, logger } = this.modules
    logger.info('notifying the managers of the restart')
    this.#memory.isRestarting = true
    this.updateDescription()
    await new Promise<void>((resolve) => {
      const timeout = clock.after(ANNOUNCE_TIMEOUT_MS, () => {
        logger.warn("no manager has acknowledged the restart: this node's tasks may be replaced")
        resolve()
      })
      this.#onRestartStored = () => {
        timeout.cancel()
        resolve()
      }
    })
  }

  async stop(): Promise<void> {
    await this.#disconnect()
    await this.#tasks.stop()
  }

  async leave(): Promise<void> {
    await this.#disconnect()
    const { clock, logger } = this.modules
    const giveUp = new AbortController()
    const late = clock.sleep(LEAVE_MAX_MS, giveUp.signal).then(
      () => logger.warn('timed out removing tasks before leaving the swarm', { waitedMs: LEAVE_MAX_MS }),
      () => {},
    )
    await Promise.race([this.#tasks.removeAll(), late])
    giveUp.abort(unavailable('left', 'the node has left'))
    await this.#tasks.stop()
    await this.#tasks.forget()
    await this.modules.executor.volumes?.leave()
  }

  updateDescription(): void {
    this.#session?.updateDescription()
  }

  reconnect(): void {
    this.#target ??= this.#address
    this.#wait?.abort()
    this.#session?.close()
  }

  async #disconnect(): Promise<void> {
    this.#isStopped = true
    this.reconnect()
    await this.#loop
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.modules
    let backoffMs = BACKOFF_MIN_MS
    while (!this.#isStopped) {
      if (this.modules.throttle) await this.modules.throttle()
      const address = this.#target ?? this.#selector.next()
      this.#target = null
      const startedMs = clock.monotonic()
      if (address !== null) {
        try {
          await this.#runSession(address)
          logger.info('the session ended', { manager: address })
          if (!this.#wasRegistered && this.#target === null) this.modules.onFailure?.(address)
        } catch (caught) {
          const error = ShoalError.from(caught)
          if (error.code === 'nodeRemoved') {
            logger.warn('this node was removed from the cluster', { manager: address })
            this.modules.onRemoved()
            return
          }
          logger.warn('manager session failed', { manager: address, code: error.code, error: error.message })
          this.modules.onFailure?.(address)
        }
      }
      if (this.#isStopped) return
      const elapsedMs = clock.monotonic() - startedMs
      if (this.#wasRegistered && elapsedMs >= STABLE_SESSION_MS) {
        backoffMs = BACKOFF_MIN_MS
        this.#selector.forgetFailures(this.#unavailable)
      }
      if (this.#target !== null) backoffMs = BACKOFF_MIN_MS
      else if (address !== null) this.#selector.noteFailure(address)
      // The other agents of a manager have probably lost their sessions at the same moment.
      const isLost = this.#wasRegistered && this.#target === null
      const spreadMs = isLost ? Math.min(BACKOFF_MAX_MS, this.#memory.members.size * RECONNECT_SPREAD_MS) : 0
      // The backoff counts from the start of the attempt, so that a timeout is not followed by a long wait.
      await this.#backOff(Math.max(BACKOFF_MIN_MS, backoffMs - elapsedMs), spreadMs)
      backoffMs = Math.min(BACKOFF_MAX_MS + overloadAllowanceMs(this.#clusterSize()), backoffMs * 2)
    }
  }

  #clusterSize(): number {
    return this.#memory.members.size || (this.modules.lastClusterSize?.() ?? 0)
  }

  /** Resolves when the session has ended normally. */
  async #runSession(address: string): Promise<void> {
    this.#wasRegistered = false
    const { modules } = this
    const session = new Session(this.#dial(address, modules.identity()), {
      clock: modules.clock,
      logger: modules.logger,
      executor: modules.executor,
      tasks: this.#tasks,
      reporter: this.#reporter,
      memory: this.#memory,
      registerTimeoutMs: REGISTER_TIMEOUT_MS + overloadAllowanceMs(this.#clusterSize()),
      onInfo: (info) => this.#onInfo(info),
      ...(modules.endpoints && { endpoints: modules.endpoints }),
    })
    this.#session = session
    this.#address = address
    this.#unavailable = null
    const ended = new AbortController()
    this.#rebalanceLater(session, ended.signal)
    try {
      if (this.#isStopped) session.close()
      await session.run()
    } finally {
      this.#wasRegistered = session.isRegistered
      this.#session = null
      this.#address = null
      ended.abort()
      this.#rebalanceTimer?.cancel()
    }
  }

  /** Moves the session to the preferred manager once that is available. `signal` fires when the session ends. */
  #rebalanceLater(session: Session, signal: AbortSignal): void {
    const { clock, rng } = this.modules
    if (signal.aborted) return
    this.#rebalanceTimer = clock.after(rebalanceMs(this.#clusterSize()) * (0.5 + rng.random() / 2), () => {
      void this.#rebalance(session, signal).then(() => this.#rebalanceLater(session, signal))
    })
  }

  async #rebalance(session: Session, ended: AbortSignal): Promise<void> {
    const { logger, identity, check = checkDispatcher } = this.modules
    const { preferred } = this.#selector
    if (preferred === null || preferred === this.#address) return
    try {
      // A signal for each call, so that listeners do not accumulate during a long session.
      await check(preferred, identity(), AbortSignal.any([ended]))
    } catch (error) {
      logger.debug('the preferred manager is unavailable', { manager: preferred, error: String(error) })
      if (!ended.aborted) this.#unavailable = preferred
      return
    }
    if (ended.aborted) return
    this.#unavailable = null
    if (!session.isIdle) return
    logger.info('moving the session to the preferred manager', { manager: preferred })
    this.#target = preferred
    session.close()
  }

  #onInfo(info: SessionInfo): void {
    this.#selector.update(info)
    if (info.node?.description?.restartingInstanceId === this.#memory.instanceId) this.#onRestartStored?.()
    this.modules.onSession(info)
  }

  /** Waits from half of `ms` up to `ms` or `spreadMs`, whichever is longer. The jitter avoids a thundering herd. */
  async #backOff(ms: number, spreadMs: number): Promise<void> {
    const { clock, rng } = this.modules
    this.#wait = new AbortController()
    // `reconnect` or `stop` abort the wait; then this continues at once.
    await clock.sleep(ms / 2 + rng.random() * (Math.max(ms, spreadMs) - ms / 2), this.#wait.signal).catch(() => {})
    this.#wait = null
  }
}
