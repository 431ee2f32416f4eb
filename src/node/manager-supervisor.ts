import { join } from 'node:path'
import { type Clock, isOutOfSpace, type Rng, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { removeTree } from '../common/state-files.js'
import type { Manager, ManagerModules, ManagerOptions, NodeIdentity } from '../manager/index.js'
import { forgetRaftState } from '../raft/index.js'
import { type ClusterEvent, watchClusterEvents } from './cluster-events.js'
import { diskFullMessage, hasLogSpace } from './disk-space.js'

const DISK_POLL_INTERVAL_MS = 1000
/**
 * A restarted member may wait for its quorum for hours. After this time the caller goes on, and the start continues in
 * the background.
 */
const START_WAIT_MS = 3000

/** The manager's identity and addresses as they are now. */
export interface ManagerEndpoint {
  readonly identity: NodeIdentity
  readonly listenAddress: string
  readonly advertiseAddress: string
}

/** Where the manager keeps its state, and how fast its Raft clock ticks. */
export interface ManagerSupervisorOptions {
  /** <data-root>/swarm */
  readonly dir: string
  /** A tick of Raft, in ms. */
  readonly tickMs: number
}

/** The supervisor's dependencies and callbacks. */
export interface ManagerSupervisorModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly publish: (event: ClusterEvent) => void
  readonly createManager: (options: ManagerOptions, modules: ManagerModules) => Manager
  readonly sealNodeKey: ManagerModules['sealNodeKey']
  readonly secretDriver: NonNullable<ManagerModules['secretDriver']>
  readonly place: () => ManagerEndpoint
  /** Runs `fn` when no other operation of this node is under way. */
  readonly exclusive: (fn: () => Promise<void>) => Promise<void>
  /** The other managers have removed this one. Runs exclusively. */
  readonly onRemoved: () => Promise<void>
  /**
   * A manager was to be started again and has no log: when the daemon died, it had not joined yet, or it had been
   * removed. Runs exclusively.
   */
  readonly onWithoutLog: () => Promise<void>
}

/**
 * Starts, stops and restarts this node's manager.
 *
 *     empty ──start──> running ──the log cannot be written──> failed (until the daemon restarts)
 *       ^                 │  ^                      │ no space
 *       └──stop, remove───┘  └── space again ── waiting
 *
 * A failed write is final for a Raft member (docs/internals/raft.md, "Guarantees"): only reading the log again shows what it
 * holds. So if the disk was full, the manager is stopped, and recreated from disk once there is space. The agent and
 * its containers keep running.
 */
export class ManagerSupervisor {
  #manager: Manager | null = null
  /** The manager while it starts; it may still be waiting for other managers. */
  #starting: Manager | null = null
  /** Ends the publishing of cluster events. */
  #events: AbortController | null = null
  /** Ends the wait for space; null while no space is waited for. */
  #waiting: AbortController | null = null
  #failure = ''
  /** Of the last manager, which may have stopped. */
  #onDemoted: (() => void) | null = null

  constructor(
    private readonly options: ManagerSupervisorOptions,
    private readonly deps: ManagerSupervisorModules,
  ) {}

  /** The running manager. Null if this node is not a manager, or if its manager cannot run now. */
  get manager(): Manager | null {
    return this.#manager
  }

  /** Why this node's manager does not run; empty while it does, or when there is none. */
  get failure(): string {
    return this.#failure
  }

  /** Whether this node has a manager's state, running or not. */
  get hasManagerState(): boolean {
    return this.#manager !== null || this.#failure !== ''
  }

  /** `unlockKeys`: the keys that may have encrypted the data key on disk; empty if none has. */
  async start(bootstrap: ManagerOptions['bootstrap'], unlockKeys: readonly Uint8Array[]): Promise<void> {
    this.#clear()
    const keys: readonly (Uint8Array | null)[] = unlockKeys.length > 0 ? unlockKeys : [null]
    for (const [i, key] of keys.entries()) {
      try {
        await this.#start(bootstrap, key)
        return
      } catch (e) {
        if ((e as ShoalError).code === 'wrongUnlockKey' && i < keys.length - 1) continue
        if (bootstrap.kind === 'restart' && isWithoutLog(e))
          return this.#enqueue('failed to rejoin the Raft cluster', this.deps.onWithoutLog)
        if (bootstrap.kind !== 'restart' || !isOutOfSpace(e)) throw e
        await this.#waitForSpace(unlockKeys, e)
        return
      }
    }
  }

