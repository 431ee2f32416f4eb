import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'

/**
 * Lets Node's HTTP/2 accept a TLS socket that was switched to HTTP/2 by an HTTP upgrade. Node requires "h2" from ALPN,
 * which clients do not negotiate.
 */
export function withHttp2Alpn<T extends Duplex>(socket: T): T {
  if ((socket as Partial<Pick<TLSSocket, 'encrypted'>>).encrypted) Object.assign(socket, { alpnProtocol: 'h2' })
  return socket
}
