// Outages that explain errors, so that those say nothing about an update. Pure.
import { type Service, type Task, TaskState } from '#proto'
import {
  clusterMs,
  hasEndedByItself,
  isDirty,
  isJob,
  isResponsive,
  isRunning,
  isStable,
  networksOf,
  serves,
  stackOf,
  stateOf,
  statusMs,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** How long a service that is down explains the errors of others, in ms. It may be one that they do not use. */
export const OUTAGE_MAX_MS = 10 * 60_000

/** The stack and the networks of a service. It may depend on any service that has one of them too. */
const scopesOf = ({ spec }: Service): string[] => [
  ...(stackOf(spec) ? [`stack/${stackOf(spec)}`] : []),
  ...networksOf(spec).map(({ target }) => `network/${target}`),
]

interface Outage {
  /** Of the service. */
  readonly id: string
  readonly untilMs: number
}

/** The outages of services at one moment. */
export class Outages {
  readonly #outages = new Map<string, readonly Outage[]>()
  readonly #byScope = new Map<string, Service[]>()

  constructor(
    private readonly view: ReadView,
    private readonly nowMs: number,
  ) {
    for (const service of view.list('service')) {
      if (service.pendingDelete || isJob(service)) continue
      for (const scope of scopesOf(service))
        this.#byScope.get(scope)?.push(service) ?? this.#byScope.set(scope, [service])
    }
  }

  /** Returns until when a possible dependency of the service was down, in cluster time: now if one is, 0 if none was. */
  dependencyDownUntilMs(service: Service): number {
    return Math.max(
      0,
      ...scopesOf(service).map((scope) => this.#outagesIn(scope).find(({ id }) => id !== service.id)?.untilMs ?? 0),
    )
  }

  /** Returns the outage of each service in the scope, the latest first. */
  #outagesIn(scope: string): readonly Outage[] {
    return this.#outages.getOrInsertComputed(scope, () =>
      (this.#byScope.get(scope) ?? [])
        .map((service) => ({ id: service.id, untilMs: this.#downUntilMs(service) }))
        .sort((a, b) => b.untilMs - a.untilMs),
    )
  }

  #downUntilMs(service: Service): number {
    const tasks = this.view.tasksOfService(service.id)
    // New tasks that fail are the result of a deploy, which may be the one that is being judged.
    const isJustUpdated = this.nowMs - clusterMs(service.updateStatus?.startedAt) < OUTAGE_MAX_MS
    if (isJustUpdated && tasks.some((task) => hasEndedByItself(task) && !isDirty(task, service, null))) return 0
    const isReachable = (task: Task): boolean => isResponsive(this.view.get('node', task.nodeId))
    const works = (task: Task): boolean => serves(task, service) && isReachable(task)
    const hasStoppedWorking = (task: Task): boolean =>
      isStable(task) &&
      !works(task) &&
      stateOf(task) !== TaskState.TASK_COMPLETE &&
      ((isRunning(task) && !isReachable(task)) || this.nowMs - clusterMs(task.meta?.updatedAt) < OUTAGE_MAX_MS)
    if (!tasks.some(hasStoppedWorking)) return 0
    return tasks.filter(works).reduce((ms, task) => Math.min(ms, statusMs(task)), this.nowMs)
  }
}
