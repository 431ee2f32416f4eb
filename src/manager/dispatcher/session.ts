import type * as grpc from '@grpc/grpc-js'
import {
  type AgentMessage,
  type ImageAnswer,
  ImageQuery,
  type LogChunk,
  LogRequest,
  ManagerMessage,
  NetworkUpdate,
  type Node,
  NodeRole,
  SessionInfo,
  StatusAck,
  type Task,
  type WeightedPeer,
} from '#proto'
import { type Peer, toServiceError } from '../../common/grpc/index.js'
import { BoundedQueue, newObjectId, type ShoalError, unavailable } from '../../common/index.js'
import type { ReadView } from '../store/index.js'
import { AssignmentSet } from './assignments.js'
import { type NetworkState, networksOf } from './network-state.js'
import { BEAT_MS, LOG_BACKLOG, SESSION_BACKLOG } from './options.js'

type Call = grpc.ServerDuplexStream<AgentMessage, ManagerMessage>

/** The cluster information that every agent receives. */
export interface AgentClusterInfo {
  readonly managers: readonly WeightedPeer[]
  readonly trust: Uint8Array
  /** Rises when every node is to renew its certificate. */
  readonly rootEpoch: number
}

/** One agent's stream: what was sent to it, and its subscriptions. */
export class Session {
  readonly id = newObjectId()
  readonly nodeId: string
  readonly assignments: AssignmentSet
  /** How many tasks on the node need each network. */
  readonly #networks = new Map<string, number>()
  readonly #known = new Set<string>()
  readonly #changedNetworks = new Set<string>()
  readonly #logs = new Map<number, BoundedQueue<LogChunk>>()
  #subscription = 0
  #renewals = 0
  #ended = false
  /** When the agent's last message came, in ms of the monotonic clock. */
  lastHeartbeatMs: number
  /** A message has arrived since the last heartbeat report. */
  hasHeartbeat = true
  assignmentsSent = false
  /** The agent opens streams when asked, and says which images it has. */
  isReachable = false
  readonly #images = new Map<number, (answer: ImageAnswer | null) => void>()

  constructor(
    private readonly call: Call,
    readonly peer: Peer,
    now: number,
    /** The epoch (see AgentClusterInfo) of the root for which this agent was last asked to renew its certificate. */
    public rootEpoch: number,
  ) {
    this.nodeId = peer.nodeId
    this.assignments = new AssignmentSet(peer.nodeId)
    this.lastHeartbeatMs = now
  }

  get ended(): boolean {
    return this.#ended
  }

