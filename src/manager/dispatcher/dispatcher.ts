import type * as grpc from '@grpc/grpc-js'
import {
  type AgentMessage,
  type BeatAck,
  Dispatcher as DispatcherService,
  Empty,
  type ImageAnswer,
  type ImageQuery,
  type LogChunk,
  type LogRequest,
  ManagerMessage,
  type Node,
  type ReachCall,
  type Register,
  type ReportAck,
  type ReportBatch,
  type UsageReport,
} from '#proto'
import { type Peer, peerOf, serviceDefinition, toServiceError } from '../../common/grpc/index.js'
import { type Clock, forbidden, invalid, notFound, ShoalError, type Timer, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { heartbeatPeriodMs } from '../../common/rules/heartbeat.js'
import { isRemoved } from '../ca/index.js'
import { requireSupportedRelease } from '../objects/index.js'
import type { Store } from '../store/index.js'
import { encodeOnce } from './encoding.js'
import { catchUpMs, extraPingTimeoutMs, grantedPeriodMs, nodeDownMs } from './heartbeat-times.js'
import { NetworkStatusLimiter } from './network-status-limiter.js'
import {
  HANDOVER_MANAGERS_MIN,
  handoverDelayMs,
  NODE_WAIT_MS,
  PERIOD_CACHE_MS,
  QUEUED_NOTICE_MS,
  REGISTRATIONS_MAX,
  REGISTRATIONS_WINDOW_MS,
  SWEEP_MS,
} from './options.js'
import { serveReports } from './report-stream.js'
import type { Reporter, ReportReceiver } from './reporter.js'
import { DispatcherSession } from './session.js'
import { StartQueue } from './start-queue.js'
import { StateFeed } from './state-feed.js'

type Call = grpc.ServerDuplexStream<AgentMessage, ManagerMessage>

export interface DispatcherModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly reporter: Reporter
  readonly onUsage: (nodeId: string, report: UsageReport) => void
  /** @throws unless the caller is a node (or a manager) of this cluster */
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
  /** This manager's own node. Its agent dials the loopback, but other nodes reach it at its advertised address. */
  readonly self: { readonly nodeId: string; readonly address: string }
  /** The leader's liveness tracker; null on a follower. */
  readonly tracker: () => ReportReceiver | null
  /** Resolves when this copy of the store has everything that was committed before the call. */
  readonly catchUp: (signal: AbortSignal) => Promise<void>
}

/**
 * Holds the agents' sessions with this manager, and serves them from its own replica of the store. A session begins
 * once the replica has caught up: otherwise a manager that has just started would send agents stale assignments.
 */
export class Dispatcher {
  readonly #feed: StateFeed
  readonly #sessions: ReadonlyMap<string, DispatcherSession>
  readonly #starts: StartQueue
  readonly #registrations = new Map<string, number[]>()
  readonly #networkStatuses = new NetworkStatusLimiter()
  readonly #sweep: Timer
  readonly #offStalled: () => void
  /** Set while the leader is unreachable, but the sessions are still kept. */
  #handover: Timer | null = null
  #granted: { readonly periodMs: number; readonly atMs: number } | null = null
  #stopped = false

  constructor(private readonly modules: DispatcherModules) {
    const { clock } = modules
    this.#feed = new StateFeed(modules)
    this.#sessions = this.#feed.sessions
    this.#starts = new StartQueue(clock)
    this.#sweep = clock.every(SWEEP_MS, () => this.#expireSessions())
    this.#offStalled = modules.reporter.onStalled(() => this.#onStalled())
  }

  /** The service's definition. A message that goes to many streams is encoded once. */
  static definition(): grpc.ServiceDefinition {
    const definition = serviceDefinition(DispatcherService) as unknown as Record<
      'Session' | 'Report',
      grpc.MethodDefinition<unknown, unknown>
    >
    const session = { ...definition.Session, responseSerialize: encodeOnce as (value: unknown) => Buffer }
    return { ...definition, Session: session }
  }

