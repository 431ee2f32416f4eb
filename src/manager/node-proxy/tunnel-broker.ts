import type * as grpc from '@grpc/grpc-js'
import {
  type LocateNodeRequest,
  LocateNodeResponse,
  NodeState,
  Reach,
  ReachCall,
  ReachFrame,
  TunnelEndpoint,
} from '#proto'
import {
  callUnary,
  type DialGrpc,
  dialGrpc,
  openTunnel,
  type Peer,
  peerOf,
  type TlsIdentity,
  Tunnel,
  toServiceError,
  unary,
} from '../../common/grpc/index.js'
import {
  type Clock,
  forbidden,
  isKind,
  newObjectId,
  notFound,
  type ShoalError,
  type Timer,
  unavailable,
  unlessAborted,
} from '../../common/index.js'
import { type Dispatcher, NodeDeadlines } from '../dispatcher/index.js'
import type { LeaderConnection } from '../leader/index.js'
import type { Store } from '../store/index.js'
import {
  NODE_DOWN_GRACE_MS,
  RECONNECT_POLL_MS,
  RECONNECT_TIMEOUT_MS,
  SESSION_CHECK_MS,
  TUNNEL_OPEN_TIMEOUT_MS,
  TUNNELS_MAX,
} from './options.js'

type Call = grpc.ServerDuplexStream<ReachFrame, ReachFrame>

export interface TunnelBrokerModules {
  readonly store: Store
  readonly clock: Clock
  readonly dispatcher: Pick<Dispatcher, 'holds' | 'call'>
  readonly link: Pick<LeaderConnection, 'read' | 'leading'>
  /** On the leader: the manager that holds the node's session. */
  readonly managerOf: (nodeId: string) => string | null
  readonly identity: () => TlsIdentity
  readonly dial?: DialGrpc
  /** @throws unless the caller is a node (or a manager) of this cluster */
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
}

const LOCATE_MS = 5_000

/**
 * Opens tunnels to nodes. The manager that holds a node's session asks the agent for a stream, and joins it with the
 * caller's. Any other manager asks that one:
 *
 *     caller ── Open ──> [this manager ── Open ──>] manager of the session ──ReachCall──> agent
 *                                                               ^────────── Answer ─────────┘
 */
export class TunnelBroker {
  readonly #pending = new Map<string, { readonly nodeId: string; readonly take: (answer: Tunnel) => void }>()
  readonly #deadlines: NodeDeadlines
  /** A search of logs reports the nodes that are down, and must not wait for them. */
  readonly #logDeadlines: NodeDeadlines
  #open = 0

  constructor(private readonly modules: TunnelBrokerModules) {
    this.#deadlines = new NodeDeadlines(modules.store, { clock: modules.clock, periodMs: NODE_DOWN_GRACE_MS })
    this.#logDeadlines = new NodeDeadlines(modules.store)
  }

  /**
   * Opens a tunnel, which breaks if the node stays down. `callerId`: the node that wants the stream.
   *
   * @throws unavailable if the node cannot be reached now
   */
  async open(nodeId: string, endpoint: TunnelEndpoint, callerId: string): Promise<Tunnel> {
    const tunnel = await this.#connect(nodeId, endpoint, callerId)
    if (tunnel.destroyed) return tunnel
    const deadlines = endpoint === TunnelEndpoint.ENDPOINT_LOGS ? this.#logDeadlines : this.#deadlines
    const stop = deadlines.watch(nodeId, (error) => tunnel.destroy(error))
    return tunnel.once('close', stop)
  }

