import { Mutex } from '../../../src/common/mutex.js'
import { clock, until } from '../support.js'
import type { Application, Exec } from './application.js'
import { HttpClient } from './http-client.js'
import type { Log } from './log.js'
import {
  type ClientRequest,
  compareRecords,
  firstSuccessMs,
  type Period,
  type RecordComparison,
} from './measurements.js'

const REQUEST_INTERVAL_MS = 1000
const SETUP_TIMEOUT_S = 600
/** How long an application with a queue may take to store what it has accepted. */
const QUEUE_TIMEOUT_MS = 90_000
const QUEUE_POLL_MS = 3000

/** The load on an application. A read starts each second, whatever the others do. Writes run one at a time. */
export class Workload {
  readonly client: HttpClient
  readonly requests: ClientRequest[] = []
  /** When each record was acknowledged. A record is removed once its loss has been reported. */
  readonly #acknowledged = new Map<number, number>()
  readonly #reportedDuplicates = new Set<number>()
  /** Keeps writes from shifting the pages of a listing. */
  readonly #records = new Mutex()
  #state: unknown
  #isRunning = false

  constructor(
    private readonly application: Application,
    private readonly log: Log,
  ) {
    this.client = new HttpClient(application.domain)
  }

  get isRunning(): boolean {
    return this.#isRunning
  }

  /** Sets the application up as soon as it answers, and starts the requests. */
  async start(exec: Exec): Promise<void> {
    const { application } = this
    const http = this.client.request
    await until('the application is set up', SETUP_TIMEOUT_S, async () => {
      this.#state ??= await application.setUp(http, { domain: application.domain, exec })
      await application.read(http, this.#state)
      return true
    })
    this.#isRunning = true
    void this.#repeat(async () => void this.#measure('read', () => application.read(http, this.#state)))
    let count = 0
    const write = async (): Promise<void> => {
      const record = ++count
      await application.write(http, this.#state, record)
      this.#acknowledged.set(record, clock.monotonic())
    }
    void this.#repeat(() => this.#records.run(() => this.#measure('write', write)))
  }

  stop(): void {
    this.#isRunning = false
  }

  /** Waits until a read and a write that began at `sinceMs` or later have succeeded, and returns when that was. */
  untilWorking(timeoutSeconds: number, sinceMs = clock.monotonic()): Promise<number> {
    return until('the application works', timeoutSeconds, async () => {
      const timeMs = Math.max(
        ...(['read', 'write'] as const).map((kind) => firstSuccessMs(this.requests, kind, sinceMs)),
      )
      if (timeMs === Infinity) throw new Error(this.requests.findLast(({ error }) => error)?.error ?? 'no response')
      return timeMs
    })
  }

  /** Returns the records that have been lost or duplicated since the last call. */
  async checkRecords(allowedLoss?: Period): Promise<RecordComparison> {
    const expected = new Map(this.#acknowledged)
    const deadlineMs = clock.monotonic() + QUEUE_TIMEOUT_MS
    const list = (): Promise<number[]> => this.application.stored(this.client.request, this.#state)
    const compare = async (): Promise<RecordComparison> =>
      compareRecords(expected, await until('the records are listed', 120, () => this.#records.run(list)), allowedLoss)
    let result = await compare()
    while (result.wronglyLost.length > 0 && clock.monotonic() < deadlineMs) {
      await clock.sleep(QUEUE_POLL_MS)
      result = await compare()
    }
    const duplicates = result.duplicates.filter((record) => !this.#reportedDuplicates.has(record))
    for (const record of result.lost) this.#acknowledged.delete(record)
    for (const record of duplicates) this.#reportedDuplicates.add(record)
    this.log.write(`${expected.size} records acknowledged; lost: [${result.lost}]; duplicates: [${duplicates}]`)
    return { ...result, duplicates }
  }

  async #repeat(action: () => Promise<void>): Promise<void> {
    while (this.#isRunning) await Promise.all([action(), clock.sleep(REQUEST_INTERVAL_MS)])
  }

  async #measure(kind: ClientRequest['kind'], action: () => Promise<void>): Promise<void> {
    const request: ClientRequest = { kind, startMs: clock.monotonic() }
    this.requests.push(request)
    try {
      await action()
    } catch (error) {
      request.error = String(error).replace(/\s+/g, ' ').slice(0, 160)
    }
    request.endMs = clock.monotonic()
    const durationMs = Math.round(request.endMs - request.startMs)
    this.log.write(`${this.log.step}: ${kind} ${durationMs} ms: ${request.error ?? 'ok'}`, 'client')
  }
}
