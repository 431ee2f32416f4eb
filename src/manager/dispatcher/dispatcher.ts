import type * as grpc from '@grpc/grpc-js'
import {
  type AgentMessage,
  Dispatcher as DispatcherService,
  Empty,
  type ImageAnswer,
  type ImageQuery,
  type LogChunk,
  type LogRequest,
  ManagerMessage,
  Node,
  NodeState,
  type ReachCall,
  type ReportAck,
  type ReportBatch,
  type UsageReport,
} from '#proto'
import { type Peer, peerOf, serviceDefinition, toServiceError } from '../../common/grpc/index.js'
import { type Clock, forbidden, invalid, notFound, ShoalError, type Timer, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { isRemoved, signer } from '../ca/index.js'
import type { Commit, Store, StoreEvent } from '../store/index.js'
import { GatewayFeed } from './gateway-feed.js'
import { clusterMembers, managerPeers, memberKey } from './members.js'
import { NetworkState } from './network-state.js'
import {
  CATCH_UP_MS,
  FLUSH_MS,
  HANDOVER_MANAGERS_MIN,
  MEMBERS_MS,
  NODE_WAIT_MS,
  nodeDownMs,
  REGISTRATIONS_MAX,
  REGISTRATIONS_WINDOW_MS,
  RENEW_BATCH,
  RENEW_PAUSE_MS,
  SWEEP_MS,
} from './options.js'
import type { Reporter, ReportReceiver } from './reporter.js'
import { type AgentClusterInfo, Session } from './session.js'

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
  readonly #sessions = new Map<string, Session>()
  readonly #networks = new NetworkState()
  readonly #gateways = new GatewayFeed()
  readonly #registrations = new Map<string, number[]>()
  #clusterInfo: AgentClusterInfo
  #flushTimer: Timer | null = null
  /** When changes were last sent to agents, in ms of the monotonic clock. */
  #flushedMs = Number.NEGATIVE_INFINITY
  #membersTimer: Timer | null = null
  #renewTimer: Timer | null = null
  #membersDirty = false
  #membersSentAt = Number.NEGATIVE_INFINITY
  readonly #sweep: Timer
  readonly #stopWatch: () => void
  readonly #offStalled: () => void
  #stopped = false

  constructor(private readonly modules: DispatcherModules) {
    const { store, clock } = modules
    const { view, stop } = store.viewAndWatch((commit) => this.#commit(commit))
    this.#stopWatch = stop
    this.#networks.reset(view, store.version)
    this.#clusterInfo = this.#readClusterInfo()
    this.#sweep = clock.every(SWEEP_MS, () => this.#expireSessions())
    this.#offStalled = modules.reporter.onStalled(() => this.#shedSessions())
  }

  /** The service's definition. A message that goes to many streams is encoded once. */
  static definition(): grpc.ServiceDefinition {
    const definition = serviceDefinition(DispatcherService) as unknown as Record<
      'Session' | 'Report',
      grpc.MethodDefinition<unknown, unknown>
    >
    const encoded = new WeakMap<ManagerMessage, Buffer>()
    const serialize = (message: ManagerMessage): Buffer => {
      let bytes = encoded.get(message)
      if (!bytes) {
        bytes = Buffer.from(ManagerMessage.encode(message))
        encoded.set(message, bytes)
      }
      return bytes
    }
    const session = { ...definition.Session, responseSerialize: serialize as (value: unknown) => Buffer }
    return { ...definition, Session: session }
  }

  handlers(): grpc.UntypedServiceImplementation {
    return {
      Session: (call: Call) => this.#open(call),
      Report: (call: grpc.ServerDuplexStream<ReportBatch, ReportAck>) => this.#report(call),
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
   * Asks a node to open a tunnel (node-proxy/). @throws unavailable if it has no session here, or is too old for
   * tunnels
   */
  call(nodeId: string, reach: ReachCall): void {
    const session = this.#sessions.get(nodeId)
    if (!session) throw unavailable('sessionLost', `node ${nodeId} has no session with this manager`)
    if (!session.isReachable)
      throw unavailable(
        'oldNode',
        `node ${nodeId} runs a version of Shoal that does not support remote access: upgrade it`,
      )
    session.send(ManagerMessage.create({ reach }))
  }

  /** Null if the node does not answer in time. */
  async askImage(nodeId: string, query: ImageQuery, waitMs: number): Promise<ImageAnswer | null> {
    const session = this.#sessions.get(nodeId)
    if (!session?.isReachable) return null
    const end = new AbortController()
    const timeout = this.modules.clock.after(waitMs, () => end.abort())
    try {
      return await session.askImage(query, end.signal)
    } finally {
      timeout.cancel()
    }
  }

  stop(): void {
    this.#stopped = true
    this.#stopWatch()
    this.#offStalled()
    this.#sweep.cancel()
    this.#flushTimer?.cancel()
    this.#membersTimer?.cancel()
    this.#renewTimer?.cancel()
    for (const s of [...this.#sessions.values()]) this.#end(s, unavailable('stopping', 'this manager is shutting down'))
  }

  // ---------------------------------------------------------------- sessions

  #isPartitioned(): boolean {
    return this.modules.reporter.isStalled && this.#clusterInfo.managers.length >= HANDOVER_MANAGERS_MIN
  }

  /** Closes all sessions, so that the agents move to a manager that can forward their heartbeats. */
  #shedSessions(): void {
    if (!this.#isPartitioned() || this.#sessions.size === 0) return
    this.modules.logger.warn('leader is unreachable: closing agent sessions so that they move to other managers', {
      agents: this.#sessions.size,
    })
    for (const s of [...this.#sessions.values()]) this.#end(s, cannotReport())
  }

  async #check(peer: Peer | null): Promise<void> {
    this.modules.authorise(peer, 'any')
    if (this.#isPartitioned()) throw cannotReport()
    await this.#caughtUp()
  }

  #open(call: Call): void {
    let session: Session | null = null
    const refuse = (e: unknown): void => {
      if (session) this.#end(session, ShoalError.from(e))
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
        session.lastHeartbeatMs = this.modules.clock.monotonic()
        session.hasHeartbeat = true
        this.modules.reporter.heard(session.nodeId, session.id)
      }
      queue = queue
        .then(async () => {
          if (message.register) session = await this.#register(call, peer, session, message.register)
          else if (!session) throw invalid('notRegistered', 'the first message of a session must register the node')
          else this.#handleMessage(session, message)
        })
        .catch(refuse)
    })
    const closed = (): void => {
      if (session) this.#end(session, null)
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
    present: Session | null,
    register: NonNullable<AgentMessage['register']>,
  ): Promise<Session> {
    const { clock, reporter, store } = this.modules
    if (!register.description) throw invalid('noDescription', 'a node registers with its description')
    if (present) {
      reporter.register(peer.nodeId, present.id, register.description, this.#addressOf(peer))
      return present
    }
    this.#rateLimit(peer.nodeId)
    await this.#caughtUp()
    const node = await this.#waitForNode(peer.nodeId)
    if (call.cancelled || this.#stopped) throw unavailable('stopping', 'the session was closed during registration')
    if (this.#isPartitioned()) throw cannotReport()
    const old = this.#sessions.get(peer.nodeId)
    const session = new Session(call, peer, clock.monotonic(), this.#clusterInfo.rootEpoch)
    session.isReachable = register.isReachable
    session.assignments.volumes.addCopies(register.description)
    this.#sessions.set(peer.nodeId, session)
    old?.end(unavailable('sessionReplaced', `node ${peer.nodeId} began another session`))
    reporter.register(peer.nodeId, session.id, register.description, this.#addressOf(peer))
    session.sendSessionInfo(node, this.#clusterInfo, false)
    if (session.hasOldRole(node)) session.sendSessionInfo(node, this.#clusterInfo, true)
    session.send(clusterMembers(store.view()))
    this.#flush()
    session.sendFullState(store.view(), this.#networks)
    this.#gateways.sendFull(store.view(), session)
    this.modules.logger.debug('session opened', { nodeId: peer.nodeId, sessionId: session.id })
    return session
  }

  #handleMessage(session: Session, message: AgentMessage): void {
    if (message.log) session.handleLogChunk(message.log)
    if (message.usage) this.modules.onUsage(session.nodeId, message.usage)
    if (message.image) session.handleImageAnswer(message.image)
    const batch = message.statuses
    if (!batch) return
    this.modules.reporter.statuses(session.nodeId, session.id, batch.updates).then(
      () => session.acknowledge(batch.sequence),
      (e: unknown) => this.#end(session, ShoalError.from(e)),
    )
  }

  #end(session: Session, error: ShoalError | null): void {
    session.end(error)
    if (this.#sessions.get(session.nodeId) !== session) return
    this.#sessions.delete(session.nodeId)
    this.modules.reporter.sessionClosed(session.nodeId, session.id)
    this.modules.logger.debug('session ended', { nodeId: session.nodeId, error: error?.message })
  }

  async #caughtUp(): Promise<void> {
    const timeout = new AbortController()
    const timer = this.modules.clock.after(CATCH_UP_MS, () =>
      timeout.abort(unavailable('noLeader', 'this manager has no leader, and its state may be stale')),
    )
    try {
      await this.modules.catchUp(timeout.signal)
    } finally {
      timer.cancel()
    }
  }

  /** Rate-limits an agent's registrations, so that it cannot starve the others. */
  #rateLimit(nodeId: string): void {
    const now = this.modules.clock.monotonic()
    const recent = (this.#registrations.get(nodeId) ?? []).filter((t) => now - t < REGISTRATIONS_WINDOW_MS)
    if (recent.length >= REGISTRATIONS_MAX)
      throw unavailable('tooManyRegistrations', `node ${nodeId} registered ${recent.length} times within 8 s: wait`)
    this.#registrations.set(nodeId, [...recent, now])
  }

  /** The node's object. A node that joined a moment ago may not be in this copy of the store yet, and is waited for. */
  #waitForNode(nodeId: string): Promise<Node> {
    const { clock, store } = this.modules
    const findNode = (): Node | null => {
      const cluster = store.view().cluster()
      if (cluster && isRemoved(cluster, nodeId))
        throw forbidden('nodeRemoved', `node ${nodeId} was removed from the cluster`)
      return store.view().get('node', nodeId)
    }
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
          const node = findNode()
          if (!node) return
          resolve(node)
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
    const downMs = nodeDownMs(this.modules.store.view().cluster())
    for (const [id, times] of this.#registrations)
      if (now - times.at(-1)! > REGISTRATIONS_WINDOW_MS) this.#registrations.delete(id)
    for (const s of [...this.#sessions.values()])
      if (now - s.lastHeartbeatMs > downMs)
        this.#end(s, unavailable('silent', `no heartbeat from node ${s.nodeId} for ${downMs} ms`))
  }

  // ---------------------------------------------------------------- store events

  #commit(commit: Commit): void {
    if (commit.reset) {
      this.#reset()
      return
    }
    let dirty = false
    for (const event of commit.events) dirty = this.#handleEvent(event) || dirty
    for (const event of commit.events) dirty = this.#gateways.handleEvent(event) || dirty
    if (dirty) this.#flushSoon()
  }

  #reset(): void {
    const { store } = this.modules
    this.#networks.reset(store.view(), store.version)
    this.#clusterInfo = this.#readClusterInfo()
    for (const session of [...this.#sessions.values()]) {
      const node = store.view().get('node', session.nodeId)
      // Perhaps the snapshot is older than the node. It registers again until it appears.
      if (!node) {
        this.#end(session, unavailable('stateReplaced', "this manager's state was replaced; register again"))
        continue
      }
      session.sendSessionInfo(node, this.#clusterInfo, session.hasOldRole(node))
      session.sendFullState(store.view(), this.#networks)
      this.#gateways.sendFull(store.view(), session)
    }
    this.#renewNextBatch()
    this.#membersChanged()
  }

  /** Returns whether the event has to be sent to agents. */
  #handleEvent(event: StoreEvent): boolean {
    const removed = event.action === 'remove'
    const network = this.#networks.handleEvent(event)
    switch (event.kind) {
      case 'task': {
        const now = removed ? null : event.object
        let isHere = false
        for (const id of new Set([event.old?.nodeId, now?.nodeId])) {
          const session = id ? this.#sessions.get(id) : undefined
          session?.updateTask(event.old, now)
          isHere ||= session !== undefined
        }
        return network || isHere
      }
      case 'secret':
      case 'config':
        for (const s of this.#sessions.values()) s.assignments.updateDependency(event.kind, event.object.id)
        return event.action === 'update'
      case 'volume':
        return [...this.#sessions.values()].filter((s) => s.assignments.volumes.update(event.object)).length > 0
      case 'network':
        if (event.object.spec?.ingress && event.action !== 'update')
          for (const s of this.#sessions.values()) s.followIngress(event.object.id, removed ? -1 : 1)
        return true
      case 'node':
        this.#nodeChanged(event)
        return network
      case 'cluster':
        this.#clusterInfoChanged()
        return network
      default:
        return network
    }
  }

  #nodeChanged(event: StoreEvent & { kind: 'node' }): void {
    const { old, object: node } = event
    if (memberKey(old) !== memberKey(event.action === 'remove' ? null : node)) this.#membersChanged()
    if ((old?.managerStatus?.address ?? '') !== (node.managerStatus?.address ?? '') || event.action === 'remove')
      this.#clusterInfoChanged()
    const session = this.#sessions.get(node.id)
    if (!session) return
    if (event.action === 'remove') {
      this.#end(session, forbidden('nodeRemoved', `node ${node.id} was removed from the cluster`))
      return
    }
    const roleChanged = old?.role !== node.role
    // The agent itself reported its status and description, and learns only once that the cluster has them.
    const hasNewCleanUp = node.cleanUp !== null && old?.cleanUp?.id !== node.cleanUp.id
    if (roleChanged || hasNewCleanUp || !sameSpec(old, node) || (isReady(node) && !isReady(old)))
      session.sendSessionInfo(node, this.#clusterInfo, roleChanged)
  }

  #clusterInfoChanged(): void {
    const before = this.#clusterInfo
    this.#clusterInfo = this.#readClusterInfo()
    if (before.rootEpoch !== this.#clusterInfo.rootEpoch) this.#renewNextBatch()
    const same =
      Buffer.compare(before.trust, this.#clusterInfo.trust) === 0 &&
      before.managers.map((m) => m.nodeId + m.address).join() ===
        this.#clusterInfo.managers.map((m) => m.nodeId + m.address).join()
    if (same) return
    const view = this.modules.store.view()
    for (const s of [...this.#sessions.values()]) {
      const node = view.get('node', s.nodeId)
      if (node) s.sendSessionInfo(node, this.#clusterInfo, false)
    }
  }

  /**
   * A changed root asks every node for a new certificate. Only a few are asked at a time, because the leader signs them
   * all.
   */
  #renewNextBatch(): void {
    if (this.#renewTimer) return
    const { clock, store } = this.modules
    let left = RENEW_BATCH
    for (const s of [...this.#sessions.values()]) {
      if (s.rootEpoch === this.#clusterInfo.rootEpoch) continue
      if (left-- === 0) {
        this.#renewTimer = clock.after(RENEW_PAUSE_MS, () => {
          this.#renewTimer = null
          this.#renewNextBatch()
        })
        return
      }
      s.rootEpoch = this.#clusterInfo.rootEpoch
      const node = store.view().get('node', s.nodeId)
      if (node) s.sendSessionInfo(node, this.#clusterInfo, false)
    }
  }

  #readClusterInfo(): AgentClusterInfo {
    const view = this.modules.store.view()
    const cluster = view.cluster()
    const root = cluster?.rootCa
    return {
      managers: managerPeers(view),
      trust: cluster && root ? Buffer.from(signer(cluster).trust) : new Uint8Array(),
      // A rotation raises this twice: first for certificates of the new root, then to stop trusting the old one.
      rootEpoch: root ? root.epoch * 2 + (root.rotation ? 1 : 0) : 0,
    }
  }

  // ---------------------------------------------------------------- sending to agents

  #flushSoon(): void {
    if (this.#sessions.size === 0) {
      // There are no sessions. A later one begins with the full state, which contains the changes.
      this.#networks.flush(this.modules.store.version)
      this.#gateways.flush(this.modules.store.view(), [])
      return
    }
    const { clock } = this.modules
    this.#flushTimer ??= clock.after(Math.max(0, this.#flushedMs + FLUSH_MS - clock.monotonic()), () => this.#flush())
  }

  #flush(): void {
    this.#flushTimer?.cancel()
    this.#flushTimer = null
    const { store, clock } = this.modules
    const updates = new Map<string, ManagerMessage>()
    for (const [id, network] of this.#networks.flush(store.version)) updates.set(id, ManagerMessage.create({ network }))
    let hasChanges = updates.size > 0
    for (const s of [...this.#sessions.values()])
      if (s.assignmentsSent) hasChanges = s.flush(store.view(), this.#networks, updates) || hasChanges
    this.#gateways.flush(
      store.view(),
      [...this.#sessions.values()].filter((s) => s.assignmentsSent),
    )
    if (hasChanges) this.#flushedMs = clock.monotonic()
  }

  #membersChanged(): void {
    this.#membersDirty = true
    if (this.#membersTimer || this.#sessions.size === 0) return
    const { clock } = this.modules
    const wait = Math.max(FLUSH_MS, this.#membersSentAt + MEMBERS_MS - clock.monotonic())
    this.#membersTimer = clock.after(wait, () => {
      this.#membersTimer = null
      if (!this.#membersDirty) return
      this.#membersDirty = false
      this.#membersSentAt = clock.monotonic()
      const message = clusterMembers(this.modules.store.view())
      for (const s of [...this.#sessions.values()]) s.send(message)
    })
  }

  // ---------------------------------------------------------------- other managers' reports

  #report(call: grpc.ServerDuplexStream<ReportBatch, ReportAck>): void {
    const fail = (e: unknown): void => {
      call.emit('error', toServiceError(e))
    }
    let manager: Peer
    try {
      manager = this.modules.authorise(peerOf(call), 'manager')
    } catch (e) {
      fail(e)
      return
    }
    let failed = false
    call.on('data', (batch: ReportBatch) => {
      const tracker = this.modules.tracker()
      const taken = tracker
        ? tracker.accept(manager.nodeId, batch)
        : Promise.reject(unavailable('notLeader', 'this manager is not the leader'))
      taken.then(
        () => {
          if (!failed && !call.cancelled) call.write({ sequence: batch.sequence })
        },
        (e: unknown) => {
          if (failed) return
          failed = true
          fail(e)
        },
      )
    })
    call.on('end', () => {
      if (!failed) call.end()
    })
    // The sender notices the error itself, and starts again.
    call.on('error', () => {
      failed = true
    })
  }
}

const EMPTY = new Uint8Array()

const cannotReport = (): ShoalError => unavailable('noLeader', 'this manager cannot reach the leader')

const isReady = (n: Node | null): boolean => n?.status?.state === NodeState.NODE_READY

function sameSpec(a: Node | null, b: Node): boolean {
  if (!a) return false
  if (a.spec === b.spec && a.ingressIndex === b.ingressIndex) return true
  const encode = (n: Node): Uint8Array =>
    Node.encode({ ...n, meta: null, status: null, description: null, managerStatus: null, certificate: EMPTY })
  return Buffer.compare(encode(a), encode(b)) === 0
}
