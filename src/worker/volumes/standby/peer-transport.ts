import type { Volume } from '#proto'
import { type Frame, type FrameStream, FrameType } from '../../../common/frame-stream.js'
import { type Clock, conflict, isKind, ShoalError, unavailable } from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import type { ImageDistribution, SwarmContext } from '../../images/index.js'
import { PEER_PORT } from '../../images/options.js'
import { acceptPeer, connectToPeer, peerAddress, SNAPSHOT_PROTOCOL } from '../peer-connection.js'
import type {
  CheckResult,
  SnapshotCall,
  SnapshotHeader,
  SnapshotRequest,
  SnapshotSink,
  SnapshotTransport,
} from './transport.js'

export interface PeerSnapshotTransportModules {
  readonly clock: Clock
  readonly server: Pick<ImageDistribution, 'listen' | 'onUpgrade'>
  readonly swarm: () => SwarmContext | null
  readonly connect?: typeof connectToPeer
}

const ERROR_CHARS_MAX = 500
/** Has the request's `SnapshotOptions`, as a list of these words. Unknown ones are ignored. */
const OPTIONS_HEADER = 'shoal-snapshot-options'
const MODES = ['ifChanged', 'check'] as const
const FLAGS = ['keepsHoles', 'keepsOlder'] as const
/** An older connection is not used again, in ms. It may lead through the managers without need. */
const CONNECTION_AGE_MAX_MS = 60_000

/** A request as it is sent: in the upgrade, or in a frame. */
interface EncodedRequest {
  readonly path: string
  readonly options: string
}

interface Connection {
  readonly frames: FrameStream
  readonly homeId: string
  readonly openedMs: number
}

/**
 * A connection begins with `GET /snapshots/COPY-ID/PARENT-ID/SEALED-BY[/POINT-IDS]` and an upgrade, and ends with a snapshot or
 * an error. After any other answer it carries the next request, which saves the TLS handshake.
 */
export class PeerSnapshotTransport implements SnapshotTransport {
  readonly #unreachable = new Map<string, number>()
  /** The open connections without a request, by copy id. */
  readonly #idle = new Map<string, Connection>()

  constructor(private readonly modules: PeerSnapshotTransportModules) {}

  listen(): void {
    const swarm = this.modules.swarm()
    if (swarm) void this.modules.server.listen(swarm)
  }

  serve(handler: Parameters<SnapshotTransport['serve']>[0]): void {
    const { clock, server } = this.modules
    server.onUpgrade(async (message, connection, callerId) => {
      if (message.headers.upgrade !== SNAPSHOT_PROTOCOL) return
      const frames = acceptPeer(message, connection, { clock, side: 'home', peer: 'the standby' })
      let next: EncodedRequest | null = { path: message.url ?? '', options: `${message.headers[OPTIONS_HEADER] ?? ''}` }
      while (next) {
        const request = decode(next)
        next = await sendSnapshot(frames, (answers) => handler({ ...request, ...answers, callerId }, frames.signal))
      }
    })
  }

  async request(
    volume: Volume,
    request: SnapshotRequest,
    store: SnapshotSink,
    signal: AbortSignal,
  ): Promise<CheckResult | null> {
    const address = peerAddress(volume.standby!.homeAddress, PEER_PORT)
    try {
      const [connection, first] =
        (await this.#sendAgain(volume, request)) ?? (await this.#connect(volume, { address, request, signal }))
      const result = await receiveSnapshot(connection.frames, store, first)
      if (result && !connection.frames.signal.aborted) this.#idle.set(request.copyId, connection)
      return result
    } catch (caught) {
      // The port may have been closed only because the home's daemon did not run.
      this.#unreachable.delete(address)
      throw caught
    }
  }

  /** Sends the request on the copy's open connection, and returns that with the first frame of the answer. Null if it has none. */
  async #sendAgain({ home }: Volume, request: SnapshotRequest): Promise<[Connection, Frame] | null> {
    const connection = this.#idle.get(request.copyId)
    if (!connection) return null
    this.#idle.delete(request.copyId)
    const { frames, homeId, openedMs } = connection
    if (homeId === home && this.modules.clock.monotonic() - openedMs < CONNECTION_AGE_MAX_MS) {
      frames.send(FrameType.request, JSON.stringify(encode(request)))
      // The home's daemon may have restarted since the last request.
      const first = await frames.read().catch(() => null)
      if (first) return [connection, first]
    }
    frames.close()
    return null
  }