  async #connect(nodeId: string, endpoint: TunnelEndpoint, callerId: string): Promise<Tunnel> {
    if (!this.modules.store.view().get('node', nodeId)) throw notFound('nodeNotFound', `node ${nodeId} not found`)
    if (this.modules.dispatcher.holds(nodeId)) return this.#call(nodeId, endpoint, callerId)
    const client = (this.modules.dial ?? dialGrpc)({
      address: await this.#locate(nodeId),
      identity: this.modules.identity(),
    })
    try {
      const tunnel = await openTunnel(client, { nodeId, endpoint, callerId, isPassedOn: true })
      return tunnel.once('close', () => client.close())
    } catch (e) {
      client.close()
      throw e
    }
  }

  /**
   * The same, but retries while the node switches managers and has no session: until it is down, or `signal` aborts.
   */
  async openWithRetry(
    nodeId: string,
    endpoint: TunnelEndpoint,
    callerId: string,
    signal: AbortSignal,
  ): Promise<Tunnel> {
    const deadlineMs = this.modules.clock.monotonic() + RECONNECT_TIMEOUT_MS
    for (;;) {
      // The caller need not wait for the deadline of a connection to a manager that is cut off.
      const opening = this.open(nodeId, endpoint, callerId)
      try {
        return await unlessAborted(opening, signal)
      } catch (e) {
        if (signal.aborted) {
          opening.then((tunnel) => tunnel.destroy()).catch(() => {})
          throw e
        }
        const isDown = this.modules.store.view().get('node', nodeId)?.status?.state === NodeState.NODE_DOWN
        if (!isKind(e, 'unavailable') || isDown || this.modules.clock.monotonic() >= deadlineMs) throw e
      }
      await this.modules.clock.sleep(RECONNECT_POLL_MS, signal)
    }
  }

  #locate(nodeId: string): Promise<string> {
    return this.modules.link.read(
      async () => this.#managerAddress(nodeId),
      async (client, signal) =>
        (await callUnary(client, Reach.Locate, { nodeId }, { deadlineMs: LOCATE_MS, signal })).address,
    )
  }

  #managerAddress(nodeId: string): string {
    const manager = this.modules.managerOf(nodeId)
    const address =
      manager === null ? '' : (this.modules.store.view().get('node', manager)?.managerStatus?.address ?? '')
    if (address === '') throw this.#notConnected(nodeId)
    return address
  }

  #notConnected(nodeId: string): ShoalError {
    const name = this.modules.store.view().get('node', nodeId)?.description?.hostname || nodeId
    return unavailable('nodeDown', `node ${name} is not connected to any manager now: see \`docker node ls\``)
  }

  async #call(nodeId: string, endpoint: TunnelEndpoint, callerId: string): Promise<Tunnel> {
    if (this.#open >= TUNNELS_MAX)
      throw unavailable(
        'tooManyTunnels',
        `this manager has reached its limit of ${TUNNELS_MAX} tunnels to nodes: close some`,
      )
    const callId = newObjectId()
    const { clock, dispatcher } = this.modules
    const timers: Timer[] = []
    this.#open++
    try {
      const tunnel = await new Promise<Tunnel>((take, reject) => {
        this.#pending.set(callId, { nodeId, take })
        const session = dispatcher.call(nodeId, ReachCall.create({ callId, endpoint, callerId }))
        timers.push(
          clock.after(TUNNEL_OPEN_TIMEOUT_MS, () =>
            reject(
              unavailable('nodeSilent', `node ${nodeId} did not open a stream within ${TUNNEL_OPEN_TIMEOUT_MS} ms`),
            ),
          ),
          // An agent that moves its session drops the requests that it has not read.
          clock.every(SESSION_CHECK_MS, () => {
            if (session.ended) reject(this.#notConnected(nodeId))
          }),
        )
      })
      return tunnel.once('close', () => this.#open--)
    } catch (e) {
      this.#open--
      throw e
    } finally {
      this.#pending.delete(callId)
      for (const timer of timers) timer.cancel()
    }
  }

  handlers(): grpc.UntypedServiceImplementation {
    return {
      Open: (call: Call) => firstFrame(call, (first) => this.#handleOpen(call, first)),
      Answer: (call: Call) => firstFrame(call, async (first) => this.#handleAnswer(call, first)),
      Locate: unary(async ({ nodeId }: LocateNodeRequest, call) => {
        this.modules.authorise(peerOf(call), 'manager')
        if (!this.modules.link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        return LocateNodeResponse.create({ address: this.#managerAddress(nodeId) })
      }),
    } as grpc.UntypedServiceImplementation
  }

  async #handleOpen(call: Call, first: ReachFrame): Promise<void> {
    const peer = this.modules.authorise(peerOf(call), 'any')
    const isManager = peer.role === 'manager'
    // The node that has the image checks whether the managers have authorized this peer. Only managers may access task
    // containers.
    if (!isManager && first.endpoint !== TunnelEndpoint.ENDPOINT_IMAGES)
      throw forbidden('notManager', `node ${peer.nodeId} is not a manager and may not access tasks of other nodes`)
    if (first.isPassedOn && !this.modules.dispatcher.holds(first.nodeId)) throw this.#notConnected(first.nodeId)
    const callerId = isManager && first.isPassedOn ? first.callerId : peer.nodeId
    const node = await this.open(first.nodeId, first.endpoint, callerId)
    if (call.cancelled) {
      node.destroy()
      return
    }
    call.write(ReachFrame.create())
    new Tunnel(call).join(node)
  }

  #handleAnswer(call: Call, first: ReachFrame): void {
    const peer = this.modules.authorise(peerOf(call), 'any')
    const called = this.#pending.get(first.callId)
    if (called?.nodeId !== peer.nodeId) throw notFound('noSuchCall', 'no pending tunnel request for this stream')
    called.take(new Tunnel(call))
  }
}

/**
 * Calls `use` with the first frame, and pauses the stream until the result is there. A rejection becomes the call's
 * status.
 */
function firstFrame(call: Call, use: (first: ReachFrame) => Promise<void>): void {
  call.on('error', () => {})
  call.once('data', (first: ReachFrame) => {
    call.pause()
    use(first).catch((e: unknown) => call.emit('error', toServiceError(e)))
  })
}