  handlers(): grpc.UntypedServiceImplementation {
    return {
      Session: (call: Call) => this.#open(call),
      Report: (call: grpc.ServerDuplexStream<ReportBatch, ReportAck>) => serveReports(call, this.modules),
      Check: (call: grpc.ServerUnaryCall<Empty, Empty>, answer: grpc.sendUnaryData<Empty>) => {
        this.#check(peerOf(call)).then(
          () => answer(null, Empty.create()),
          (e: unknown) => answer(toServiceError(e)),
        )
      },
    }
  }

  holds(nodeId: string): boolean {
    return this.#sessions.has(nodeId)
  }

  /**
   * The log lines of tasks on a node whose session is here. @throws unavailable `sessionLost` if there is no such
   * session (any more)
   */
  async *logs(nodeId: string, request: LogRequest, signal: AbortSignal): AsyncGenerator<LogChunk> {
    const session = this.#sessions.get(nodeId)
    if (!session) throw unavailable('sessionLost', `node ${nodeId} has no session with this manager`)
    yield* session.logs(request, signal)
  }

  /**
   * Asks a node to open a tunnel (node-proxy/), and returns the session that carries the request.
   * @throws unavailable if it has no session here, or is too old for tunnels
   */
  call(nodeId: string, reach: ReachCall): Pick<DispatcherSession, 'ended'> {
    const session = this.#sessions.get(nodeId)
    if (!session) throw unavailable('sessionLost', `node ${nodeId} has no session with this manager`)
    session.send(ManagerMessage.create({ reach }))
    return session
  }

  /** Null if the node does not answer in time. */
  async askImage(nodeId: string, query: ImageQuery, waitMs: number): Promise<ImageAnswer | null> {
    const session = this.#sessions.get(nodeId)
    if (!session?.isReachable) return null
    const end = new AbortController()
    using _timeout = this.modules.clock.after(waitMs, () => end.abort())
    return await session.askImage(query, end.signal)
  }

  stop(): void {
    this.#stopped = true
    this.#feed.stop()
    this.#starts.stop()
    this.#offStalled()
    this.#sweep.cancel()
    this.#handover?.cancel()
    for (const s of [...this.#sessions.values()]) s.end(unavailable('stopping', 'this manager is shutting down'))
  }

  // ---------------------------------------------------------------- sessions

  #isPartitioned(): boolean {
    if (!this.modules.reporter.isStalled || this.#handover) return false
    return this.#feed.clusterInfo.managers.length >= HANDOVER_MANAGERS_MIN
  }

  #onStalled(): void {
    this.#handover?.cancel()
    const shed = (): void => {
      this.#handover = null
      this.#shedSessions()
    }
    const delayMs = handoverDelayMs(this.#sessions.size)
    if (delayMs === 0) shed()
    else this.#handover = this.modules.clock.after(delayMs, shed)
  }

  /** Closes all sessions, so that the agents move to a manager that can forward their heartbeats. */
  #shedSessions(): void {
    if (!this.#isPartitioned() || this.#sessions.size === 0) return
    this.modules.logger.warn('leader is unreachable: closing agent sessions so that they move to other managers', {
      agents: this.#sessions.size,
    })
    for (const s of [...this.#sessions.values()]) s.end(cannotReport())
  }

  async #check(peer: Peer | null): Promise<void> {
    this.modules.authorise(peer, 'any')
    if (this.#isPartitioned()) throw cannotReport()
    await this.#caughtUp()
  }

  #open(call: Call): void {
    let session: DispatcherSession | null = null
    let isRefused = false
    const refuse = (e: unknown): void => {
      // The agent is to get the first error, not that of a heartbeat behind its refused registration.
      if (isRefused) return
      isRefused = true
      if (session) session.end(ShoalError.from(e))
      else call.emit('error', toServiceError(e))
    }
    let peer: Peer
    try {
      if (this.#stopped) throw unavailable('stopping', 'this manager is shutting down')
      peer = this.modules.authorise(peerOf(call), 'any')
      if (this.#isPartitioned()) throw cannotReport()
    } catch (e) {
      refuse(e)
      return
    }
    // Messages are handled one after another, since a registration waits for the node to appear in the store.
    let queue: Promise<void> = Promise.resolve()
    call.on('data', (message: AgentMessage) => {
      if (session) {
        session.heard(message, this.modules.clock.monotonic())
        this.modules.reporter.heard(session.nodeId, session.id, session.periodMs, message.beat?.clockMs)
      }
      queue = queue
        .then(async () => {
          if (isRefused) return
          if (message.register) session = await this.#register(call, peer, session, message.register)
          else if (!session) throw invalid('notRegistered', 'the first message of a session must register the node')
          else this.#handleMessage(session, message)
        })
        .catch(refuse)
    })
    const closed = (): void => {
      if (session) session.end(null)
    }
    call.on('end', closed)
    call.on('cancelled', closed)
    call.on('error', closed)
  }

  #addressOf(peer: Peer): string {
    const { self } = this.modules
    return peer.nodeId === self.nodeId ? self.address : peer.address
  }

  async #register(
    call: Call,
    peer: Peer,
    present: DispatcherSession | null,
    register: Register,
  ): Promise<DispatcherSession> {
    if (!register.description) throw invalid('noDescription', 'a node registers with its description')
    if (present) {
      this.#report(present, register)
      return present
    }
    this.#rateLimit(peer.nodeId)
    const onWaiting = (): void => {
      if (call.cancelled) return
      if (register.acceptsParts) call.write(QUEUED)
      if (!register.awaitsAssignments) this.modules.reporter.queued(peer.nodeId)
    }
    await this.#caughtUp(onWaiting)
    await this.#waitForNode(peer.nodeId)
    return this.#starts.run(() => this.#start(call, peer, register), onWaiting)
  }

  #start(call: Call, peer: Peer, register: Register): DispatcherSession {
    if (call.cancelled || this.#stopped) throw unavailable('stopping', 'the session was closed during registration')
    if (this.#isPartitioned()) throw cannotReport()
    const node = this.#findNode(peer.nodeId)
    if (!node) throw unavailable('stateReplaced', "this manager's state was replaced; register again")
    requireSupportedRelease(register.description!.features)
    const { index, clusterInfo } = this.#feed
    this.#sessions.get(peer.nodeId)?.end(unavailable('sessionReplaced', `node ${peer.nodeId} began another session`))
    const onEnd = (session: DispatcherSession, error: ShoalError | null): void => this.#onEnd(session, error)
    const beatAck = (): BeatAck => this.#beatAck()
    const session = new DispatcherSession({ call, peer, register, beatAck, roots: clusterInfo, index, onEnd })
    session.grantFirstPeriod()
    this.modules.logger.debug('session opened', { nodeId: peer.nodeId, sessionId: session.id })
    this.#feed.add(session, node, register.membersDigest)
    this.#report(session, register)
    return session
  }

  /** Registers the node with the leader, which makes it Ready. So that must wait until it can get its tasks. */
  #report(session: DispatcherSession, { description, awaitsAssignments, instanceId }: Register): void {
    if (session.ended || awaitsAssignments) return
    const limited = this.#networkStatuses.limit(session, description!, this.modules.clock.monotonic())
    this.modules.reporter.register(session.nodeId, session.id, limited, this.#addressOf(session.peer), instanceId)
    this.modules.reporter.heard(session.nodeId, session.id, session.periodMs)
  }

  #beatAck(): BeatAck {
    const periodMs = this.#grantedMs()
    return { periodMs, extraPingTimeoutMs: extraPingTimeoutMs(this.modules.store.view().cluster(), periodMs) }
  }

  /** Cached, since it depends on all nodes. */
  #grantedMs(): number {
    const nowMs = this.modules.clock.monotonic()
    if (!this.#granted || nowMs - this.#granted.atMs >= PERIOD_CACHE_MS)
      this.#granted = { periodMs: grantedPeriodMs(this.modules.store.view()), atMs: nowMs }
    return this.#granted.periodMs
  }

  #handleMessage(session: DispatcherSession, message: AgentMessage): void {
    if (message.log) session.handleLogChunk(message.log)
    if (message.usage) this.modules.onUsage(session.nodeId, message.usage)
    if (message.image) session.handleImageAnswer(message.image)
    const batch = message.statuses
    if (!batch) return
    this.modules.reporter.statuses(session.nodeId, session.id, batch.updates).then(
      () => session.acknowledge(batch.sequence),
      (e: unknown) => session.end(ShoalError.from(e)),
    )
  }

  #onEnd(session: DispatcherSession, error: ShoalError | null): void {
    const { logger, reporter } = this.modules
    this.#feed.remove(session)
    reporter.sessionClosed(session.nodeId, session.id)
    const fields = { nodeId: session.nodeId, error: error?.message }
    if (error?.code === 'stateTooLarge') logger.warn('failed to send a node its state', fields)
    else logger.debug('session ended', fields)
  }

  /** `onWaiting` is called every QUEUED_NOTICE_MS meanwhile. */
  async #caughtUp(onWaiting: () => void = () => {}): Promise<void> {
    const { clock } = this.modules
    const timeout = new AbortController()
    using _notices = clock.every(QUEUED_NOTICE_MS, () => {
      if (this.#isPartitioned()) timeout.abort(cannotReport())
      else onWaiting()
    })
    using _timer = clock.after(catchUpMs(heartbeatPeriodMs(this.#feed.nodeCount)), () =>
      timeout.abort(unavailable('noLeader', 'this manager has no leader, and its state may be stale')),
    )
    await this.modules.catchUp(timeout.signal)
    if (this.#feed.loading) await this.#feed.loading
  }

  /** Rate-limits an agent's registrations, so that it cannot starve the others. */
  #rateLimit(nodeId: string): void {
    const now = this.modules.clock.monotonic()
    const recent = (this.#registrations.get(nodeId) ?? []).filter((t) => now - t < REGISTRATIONS_WINDOW_MS)
    if (recent.length >= REGISTRATIONS_MAX)
      throw unavailable('tooManyRegistrations', `node ${nodeId} registered ${recent.length} times within 8 s: wait`)
    this.#registrations.set(nodeId, [...recent, now])
  }

  #findNode(nodeId: string): Node | null {
    const view = this.modules.store.view()
    const cluster = view.cluster()
    if (cluster && isRemoved(cluster, nodeId))
      throw forbidden('nodeRemoved', `node ${nodeId} was removed from the cluster`)
    return view.get('node', nodeId)
  }

  /** A node that joined a moment ago may not be in this copy of the store yet. */
  #waitForNode(nodeId: string): Promise<void> {
    const { clock, store } = this.modules
    return new Promise((resolve, reject) => {
      let stop = (): void => {}
      const timer = clock.after(NODE_WAIT_MS, () => {
        stop()
        reject(
          notFound(
            'nodeNotFound',
            `node ${nodeId} is not known to the cluster: was it removed? Leave the swarm and join again`,
          ),
        )
      })
      const attempt = (): void => {
        try {
          if (!this.#findNode(nodeId)) return
          resolve()
        } catch (e) {
          reject(e)
        }
        timer.cancel()
        stop()
      }
      stop = store.onCommit(attempt)
      attempt()
    })
  }

  #expireSessions(): void {
    const now = this.modules.clock.monotonic()
    const cluster = this.modules.store.view().cluster()
    for (const [id, times] of this.#registrations)
      if (now - times.at(-1)! > REGISTRATIONS_WINDOW_MS) this.#registrations.delete(id)
    for (const s of [...this.#sessions.values()]) {
      const downMs = nodeDownMs(cluster, s.periodMs)
      if (s.silentSweeps++ * SWEEP_MS >= downMs)
        s.end(unavailable('silent', `no heartbeat from node ${s.nodeId} for ${downMs} ms`))
    }
  }
}

const QUEUED = ManagerMessage.create({ queued: Empty.create() })

const cannotReport = (): ShoalError => unavailable('noLeader', 'this manager cannot reach the leader')
