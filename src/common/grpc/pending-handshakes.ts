import type { Socket } from 'node:net'
import type * as grpc from '@grpc/grpc-js'

/**
 * Makes a closed client give up its TLS handshakes. grpc-js lets them run to their end, also for a TCP connection that
 * succeeds a minute later. An overloaded manager would spend its time on agents that have moved on, and each attempt
 * at a frozen one would leave a socket open. `onConnected` is called for each TCP connection, before its handshake.
 */
export function abortHandshakesOnClose(
  credentials: grpc.ChannelCredentials,
  onConnected?: () => void,
): grpc.ChannelCredentials {
  const create = credentials._createSecureConnector.bind(credentials)
  credentials._createSecureConnector = (...args) => {
    const connector = create(...args)
    const pending = new Set<Socket>()
    let isClosed = false
    return {
      async connect(socket) {
        if (isClosed) throw new Error('the client is closed')
        pending.add(socket)
        onConnected?.()
        try {
          return await connector.connect(socket)
        } finally {
          pending.delete(socket)
        }
      },
      waitForReady: () => connector.waitForReady(),
      getCallCredentials: () => connector.getCallCredentials(),
      destroy() {
        isClosed = true
        for (const socket of pending) socket.destroy()
        connector.destroy()
      },
    }
  }
  return credentials
}
