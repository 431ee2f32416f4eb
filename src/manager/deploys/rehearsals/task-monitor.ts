// Monitors the tasks of a copy for a period after they were ready (docs/reference/rehearsals.md, "What is verified").
import { ProbeFailure, type Task } from '#proto'
import { secondsText } from '../../../common/index.js'
import { EPHEMERAL_PORT_MIN } from '../../../common/rules/startup.js'
import { errorOf, hasFailedByItself, isReady, isTerminal, isUnready, isWanted } from '../../objects/index.js'
import type { CheckModules, OnWait } from './domain-checks.js'
import { observeService } from './port-probes.js'
import { waitText } from './probe-rules.js'
import { ExitTracker, fatalExit, tasksNamed } from './task-exits.js'

const POLL_MS = 1000

/** A service of a copy whose tasks have to keep running. */
export interface MonitoredService {
  /** Its name in production, and on the copy. */
  readonly service: string
  readonly name: string
  readonly periodMs: number
}

interface MonitorOptions {
  /** How long a task that has exited may take to be ready again, in ms. */
  readonly restartTimeoutMs: number
  readonly onWait: OnWait
  readonly signal: AbortSignal
}

/** Monitors the services from its creation on. A slot may exit once, and its service's period then begins again when it is ready. */
export class TaskMonitor {
  readonly #states: ServiceState[]

  constructor(
    private readonly modules: CheckModules,
    services: readonly MonitoredService[],
    private readonly options: MonitorOptions,
  ) {
    const [view, sinceMs] = [modules.store.view(), modules.clock.monotonic()]
    this.#states = services.map((service) => {
      const tracker = new ExitTracker(view, service.name)
      return { ...service, tracker, exits: [], ports: [], isRestarting: false, sinceMs, failure: '' }
    })
  }

  /** Returns the failures when all periods have passed, and `isBusy` is false. */
  async run(isBusy: () => boolean): Promise<ProbeFailure[]> {
    const { clock } = this.modules
    const ports = await Promise.all(this.#states.map((state) => this.#fixedPorts(state)))
    for (const [i, state] of this.#states.entries()) state.ports = ports[i]!
    const isOpen = ({ failure, isRestarting, sinceMs, periodMs }: ServiceState): boolean =>
      failure === '' && (isRestarting || clock.monotonic() - sinceMs < periodMs)
    for (; ; await clock.sleep(POLL_MS, this.options.signal)) {
      await Promise.all(this.#states.map((state) => state.failure === '' && this.#update(state)))
      if (!isBusy() && !this.#states.some(isOpen)) break
    }
    return this.#states.flatMap(({ service, name, failure }) => {
      const unready = tasksNamed(this.modules.store.view(), name).find(isUnready)
      const message = failure || (unready && `a task does not stay healthy: it is ${errorOf(unready)}`)
      return message ? ProbeFailure.create({ service, message }) : []
    })
  }

  async #update(state: ServiceState): Promise<void> {
    const { store, clock } = this.modules
    const { restartTimeoutMs, onWait } = this.options
    // A worker may exit with status 0 when it has no work. A server is down after any exit.
    const exits = state.tracker
      .takeExits(store.view())
      .filter((task) => state.ports.length > 0 || hasFailedByItself(task))
    state.exits.push(...exits)
    if (exits.length > 0) Object.assign(state, { isRestarting: true, sinceMs: clock.monotonic() })
    if (!state.isRestarting) return
    const wanted = tasksNamed(store.view(), state.name).filter(isWanted)
    const isGivenUp = wanted.length === 0 && tasksNamed(store.view(), state.name).every(isTerminal)
    const fatal = fatalExit(state.exits) ?? (isGivenUp && exits.length === 0 ? state.exits.at(-1) : undefined)
    if (fatal) state.failure = `its tasks do not keep running: ${errorOf(fatal) || 'a task has exited'}`
    else if (wanted.length > 0 && wanted.every(isReady) && (await this.#hasItsPorts(state)))
      Object.assign(state, { isRestarting: false, sinceMs: clock.monotonic() })
    else if (clock.monotonic() - state.sinceMs >= restartTimeoutMs)
      state.failure = `a task has exited, and was not ready again within ${secondsText(restartTimeoutMs)}`
    else await onWait(waitText(`${state.name} to be ready again, since a task has exited`, restartTimeoutMs))
  }

  async #hasItsPorts(state: ServiceState): Promise<boolean> {
    return state.ports.length === 0 || (await this.#fixedPorts(state)).some((port) => state.ports.includes(port))
  }

  async #fixedPorts({ name }: MonitoredService): Promise<readonly number[]> {
    const { ports = [] } = await observeService(this.modules, name, this.options.signal)
    return ports.filter((port) => port < EPHEMERAL_PORT_MIN)
  }
}

interface ServiceState extends MonitoredService {
  readonly tracker: ExitTracker
  readonly exits: Task[]
  /** The ports that it had open when it was first ready. */
  ports: readonly number[]
  isRestarting: boolean
  /** When it was ready or, while it restarts, when its task has exited. */
  sinceMs: number
  failure: string
}
