import { AutoscaleDecision, type AutoscaleStatus, type Service, type Task } from '#proto'
import { type Clock, runInSlices, ShoalError, type Steps, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { AutoscalePolicy } from '../../common/rules/autoscale.js'
import { autoscalePolicy, desiredReplicas, equal, isUpdating, reservedCpus, timestamp } from '../objects/index.js'
import type { Commit, ReadView, Store, Transaction } from '../store/index.js'
import { AT_MAXIMUM_MS, DECISIONS_MAX, EVALUATE_MS } from './options.js'
import { becameUnhealthy, OverloadedSlots } from './overloaded-slots.js'
import type { CpuSample } from './recommendation.js'
import { type Measurement, measure, type Recommendation, recommend } from './recommendation.js'
import { ScalingWindow } from './scaling-window.js'

export interface AutoscalerModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly cpuOf: (task: Task) => CpuSample | null
}

type Write = (tx: Transaction) => void

/** What the leader remembers of an autoscaled service. */
interface ServiceState {
  readonly window: ScalingWindow
  readonly overloaded: OverloadedSlots
  /** Since when the service needs more than its maximum, in ms of the monotonic clock. */
  atMaximumMs: number | null
  last: AutoscaleDecision | null
}

/** Sets the replica count of autoscaled services. Runs on the leader, and writes only when something changes. */
export class Autoscaler {
  #states = new Map<string, ServiceState>()
  readonly #timer: Timer
  readonly #unsubscribe: () => void
  readonly #stopped = new AbortController()
  #isRunning = false

  constructor(private readonly modules: AutoscalerModules) {
    this.#timer = modules.clock.every(EVALUATE_MS, () => void this.#run())
    this.#unsubscribe = modules.store.onCommit((commit) => this.#onCommit(commit))
  }

  stop(): void {
    this.#timer.cancel()
    this.#unsubscribe()
    this.#stopped.abort()
  }

  lastEvaluation(serviceId: string): AutoscaleDecision | null {
    return this.#states.get(serviceId)?.last ?? null
  }

  /** A failed task is noted at once, since the task history may not keep it until the next evaluation. */
  #onCommit({ events }: Commit): void {
    const { store, clock, cpuOf } = this.modules
    for (const event of events) {
      if (event.kind !== 'task' || event.action !== 'update' || !becameUnhealthy(event.old, event.object)) continue
      const task = event.object
      const service = store.view().get('service', task.serviceId)
      const policy = service && autoscalePolicy(service)
      if (!policy) continue
      const cpus = cpuOf(task)?.cpusWhileRunning ?? 0
      if ((100 * cpus) / reservedCpus(service.spec) > policy.cpuPercent)
        this.#states.get(service.id)?.overloaded.add(task.slot, cpus, clock.monotonic())
    }
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return
    const { store, clock, logger } = this.modules
    const { signal } = this.#stopped
    this.#isRunning = true
    try {
      const writes = await runInSlices(this.#plan(store.view()), { clock, signal })
      if (writes.length > 0) for (const error of await store.batch(writes)) if (error) throw error
    } catch (e) {
      // The next evaluation decides again.
      if (!signal.aborted) logger.warn('failed to autoscale services', { error: ShoalError.from(e).message })
    }
    this.#isRunning = false
  }

  *#plan(view: ReadView): Steps<Write[]> {
    const { clock, cpuOf } = this.modules
    const states = new Map<string, ServiceState>()
    const writes: Write[] = []
    for (const service of view.list('service')) {
      yield
      const policy = service.pendingDelete ? null : autoscalePolicy(service)
      if (!policy) continue
      const state = this.#states.get(service.id) ?? {
        window: new ScalingWindow(desiredReplicas(service), clock.monotonic()),
        overloaded: new OverloadedSlots(),
        atMaximumMs: null,
        last: null,
      }
      states.set(service.id, state)
      const overloaded = state.overloaded.current(clock.monotonic())
      const measurement = yield* measure(view.iterateTasksOfService(service.id), cpuOf, overloaded)
      const autoscale = this.#evaluate(service, policy, measurement, state)
      if (autoscale) writes.push((tx) => write(tx, service, autoscale))
    }
    this.#states = states
    return writes
  }

  /** The service's next status; null if it stays the same. */
  #evaluate(service: Service, policy: AutoscalePolicy, m: Measurement, state: ServiceState): AutoscaleStatus | null {
    const { clock, logger } = this.modules
    const status = service.autoscale!
    const current = desiredReplicas(service)
    const target = { replicas: current, reservedCpus: reservedCpus(service.spec), targetPercent: policy.cpuPercent }
    const recommendation = restricted(service, recommend(m, target))
    const recommended = recommendation.replicas
    const { replicas, limit } = state.window.apply({ current, recommended }, policy, clock.monotonic())
    const unhealthy = m.unhealthy ? `${m.unhealthy} measured before failing the health check` : ''
    const decision = AutoscaleDecision.create({
      time: timestamp(clock.now()),
      from: current,
      to: replicas,
      cpuPercent: recommendation.cpuPercent,
      targetPercent: policy.cpuPercent,
      measuredTasks: m.measured,
      startingTasks: m.starting,
      missingTasks: m.missing,
      reason: [recommendation.reason, limit, unhealthy].filter(Boolean).join('; '),
    })
    state.last = decision

    let { atMaximumSince } = status
    if (current === policy.max && recommended > current) {
      state.atMaximumMs ??= clock.monotonic()
      const forMs = clock.monotonic() - state.atMaximumMs
      if (forMs >= AT_MAXIMUM_MS) atMaximumSince ??= timestamp(clock.now() - forMs)
    } else if (current < policy.max || !mayBeAboveTarget(decision)) {
      state.atMaximumMs = null
      atMaximumSince = null
    }

    if (replicas === current) return atMaximumSince === status.atMaximumSince ? null : { ...status, atMaximumSince }
    const name = service.spec?.annotations?.name
    logger.info('autoscaling service', { service: name, from: current, to: replicas, reason: decision.reason })
    return { replicas, atMaximumSince, decisions: [...status.decisions, decision].slice(-DECISIONS_MAX) }
  }
}

/** Missing figures, as after a leader change, do not show that the load has fallen. */
const mayBeAboveTarget = ({ missingTasks, cpuPercent, targetPercent }: AutoscaleDecision): boolean =>
  missingTasks > 0 && (cpuPercent === null || cpuPercent > targetPercent)

/** Keeps the count of a stopped service. During an update it does not fall, since tasks that restart serve nothing. */
function restricted(service: Service, recommendation: Recommendation): Recommendation {
  const replicas = desiredReplicas(service)
  if (service.halt?.all) return { ...recommendation, replicas, reason: 'the service is stopped' }
  if (recommendation.replicas < replicas && isUpdating(service))
    return { ...recommendation, replicas, reason: 'below the target, but an update is in progress' }
  return recommendation
}

/** Does nothing if the service was updated or removed after it was evaluated. */
function write(tx: Transaction, evaluated: Service, autoscale: AutoscaleStatus): void {
  const service = tx.get('service', evaluated.id)
  if (service && !service.pendingDelete && equal(service.spec, evaluated.spec))
    tx.update('service', { ...service, autoscale })
}
