import {
  AgentMessage,
  type Assignments,
  type ClusterMembers,
  ImageAnswer,
  type ImageQuery,
  type ManagerMessage,
  type NetworkUpdate,
  type Node,
  NodeDescription,
  type ReachCall,
  Register,
  type SessionInfo,
} from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import { unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { USAGE_INTERVAL_MS } from '../../common/rules/usage.js'
import type { Executor, NodeEndpoints } from '../contract.js'
import { DESCRIBE_INTERVAL_MS, REGISTER_TIMEOUT_MS, RESYNC_MS } from '../options.js'
import type { TaskSet } from '../tasks/index.js'
import { Heartbeat, type HeartbeatHooks } from './heartbeat.js'
import { joinParts } from './join-parts.js'
import { LogServer } from './log-server.js'
import type { MemberList } from './member-list.js'
import type { StatusReporter } from './status-reporter.js'
import { type AgentStream, noAnswer } from './stream.js'

/** What the next session needs to know about this one. */
export interface SessionState {
  /** Tells this agent apart from one on a clone of this host. */
  readonly instanceId: number
  sessionId: string
  node: Node | null
  /** When the complete network state was last requested again, in ms of the monotonic clock. */
  resyncMs: number
  readonly members: MemberList
  /** A session has failed before its full assignments arrived, and none has got them since. */
  awaitsAssignments: boolean
  isRestarting?: boolean
}

/** What a session needs from the agent. */
export interface SessionModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly executor: Executor
  readonly tasks: TaskSet
  readonly reporter: StatusReporter
  readonly memory: SessionState
  /** How long a manager whose host is reachable may take to answer the registration, in ms. */
  readonly registerTimeoutMs: number
  /** Called when the manager has accepted this node, and with each later SessionInfo. */
  readonly onInfo: (info: SessionInfo) => void
  readonly onSilent: HeartbeatHooks['onSilent']
  readonly endpoints?: NodeEndpoints
}

/**
 * One session with one manager, from registration to its end. Messages are handled one after another, so a network
 * update is applied before later assignments start anything. Rejects with the reason if the stream breaks.
 */
export class AgentSession {
  #assignmentVersion = -1
  readonly #networkVersions = new Map<string, number>()
  #lastDescription: Uint8Array | null = null
  readonly #heartbeat: Heartbeat
  #registerTimer: Timer | null = null
  #hasAssignments = false
  readonly #timers: Timer[] = []
  readonly #logs: LogServer
  #isRegistered = false
  #isOpen = true
  #end: Error | null = null

