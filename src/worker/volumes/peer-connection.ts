// What the connections of moves, standbys and barriers have in common.
import { type IncomingMessage, request } from 'node:http'
import type { Duplex } from 'node:stream'
import { FrameStream, type FrameStreamOptions } from '../../common/frame-stream.js'
import { joinHostPort } from '../../common/host-port.js'
import { ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import { dialPeer, type SwarmContext } from '../images/index.js'

export const MOVE_PROTOCOL = 'shoal-volume/1'
export const SNAPSHOT_PROTOCOL = 'shoal-snapshot/1'
export const BARRIER_PROTOCOL = 'shoal-barrier/1'
const CONNECT_TIMEOUT_MS = 15_000

export interface PeerRequest extends FrameStreamOptions {
  readonly swarm: SwarmContext
  readonly signal: AbortSignal
  readonly nodeId: string
  readonly address: string
  readonly path: string
  readonly protocol: string
  readonly headers?: Readonly<Record<string, string>>
}

/** "" if the node can be reached only through the managers. */
export const peerAddress = (host: string, port: number | null): string =>
  host !== '' && port ? joinHostPort({ host, port }) : ''

/** Answers another node's request for an upgrade. */
export function acceptPeer({ headers }: IncomingMessage, connection: Duplex, options: FrameStreamOptions): FrameStream {
  connection.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${headers.upgrade}\r\n\r\n`)
  return new FrameStream(connection, options)
}

/** Connects to another node, and upgrades the connection. `unreachable`: as for `dialPeer`. @throws unavailable `connectionLost` */
export async function connectToPeer(
  remote: PeerRequest,
  unreachable = new Map<string, number>(),
): Promise<FrameStream> {
  const timeout = new AbortController()
  using _timer = remote.clock.after(CONNECT_TIMEOUT_MS, () => timeout.abort(new Error('timed out')))
  const dialing = dialPeer(remote, { ...remote, unreachable })
  const upgrading = dialing.then((connection) => upgrade(connection, remote))
  try {
    return await unlessAborted(upgrading, AbortSignal.any([remote.signal, timeout.signal]))
  } catch (caught) {
    dialing.then((connection) => connection.destroy()).catch(() => {})
    throw unavailable('connectionLost', `cannot connect to ${remote.peer}: ${ShoalError.from(caught).message}`)
  }
}

function upgrade(connection: Duplex, remote: PeerRequest): Promise<FrameStream> {
  const headers = { ...remote.headers, host: 'node', connection: 'Upgrade', upgrade: remote.protocol }
  connection.on('error', () => connection.destroy())
  return new Promise((resolve, reject) => {
    request({ createConnection: () => connection, path: remote.path, headers })
      .on('upgrade', (_response: IncomingMessage, _: Duplex, head: Buffer) => {
        connection.pause()
        if (head.length > 0) connection.unshift(head)
        resolve(new FrameStream(connection, remote))
      })
      .on('response', ({ statusCode }) => reject(new Error(`it has refused the transfer with status ${statusCode}`)))
      .on('error', reject)
      .end()
  })
}
