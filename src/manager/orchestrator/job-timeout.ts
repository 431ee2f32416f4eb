import { TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import { clusterMs, jobTimeoutMs, stateOf } from '../objects/index.js'
import type { Outcome } from './scheduled-jobs.js'
import type { ServiceDraft } from './service-draft.js'

/** Continues a job's iteration with `plan`, and stops its tasks once it has exceeded its time limit. */
export function* planWithinTimeout(draft: ServiceDraft, plan: () => Steps<Outcome>): Steps<Outcome> {
  const { spec, jobStatus } = draft.service
  if (!jobStatus?.timedOut) {
    const outcome = yield* plan()
    const timeoutMs = jobTimeoutMs(spec)
    if (outcome !== 'open' || timeoutMs === null || !jobStatus?.lastExecution) return outcome
    const deadlineMs = clusterMs(jobStatus.lastExecution) + timeoutMs
    draft.wakeAt(deadlineMs)
    if (deadlineMs > draft.nowMs) return outcome
    draft.changeService((s) =>
      s.jobStatus?.jobIteration === jobStatus.jobIteration
        ? { ...s, jobStatus: { ...s.jobStatus, timedOut: true } }
        : s,
    )
  }
  for (const task of draft.tasks()) {
    if (stateOf(task) !== TaskState.TASK_COMPLETE) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
    yield
  }
  return 'timedOut'
}