  send(message: ManagerMessage): void {
    if (this.#ended) return
    this.call.write(message)
    if (this.call.writableLength > SESSION_BACKLOG)
      this.end(
        unavailable('slowAgent', `node ${this.nodeId} is not reading its session stream; it may start a new session`),
      )
  }

  /** `error`: null if the manager stops, and the agent is to look for another one. */
  end(error: ShoalError | null): void {
    if (this.#ended) return
    this.#ended = true
    for (const queue of this.#logs.values())
      queue.fail(unavailable('sessionLost', `the session of node ${this.nodeId} ended`))
    this.#logs.clear()
    for (const answered of [...this.#images.values()]) answered(null)
    if (error) this.call.emit('error', toServiceError(error))
    else this.call.end()
  }

  // ---------------------------------------------------------------- node, managers, certificate

  /** `renew`: asks for a new certificate, whatever the agent has. */
  sendSessionInfo(node: Node, info: AgentClusterInfo, renew: boolean): void {
    if (renew) this.#renewals++
    this.send(
      ManagerMessage.create({
        session: SessionInfo.create({
          sessionId: this.id,
          node,
          managers: [...info.managers],
          rootCa: info.trust,
          beatPeriod: BEAT_MS * 1e6,
          certificateEpoch: this.rootEpoch * 1000 + this.#renewals,
        }),
      }),
    )
  }

  /** Whether the agent's certificate has another role than the cluster wants. */
  hasOldRole(node: Node): boolean {
    return (node.role === NodeRole.MANAGER) !== (this.peer.role === 'manager')
  }

  acknowledge(sequence: number): void {
    this.send(ManagerMessage.create({ ack: StatusAck.create({ sequence }) }))
  }

  // ---------------------------------------------------------------- assignments and networks

  /** Sends the full state: at the start, and after a snapshot has replaced the store's state. */
  sendFullState(view: ReadView, state: NetworkState): void {
    const before = [...this.#known]
    this.#networks.clear()
    this.#known.clear()
    this.#changedNetworks.clear()
    this.#follow(state.ingressNetworks(), 1)
    for (const task of view.tasksOfNode(this.nodeId)) this.#follow(networksOf(task), 1)
    this.#sendNetworks(state, new Map())
    for (const id of before) if (!this.#known.has(id)) this.#withdraw(id)
    this.send(ManagerMessage.create({ assignments: this.assignments.full(view) }))
    this.assignmentsSent = true
  }

  updateTask(old: Task | null, now: Task | null): void {
    const mine = (t: Task | null): Task | null => (t?.nodeId === this.nodeId ? t : null)
    this.#follow(networksOf(mine(now)), 1)
    this.#follow(networksOf(mine(old)), -1)
    this.assignments.updateTask(old, mine(now))
  }

  /** Notes that the mesh's network was made or removed. */
  followIngress(id: string, by: 1 | -1): void {
    this.#follow([id], by)
  }

  /**
   * Sends changes, networks first, since a task may start as soon as it arrives. `shared`: one message for each
   * network, for all sessions. Returns whether there were assignments.
   */
  flush(view: ReadView, state: NetworkState, shared: ReadonlyMap<string, ManagerMessage>): boolean {
    this.#sendNetworks(state, shared)
    const assignments = this.assignments.changes(view)
    if (assignments) this.send(ManagerMessage.create({ assignments }))
    return assignments !== null
  }

  follows(): Iterable<string> {
    return this.#networks.keys()
  }

  #sendNetworks(state: NetworkState, shared: ReadonlyMap<string, ManagerMessage>): void {
    for (const [id, message] of shared)
      if (this.#known.has(id) && this.#networks.has(id) && !this.#changedNetworks.has(id)) this.send(message)
    const unknown: string[] = []
    for (const id of this.#changedNetworks) {
      if (this.#networks.has(id)) {
        const full = state.full(id)
        // This network is not allocated (yet); the next flush retries.
        if (!full) {
          unknown.push(id)
          continue
        }
        this.#known.add(id)
        this.send(ManagerMessage.create({ network: full }))
      } else if (this.#known.delete(id)) this.#withdraw(id)
    }
    this.#changedNetworks.clear()
    for (const id of unknown) this.#changedNetworks.add(id)
  }

  #withdraw(networkId: string): void {
    this.send(ManagerMessage.create({ network: NetworkUpdate.create({ networkId, withdrawn: true }) }))
  }

  #follow(ids: readonly string[], by: 1 | -1): void {
    for (const id of ids) {
      const n = (this.#networks.get(id) ?? 0) + by
      if (n <= 0) this.#networks.delete(id)
      else this.#networks.set(id, n)
      // The network was needed again before anything was sent, so the node still knows it.
      if (n > 0 === this.#known.has(id)) this.#changedNetworks.delete(id)
      else this.#changedNetworks.add(id)
    }
  }

  // ---------------------------------------------------------------- logs

  async *logs(request: LogRequest, signal: AbortSignal): AsyncGenerator<LogChunk> {
    if (this.#ended) throw unavailable('sessionLost', `the session of node ${this.nodeId} ended`)
    const subscription = ++this.#subscription
    const queue = new BoundedQueue<LogChunk>(LOG_BACKLOG)
    this.#logs.set(subscription, queue)
    const close = (): void => queue.close()
    signal.addEventListener('abort', close, { once: true })
    try {
      this.send(ManagerMessage.create({ log: LogRequest.create({ ...request, subscription, close: false }) }))
      for await (const chunk of queue) {
        yield chunk
        if (chunk.end) return
      }
    } finally {
      signal.removeEventListener('abort', close)
      if (this.#logs.delete(subscription))
        this.send(ManagerMessage.create({ log: LogRequest.create({ subscription, close: true }) }))
    }
  }

  handleLogChunk(chunk: LogChunk): void {
    const queue = this.#logs.get(chunk.subscription)
    // The subscription was closed meanwhile.
    if (!queue) return
    queue.push(chunk)
    if (!chunk.end) return
    this.#logs.delete(chunk.subscription)
    queue.close()
  }

  // ---------------------------------------------------------------- images

  /** Null if the signal fires first, or if the session ends. */
  askImage(query: ImageQuery, signal: AbortSignal): Promise<ImageAnswer | null> {
    if (this.#ended) return Promise.resolve(null)
    const id = ++this.#subscription
    return new Promise((resolve) => {
      const answered = (answer: ImageAnswer | null): void => {
        this.#images.delete(id)
        resolve(answer)
      }
      this.#images.set(id, answered)
      signal.addEventListener('abort', () => answered(null), { once: true })
      this.send(ManagerMessage.create({ image: ImageQuery.create({ ...query, query: id }) }))
    })
  }

  handleImageAnswer(answer: ImageAnswer): void {
    this.#images.get(answer.query)?.(answer)
  }
}
