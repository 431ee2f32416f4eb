import {
  type Node,
  ReleaseState,
  type ResponseCounts,
  type Service,
  type ServiceRelease,
  type Task,
  type TaskResponses,
  type UsageBatch,
} from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { awaitsResponse, isStartupOverdue } from '../../common/rules/startup.js'
import { RESPONSES_AGE_MAX_MS } from '../../common/rules/usage.js'
import {
  answeringSinceMs,
  closedDomainPort,
  clusterMs,
  equal,
  isDirty,
  isResponsive,
  isRunning,
  throwUnavailable,
  usesGateway,
  WorkLoop,
} from '../objects/index.js'
import type { ReadView, Store, Transaction } from '../store/index.js'
import { errorLimitOf, hasLimitedUpdate } from './error-limit.js'
import { OUTAGE_MAX_MS, Outages } from './outages.js'
import { type ReleaseStart, ReleaseStarts } from './release-start.js'
import { evidenceOfDifference, totalOf } from './statistics.js'
import { ReleaseTracker, SAMPLE_MS } from './tracker.js'

/** Counts that have changed significantly are stored at most this often, in ms: until a release has passed, and after. */
const STORE_INTERVAL_MS = 15_000
const PASSED_STORE_INTERVAL_MS = 300_000
/** The evidence for such a change of the error rate. */
const STORE_EVIDENCE = 5
/** The highest plausible count in a report. */
const COUNT_MAX = 1e9

export interface ReleaseMonitorModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  /** Whether the managers have made the node a gateway. The reports of other nodes are ignored. */
  readonly isGateway: (view: ReadView, node: Node) => boolean
}

/** Collects the responses that gateways report, and stores the state of each service's release. Only on the leader. */
export class ReleaseMonitor {
  readonly #trackers = new Map<string, ReleaseTracker>()
  readonly #loop: WorkLoop
  readonly #timer: Timer

  constructor(private readonly modules: ReleaseMonitorModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#timer = modules.clock.every(SAMPLE_MS, () => this.#loop.kick())
  }

  stop(): Promise<void> {
    this.#timer.cancel()
    return this.#loop.stop()
  }

  accept({ reports }: UsageBatch): void {
    const { store, isGateway } = this.modules
    const view = store.view()
    const entries = reports.flatMap(({ nodeId, responses }) => {
      const node = responses.length > 0 ? view.get('node', nodeId) : null
      return node && isGateway(view, node) ? responses : []
    })
    if (entries.length === 0) return
    const nowMs = clusterMs(store.now())
    const outages = new Outages(view, nowMs)
    const starts = new ReleaseStarts(view, nowMs)
    for (const { taskId, ageMs, counts } of entries.filter(isPlausible)) {
      const task = view.get('task', taskId)
      const service = task && view.get('service', task.serviceId)
      const node = task && view.get('node', task.nodeId)
      if (!task || !service || !usesGateway(service) || !isResponsive(node)) continue
      // An older gateway also tries tasks that have not opened their port.
      if (counts!.successes === 0 && closedDomainPort(task, service) !== undefined) continue
      const start = starts.of(service)
      const tracker = this.#trackerOf(view, service, start)
      const sample = { ...counts!, timeMs: nowMs - ageMs }
      // With a limit, the user has asked for the rollback of a task that answers only with errors.
      if (isOfStart(task, sample.timeMs) && errorLimitOf(service.spec) === null) continue
      // A service that keeps failing must not suspend the monitoring for ever.
      const isExcusable = nowMs - tracker.startedMs < OUTAGE_MAX_MS
      if (isExcusable && sample.timeMs - SAMPLE_MS < outages.dependencyDownUntilMs(service)) {
        if (sample.errors + sample.repeatedErrors > 0) tracker.restartWait()
        continue
      }
      if (isExcusable && sample.timeMs - SAMPLE_MS < start.countsFromMs) continue
      if (!isDirty(task, service, node)) tracker.add(sample)
      // The errors of a task that is being stopped would raise the baseline.
      else if (isRunning(task) && !start.hasOtherUpdates) tracker.addOfOldTask(sample)
    }
    this.#loop.kick()
  }

  #trackerOf(view: ReadView, service: Service, start: ReleaseStart): ReleaseTracker {
    const tracker =
      this.#trackers.get(service.id) ?? new ReleaseTracker(service, view.get('serviceRelease', service.id))
    this.#trackers.set(service.id, tracker)
    tracker.follow(start)
    return tracker
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    const view = store.view()
    const nowMs = clusterMs(store.now())
    const objects = [...view.list('serviceRelease'), ...view.list('service').filter((s) => hasLimitedUpdate(view, s))]
    const starts = new ReleaseStarts(view, nowMs)
    const writes: ((tx: Transaction) => void)[] = []
    for (const id of new Set([...this.#trackers.keys(), ...objects.map((object) => object.id)])) {
      const service = view.get('service', id)
      const stored = view.get('serviceRelease', id)
      if (service && usesGateway(service)) {
        const release = this.#trackerOf(view, service, starts.of(service)).evaluate(view, service, nowMs)
        const isShown = hasLimitedUpdate(view, service)
        if (!stored || isOutdated(stored, release, { nowMs, isShown })) writes.push((tx) => storeRelease(tx, release))
      } else {
        this.#trackers.delete(id)
        if (stored) writes.push((tx) => tx.remove('serviceRelease', id))
      }
    }
    if (writes.length > 0) throwUnavailable(await store.batch(writes))
  }
}

/** Whether the responses that a gateway has counted at this time may be those of the task's starting page. */
const isOfStart = (task: Task, timeMs: number): boolean =>
  awaitsResponse(task) ? !isStartupOverdue(task) : timeMs - SAMPLE_MS < answeringSinceMs(task)

const isPlausible = ({ ageMs, counts }: TaskResponses): boolean =>
  counts !== null && ageMs <= RESPONSES_AGE_MAX_MS && Object.values(counts).every((count) => count <= COUNT_MAX)

/** Whether the release has to be stored again. Steady traffic causes no Raft writes, unless a deploy shows the counts. */
function isOutdated(
  stored: ServiceRelease,
  release: ServiceRelease,
  { nowMs, isShown }: { nowMs: number; isShown: boolean },
): boolean {
  if (stored.state !== release.state || stored.limitCheck !== release.limitCheck) return true
  if (clusterMs(stored.startedAt) !== clusterMs(release.startedAt)) return true
  const ageMs = nowMs - clusterMs(stored.meta?.updatedAt)
  if (isShown && ageMs >= SAMPLE_MS && !equal(stored.responses, release.responses)) return true
  const intervalMs = release.state === ReleaseState.RELEASE_PASSED ? PASSED_STORE_INTERVAL_MS : STORE_INTERVAL_MS
  if (ageMs < intervalMs) return false
  return hasChanged(stored.responses!, release.responses!) || hasChanged(stored.baseline!, release.baseline!)
}

const hasChanged = (stored: ResponseCounts, counts: ResponseCounts): boolean =>
  totalOf(counts) > 2 * totalOf(stored) ||
  counts.repeatedErrors > 2 * stored.repeatedErrors ||
  evidenceOfDifference(stored, counts) >= STORE_EVIDENCE

function storeRelease(tx: Transaction, release: ServiceRelease): void {
  const stored = tx.get('serviceRelease', release.id)
  if (stored) tx.update('serviceRelease', { ...release, meta: stored.meta })
  else tx.create('serviceRelease', { ...release, meta: null })
}
