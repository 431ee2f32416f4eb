// What the connections of moves and of standbys have in common.
import { type IncomingMessage, request } from 'node:http'
import type { Duplex } from 'node:stream'
import { joinHostPort } from '../../common/host-port.js'
import { type ShoalError, unavailable } from '../../common/index.js'

export const MOVE_PROTOCOL = 'shoal-volume/1'
export const SNAPSHOT_PROTOCOL = 'shoal-snapshot/1'

export const connectionLost = (peer: string): ShoalError =>
  unavailable('connectionLost', `lost the connection to ${peer}`)

/** "" if the node can be reached only through the managers. */
export const peerAddress = (host: string, port: number | null): string =>
  host !== '' && port ? joinHostPort({ host, port }) : ''

export const upgradeResponse = (protocol: string): string =>
  `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n\r\n`

export function upgrade(connection: Duplex, { path, protocol }: { path: string; protocol: string }): Promise<void> {
  return new Promise((resolve, reject) => {
    request({
      createConnection: () => connection,
      path,
      headers: { host: 'node', connection: 'Upgrade', upgrade: protocol },
    })
      .on('upgrade', (_: IncomingMessage, __: Duplex, head: Buffer) => {
        connection.pause()
        if (head.length > 0) connection.unshift(head)
        resolve()
      })
      .on('response', ({ statusCode }) =>
        reject(unavailable('peerRefused', `the source refused the transfer with status ${statusCode}`)),
      )
      .on('error', () => reject(connectionLost('the source')))
      .end()
  })
}
