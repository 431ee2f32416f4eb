import {
  JobResult,
  JobRun,
  JobStatus,
  type Node,
  NodeAvailability,
  NodeState,
  Overlap,
  type ServiceSpec,
  type Timestamp,
} from '#proto'
import type { Steps } from '../../common/index.js'
import {
  activeRun,
  CLOCK_CORRECTION_MS,
  correctedDue,
  lastDue,
  millis,
  NANOS_PER_MS,
  nextDue,
  timestamp,
  toClusterMs,
} from '../objects/index.js'
import { matchesConstraints } from '../placement/index.js'
import type { ServiceDraft } from './service-draft.js'

/** How many runs of a schedule a service remembers. */
const RUN_HISTORY_LIMIT = 20
/** A run may begin this late, in ms, since leaders change and hosts are busy. */
const GRACE_MS = 60_000
/** The longest wait for a due time, in ms. No timer notices that the wall clock is set, and a run must not miss its grace. */
const POLL_MS = GRACE_MS / 2

/** What became of a run so far. */
export type Outcome = 'open' | 'complete' | 'failed' | 'timedOut'

/** Begins another round of a job. A global job runs on the nodes that fit at this moment, and on no others later. */
export function newIteration(
  nodes: readonly Node[],
  spec: ServiceSpec,
  jobIteration: number,
  now: Timestamp,
): JobStatus {
  const fits = (node: Node): boolean =>
    node.spec?.availability === NodeAvailability.ACTIVE &&
    node.status?.state !== NodeState.NODE_DOWN &&
    matchesConstraints(spec.task?.placement?.constraints ?? [], node)
  return JobStatus.create({
    jobIteration,
    lastExecution: now,
    nodes: spec.mode?.globalJob ? { ids: nodes.filter(fits).map((n) => n.id) } : null,
  })
}

/**
 * Begins a run of a job with a schedule. A run that is in progress ends for it. `dueMs`: null if somebody asked for the
 * run.
 */
export function beginRun(
  status: JobStatus,
  nodes: readonly Node[],
  spec: ServiceSpec,
  time: { readonly now: Timestamp; readonly dueMs: number | null },
): JobStatus {
  const { now, dueMs } = time
  const iteration = newIteration(nodes, spec, status.jobIteration + 1, now)
  const run = JobRun.create({
    iteration: iteration.jobIteration,
    due: dueMs === null ? null : timestamp(dueMs),
    started: now,
  })
  return {
    ...iteration,
    next: status.next,
    runs: trimHistory([...ended(status, JobResult.RUN_REPLACED, millis(now)).runs, run]),
  }
}

/** The last run that has begun stays, however many were skipped because of it. */
function trimHistory(runs: readonly JobRun[]): JobRun[] {
  const recent = runs.slice(-RUN_HISTORY_LIMIT)
  const begun = runs.findLast((run) => run.started !== null)
  return !begun || recent.includes(begun) ? recent : recent.with(0, begun)
}

const ended = (status: JobStatus, result: JobResult, nowMs: number): JobStatus => ({
  ...status,
  runs: status.runs.map((r) =>
    r.result === JobResult.RUN_UNDER_WAY ? { ...r, result, timedOut: status.timedOut, ended: timestamp(nowMs) } : r,
  ),
})

/**
 * Plans a job that runs by a schedule. Between two runs it has no tasks. `plan` continues the run that is in progress,
 * and says what became of it. Due times that passed without a manager count as one.
 */
export function* planSchedule(draft: ServiceDraft, nodes: readonly Node[], plan: () => Steps<Outcome>): Steps {
  const { service, now } = draft
  const nowMs = millis(now)
  const spec = service.spec!
  const schedule = spec.schedule!
  const before = service.jobStatus ?? JobStatus.create()
  let status = before
  const nextMs = correctedDue(schedule, millis(status.next), nowMs, CLOCK_CORRECTION_MS)
  if (nextMs !== millis(status.next)) status = { ...status, next: timestamp(nextMs) }
  const isDue = status.next !== null && nextMs <= nowMs
  const isReplaced = isDue && schedule.overlap === Overlap.OVERLAP_REPLACE
  if (activeRun(status) !== null && !isReplaced) {
    const outcome = yield* plan()
    if (outcome === 'timedOut') status = { ...status, timedOut: true }
    if (outcome !== 'open')
      status = ended(status, outcome === 'complete' ? JobResult.RUN_COMPLETE : JobResult.RUN_FAILED, nowMs)
  }
  const isBusy = activeRun(status) !== null
  if (isDue && !(isBusy && schedule.overlap === Overlap.OVERLAP_WAIT)) {
    const dueMs = lastDue(schedule, nextMs, nowMs)
    const mayBegin =
      nowMs - dueMs <= GRACE_MS + Number(schedule.catchUp) / NANOS_PER_MS || hasWaited(status, schedule.overlap, dueMs)
    if (mayBegin && (!isBusy || isReplaced)) status = beginRun(status, nodes, spec, { now, dueMs })
    else {
      const result = mayBegin ? JobResult.RUN_SKIPPED : JobResult.RUN_MISSED
      status = { ...status, runs: trimHistory([...status.runs, JobRun.create({ due: timestamp(dueMs), result })]) }
    }
    const following = nextDue(schedule, nowMs)
    status = { ...status, next: following === null ? null : timestamp(following) }
  }
  if (status !== before) draft.changeService((s) => ({ ...s, jobStatus: status }))
  if (status.next !== null && !isDue) draft.wakeAt(toClusterMs(Math.min(millis(status.next), nowMs + POLL_MS), now))
}

/** Whether the run is late because it was due while the last one was still going on. */
const hasWaited = (status: JobStatus, overlap: Overlap, dueMs: number): boolean =>
  overlap === Overlap.OVERLAP_WAIT &&
  status.runs.some((r) => r.ended !== null && millis(r.started) <= dueMs && millis(r.ended) >= dueMs)
