// Waits until the nodes report the services of a rehearsed deployment as ready, or as stable (docs/internals/rehearsals.md, "Readiness").
import { PortRequirement, type Task, TaskState } from '#proto'
import { OTHER_PORTS_WAIT_MS, portsText, requiredPorts } from '../../../common/rules/startup.js'
import {
  clusterMs,
  errorOf,
  isLostNode,
  isReady,
  isStable,
  isUnready,
  isUnschedulable,
  isWanted,
  listeningSinceMs,
  NANOS_PER_MS,
  stateOf,
} from '../../objects/index.js'
import { isStopped } from '../../project-policy/index.js'
import type { CheckFailure, CheckModules, OnWait } from './domain-checks.js'
import { observeService } from './observed-services.js'
import { limitText, waitText } from './probe-rules.js'
import { exitText, fatalExit, type Slot, slotsNamed } from './task-exits.js'

const POLL_MS = 500

export interface AwaitedService {
  readonly name: string
  /** Whether it has to exit with 0, such as a migration that is no job. One that keeps listening has become a server instead. */
  readonly mustComplete: boolean
}

export interface ReadinessOptions {
  /** With `stable`, each task also has to stay ready for its monitor period. */
  readonly goal: 'ready' | 'stable'
  /** How long a service may be not ready, in ms. */
  readonly limitMs: number
  readonly onWait: OnWait
  readonly signal: AbortSignal
}

/** The failure of the service with this name. */
export type ServiceFailure = CheckFailure & { readonly name: string }

interface ServiceState extends AwaitedService {
  /** Its slots from before the exits that count. */
  before: readonly Slot[]
  /** When it was last ready, in monotonic ms. */
  readyMs: number
  failure: ServiceFailure | null
}

/** `starting`: it has yet to be ready, and has not exited. `waiting`: it has exited, or is in its monitor period. */
type Progress = 'starting' | 'waiting' | 'done' | CheckFailure

/** One wait for some services. It counts their exits from its creation on. */
export class ReadinessWait {
  readonly #states: ServiceState[]
  readonly #beganMs: number

  constructor(
    private readonly modules: CheckModules,
    services: readonly AwaitedService[],
    private readonly options: ReadinessOptions,
  ) {
    this.#beganMs = modules.clock.monotonic()
    this.#states = services
      .map((own) => ({
        ...own,
        before: slotsNamed(modules.store.view(), own.name),
        readyMs: this.#beganMs,
        failure: null,
      }))
      .filter(({ before }) => before.length > 0)
  }

  /** Returns the failures when all other services have reached the goal together, but not before the cluster time `earliestMs`. */
  async run(earliestMs = 0): Promise<ServiceFailure[]> {
    const { store, clock } = this.modules
    for (; ; await clock.sleep(POLL_MS, this.options.signal)) {
      const states = this.#states.filter(({ failure }) => !failure)
      const found = await Promise.all(states.map((state) => this.#progressOf(state)))
      for (const [i, state] of states.entries()) {
        const progress = found[i]!
        if (typeof progress === 'object') state.failure = { ...progress, name: state.name }
        // The service may be waiting for one that is still starting, such as its database.
        else if (found.some((other, j) => other === 'starting' && j !== i))
          state.before = slotsNamed(store.view(), state.name)
      }
      const isOver = !found.includes('starting') && !found.includes('waiting') && clusterMs(store.now()) >= earliestMs
      if (isOver) return this.#states.flatMap(({ failure }) => failure ?? [])
    }
  }

  async #progressOf(state: ServiceState): Promise<Progress> {
    const { store, clock } = this.modules
    const { goal, limitMs, onWait } = this.options
    const { name, mustComplete } = state
    const service = store.view().byName('service', name)
    if (!service || isStopped(service)) return { code: 'nodeFailed', message: 'it was stopped or removed' }
    const all = slotsNamed(store.view(), name)
    const slots = all.filter((slot) => !hasFinishedWork(slot, mustComplete))
    if (all.length > 0 && slots.length === 0) return 'done'

    const texts = textsOf(mustComplete, goal === 'ready' && all[0] ? requiredPorts(all[0].task) : [])
    const tasks = slots.map(({ task }) => task).filter((task) => isWanted(task) && !isUnschedulable(task))
    const hasEnded = slots.every(({ task, exited }) => task === exited && !isWanted(task))
    const fatal = hasEnded ? slots[0] : fatalExit(slots, state.before)
    if (fatal) return failed(`${texts.exit}: ${exitText(fatal)}`)
    const waitedMs = clock.monotonic() - this.#beganMs
    const unready = tasks.find((task) => isUnready(task) && waitedMs >= task.monitor! / NANOS_PER_MS)
    if (unready && !mustComplete) return failed(`a task does not stay healthy: it is ${errorOf(unready)}`)

    if (tasks.length > 0 && (mustComplete ? await this.#keepsListening(name, tasks) : tasks.every(isReady))) {
      state.readyMs = clock.monotonic()
      return goal === 'ready' || tasks.every(isStable) ? 'done' : 'waiting'
    }
    if (tasks.some(({ nodeId }) => nodeId !== '' && isLostNode(store.view().get('node', nodeId))))
      return { code: 'nodeFailed', message: 'its node is down' }
    if (clock.monotonic() - state.readyMs >= limitMs) return failed(`${texts.timeout} ${limitText(limitMs)}`)
    await onWait(waitText(`${name} to ${texts.action}`, limitMs))
    return goal === 'ready' && slots.every(({ exitCount }) => exitCount === 0) ? 'starting' : 'waiting'
  }

  /** Whether the tasks have had a port for long. A reported port stays listed when it closes, so their nodes confirm it. */
  async #keepsListening(name: string, tasks: readonly Task[]): Promise<boolean> {
    const latestMs = clusterMs(this.modules.store.now()) - OTHER_PORTS_WAIT_MS[PortRequirement.PORTS_PREFERRED]
    const hasListened = (task: Task): boolean => (listeningSinceMs(task) || Infinity) <= latestMs
    return tasks.every(hasListened) && this.#hasOpenPort(name)
  }

  async #hasOpenPort(name: string): Promise<boolean> {
    return Boolean((await observeService(this.modules, name, this.options.signal)).ports?.length)
  }
}

const failed = (message: string): CheckFailure => ({ code: 'checkFailed', message })

/** Returns the words for what a service has yet to do, and for its two failures. */
function textsOf(mustComplete: boolean, ports: readonly number[]): Record<'action' | 'exit' | 'timeout', string> {
  if (mustComplete) return { action: 'complete', exit: 'it has not completed', timeout: 'it has not completed' }
  if (ports.length === 0)
    return { action: 'be ready again', exit: 'its tasks do not keep running', timeout: 'it was not ready again' }
  const text = portsText(ports)
  return {
    action: `open ${text}`,
    exit: `a task has ended before it opened ${text}`,
    timeout: `it has not opened ${text}`,
  }
}

/** Whether a slot's task has exited with 0, and may. A worker does so when it has no work, but a server is down after any exit. */
function hasFinishedWork({ task, exited }: Slot, mustComplete: boolean): boolean {
  if (mustComplete) return stateOf(task) === TaskState.TASK_COMPLETE
  const isServer = requiredPorts(task).length > 0 || Boolean(exited?.status?.startup?.ports.length)
  return !isServer && exited !== undefined && stateOf(exited) === TaskState.TASK_COMPLETE
}
