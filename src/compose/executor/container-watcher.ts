import type { Readable } from 'node:stream'
import { type Clock, systemClock } from '../../common/clock.js'
import type { EngineClient } from '../../common/engine-client.js'
import { jsonObjects } from '../../common/engine-client.js'
import { Exit } from '../../common/exit.js'
import { LABEL } from '../index.js'

/** The details of a container from the Engine API. */
export interface InspectedContainer {
  readonly Id: string
  readonly Name: string
  readonly Config: {
    readonly Labels?: Readonly<Record<string, string>> | null
    readonly Tty: boolean
    readonly OpenStdin: boolean
    readonly Healthcheck?: { readonly Test?: readonly string[] }
  }
  readonly State: {
    readonly Status: string
    readonly Running: boolean
    readonly ExitCode: number
    readonly StartedAt?: string
    readonly Health?: { readonly Status: string }
  }
}

/** An event about a container from the Engine API. */
export interface ContainerEvent {
  readonly Action: string
  readonly timeNano: number
  readonly Actor: { readonly ID: string; readonly Attributes: Readonly<Record<string, string>> }
}

/** A state to wait for. With `running_or_healthy`, a container without a health check only has to run. */
export type Condition = 'service_healthy' | 'service_completed_successfully' | 'running_or_healthy'

/** How long a container without a health check must keep running, in ms. Docker Compose first looks after this time. */
const MIN_RUN_MS = 500
/** Without a timeout, how long a container may keep restarting, in ms. It may be waiting for a database's first start. */
const RESTARTS_MAX_MS = 90_000

/** Follows the states of a project's containers. The engine reports changes by events, so nothing is polled. */
export class ContainerWatcher {
  readonly #listeners = new Set<(e: ContainerEvent) => void>()
  /** Called when the stream of events ends without a call of `close`. */
  readonly #disconnectListeners = new Set<() => void>()
  #opened: Promise<Readable> | null = null
  #isClosed = false

  constructor(
    readonly api: EngineClient,
    readonly project: string,
    private readonly clock: Pick<Clock, 'sleep' | 'monotonic'> = systemClock,
  ) {}

  /** Subscribes to the events. After this has resolved, none is missed. */
  async open(): Promise<void> {
    this.#opened ??= this.#follow()
    await this.#opened
  }