  constructor(
    private readonly stream: AgentStream,
    private readonly modules: SessionModules,
  ) {
    this.#logs = new LogServer(
      stream,
      (taskId) => modules.tasks.controller(taskId),
      (examination) => modules.executor.examineNetworks(examination),
    )
    this.#heartbeat = new Heartbeat(modules.clock, {
      send: (ms) => this.#sendHeartbeat(ms),
      onSilent: modules.onSilent,
    })
  }

  get isRegistered(): boolean {
    return this.#isRegistered
  }

  get extraPingTimeoutMs(): number {
    return this.#heartbeat.extraPingTimeoutMs
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  /** Whether the manager has failed to answer a heartbeat in time, and has sent nothing since. */
  get isSilent(): boolean {
    return this.#heartbeat.isSilent
  }

  /** Whether the session can be moved to another manager without interrupting a log stream or a status report. */
  get isIdle(): boolean {
    return this.#isRegistered && !this.#logs.hasSubscriptions && this.modules.reporter.pending === 0
  }

  async run(): Promise<void> {
    const { clock, reporter, executor } = this.modules
    const unsubscribe = executor.volumes?.onReportChange(() => void this.#register(false))
    const stopDescribing = executor.onDescriptionChange?.(() => void this.#register(false))
    try {
      await this.#register(true)
      this.#restartRegisterTimer()
      this.#timers.push(
        clock.after(REGISTER_TIMEOUT_MS, () => {
          if (this.stream.isConnecting?.()) this.#fail(noAnswer(REGISTER_TIMEOUT_MS))
        }),
        clock.every(DESCRIBE_INTERVAL_MS, () => void this.#register(false)),
        clock.every(USAGE_INTERVAL_MS, () => void this.#reportUsage()),
      )
      void this.#reportUsage()
      for await (const message of joinParts(this.#heartbeat.watch(this.stream.messages))) {
        if (this.#end !== null) break
        await this.#handle(message)
      }
      if (this.#end !== null) throw this.#end
    } catch (error) {
      if (this.#isRegistered && !this.#hasAssignments) this.modules.memory.awaitsAssignments = true
      throw error
    } finally {
      this.#isOpen = false
      this.#registerTimer?.cancel()
      unsubscribe?.()
      stopDescribing?.()
      this.#heartbeat.stop()
      for (const timer of this.#timers) timer.cancel()
      this.#logs.close()
      reporter.detach()
      this.stream.close()
    }
  }

  /** Sends the node's description if it has changed. */
  updateDescription(): void {
    void this.#register(false)
  }

  /** Ends the session from outside, without an error. */
  close(): void {
    this.stream.close()
  }

  #fail(error: Error): void {
    this.#end ??= error
    this.stream.close()
  }

  #restartRegisterTimer(): void {
    this.#registerTimer?.cancel()
    const { clock, registerTimeoutMs } = this.modules
    this.#registerTimer = clock.after(registerTimeoutMs, () => {
      if (!this.#isRegistered) this.#fail(noAnswer(registerTimeoutMs))
    })
  }

  /** Sends this node's description. Unless `always` is set, it does so only if the description has changed. */
  async #register(always: boolean): Promise<void> {
    const { executor, memory, logger } = this.modules
    try {
      const described = await executor.describe()
      const description = { ...described, restartingInstanceId: memory.isRestarting ? memory.instanceId : 0 }
      const bytes = NodeDescription.encode(description)
      if (!always && this.#lastDescription !== null && Buffer.compare(bytes, this.#lastDescription) === 0) return
      this.#lastDescription = bytes
      const isReachable = this.modules.endpoints !== undefined && this.stream.answer !== undefined
      const register = Register.create({
        description,
        sessionId: memory.sessionId,
        instanceId: memory.instanceId,
        isReachable,
        acceptsParts: true,
        membersDigest: memory.members.digest,
        awaitsAssignments: memory.awaitsAssignments,
      })
      this.stream.send(AgentMessage.create({ register }))
    } catch (error) {
      if (always) throw error
      logger.warn('failed to get node description', { error: String(error) })
    }
  }

  async #reportUsage(): Promise<void> {
    const usage = await this.modules.executor.sampleUsage?.()
    // Reports would pile up for as long as the manager is frozen.
    if (usage && !this.isSilent) this.stream.send(AgentMessage.create({ usage }))
  }

  #sendHeartbeat(periodMs: number): void {
    this.stream.send(
      AgentMessage.create({ beat: { periodMs, clockMs: Math.max(0, Math.floor(this.modules.clock.now())) } }),
    )
  }

  #startReporting(): void {
    this.modules.reporter.attach((m) => this.stream.send(m))
  }

  async #handle(message: ManagerMessage): Promise<void> {
    const { executor, memory, reporter } = this.modules
    if (message.session) await this.#onInfo(message.session)
    else if (message.assignments) await this.#onAssignments(message.assignments)
    else if (message.memberChanges) await this.#onMembers(memory.members.apply(message.memberChanges))
    else if (message.queued) this.#restartRegisterTimer()
    else if (message.network) await this.#onNetwork(message.network)
    else if (message.gateway) executor.applyGatewayUpdate?.(message.gateway, () => void this.#register(false))
    else if (message.ack) reporter.acknowledge(message.ack.sequence)
    else if (message.log) this.#logs.handle(message.log)
    else if (message.reach) this.#acceptTunnel(message.reach)
    else if (message.image) void this.#handleImageQuery(message.image)
  }

  #onMembers(members: ClusterMembers): Promise<void> {
    return this.#applyState('cluster members', () => this.modules.executor.applyMembers(members))
  }

  #acceptTunnel({ callId, endpoint, callerId }: ReachCall): void {
    const connection = this.stream.answer?.(callId, this.extraPingTimeoutMs)
    if (connection) this.modules.endpoints?.accept(endpoint, connection, callerId)
  }

  /** Always answers, since a manager waits for it. */
  async #handleImageQuery(query: ImageQuery): Promise<void> {
    let image: ImageAnswer | undefined
    try {
      image = await this.modules.endpoints?.image(query)
    } catch (error) {
      this.modules.logger.warn('failed to look up image for manager', { error: String(error) })
    }
    this.stream.send(AgentMessage.create({ image: image ?? ImageAnswer.create({ query: query.query }) }))
  }

  async #onInfo(info: SessionInfo): Promise<void> {
    const { memory, executor, onInfo } = this.modules
    memory.sessionId = info.sessionId
    if (!this.#isRegistered) {
      this.#isRegistered = true
      this.#heartbeat.start()
      if (!memory.awaitsAssignments) this.#startReporting()
    }
    onInfo(info)
    const { node, networkPolicy } = info
    if (networkPolicy)
      await this.#applyState('network policy', async () => executor.applyNetworkPolicy?.(networkPolicy))
    if (node !== null && node.meta?.version?.index !== memory.node?.meta?.version?.index) {
      memory.node = node
      await this.#applyState('node object', () => executor.configureNode(node, () => void this.#register(false)))
    }
  }

  async #onAssignments(assignments: Assignments): Promise<void> {
    if (!assignments.full && assignments.appliesTo !== this.#assignmentVersion)
      throw unavailable(
        'assignmentGap',
        `assignments for version ${assignments.appliesTo} received at version ${this.#assignmentVersion}: resyncing in a new session`,
      )
    await this.#confirmAssignments()
    // Managers send all of a node's networks before its full assignments. Any others were removed while it was offline.
    if (assignments.full)
      await this.#applyState('networks', () => this.modules.executor.keepNetworks([...this.#networkVersions.keys()]))
    this.modules.executor.volumes?.apply(assignments)
    await this.modules.tasks.apply(assignments)
    this.#assignmentVersion = assignments.resultsIn
  }

  /** After a session that failed early, the manager takes neither heartbeats nor statuses until this is sent. */
  async #confirmAssignments(): Promise<void> {
    const { memory } = this.modules
    this.#hasAssignments = true
    if (!memory.awaitsAssignments) return
    memory.awaitsAssignments = false
    await this.#register(true)
    this.#startReporting()
  }

  async #onNetwork(update: NetworkUpdate): Promise<void> {
    const known = this.#networkVersions.get(update.networkId)
    if (!update.full && !update.withdrawn && update.fromVersion !== known)
      throw unavailable(
        'networkGap',
        `an update of network ${update.networkId} from version ${update.fromVersion} received at ${known ?? 'none'}: resyncing in a new session`,
      )
    if (update.withdrawn) this.#networkVersions.delete(update.networkId)
    else this.#networkVersions.set(update.networkId, update.toVersion)
    await this.#applyState('network update', () => this.modules.executor.applyNetworkUpdate(update))
  }

  /**
   * Passes state to the executor. A failure must not block tasks on other networks, so it is logged, and a rate-limited
   * new session requests the full state.
   */
  async #applyState(what: string, fn: () => Promise<void>): Promise<void> {
    const { clock, logger, memory } = this.modules
    try {
      await fn()
    } catch (error) {
      logger.error('failed to apply state from manager', { what, error: String(error) })
      const waitMs = Math.max(0, memory.resyncMs + RESYNC_MS - clock.monotonic())
      this.#timers.push(
        clock.after(waitMs, () => {
          memory.resyncMs = clock.monotonic()
          this.#fail(unavailable('resync', `failed to apply ${what}: requesting a full resync`))
        }),
      )
    }
  }
}
