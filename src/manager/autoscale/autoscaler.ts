import { AutoscaleDecision, type AutoscaleStatus, type Service, type Task, UpdateState } from '#proto'
import type { AutoscalePolicy } from '../../common/autoscale.js'
import { type Clock, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { autoscalePolicy, desiredReplicas, equal, reservedCpus, timestamp } from '../objects/index.js'
import type { ReadView, Store, Transaction } from '../store/index.js'
import type { CpuSample } from '../usage/collector.js'
import { AT_MAXIMUM_MS, DECISIONS_MAX, EVALUATE_MS } from './options.js'
import { measure, type Recommendation, recommend } from './recommendation.js'
import { ScalingWindow } from './scaling-window.js'

export interface AutoscalerModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly cpuOf: (task: Task) => CpuSample | null
}

/** What the leader remembers of an autoscaled service. */
interface ServiceState {
  readonly window: ScalingWindow
  /** Since when the service needs more than its maximum, in ms of the monotonic clock. */
  atMaximumMs: number | null
  last: AutoscaleDecision | null
}

/** Sets the replica count of autoscaled services. Runs on the leader, and writes only when something changes. */
export class Autoscaler {
  #states = new Map<string, ServiceState>()
  readonly #timer: Timer
  #isWriting = false

  constructor(private readonly modules: AutoscalerModules) {
    this.#timer = modules.clock.every(EVALUATE_MS, () => void this.#run())
  }

  stop(): void {
    this.#timer.cancel()
  }

  lastEvaluation(serviceId: string): AutoscaleDecision | null {
    return this.#states.get(serviceId)?.last ?? null
  }

  async #run(): Promise<void> {
    if (this.#isWriting) return
    const { store, clock, logger } = this.modules
    const view = store.view()
    const previous = this.#states
    this.#states = new Map()
    const writes: ((tx: Transaction) => void)[] = []
    for (const service of view.list('service')) {
      const policy = service.pendingDelete ? null : autoscalePolicy(service)
      if (!policy) continue
      const state = previous.get(service.id) ?? {
        window: new ScalingWindow(desiredReplicas(service), clock.monotonic()),
        atMaximumMs: null,
        last: null,
      }
      this.#states.set(service.id, state)
      const autoscale = this.#evaluate(view, service, policy, state)
      if (autoscale) writes.push((tx) => write(tx, service, autoscale))
    }
    if (writes.length === 0) return
    this.#isWriting = true
    const errors = await store.batch(writes).catch((e: unknown) => [ShoalError.from(e)])
    this.#isWriting = false
    // The next evaluation decides again.
    for (const error of errors) if (error) logger.warn('failed to scale service', { error: error.message })
  }

  /** The service's next status; null if it stays the same. */
  #evaluate(view: ReadView, service: Service, policy: AutoscalePolicy, state: ServiceState): AutoscaleStatus | null {
    const { clock, logger, cpuOf } = this.modules
    const status = service.autoscale!
    const current = desiredReplicas(service)
    const m = measure(view.tasksOfService(service.id), cpuOf)
    const target = { replicas: current, reservedCpus: reservedCpus(service.spec), targetPercent: policy.cpuPercent }
    const recommendation = restricted(service, recommend(m, target))
    const recommended = recommendation.replicas
    const { replicas, limit } = state.window.apply({ current, recommended }, policy, clock.monotonic())
    const decision = AutoscaleDecision.create({
      time: timestamp(clock.now()),
      from: current,
      to: replicas,
      cpuPercent: recommendation.cpuPercent,
      targetPercent: policy.cpuPercent,
      measuredTasks: m.measured,
      startingTasks: m.starting,
      missingTasks: m.missing,
      reason: limit ? `${recommendation.reason}; ${limit}` : recommendation.reason,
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
  const state = service.updateStatus?.state
  if (
    recommendation.replicas < replicas &&
    (state === UpdateState.UPDATE_UPDATING || state === UpdateState.ROLLBACK_STARTED)
  )
    return { ...recommendation, replicas, reason: 'below the target, but an update is in progress' }
  return recommendation
}

/** Does nothing if the service was updated or removed after it was evaluated. */
function write(tx: Transaction, evaluated: Service, autoscale: AutoscaleStatus): void {
  const service = tx.get('service', evaluated.id)
  if (service && !service.pendingDelete && equal(service.spec, evaluated.spec))
    tx.update('service', { ...service, autoscale })
}
