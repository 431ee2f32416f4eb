import type { Server, Socket } from 'node:net'

/** The response of Go's servers, with the words that people search for. */
const RESPONSE = 'HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n'
/** How long a connection may be silent, in ms. Node.js waits as long for a handshake. */
const IDLE_TIMEOUT_MS = 120_000

/**
 * Has a TLS server answer clients that do not speak TLS. Otherwise it would only close the connection. The bytes that
 * were read for this are passed on.
 */
export function rejectPlaintextRequests(server: Server): void {
  const secure = server.listeners('connection') as ((socket: Socket) => void)[]
  server.removeAllListeners('connection')
  server.on('connection', (socket: Socket) => {
    const drop = (): void => void socket.destroy()
    socket.setTimeout(IDLE_TIMEOUT_MS, drop)
    socket.on('error', drop)
    socket.once('data', (bytes) => {
      socket.setTimeout(0)
      socket.off('timeout', drop)
      socket.off('error', drop)
      if (/^[A-Z]{3,7} /.test(bytes.toString('latin1', 0, 8))) {
        socket.on('error', drop)
        socket.end(RESPONSE)
        return
      }
      socket.pause()
      socket.unshift(bytes)
      for (const listener of secure) listener.call(server, socket)
    })
  })
}
