import type { Duplex } from 'node:stream'
import type { Volume } from '#proto'
import {
  type Clock,
  conflict,
  isKind,
  ShoalError,
  unavailable,
  unlessAborted,
  withAnySignal,
} from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import { dialPeer, type ImageDistribution, type SwarmContext } from '../../images/index.js'
import { PEER_PORT } from '../../images/options.js'
import { PING_TIMEOUT_MS } from '../options.js'
import { connectionLost, peerAddress, SNAPSHOT_PROTOCOL, upgrade, upgradeResponse } from '../peer-connection.js'
import { type Frame, FrameConnection } from './frames.js'
import type { SnapshotHeader, SnapshotRequest, SnapshotSink, SnapshotTransport } from './transport.js'

export interface PeerSnapshotTransportModules {
  readonly clock: Clock
  readonly server: Pick<ImageDistribution, 'listen' | 'onUpgrade'>
  readonly swarm: () => SwarmContext | null
}

const ERROR_CHARS_MAX = 500

/** One connection for each snapshot, as for a move: `GET /snapshots/COPY-ID/PARENT-ID/SEALED-BY` with an upgrade. */
export class PeerSnapshotTransport implements SnapshotTransport {
  readonly #unreachable = new Map<string, number>()

  constructor(private readonly modules: PeerSnapshotTransportModules) {}

  listen(): void {
    const swarm = this.modules.swarm()
    if (swarm) void this.modules.server.listen(swarm)
  }

  serve(handler: Parameters<SnapshotTransport['serve']>[0]): void {
    this.modules.server.onUpgrade(({ headers, url = '' }, connection, callerId) => {
      if (headers.upgrade !== SNAPSHOT_PROTOCOL) return
      const [, , copyId = '', parentId = '', sealedBy = ''] = url.split('/')
      connection.write(upgradeResponse(SNAPSHOT_PROTOCOL))
      const frames = new FrameConnection(connection, this.modules.clock, connectionLost('the standby'))
      void sendSnapshot(frames, (send) => handler({ copyId, parentId, sealedBy, callerId, send }, frames.signal))
    })
  }

  async request(volume: Volume, request: SnapshotRequest, store: SnapshotSink, signal: AbortSignal): Promise<void> {
    const address = peerAddress(volume.standby!.homeAddress, PEER_PORT)
    try {
      const connection = await this.#connect(volume, address, request, signal)
      const frames = new FrameConnection(connection, this.modules.clock, connectionLost(volume.homeHostname))
      await receiveSnapshot(frames, store, signal)
    } catch (caught) {
      // The port may have been closed only because the home's daemon did not run.
      this.#unreachable.delete(address)
      throw caught
    }
  }

  async #connect(volume: Volume, address: string, request: SnapshotRequest, signal: AbortSignal): Promise<Duplex> {
    const { clock } = this.modules
    const swarm = this.modules.swarm()
    if (swarm === null) throw unavailable('notInSwarm', 'this node is not part of a swarm')
    const path = `/snapshots/${request.copyId}/${request.parentId}/${request.sealedBy}`
    const timeout = new AbortController()
    const timer = clock.after(PING_TIMEOUT_MS, () => timeout.abort(new Error('timed out')))
    const dialing = dialPeer({ nodeId: volume.home, address }, { swarm, clock, unreachable: this.#unreachable })
    const upgrading = dialing.then(async (connection) => {
      connection.on('error', () => connection.destroy())
      await upgrade(connection, { path, protocol: SNAPSHOT_PROTOCOL })
      return connection
    })
    try {
      return await withAnySignal([signal, timeout.signal], (any) => unlessAborted(upgrading, any))
    } catch (caught) {
      dialing.then((connection) => connection.destroy()).catch(() => {})
      throw unavailable(
        'connectionLost',
        `cannot connect to ${volume.homeHostname}: ${ShoalError.from(caught).message}`,
      )
    } finally {
      timer.cancel()
    }
  }
}

/** The home's side. The connection ends with the standby's reply. Never rejects. */
export async function sendSnapshot(
  frames: FrameConnection,
  handle: (send: SnapshotSink) => Promise<void>,
): Promise<void> {
  const reply = frames
    .read()
    .catch(() => null)
    .finally(() => frames.close())
  try {
    await handle(async (header, stream) => {
      await frames.write('header', Buffer.from(JSON.stringify(header)))
      for await (const chunk of stream) await frames.write('data', chunk)
      await frames.write('end')
      if ((await reply)?.type !== 'ack') throw frames.signal.reason
    })
  } catch (caught) {
    const error = { message: ShoalError.from(caught).message, isTransient: isKind(caught, 'unavailable') }
    await frames.write('error', Buffer.from(JSON.stringify(error))).catch(() => frames.close())
  }
}

/** The standby's side. Only the frame `end` shows that `btrfs send` has succeeded, and that all of its output has arrived. */
export async function receiveSnapshot(
  frames: FrameConnection,
  store: SnapshotSink,
  signal: AbortSignal,
): Promise<void> {
  const read = async (...expected: Frame['type'][]): Promise<Frame> => {
    const frame = await frames.read()
    if (expected.includes(frame.type)) return frame
    if (frame.type !== 'error') throw conflict('homeFailed', 'the home has sent an unexpected frame')
    const { message, isTransient } = JSON.parse(String(frame.payload)) as { message: string; isTransient: boolean }
    const text = printable(message, ERROR_CHARS_MAX)
    throw isTransient ? unavailable('homeUnavailable', text) : conflict('homeFailed', text)
  }
  async function* stream(): AsyncIterable<Uint8Array> {
    for (let frame = await read('data', 'end'); frame.type === 'data'; frame = await read('data', 'end'))
      yield frame.payload
  }
  const close = (): void => frames.close()
  signal.addEventListener('abort', close)
  try {
    signal.throwIfAborted()
    await store(JSON.parse(String((await read('header')).payload)) as SnapshotHeader, stream())
    // The home answers by closing the connection. If it misses this, the next request names the snapshot too.
    await frames
      .write('ack')
      .then(() => frames.read())
      .catch(() => {})
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}
