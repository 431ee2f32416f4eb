import type { Duplex } from 'node:stream'
import type { Api } from '../../../../src/api/index.js'
import type { Daemon } from './daemon.js'
import { whilePaused } from './event-loop.js'

/** Loads the routes. Most runs need none, and the import takes a second. */
export const loadApi = () => whilePaused(() => import('./api-server.js'))

/** A daemon's real API. It is created for the first connection. */
export class LazyApi {
  #created: Promise<{ api: Api; socket: ReturnType<Api['listener']> }> | undefined

  constructor(private readonly daemon: Daemon) {}

  /** Serves a connection to the daemon's socket. */
  accept(connection: Duplex): void {
    this.#whenCreated(({ socket }) => socket.emit('connection', connection))
  }

  serveTunnel(connection: Duplex): void {
    this.#whenCreated(({ api }) => api.serveTunnel(connection))
  }

  #whenCreated(serve: (created: { api: Api; socket: ReturnType<Api['listener']> }) => void): void {
    this.#created ??= loadApi()
      .then(({ createApiOf }) => createApiOf(this.daemon))
      .then((api) => ({ api, socket: api.listener() }))
    const { process, host } = this.daemon
    this.#created.then(
      (created) => process.after(0, () => serve(created)),
      (error: unknown) => host.sim.crash(error),
    )
  }
}
