import type { Readable } from 'node:stream'
import type { ChangesJson } from '../../common/api/changes.js'
import { type EngineClient, jsonObjects } from '../../common/api/engine-client.js'
import type { Clock } from '../../common/clock.js'
import type { ChangeMessage, UserView } from '../protocol.js'
import type { DashboardModules } from './contract.js'
import { isUnauthorized, messageOf, statusOf, withDeadline } from './engine-calls.js'
import { LIMITS } from './options.js'
import { readUser } from './user.js'

type Status = NonNullable<ChangeMessage['engine']>

export interface ConnectionListener {
  /** Called for each connection, before its first line. */
  onUser(user: UserView): void
  onLine(line: ChangesJson): void
  onStatus(status: Status): void
}

/** Follows `GET /shoal/changes`, and connects again when it is lost. In a lab it moves to another manager. */
export class EngineConnection {
  #engine: EngineClient
  #status: Status = { isConnected: false, error: '' }
  /** Ends the present attempt. */
  #attempt = new AbortController()
  readonly #stopped = new AbortController()

  constructor(
    private readonly modules: DashboardModules & { readonly clock: Clock },
    private readonly listener: ConnectionListener,
  ) {
    this.#engine = modules.engine
  }

  /** The engine that all calls go to. */
  get engine(): EngineClient {
    return this.#engine
  }

  get status(): Status {
    return this.#status
  }

  /** Resolves with the end of the first list. @throws if the first attempt fails; there is no other then */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#run(resolve).catch(reject)
    })
  }

  stop(): void {
    this.#stopped.abort()
    this.#attempt.abort(new Error('the dashboard has stopped'))
  }

  /** Leaves a manager of the lab that is frozen or partitioned, without waiting for a timeout. */
  checkManager(): void {
    const managers = this.modules.lab?.control.managers() ?? []
    if (managers.length > 0 && !managers.includes(this.#engine.host))
      this.#attempt.abort(new Error('changing to another manager of the lab'))
  }

  async #run(onStarted: () => void): Promise<void> {
    const { signal } = this.#stopped
    let hasStarted = false
    let waitMs: number = LIMITS.reconnectMinMs
    while (!signal.aborted) {
      try {
        await this.#follow(() => {
          hasStarted = true
          waitMs = LIMITS.reconnectMinMs
          this.#setStatus({ isConnected: true, error: '' })
          onStarted()
        })
      } catch (e) {
        const error = this.#explain(e)
        if (!hasStarted) throw new Error(error, { cause: e })
        if (isUnauthorized(e)) this.#setStatus({ isConnected: false, error, isRefused: true })
        // A refusal stays until the engine accepts the user again.
        else if (!this.#status.isRefused) this.#setStatus({ isConnected: false, error })
      }
      await this.modules.clock.sleep(waitMs, signal).catch(() => {}) // aborted: the loop ends
      waitMs = Math.min(2 * waitMs, LIMITS.reconnectMaxMs)
      this.#chooseManager()
    }
  }

  /** Reads the stream until it fails or ends. */
  async #follow(onSynced: () => void): Promise<never> {
    const { clock } = this.modules
    const attempt = new AbortController()
    this.#attempt = attempt
    const aborted = new Promise<never>((_, reject) => {
      attempt.signal.addEventListener('abort', () => reject(attempt.signal.reason))
    })
    const discard = (late: Readable): void => void late.destroy()
    const opening = this.#engine.stream('GET', '/shoal/changes', { query: { condition: true } })
    attempt.signal.addEventListener('abort', () => opening.then(discard, () => {})) // its error is thrown below
    const stream = await Promise.race([
      withDeadline(opening, { clock, timeoutMs: LIMITS.connectTimeoutMs, discard }),
      aborted,
    ])
    stream.on('error', () => {}) // reported by the next read
    try {
      // The engine closes the stream when the user's rights change. A user that is read after its start is never outdated.
      const user = withDeadline(readUser(this.#engine), { clock, timeoutMs: LIMITS.connectTimeoutMs })
      this.listener.onUser(await Promise.race([user, aborted]))
    } catch (e) {
      stream.destroy()
      throw e
    }
    const lost = `lost the connection to ${this.#engine.host}`
    let hasReceived = true
    const watchdog = clock.every(LIMITS.silenceMs, () => {
      if (!hasReceived) attempt.abort(new Error(`${lost}: it does not answer`))
      hasReceived = false
    })
    try {
      for await (const line of jsonObjects(stream) as AsyncIterable<ChangesJson>) {
        hasReceived = true
        this.listener.onLine(line)
        if (line.Synced) onSynced()
      }
    } catch (e) {
      throw attempt.signal.aborted ? attempt.signal.reason : new Error(lost, { cause: e })
    } finally {
      watchdog.cancel()
    }
    throw new Error(lost)
  }

  /** Takes the lab's next manager, since one that fails may have been demoted. */
  #chooseManager(): void {
    const { lab } = this.modules
    const managers = lab?.control.managers() ?? []
    const next = managers[(managers.indexOf(this.#engine.host) + 1) % managers.length]
    if (lab && next !== undefined && next !== this.#engine.host) this.#engine = lab.connect(next)
  }

  #explain(caught: unknown): string {
    const { host } = this.#engine
    if (statusOf(caught) === 404) return `the daemon at ${host} has no API for the dashboard: use the socket of shoald`
    if (statusOf(caught) === 503) return `the dashboard needs a manager of a swarm; ${host} says: ${messageOf(caught)}`
    return messageOf(caught)
  }

  #setStatus(status: Status): void {
    if (status.isConnected === this.#status.isConnected && status.error === this.#status.error) return
    this.#status = status
    this.listener.onStatus(status)
  }
}
