import { ErrorLimitCheck, ReleaseState, type ResponseCounts, type Service, ServiceRelease, type Task } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { awaitsResponse, isStartupOverdue } from '../../common/rules/startup.js'
import {
  closedDomainPort,
  clusterMs,
  isDirty,
  isReady,
  isRunning,
  isStable,
  isUpdating,
  isWanted,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import {
  type Criteria,
  hasRecovered,
  hasWorkedAtFirst,
  isFailing,
  isRateTooHigh,
  type Sample,
  withRepeatedErrors,
} from './analysis.js'
import { errorLimitOf, hasLimitedUpdate } from './error-limit.js'
import { failingRoutesOf } from './failing-routes.js'
import { OUTAGE_MAX_MS, Outages } from './outages.js'
import type { ReleaseStart } from './release-start.js'
import { rateOf, sinceLastChange, sumOf } from './statistics.js'

/** The interval of a sample, in ms. Gateways read their counters this often. */
export const SAMPLE_MS = 5000
/** How many samples are kept. A release passes when it has this many: after 20 minutes with requests. */
const SAMPLES_MAX = 240
/** A release with few requests passes after this long, in ms. */
const MONITORING_MAX_MS = 24 * 3_600_000
/** How long an update with a limit waits after its last old task, in ms; the maximum applies while the rate is above the limit. */
const LIMIT_WAIT_MS = 60_000
const LIMIT_WAIT_MAX_MS = 180_000
/** From this error rate on, the previous version is no better than one that has yet to open its port. */
const BROKEN_RATE = 0.5

/**
 * The responses and the state of one service's release. A new leader continues from the stored counts.
 *
 *   update or rollback ─> MONITORING ── enough responses ────────────────> PASSED
 *                             └─ too many errors ─> FAILING ─ recovered ─> MONITORING
 */
export class ReleaseTracker {
  #release: ServiceRelease
  #samples: Sample[]
  #baseline: Sample[]
  /** Since when the update has had no old task and no dependency that is down, in cluster time. */
  #waitingSinceMs: number | null = null
  /** Since when visitors have got errors while a new task has not opened its port, in cluster time. */
  #unreachableSinceMs: number | null = null

  constructor(service: Service, stored: ServiceRelease | null) {
    this.#release = stored ?? ServiceRelease.create({ id: service.id, startedAt: service.meta?.createdAt ?? null })
    this.#samples = stored?.responses ? [{ ...stored.responses, timeMs: 0 }] : []
    this.#baseline = stored?.baseline ? [{ ...stored.baseline, timeMs: 0 }] : []
  }

  /** When the release began, in cluster time. */
  get startedMs(): number {
    return clusterMs(this.#release.startedAt)
  }

  /** Begins a new release after an update or a rollback has begun. Scaling and new labels begin none. */
  follow({ startedAt, deploymentId, updatedService }: ReleaseStart): void {
    const old = this.#release
    if (clusterMs(startedAt) <= clusterMs(old.startedAt)) return
    const hasFailed = old.state === ReleaseState.RELEASE_FAILING
    // All updates of one deployment are compared with the responses from before the first.
    const keepsBaseline = deploymentId !== '' && deploymentId === old.deploymentId
    if (!hasFailed && !keepsBaseline) for (const sample of this.#samples) addSample(this.#baseline, sample)
    const failingPredecessor = hasFailed ? old.responses : null
    this.#samples = []
    this.#waitingSinceMs = null
    this.#unreachableSinceMs = null
    this.#release = ServiceRelease.create({
      id: old.id,
      startedAt,
      deploymentId,
      updatedService,
      baselineEndedAt: hasFailed || keepsBaseline ? old.baselineEndedAt : startedAt,
      failingPredecessor: keepsBaseline ? old.failingPredecessor : failingPredecessor,
    })
  }

  /** Adds responses of a task of this release. */
  add(sample: Sample): void {
    addSample(this.#samples, sample)
  }

  /** Adds responses of a task that the update has not replaced yet. */
  addOfOldTask(sample: Sample): void {
    if (!this.#release.failingPredecessor) addSample(this.#baseline, sample)
  }

  /** Makes the update wait again, since errors were explained by an outage. */
  restartWait(): void {
    this.#waitingSinceMs = null
  }

  /** Returns the release with its present counts and state. */
  evaluate(view: ReadView, service: Service, nowMs: number): ServiceRelease {
    const isLimited = hasLimitedUpdate(view, service)
    // The orchestrator is about to roll back, and quotes these counts.
    if (isLimited && this.#release.limitCheck === ErrorLimitCheck.LIMIT_EXCEEDED) return this.#release
    const baseline = sumOf(sinceLastChange(this.#baseline))
    const criteria = { baseline, limit: errorLimitOf(service.spec) }
    const samples = withRepeatedErrors(this.#samples, baseline)
    const responses = sumOf(sinceLastChange(samples))
    let state = this.#nextState(service, { samples, criteria, nowMs })
    let { limitCheck } = this.#release
    const closed = isLimited ? startingTasks(view, service) : []
    const isUnreachable = closed.length > 0 && this.#causesErrors(view, service, { baseline, nowMs })
    this.#unreachableSinceMs = isUnreachable ? (this.#unreachableSinceMs ?? nowMs) : null
    // A partial fix of a failing release is not rolled back to that release.
    const forRollback = { ...criteria, baseline: this.#release.failingPredecessor ?? baseline, isLimitOnly: true }
    if (isLimited && isFailing(samples, forRollback)) {
      state = ReleaseState.RELEASE_FAILING
      limitCheck = ErrorLimitCheck.LIMIT_EXCEEDED
    } else if (closed.length > 0) {
      this.restartWait()
      const isOverdue = nowMs - (this.#unreachableSinceMs ?? nowMs) >= LIMIT_WAIT_MS || closed.some(isStartupOverdue)
      limitCheck = isOverdue ? ErrorLimitCheck.LIMIT_EXCEEDED : ErrorLimitCheck.LIMIT_PENDING
    } else if (isLimited && this.#hasWaited(view, service, { responses, nowMs })) limitCheck = ErrorLimitCheck.LIMIT_MET
    // The first responses of a recovery must not replace the counts that the problem quotes.
    const keepsCounts =
      state === ReleaseState.RELEASE_FAILING && state === this.#release.state && !isRateTooHigh(responses, criteria)
    this.#release = { ...this.#release, state, limitCheck, ...(!keepsCounts && { responses, baseline }) }
    return this.#release
  }

  /** Whether the service's domains answer with errors that neither the previous version nor a dependency explains. */
  #causesErrors(
    view: ReadView,
    service: Service,
    { baseline, nowMs }: { baseline: ResponseCounts; nowMs: number },
  ): boolean {
    if (!failingRoutesOf(view, service).some(({ hasLongHold }) => !hasLongHold)) return false
    if (rateOf(this.#release.failingPredecessor ?? baseline) >= BROKEN_RATE) return false
    return nowMs - this.startedMs >= OUTAGE_MAX_MS || new Outages(view, nowMs).dependencyDownUntilMs(service) < nowMs
  }

  #nextState(
    service: Service,
    { samples, criteria, nowMs }: { samples: readonly Sample[]; criteria: Criteria; nowMs: number },
  ): ReleaseState {
    const { state, startedAt } = this.#release
    if (state === ReleaseState.RELEASE_PASSED) return state
    if (state === ReleaseState.RELEASE_FAILING)
      return hasRecovered(samples, criteria) ? ReleaseState.RELEASE_MONITORING : state
    const isOver = samples.length === SAMPLES_MAX || nowMs - clusterMs(startedAt) > MONITORING_MAX_MS
    if (isOver && !isUpdating(service)) return ReleaseState.RELEASE_PASSED
    return isFailing(samples, criteria) && !hasWorkedAtFirst(samples, criteria) ? ReleaseState.RELEASE_FAILING : state
  }

  #hasWaited(
    view: ReadView,
    service: Service,
    { responses, nowMs }: { responses: ResponseCounts; nowMs: number },
  ): boolean {
    if (this.#waitingSinceMs === null) {
      const tasks = view.tasksOfService(service.id)
      const isOld = (task: Task): boolean => isDirty(task, service, view.get('node', task.nodeId))
      if (tasks.some((task) => isWanted(task) && isOld(task))) return false
      if (!tasks.some((task) => (isReady(task) || isStable(task)) && !isOld(task))) return false
      this.#waitingSinceMs = nowMs
    }
    const isAboveLimit = rateOf(responses) > errorLimitOf(service.spec)!
    return nowMs - this.#waitingSinceMs >= (isAboveLimit ? LIMIT_WAIT_MAX_MS : LIMIT_WAIT_MS)
  }
}

/**
 * The new tasks whose closed port or starting page keeps an update with a limit waiting, also if they get no requests.
 * Outside a project they count only while visitors get errors: there an update without requests succeeds.
 */
function startingTasks(view: ReadView, service: Service): Task[] {
  const closed = view
    .tasksOfService(service.id)
    .filter((task) => isRunning(task) && (closedDomainPort(task, service) !== undefined || awaitsResponse(task)))
    .filter((task) => !isDirty(task, service, view.get('node', task.nodeId)))
  if (closed.length === 0 || isOfProject(service.spec?.task)) return closed
  return failingRoutesOf(view, service).length > 0 ? closed : []
}

/** Adds the counts to the sample of their interval. The series stays sorted by time. */
function addSample(series: Sample[], sample: Sample): void {
  const timeMs = sample.timeMs - (sample.timeMs % SAMPLE_MS)
  const index = series.findLastIndex((other) => other.timeMs <= timeMs)
  const known = series[index]
  if (known?.timeMs === timeMs) series[index] = { ...sumOf([known, sample]), timeMs }
  else series.splice(index + 1, 0, { ...sample, timeMs })
  if (series.length > SAMPLES_MAX) series.shift()
}
