import type * as grpc from '@grpc/grpc-js'
import type { DialGrpc, TlsIdentity } from '../../common/grpc/index.js'
import type { Clock, Timer } from '../../common/index.js'

/** How long an unused connection stays open, in ms. It is pinged meanwhile. */
export const IDLE_TIMEOUT_MS = 30_000

interface Connection {
  readonly client: grpc.Client
  readonly identity: TlsIdentity
  idleTimer: Timer | null
}

/** A pool of connections to other managers. A TLS handshake costs both sides many times as much as a call. */
export class ManagerClients {
  /** By address. */
  readonly #connections = new Map<string, Connection>()
  #isClosed = false

  constructor(
    private readonly modules: { readonly clock: Clock; readonly dial: DialGrpc; readonly identity: () => TlsIdentity },
  ) {}

  /** Makes a call. After a failure, and with a renewed certificate, the next one gets a new connection. */
  async call<T>(address: string, call: (client: grpc.Client) => Promise<T>): Promise<T> {
    const connection = this.#connectionTo(address)
    try {
      return await call(connection.client)
    } catch (error) {
      this.#drop(address, connection)
      throw error
    } finally {
      if (this.#isClosed) this.#drop(address, connection)
    }
  }

  close(): void {
    this.#isClosed = true
    for (const [address, connection] of this.#connections) this.#drop(address, connection)
  }

  #connectionTo(address: string): Connection {
    const { clock, dial } = this.modules
    const identity = this.modules.identity()
    const known = this.#connections.get(address)
    if (known && known.identity !== identity) this.#drop(address, known)
    const connection = this.#connections.getOrInsertComputed(address, () => ({
      client: dial({ address, identity }),
      identity,
      idleTimer: null,
    }))
    connection.idleTimer?.cancel()
    connection.idleTimer = clock.after(IDLE_TIMEOUT_MS, () => this.#drop(address, connection))
    return connection
  }

  /** Calls in flight are still answered. */
  #drop(address: string, connection: Connection): void {
    if (this.#connections.get(address) !== connection) return
    this.#connections.delete(address)
    connection.idleTimer?.cancel()
    connection.client.close()
  }
}
