import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex } from 'node:stream'
import { type Clock, invalid, notFound } from '../../common/index.js'
import { ClientConnection } from '../wire/connection.js'
import { KeyedWaiters } from './waiters.js'

/** A connection over which a client serves what its builds need. */
export interface BuildSession {
  readonly id: string
  /** What the client serves: "/moby.filesync.v1.FileSync/DiffCopy" and others. */
  readonly methods: ReadonlySet<string>
  readonly sharedKey: string
  readonly connection: ClientConnection
}

/** Stands in for the session of a client that has none. It offers no methods. */
export const NO_SESSION: BuildSession = {
  id: '',
  methods: new Set(),
  sharedKey: '',
  get connection(): never {
    throw invalid('noSession', 'this build needs a session with its client, and has none')
  },
}

const PREFIX = 'x-docker-expose-session-'

/** The sessions that clients have open, by id. */
export class Sessions {
  readonly #open = new Map<string, BuildSession>()
  readonly #waiters: KeyedWaiters

  constructor(clock: Clock) {
    this.#waiters = new KeyedWaiters(clock)
  }

  /** Checks that a request names a session. @throws invalid `badSession` */
  static check(headers: IncomingHttpHeaders): void {
    if (!headers[`${PREFIX}uuid`])
      throw invalid('badSession', 'a session needs a name: the header X-Docker-Expose-Session-Uuid is missing')
  }

  add(headers: IncomingHttpHeaders, socket: Duplex): void {
    const header = (name: string): string => String(headers[PREFIX + name] ?? '')
    const id = header('uuid')
    const session: BuildSession = {
      id,
      methods: new Set(header('grpc-method').split(/,\s*/).filter(Boolean)),
      sharedKey: header('sharedkey') || id,
      connection: new ClientConnection(socket),
    }
    this.#open.get(id)?.connection.close()
    this.#open.set(id, session)
    void session.connection.closed.then(() => {
      if (this.#open.get(id) === session) this.#open.delete(id)
    })
    this.#waiters.notify(id)
  }

  /** A session by its id. Waits if it is not there yet. @throws notFound `noSession` */
  async find(id: string, signal: AbortSignal): Promise<BuildSession> {
    const session = this.#open.get(id) ?? (await this.#waiters.wait(id, () => this.#open.get(id), signal))
    if (!session) throw notFound('noSession', `no active session for ${id}: the client of this build is not connected`)
    return session
  }

  close(): void {
    for (const { connection } of this.#open.values()) connection.close()
  }
}
