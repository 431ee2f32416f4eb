import type { Http2Server, ServerHttp2Session } from 'node:http2'
import type { TLSSocket } from 'node:tls'
import type * as grpc from '@grpc/grpc-js'

/**
 * The HTTP/2 flow control window for what other nodes send, in bytes. With the default of 64 KiB, a megabyte of Raft
 * entries takes 16 round trips through two busy event loops, and the heartbeats behind it miss the election timeout.
 */
export const WINDOW_BYTES = 4 * 1024 * 1024

/**
 * Gives that window to callers with a verified certificate. To be called before the server gets a listener.
 * grpc-js has this option only for clients, so this wraps its private factory of HTTP/2 servers.
 */
export function enlargeWindows(server: grpc.Server): void {
  const internal = server as unknown as { createHttp2Server(credentials: grpc.ServerCredentials): Http2Server }
  const create = internal.createHttp2Server.bind(server)
  internal.createHttp2Server = (credentials) =>
    create(credentials).on('session', (session: ServerHttp2Session) => {
      if (!(session.socket as TLSSocket).authorized) return
      session.settings({ initialWindowSize: WINDOW_BYTES })
      session.setLocalWindowSize(WINDOW_BYTES)
    })
}