  async #connect(
    volume: Volume,
    { address, request, signal }: { address: string; request: SnapshotRequest; signal: AbortSignal },
  ): Promise<[Connection]> {
    const { clock, connect = connectToPeer } = this.modules
    const swarm = this.modules.swarm()
    if (swarm === null) throw unavailable('notInSwarm', 'this node is not part of a swarm')
    const { path, options } = encode(request)
    const home = { nodeId: volume.home, address, peer: volume.homeHostname }
    const upgrade = { path, protocol: SNAPSHOT_PROTOCOL, headers: { [OPTIONS_HEADER]: options } }
    const frames = await connect({ ...home, ...upgrade, swarm, clock, side: 'standby', signal }, this.#unreachable)
    frames.signal.addEventListener('abort', () => {
      if (this.#idle.get(request.copyId)?.frames === frames) this.#idle.delete(request.copyId)
    })
    return [{ frames, homeId: volume.home, openedMs: clock.monotonic() }]
  }
}

function encode({ copyId, parentId, sealedBy, pointIds, mode, ...request }: SnapshotRequest): EncodedRequest {
  return {
    path: `/snapshots/${copyId}/${parentId}/${sealedBy}${pointIds ? `/${pointIds.join(',')}` : ''}`,
    options: [...(mode ? [mode] : []), ...FLAGS.filter((flag) => request[flag])].join(),
  }
}

function decode({ path, options }: EncodedRequest): SnapshotRequest {
  const [, , copyId = '', parentId = '', sealedBy = '', points] = path.split('/')
  const words = options.split(',')
  const flags = Object.fromEntries(FLAGS.map((flag) => [flag, words.includes(flag)]))
  const mode = MODES.find((known) => words.includes(known))
  return { copyId, parentId, sealedBy, pointIds: points?.split(','), mode, ...flags }
}

/**
 * The home's side of one request. The standby's end frame acknowledges a snapshot, and ends the connection. Returns the next
 * request, if one follows. Never rejects.
 */
export async function sendSnapshot(
  frames: FrameStream,
  handle: (answers: Pick<SnapshotCall, 'send' | 'reply'>) => Promise<void>,
): Promise<EncodedRequest | null> {
  let hasReplied = false
  const next = frames
    .read()
    .then(({ type, payload }) => {
      if (!hasReplied || type !== FrameType.request) return { isAcknowledged: type === FrameType.end }
      const { path, options } = JSON.parse(String(payload)) as EncodedRequest
      return { request: { path: String(path), options: String(options) } }
    })
    .catch(() => null)
    .then((read) => {
      if (!read?.request) frames.close()
      return read
    })
  try {
    await handle({
      async send(header, stream) {
        await frames.write(FrameType.header, JSON.stringify(header))
        for await (const chunk of stream) await frames.write(FrameType.data, chunk)
        frames.send(FrameType.end)
        if (!(await next)?.isAcknowledged) throw frames.signal.reason
      },
      reply(result) {
        hasReplied = true
        frames.send(FrameType.header, JSON.stringify(result))
      },
    })
  } catch (caught) {
    const error = { message: ShoalError.from(caught).message, isTransient: isKind(caught, 'unavailable') }
    // After a reply, the standby would take the error for the answer to its next request.
    if (hasReplied) frames.close()
    else frames.send(FrameType.error, JSON.stringify(error))
    return null
  }
  return (await next)?.request ?? null
}

/**
 * The standby's side. Only the home's end frame shows that `btrfs send` has succeeded, and that all of its output has arrived.
 * The connection stays open only if the home has answered without a snapshot.
 *
 * @param first the answer's first frame, if that has been read
 */
export async function receiveSnapshot(
  frames: FrameStream,
  store: SnapshotSink,
  first?: Frame,
): Promise<CheckResult | null> {
  async function* stream(): AsyncIterable<Uint8Array> {
    for await (const frame of frames.untilEnd()) yield payloadOf(frame, FrameType.data)
  }
  try {
    const header = JSON.parse(String(payloadOf(first ?? (await frames.read()), FrameType.header))) as
      | SnapshotHeader
      | CheckResult
    if ('isUnchanged' in header) return header
    await store(header, stream())
  } catch (caught) {
    frames.close()
    throw caught
  }
  // If the home misses this, the next request names the snapshot too.
  await frames.finish()
  return null
}

/** Returns the payload of a frame of the expected type. @throws the home's error */
function payloadOf({ type, payload }: Frame, expected: number): Buffer {
  if (type === expected) return payload
  if (type !== FrameType.error) throw conflict('homeFailed', 'the home has sent an unexpected frame')
  const { message, isTransient } = JSON.parse(String(payload)) as { message: string; isTransient: boolean }
  const text = printable(message, ERROR_CHARS_MAX)
  throw isTransient ? unavailable('homeUnavailable', text) : conflict('homeFailed', text)
}
