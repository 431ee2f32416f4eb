import { JobResult, type JobStatus, Overlap, type Schedule } from '#proto'
import { timeText } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { activeRun, JOB_TIMEOUT_LABEL, millis, nextDue } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'

/** A frequent job may overlap its next runs now and then. This many in a row are a problem. */
const OVERLAPS_MAX = 3
/** One overlap is a problem if the run has lasted this long, so that a nightly job is not blocked for days. */
const LONG_RUN_MS = 30 * 60_000

/** Scheduled jobs whose runs do not end. */
export const blockedJobProblems: ProblemRule = (view, nowMs) =>
  view.list('service').flatMap(({ spec, jobStatus, halt, pendingDelete }): Problem[] => {
    if (!spec?.schedule || !jobStatus || halt?.all || pendingDelete) return []
    const cause = blockingRun(spec.schedule, jobStatus, nowMs) ?? replacedRuns(jobStatus)
    if (cause === null) return []
    const name = spec.annotations?.name ?? ''
    const advice = remedy(
      step`see shoal service logs ${name}`,
      step`to replace the run: shoal service restart ${name}`,
      `the label ${JOB_TIMEOUT_LABEL} limits each run`,
    )
    return [{ kind: 'job_blocked', subject: { type: 'service', name }, cause, ...advice }]
  })

function blockingRun(schedule: Schedule, status: JobStatus, nowMs: number): string | null {
  const run = activeRun(status)
  if (run === null) return null
  const waits = schedule.overlap === Overlap.OVERLAP_WAIT
  let overlaps = status.runs.length - 1 - status.runs.indexOf(run)
  let dueMs = waits && status.next ? millis(status.next) : null
  for (; dueMs !== null && dueMs <= nowMs && overlaps < OVERLAPS_MAX; overlaps++) dueMs = nextDue(schedule, dueMs)
  if (overlaps < (nowMs - millis(run.started) >= LONG_RUN_MS ? 1 : OVERLAPS_MAX)) return null
  return `its run of ${timeText(millis(run.started))} has not ended, so later runs ${waits ? 'wait' : 'are skipped'}`
}

function replacedRuns({ runs }: JobStatus): string | null {
  const last = runs.filter((run) => run.ended !== null).slice(-OVERLAPS_MAX)
  const replaced = last.filter((run) => run.result === JobResult.RUN_REPLACED && run.due !== null)
  return replaced.length === OVERLAPS_MAX ? `its last ${OVERLAPS_MAX} runs were replaced before they had ended` : null
}
