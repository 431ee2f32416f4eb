import { EventEmitter, once } from 'node:events'
import type { Readable } from 'node:stream'
import { ApiError, type EngineClient, jsonObjects } from '../../common/api/engine-client.js'
import { type Clock, systemClock } from '../../common/clock.js'
import { Exit } from '../../common/exit.js'
import { type Container, isOneOff, LABEL } from '../index.js'
import {
  type Condition,
  type ContainerEvent,
  EMPTY_TABLE,
  type Input,
  type InspectedContainer,
  isCurrent,
  lastExitCode,
  type Row,
  type RunTable,
  readiness,
  serviceOf,
  update,
} from './run-table.js'

/** How long a container without a health check must keep running, in ms. Docker Compose first looks after this time. */
const MIN_RUN_MS = 500
/** No event reports that a pending restart was cancelled or has failed, so a restarting container is polled. */
const RESTARTING_POLL_MS = 1000

/** Feeds the table of runs with the daemon's events, and inspects the containers whose state is outdated. */
export class ContainerWatcher {
  #table = EMPTY_TABLE
  readonly #changes = new EventEmitter().setMaxListeners(0)
  readonly #inspections = new Map<string, Promise<void>>()
  #events: Promise<Readable> | null = null
  #isClosed = false

  constructor(
    readonly api: EngineClient,
    readonly project: string,
    private readonly clock: Pick<Clock, 'sleep'> = systemClock,
  ) {}

  get table(): RunTable {
    return this.#table
  }

  /** Subscribes, and lists the project's containers. Without this, the table has only those that are waited for. */
  async open(): Promise<void> {
    await this.#subscribe()
    const filters = { label: [`${LABEL.project}=${this.project}`, LABEL.hash] }
    const listed = await this.api.get<Container[]>('/containers/json', { all: true, filters })
    this.apply({ type: 'listed', ids: listed.filter((c) => !isOneOff(c)).map((c) => c.Id) })
    await Promise.all(this.#inspections.values())
  }

  #subscribe(): Promise<Readable> {
    const filters = { type: ['container'], label: [`${LABEL.project}=${this.project}`] }
    const read = async (stream: Readable): Promise<void> => {
      for await (const e of jsonObjects(stream)) this.apply({ type: 'event', event: e as unknown as ContainerEvent })
    }
    const lost = (): void => {
      this.#events = null
      this.apply({ type: 'lost' })
    }
    if (this.#events) return this.#events
    this.#events = this.api.stream('GET', '/events', { query: { filters } })
    this.#events.then(read).then(lost, lost)
    return this.#events
  }

  apply(input: Input): void {
    const before = this.#table
    if (!this.#isClosed) this.#table = update(before, input)
    if (this.#table === before) return
    for (const { id, state } of this.#table.rows.values()) {
      if (state || this.#inspections.has(id)) continue
      const inspection = this.#inspect(id)
      this.#inspections.set(id, inspection)
      inspection.catch(() => this.apply({ type: 'lost' }))
    }
    this.#changes.emit('change', before)
  }

  async #inspect(id: string): Promise<void> {
    let row = this.#table.rows.get(id)
    try {
      for (; row && !row.state && !this.#isClosed; row = this.#table.rows.get(id)) {
        const found = await this.api.get<InspectedContainer>(`/containers/${id}/json`).catch((e: unknown) => {
          if (e instanceof ApiError && e.status === 404) return null
          throw e
        })
        this.apply({ type: 'inspected', row, found })
      }
    } finally {
      this.#inspections.delete(id)
    }
    if (row?.state?.Status !== 'restarting') return
    void this.clock.sleep(RESTARTING_POLL_MS).then(() => {
      if (this.#table.rows.get(id) === row) this.apply({ type: 'refresh', ids: [id] })
    })
  }

  /** Inspects containers again, since the response to a request can arrive before its events. */
  async refresh(ids: readonly string[] = [...this.#table.rows.keys()]): Promise<void> {
    await this.#subscribe()
    this.apply({ type: 'refresh', ids })
    await Promise.all(ids.map((id) => this.#inspections.get(id)))
  }

  /** To be called before a start, so that a late event of an earlier run is not taken for one of the new run. */
  async awaitEvents(id: string): Promise<void> {
    const row = (): Row | undefined => this.#table.rows.get(id)
    if (row()?.run === 'running') await this.refresh([id])
    while (row() && !isCurrent(row()!)) await this.#change()
  }

  /** Resolves at the next change of the table, or when the signal aborts. */
  #change(signal?: AbortSignal): Promise<unknown> {
    return once(this.#changes, 'change', { signal }).catch(() => {}) // the caller checks its signal
  }

  /** Calls back after each change of the table. */
  listen(listener: (before: RunTable) => void): void {
    this.#changes.on('change', listener)
  }

  close(): void {
    this.#isClosed = true
    this.#events?.then((s) => s.destroy()).catch(() => {}) // the caller that subscribed has the error
  }

  [Symbol.dispose](): void {
    this.close()
  }

  /** For the end of a wait for several containers. @throws Exit if one has failed since it was ready, and stays stopped */
  async requireNoFailure(ids: readonly string[]): Promise<void> {
    await this.refresh(ids)
    for (const row of ids.flatMap((id) => this.#table.rows.get(id) ?? []))
      if (row.state?.Status === 'exited' && row.state.ExitCode !== 0)
        throw new Exit(1, `container ${row.name} exited (${row.state.ExitCode})`)
  }

  /**
   * Waits until a container meets a condition. `condition` can be a function that gets the name of its service.
   *
   * @throws Exit if the container cannot meet the condition any more, or has not when the signal aborts
   */
  async until(
    id: string,
    condition: Condition | ((service: string) => Condition),
    signal?: AbortSignal,
    onRestart: (exitCode: number) => void = () => {},
  ): Promise<void> {
    let earlier: Row | null = null
    let wasRunning = false
    let reported: number | null = null
    await this.refresh([id])
    for (;;) {
      const row = this.#table.rows.get(id)
      if (!row?.state) {
        // Without a row the connection was lost. If the daemon still answers, the wait begins again.
        await ((row && this.#inspections.get(id)) ?? this.refresh([id]))
        continue
      }
      const result = readiness(row, typeof condition === 'string' ? condition : condition(serviceOf(row)), wasRunning)
      if (typeof result === 'object') throw new Exit(1, `container ${row.name} ${result.failure}`)
      const { Status, Health, StartedAt } = row.state
      const isRunning = result === 'running'
      if (result === 'met' || (isRunning && earlier && earlier.state?.StartedAt === StartedAt)) return
      const code = Status === 'restarting' || Status === 'running' ? lastExitCode(row) : null
      if (code && code !== reported) onRestart(code)
      reported = code ?? reported
      if (signal?.aborted && (!isRunning || earlier))
        throw new Exit(1, `timeout: container ${row.name} is ${isRunning ? 'not running' : (Health?.Status ?? Status)}`)
      wasRunning ||= isRunning
      earlier = isRunning ? row : null
      if (isRunning) await this.clock.sleep(MIN_RUN_MS).then(() => this.refresh([id]))
      else await this.#change(signal)
    }
  }
}
