import type * as grpc from '@grpc/grpc-js'

/**
 * Ends a client's connections with a TCP reset. After a normal close the kernel keeps retransmitting, so a request that
 * has failed in a partition would still arrive when the partition ends. It is done only if `isNeeded`, since a Node.js
 * server can keep the socket of a session that is reset while it writes.
 */
export function resetOnClose(credentials: grpc.ChannelCredentials, isNeeded: () => boolean): void {
  const create = credentials._createSecureConnector.bind(credentials)
  credentials._createSecureConnector = (...args) => {
    const connector = create(...args)
    const connect = connector.connect.bind(connector)
    connector.connect = async (tcp) => {
      const result = await connect(tcp)
      const end = result.socket.end.bind(result.socket)
      // An HTTP/2 session calls this when it is destroyed, after its last stream. A TLS socket cannot be reset itself.
      result.socket.end = (...endArgs: unknown[]) => {
        if (!isNeeded()) return end(...(endArgs as []))
        if (!tcp.destroyed) tcp.resetAndDestroy()
        return result.socket.destroy()
      }
      return result
    }
    return connector
  }
}
