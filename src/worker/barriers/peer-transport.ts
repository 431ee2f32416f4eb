import { type FrameStream, FrameType } from '../../common/frame-stream.js'
import { type Clock, unavailable } from '../../common/index.js'
import type { ImageDistribution, SwarmContext } from '../images/index.js'
import { PEER_PORT } from '../images/options.js'
import { acceptPeer, BARRIER_PROTOCOL, connectToPeer, peerAddress } from '../volumes/peer-connection.js'
import type { BarrierCall, BarrierPeer, BarrierReply, BarrierTransport } from './contract.js'

export interface PeerBarrierTransportModules {
  readonly clock: Clock
  readonly server: Pick<ImageDistribution, 'onUpgrade'>
  readonly swarm: () => SwarmContext | null
}

/** A connection without calls is closed after this long, in ms. */
const IDLE_MS = 30_000

interface Connection {
  readonly frames: Promise<FrameStream>
  /** The unanswered calls, by their number. */
  readonly calls: Map<number, { resolve(reply: BarrierReply): void; reject(error: Error): void }>
  usedMs: number
}

/** One lasting connection to each node's peer port, or through the managers. Each frame has `[NUMBER, MESSAGE]` in JSON. */
export class PeerBarrierTransport implements BarrierTransport {
  /** By node id and address. */
  readonly #connections = new Map<string, Connection>()
  #nextNumber = 0

  constructor(private readonly modules: PeerBarrierTransportModules) {}

  serve(handler: Parameters<BarrierTransport['serve']>[0]): void {
    const { clock, server } = this.modules
    server.onUpgrade((message, connection, callerId) => {
      if (message.headers.upgrade !== BARRIER_PROTOCOL) return
      const frames = acceptPeer(message, connection, { clock, side: 'barriers', peer: 'the gateway' })
      void readMessages<BarrierCall>(frames, (number, call) => {
        handler(call, callerId).then(
          (reply) => frames.send(FrameType.data, JSON.stringify([number, reply])),
          () => frames.close(),
        )
      })
    })
  }

  async call(peer: BarrierPeer, call: BarrierCall): Promise<BarrierReply> {
    const connection = this.#connectionTo(peer)
    connection.usedMs = this.modules.clock.monotonic()
    const frames = await connection.frames
    frames.signal.throwIfAborted()
    const number = this.#nextNumber++
    frames.send(FrameType.data, JSON.stringify([number, call]))
    return new Promise((resolve, reject) => connection.calls.set(number, { resolve, reject }))
  }

  #connectionTo(peer: BarrierPeer): Connection {
    const key = `${peer.nodeId} ${peer.address}`
    const known = this.#connections.get(key)
    if (known) return known
    const connection: Connection = { frames: this.#connect(peer), calls: new Map(), usedMs: 0 }
    this.#connections.set(key, connection)
    void this.#readReplies(connection).then(() => {
      this.#connections.delete(key)
      for (const { reject } of connection.calls.values()) reject(unavailable('connectionLost', 'lost the connection'))
    })
    return connection
  }

  async #connect({ nodeId, address }: BarrierPeer): Promise<FrameStream> {
    const { clock } = this.modules
    const swarm = this.modules.swarm()
    if (swarm === null) throw unavailable('notInSwarm', 'this node is not part of a swarm')
    const remote = { nodeId, address: peerAddress(address, PEER_PORT), peer: `node ${nodeId}`, path: '/barriers' }
    const { signal } = new AbortController()
    return connectToPeer({ ...remote, protocol: BARRIER_PROTOCOL, swarm, clock, side: 'barriers', signal })
  }

  /** Resolves when the connection has failed or ended. */
  async #readReplies(connection: Connection): Promise<void> {
    const { clock } = this.modules
    const frames = await connection.frames.catch(() => null)
    if (!frames) return
    const idleCheck = clock.every(IDLE_MS, () => {
      if (clock.monotonic() - connection.usedMs > IDLE_MS) frames.close()
    })
    await readMessages<BarrierReply>(frames, (number, reply) => {
      connection.calls.get(number)?.resolve(reply)
      connection.calls.delete(number)
    })
    idleCheck.cancel()
  }
}

/** Resolves when the connection has ended, or has sent something invalid. It is closed then. */
async function readMessages<T>(frames: FrameStream, handle: (number: number, message: T) => void): Promise<void> {
  try {
    for await (const { payload } of frames.untilEnd()) handle(...(JSON.parse(String(payload)) as [number, T]))
  } catch {
    // The gateway connects again, and repeats its calls.
  } finally {
    frames.close()
  }
}
