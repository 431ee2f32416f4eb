import { Agent, type ClientRequestArgs, type IncomingMessage, request } from 'node:http'
import type { Duplex } from 'node:stream'
import { connect } from 'node:tls'
import type { ImageSource } from '#proto'
import { clientContext } from '../../common/grpc/index.js'
import { parseHostPort } from '../../common/host-port.js'
import { type Clock, notFound, unavailable } from '../../common/index.js'
import { openImageTunnel, type SwarmContext } from './manager-client.js'
import { DIRECT_CONNECT_TIMEOUT_MS, FETCHERS_PER_SOURCE, PEER_IDLE_TIMEOUT_MS, TUNNEL_FALLBACK_MS } from './options.js'
import { throttled } from './transfer-throttle.js'

/** Addresses that accepted no connection, with the time until which they are not tried again (monotonic ms). */
export type Unreachable = Map<string, number>

interface DialModules {
  readonly swarm: SwarmContext
  readonly clock: Clock
  readonly unreachable: Unreachable
}

/** Another node that sends one image. A simulated cluster has an implementation of its own. */
export interface PeerClient {
  readonly nodeId: string
  /** The node's name, for messages. */
  readonly name: string
  /** Gets a manifest or configuration, which is not verified yet. */
  document(digest: string, limit: number, signal?: AbortSignal): Promise<Buffer>
  /** Gets a part of a layer. `onBytes` is called whenever some of it arrives. */
  bytes(
    digest: string,
    range: { readonly from: number; readonly to: number },
    signal: AbortSignal,
    onBytes: () => void,
  ): Promise<readonly Uint8Array[]>
  close(): void
}

/** Connections to one node. Each is used for many requests. */
class PeerAgent extends Agent {
  constructor(private readonly dial: () => Promise<Duplex>) {
    super({ keepAlive: true, maxSockets: FETCHERS_PER_SOURCE * 3 })
  }

  override createConnection(
    _options: ClientRequestArgs,
    done?: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    this.dial().then(
      (socket) => done?.(null, socket),
      (e: Error) => done?.(e, undefined as unknown as Duplex),
    )
  }
}

/** Another node that sends an image: directly if its port can be reached, else through the managers. */
export class HttpPeerClient implements PeerClient {
  readonly nodeId: string
  readonly name: string
  readonly #agent: PeerAgent

  constructor(
    source: Pick<ImageSource, 'nodeId' | 'address' | 'hostname'>,
    private readonly image: string,
    private readonly deps: DialModules,
  ) {
    this.nodeId = source.nodeId
    this.name = source.hostname || source.nodeId
    this.#agent = new PeerAgent(() => dialPeer(source, deps))
  }

  close(): void {
    this.#agent.destroy()
  }

  async document(digest: string, limit: number, signal?: AbortSignal): Promise<Buffer> {
    const response = await this.#get(digest, null, signal)
    const chunks: Buffer[] = []
    let bytes = 0
    for await (const chunk of response as AsyncIterable<Buffer>) {
      bytes += chunk.length
      if (bytes > limit) throw unavailable('badPeer', `node ${this.name} sent more than ${limit} bytes for ${digest}`)
      chunks.push(chunk)
    }
    return Buffer.concat(chunks)
  }

  async bytes(
    digest: string,
    { from, to }: { readonly from: number; readonly to: number },
    signal: AbortSignal,
    onBytes: () => void,
  ): Promise<readonly Uint8Array[]> {
    const response = await this.#get(digest, { from, to }, signal)
    const chunks: Buffer[] = []
    let left = to - from
    for await (const chunk of throttled<Buffer>(response, this.deps.clock)) {
      left -= chunk.length
      chunks.push(chunk)
      onBytes()
    }
    if (left !== 0) throw unavailable('badPeer', `node ${this.name} sent ${to - from - left} of ${to - from} bytes`)
    return chunks
  }

  #get(digest: string, range: { from: number; to: number } | null, signal?: AbortSignal): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const req = request({
        agent: this.#agent,
        path: `/${this.image}/${digest}`,
        headers: range ? { range: `bytes=${range.from}-${range.to - 1}` } : {},
        ...(signal && { signal }),
      })
      let lastDataMs = this.deps.clock.monotonic()
      const idleTimer = this.deps.clock.every(PEER_IDLE_TIMEOUT_MS / 3, () => {
        if (this.deps.clock.monotonic() - lastDataMs > PEER_IDLE_TIMEOUT_MS)
          req.destroy(unavailable('peerSilent', `node ${this.name} sent nothing for ${PEER_IDLE_TIMEOUT_MS} ms`))
      })
      req.on('close', () => idleTimer.cancel())
      req.on('error', reject)
      req.on('response', (response) => {
        response.on('data', () => {
          lastDataMs = this.deps.clock.monotonic()
        })
        response.pause()
        if (response.statusCode === (range ? 206 : 200)) return resolve(response)
        response.resume()
        const why = `failed to fetch ${digest} from node ${this.name}: status ${response.statusCode}`
        reject(response.statusCode === 404 ? notFound('blobMissing', why) : unavailable('peerRefused', why))
      })
      req.end()
    })
  }
}

/** Connects to another node's peer server: directly if its port can be reached, else through the managers. */
export async function dialPeer(
  { nodeId, address }: Pick<ImageSource, 'nodeId' | 'address'>,
  { clock, unreachable, swarm }: DialModules,
): Promise<Duplex> {
  if (address !== '' && (unreachable.get(address) ?? 0) < clock.monotonic()) {
    try {
      return await dialDirectly(nodeId, address, { clock, swarm })
    } catch {
      // A firewall may block the port, or another program may use it. Fall back to a tunnel through the managers.
      unreachable.set(address, clock.monotonic() + TUNNEL_FALLBACK_MS)
    }
  }
  return openImageTunnel(swarm, nodeId)
}

function dialDirectly(
  nodeId: string,
  address: string,
  { clock, swarm }: Omit<DialModules, 'unreachable'>,
): Promise<Duplex> {
  const { host = '', port } = parseHostPort(address) ?? {}
  return new Promise((resolve, reject) => {
    const socket = connect({
      host,
      port: Number(port),
      secureContext: clientContext(swarm.identity),
      // The certificate is for its name in the cluster, not for its address.
      checkServerIdentity: (_host, { subject }) =>
        String(subject.CN) === nodeId ? undefined : new Error(`${address} is not node ${nodeId}`),
    })
    const connectTimer = clock.after(DIRECT_CONNECT_TIMEOUT_MS, () =>
      socket.destroy(new Error(`timed out connecting to ${address}`)),
    )
    socket.once('error', reject)
    socket.once('secureConnect', () => {
      connectTimer.cancel()
      socket.off('error', reject)
      resolve(socket)
    })
  })
}