  async #follow(): Promise<Readable> {
    const stream = await this.api.stream('GET', '/events', {
      query: { filters: { type: ['container'], label: [`${LABEL.project}=${this.project}`] } },
    })
    const read = async (): Promise<void> => {
      for await (const e of jsonObjects(stream)) for (const l of this.#listeners) l(e as unknown as ContainerEvent)
    }
    read()
      .catch(() => {}) // callers that wait are woken below, and see whether the engine still answers
      .finally(() => {
        if (this.#isClosed) return
        this.#opened = null
        for (const lost of this.#disconnectListeners) lost()
      })
    return stream
  }

  listen(to: (e: ContainerEvent) => void): () => void {
    this.#listeners.add(to)
    return () => this.#listeners.delete(to)
  }

  /** Resolves when the connection to the engine is lost. */
  lost(): Promise<void> {
    return new Promise((resolve) => this.#disconnectListeners.add(resolve))
  }

  close(): void {
    this.#isClosed = true
    this.#opened?.then((s) => s.destroy()).catch(() => {})
  }

  inspect(id: string): Promise<InspectedContainer> {
    return this.api.get<InspectedContainer>(`/containers/${id}/json`)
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
    const restarts = new Restarts(this.clock, onRestart)
    let changed = (): void => {}
    let hasChanged = false
    const wake = (): void => {
      hasChanged = true
      changed()
    }
    const off = this.listen((e) => {
      if (e.Actor.ID !== id) return
      if (e.Action === 'die') restarts.exited(Number(e.Actor.Attributes.exitCode))
      wake()
    })
    this.#disconnectListeners.add(wake)
    try {
      for (;;) {
        await this.open()
        hasChanged = false
        const c = await this.inspect(id)
        const wanted = typeof condition === 'string' ? condition : condition(c.Config.Labels?.[LABEL.service] ?? '')
        const isMetNow = isMet(c, wanted)
        if (wanted === 'running_or_healthy') {
          const exitCode = restarts.lastExitCode(c)
          // A short command that its policy repeats works as it is meant to.
          if (exitCode === 0 && !hasHealthCheck(c)) return
          if (!signal && !isMetNow && restarts.durationMs >= RESTARTS_MAX_MS)
            throw new Exit(
              1,
              `container ${c.Name.slice(1)} keeps restarting, last with exit code ${exitCode}: see its logs, or wait longer with --wait-timeout`,
            )
        }
        if (isMetNow && (wanted !== 'running_or_healthy' || (await this.#keepsRunning(c)))) return
        if (signal?.aborted) {
          const state = isMetNow ? 'not running' : (c.State.Health?.Status ?? c.State.Status)
          throw new Exit(1, `timeout: container ${c.Name.slice(1)} is ${state}`)
        }
        if (hasChanged) continue
        await new Promise<void>((resolve) => {
          changed = resolve
          signal?.addEventListener('abort', () => resolve(), { once: true })
        })
      }
    } finally {
      off()
      this.#disconnectListeners.delete(wake)
    }
  }

  /** A container that fails at once runs for a moment too. Without a health check, only time shows the difference. */
  async #keepsRunning({ Id, State }: InspectedContainer): Promise<boolean> {
    if (State.Health?.Status === 'healthy') return true
    await this.clock.sleep(MIN_RUN_MS)
    const later = (await this.inspect(Id)).State
    const hasSucceeded = later.Status === 'exited' && later.ExitCode === 0
    return hasSucceeded || (later.Status === 'running' && later.StartedAt === State.StartedAt)
  }
}

/** The exits of one container during a wait. They come from events, since a start resets the exit code. */
class Restarts {
  /** From the first exit to the last. */
  durationMs = 0
  #firstMs: number | null = null
  #exitCode: number | null = null
  #reported: number | null = null

  constructor(
    private readonly clock: Pick<Clock, 'monotonic'>,
    private readonly onRestart: (exitCode: number) => void,
  ) {}

  exited(exitCode: number): void {
    this.#firstMs ??= this.clock.monotonic()
    this.durationMs = this.clock.monotonic() - this.#firstMs
    this.#exitCode = exitCode
  }

  /** For a container that has not ended for good. Null if no exit was seen. */
  lastExitCode({ State }: InspectedContainer): number | null {
    const exitCode = State.Status === 'restarting' ? State.ExitCode : this.#exitCode
    if (exitCode && exitCode !== this.#reported) this.onRestart(exitCode)
    this.#reported = exitCode
    return exitCode
  }
}

const hasHealthCheck = ({ State }: InspectedContainer): boolean => (State.Health?.Status ?? 'none') !== 'none'

function isMet(c: InspectedContainer, condition: Condition): boolean {
  const name = c.Name.slice(1)
  const { Status, ExitCode, Health } = c.State
  const hasEnded = Status === 'exited' || Status === 'dead'
  if (condition === 'service_completed_successfully') {
    if (hasEnded && ExitCode !== 0)
      throw new Exit(1, `container ${name} didn't complete successfully: exit ${ExitCode}`)
    return hasEnded
  }
  if (hasEnded) throw new Exit(1, `container ${name} exited (${ExitCode})`)
  if (!Health || Health.Status === 'none') {
    if (condition === 'running_or_healthy') return Status === 'running'
    if (Status === 'running') throw new Exit(1, `container ${name} has no healthcheck configured`)
    return false
  }
  if (Health.Status === 'unhealthy') throw new Exit(1, `container ${name} is unhealthy`)
  return Health.Status === 'healthy'
}
