import { type AddressInfo, createServer, Socket } from 'node:net'
import { systemClock } from '../clock.js'

/** How many connections are accepted in one iteration of the event loop. */
const ACCEPTS_MAX = 128

/** accept(2) on a listening socket. Returns the new descriptor, or null if there is no connection to accept now. */
export type Accept = (fd: number) => number | null

export interface TcpListener {
  readonly port: number
  /** Stops accepting, and resolves when all connections have ended. Those still open after `graceMs` are closed. */
  close(graceMs: number): Promise<void>
}

/**
 * Node accepts one connection in each iteration of the event loop. On a busy manager that is some tens a second, and
 * other managers would wait in the kernel's queue behind hundreds of agents. With `accept`, that queue is emptied.
 */
export async function listenTcp(options: {
  readonly host: string
  readonly port: number
  readonly accept?: Accept | undefined
  readonly onConnection: (socket: Socket) => void
}): Promise<TcpListener> {
  const sockets = new Set<Socket>()
  const add = (socket: Socket): void => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
    options.onConnection(socket)
  }
  const server = createServer((socket) => {
    add(socket)
    const listening = (server as unknown as { _handle: { fd: number } })._handle.fd
    for (let i = 1; i < ACCEPTS_MAX; i++) {
      const fd = options.accept?.(listening) ?? null
      if (fd === null) break
      add(new Socket({ fd, readable: true, writable: true }))
    }
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(options.port, options.host, () => {
      server.removeListener('error', reject)
      resolve()
    })
  })
  return {
    port: (server.address() as AddressInfo).port,
    async close(graceMs) {
      server.close()
      // A client that disappeared during the handshake would keep its connection open for ever.
      const rest = systemClock.after(graceMs, () => {
        for (const socket of sockets) socket.destroy()
      })
      await Promise.all([...sockets].map((socket) => new Promise((resolve) => socket.once('close', resolve))))
      rest.cancel()
    },
  }
}
