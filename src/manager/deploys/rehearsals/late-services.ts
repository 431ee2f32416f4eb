// Finds out whether a service needs the late services of a cutover to become ready (docs/internals/rehearsals.md, "Late services"). Pure.
import { CutoverState, type Deployment, DeploymentState, type Task, TaskEndReason, TaskState } from '#proto'
import { listOf } from '../../../common/list-of.js'
import { awaitsResponse, isStartingUp } from '../../../common/rules/startup.js'
import { clusterMs, endReason, isCrashLoop, isWanted, stateOf, statusMs } from '../../objects/index.js'
import {
  activeCutover,
  lateServicesOf,
  lateServicesOnCopy,
  ownerOfCopy,
  phaseNamed,
} from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { withPhase } from '../projects/phases.js'
import { isWaiting, nameOf, servicesOf, stepsOf } from '../stacks/steps.js'
import { withRehearsal } from './rehearsal-result.js'

/** How long a task may take to become ready without the late services, in ms: on a copy, and while clients wait. */
const COPY_WAIT_MS = 60_000
const PRODUCTION_WAIT_MS = 30_000
/** How long a job may run without them, in ms. */
const JOB_WAIT_MS = 5 * 60_000
/** In production a task gets at least this multiple of the start on the copy. It has to be less than what `readyLimitMs` allows. */
const REHEARSED_TIME_FACTOR = 1.5

/** Returns the write that lets the late services start now, if a task of a cutover or of its copy seems to wait for them. */
export function planEarlyStart(
  view: ReadView,
  deployment: Deployment,
  nowMs: number,
): ((tx: Transaction) => void) | null {
  if (deployment.state !== DeploymentState.DEPLOYMENT_RUNNING) return null
  const owner = ownerOfCopy(view, deployment)
  const late = owner ? lateServicesOnCopy(view, deployment) : lateServicesOf(deployment)
  if (late.length === 0) return null
  const areWaiting = owner
    ? stepsOf(view, deployment).some((step) => late.includes(step.name) && isWaiting(step))
    : activeCutover(deployment)?.state === CutoverState.CUTOVER_UPDATING
  if (!areWaiting) return null
  const beganMs = clusterMs(phaseNamed(deployment, 'services')?.startedAt ?? deployment.meta?.createdAt)
  const startMs = deployment.project?.rehearsal?.startMs ?? 0
  const isStalled = (task: Task): boolean => {
    const waitedMs = nowMs - Math.max(statusMs(task), beganMs)
    // The copy has shown that jobs and health checks pass without them. It has no domains, so it has not shown that for "/".
    if (startMs > 0)
      return awaitsResponse(task) && waitedMs > Math.max(PRODUCTION_WAIT_MS, REHEARSED_TIME_FACTOR * startMs)
    if (endReason(task) === TaskEndReason.END_UNHEALTHY) return statusMs(task) > beganMs
    if (!isWanted(task)) return false
    // Without a task history, nothing says whether its predecessors were unhealthy. Its own failure would fail the rehearsal.
    if (owner && isCrashLoop(task.earlierFailures + 1) && view.tasksOfSlot(task.serviceId, task.slot).length === 1)
      return true
    if (task.jobIteration) return stateOf(task) === TaskState.TASK_RUNNING && waitedMs > JOB_WAIT_MS
    // On a copy, they do not wait for the port of another service.
    const isStarting = stateOf(task) === TaskState.TASK_STARTING || (!owner && isStartingUp(task))
    return isStarting && waitedMs > (owner ? COPY_WAIT_MS : PRODUCTION_WAIT_MS)
  }
  const stalled = servicesOf(view, deployment.stack).find(
    ({ id, spec }) => !late.includes(nameOf(spec)) && view.tasksOfService(id).some(isStalled),
  )
  if (!stalled) return null
  return (tx) => {
    const stored = tx.get('deployment', (owner ?? deployment).id)
    if (!stored) return
    const next = withRehearsal(stored, { lateServicesNeededBy: nameOf(stalled.spec) })
    tx.update('deployment', owner ? next : withPhase(next, 'services', { message: earlyStartText(next) }))
  }
}

/** Says why the late services start before the stack opens; "" if they do not. */
export function earlyStartText({ project }: Deployment): string {
  const { lateServices, lateServicesNeededBy } = project!.rehearsal!
  return (
    lateServicesNeededBy &&
    `${lateServicesNeededBy} was not ready without ${listOf(lateServices)}, so all services start before the stack opens`
  )
}
