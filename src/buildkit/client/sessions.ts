import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex } from 'node:stream'
import { Health } from '#proto/buildkit'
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
const HEALTH_INTERVAL_MS = 10_000
/** The answer may wait behind a context that is sent over a slow link. */
const HEALTH_TIMEOUT_MS = 80_000

/** The sessions that clients have open, by id. */
export class Sessions {
  readonly #open = new Map<string, BuildSession>()
  readonly #waiters: KeyedWaiters

  constructor(private readonly clock: Clock) {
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
    void this.#closeWhenSilent(session.connection)
  }

  /**
   * Closes a session whose client no longer answers, which ends its builds. TCP notices a lost client only after 15 minutes
   * while output is sent to it, and not at all behind SSH. HTTP/2 pings would make Docker's clients disconnect.
   */
  async #closeWhenSilent(connection: ClientConnection): Promise<void> {
    const closed = new AbortController()
    void connection.closed.then(() => closed.abort())
    for (;;) {
      await this.clock.sleep(HEALTH_INTERVAL_MS, closed.signal).catch(() => {}) // the session has ended
      if (closed.signal.aborted) return
      using _timeout = this.clock.after(HEALTH_TIMEOUT_MS, () => connection.close())
      await connection.ask(Health.Check, {}, closed.signal).catch(() => {}) // an error is an answer too
    }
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