  async #start(bootstrap: ManagerOptions['bootstrap'], unlockKey: Uint8Array | null): Promise<void> {
    const { identity, listenAddress, advertiseAddress } = this.deps.place()
    const { clock, rng, logger, sealNodeKey, secretDriver } = this.deps
    const onDemoted = (listener: () => void): void => {
      this.#onDemoted = listener
    }
    const manager = this.deps.createManager(
      { ...this.options, identity, listenAddress, advertiseAddress, bootstrap, unlockKey },
      { clock, rng, logger: logger.child({ component: 'manager' }), sealNodeKey, secretDriver, onDemoted },
    )
    manager.onRemoved(() => {
      logger.warn('this manager was removed from the raft cluster')
      // A member that was removed before it could vote has failed to start, and its state is of no more use.
      this.#enqueue('failed to stop removed manager', async () => {
        if (this.#manager === manager) await this.deps.onRemoved()
      })
    })
    manager.onFailed((e) => this.#enqueue('failed to stop manager after an error', () => this.#onFailed(manager, e)))
    this.#manager = manager
    const starting = manager.start()
    this.#publishEvents(manager, starting)
    this.#starting = bootstrap.kind === 'restart' ? null : manager
    try {
      if (bootstrap.kind !== 'restart') await starting
      else
        await Promise.race([
          starting,
          // The quorum may be missing for hours. It is enough that the log was read; only if that fails has the start
          // failed.
          clock.sleep(START_WAIT_MS),
        ])
    } catch (e) {
      if (this.#manager === manager) this.#manager = null
      throw ShoalError.from(e)
    } finally {
      this.#starting = null
    }
    starting.catch((e: unknown) => {
      if (this.#manager !== manager) return
      if (isWithoutLog(e)) {
        this.#manager = null
        this.#enqueue('failed to rejoin the Raft cluster', this.deps.onWithoutLog)
        return
      }
      this.#failure = (e as Error).message
      logger.error('manager failed to start', { error: String(e) })
    })
  }

  /** Ends a start that waits for other managers, so that a node can stop without them. */
  abortStart(): void {
    void this.#starting?.stop()
  }

  #enqueue(what: string, fn: () => Promise<void>): void {
    this.deps.exclusive(fn).catch((e: unknown) => this.deps.logger.error(what, { error: String(e) }))
  }

  /** Publishes cluster events once this member has caught up. Replayed log entries give none. */
  #publishEvents(manager: Manager, starting: Promise<void>): void {
    const ending = new AbortController()
    this.#events?.abort()
    this.#events = ending
    const { clock, logger, publish } = this.deps
    const follow = (): Promise<void> =>
      watchClusterEvents(manager.control, { clock, logger, publish }, ending.signal).catch((e: unknown) => {
        if (!ending.signal.aborted) logger.error('cluster event stream failed', { error: String(e) })
      })
    // Whoever started the manager reports that it did not start.
    void starting.then(follow, () => {})
  }

  async #onFailed(manager: Manager, error: ShoalError): Promise<void> {
    if (this.#manager !== manager) return
    const keys = manager.unlockKeys()
    await this.#stopManager()
    if (isOutOfSpace(error)) await this.#waitForSpace(keys, error)
    else {
      this.#failure = `${error.message}; repair the disk and restart shoald`
      this.deps.logger.error('this manager stopped until shoald is restarted', { error: error.message })
    }
  }

  async #waitForSpace(unlockKeys: readonly Uint8Array[], error: unknown): Promise<void> {
    const { dir } = this.options
    const waiting = new AbortController()
    this.#waiting = waiting
    this.#failure = await diskFullMessage(dir)
    this.deps.logger.error('disk is full: manager stopped and will restart once there is space', {
      dir,
      error: (error as Error).message,
    })
    void this.#restartWithSpace(unlockKeys, waiting).catch((e: unknown) => {
      if (waiting.signal.aborted) return
      this.#failure = (e as Error).message
      this.deps.logger.error('failed to restart manager', { error: String(e) })
    })
  }

  async #restartWithSpace(unlockKeys: readonly Uint8Array[], waiting: AbortController): Promise<void> {
    const { dir } = this.options
    do await this.deps.clock.sleep(DISK_POLL_INTERVAL_MS, waiting.signal)
    while (!(await hasLogSpace(dir)))
    await this.deps.exclusive(async () => {
      if (waiting.signal.aborted) return
      this.deps.logger.info('disk space is available: restarting manager', { dir })
      await this.start({ kind: 'restart' }, unlockKeys)
    })
  }

  setIdentity(identity: NodeIdentity): void {
    this.#manager?.setIdentity(identity)
  }

  async stop(): Promise<void> {
    this.#clear()
    await this.#stopManager()
  }

  /** Stops the manager for good, and removes its log, keys and history. */
  async remove({ isDemoted = false } = {}): Promise<void> {
    await this.stop()
    if (isDemoted) this.#onDemoted?.()
    this.#onDemoted = null
    await forgetRaftState(join(this.options.dir, 'raft'))
    await removeTree(this.options.dir, 'history')
  }

  #clear(): void {
    this.#waiting?.abort()
    this.#waiting = null
    this.#failure = ''
  }

  async #stopManager(): Promise<void> {
    const manager = this.#manager
    this.#manager = null
    this.#events?.abort()
    await manager?.stop()
  }
}

const isWithoutLog = (e: unknown): boolean => (e as ShoalError).code === 'noRaftState'
