// What a cutover waits for before it closes its stack (docs/internals/rehearsals.md, "Before the routes close"). Pure.
//
//   waiting <─> finishing jobs ─> stopping workers ─> the cutover begins

import { type Deployment, type DeployRequest, PreparationState, type Task } from '#proto'
import { JOB_WAIT_MS } from '../../../common/api/deployment.js'
import type { PlanWarning } from '../../../common/api/project-plan.js'
import { secondsText } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { clusterMs, createdMs, isScheduledUpdate, runsOnce } from '../../objects/index.js'
import {
  deploymentPart,
  isRunInProgress,
  isScheduledProjectJob,
  oneOffText,
  phaseNamed,
  runningOneOffTasks,
  runsText,
} from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { withPhase } from '../projects/phases.js'
import { UPDATE_WAIT_MS, updateBlocker } from '../projects/update-waits.js'
import { workingTasks } from '../stacks/running-jobs.js'
import { servicesOf } from '../stacks/steps.js'
import { failedToStop, stopForCutover } from './cutover.js'
import { withRehearsal } from './rehearsal-result.js'

const { PREPARATION_WAITING, PREPARATION_FINISHING_JOBS, PREPARATION_STOPPING_WORKERS } = PreparationState
/** A run that is this old no longer keeps other runs and backups from beginning, in ms. It may take hours. */
const LONG_RUN_MS = 5 * 60_000

/** Returns the plan's warning about each one-off container that a cutover would wait for. */
export const oneOffWarnings = (view: ReadView, { stack, options }: DeployRequest, nowMs: number): PlanWarning[] =>
  (options?.interruptsJobs ? [] : runningOneOffTasks(view, stack)).map((task) => ({
    Code: 'one_off_running',
    Message: `the update waits up to ${secondsText(options?.timeoutMs ?? JOB_WAIT_MS)} for ${oneOffText(task, nowMs)}, and then fails without a change: end it, or add --interrupt-jobs`,
  }))

/** Makes the transition that is due. Returns the deployment to store, or null if the cutover may begin. */
export function advancePreparation(tx: Transaction, deployment: Deployment): Deployment | null {
  const { state, since } = deployment.project!.rehearsal!.preparation!
  if (state !== PREPARATION_STOPPING_WORKERS) return awaitJobs(tx, deployment)
  const names = [...new Set(stopForCutover(tx, deployment).running.map((task) => task.serviceAnnotations!.name))]
  if (names.length === 0) return null
  if (clusterMs(tx.now) - clusterMs(since) > deploymentPart(tx, deployment, 'cutover')!.step!.limitMs)
    return failedToStop(deployment, `timeout: a task of ${listOf(names)} has not stopped`)
  return withPhase(deployment, 'stop', { message: `Stopping ${listOf(names)}, while the other services still run` })
}

function awaitJobs(tx: Transaction, deployment: Deployment): Deployment {
  const { stack, options, project } = deployment
  const preparation = project!.rehearsal!.preparation!
  const enter = (state: PreparationState): Deployment =>
    state === preparation.state
      ? deployment
      : withRehearsal(deployment, { preparation: { ...preparation, state, since: tx.now } })
  const nowMs = clusterMs(tx.now)
  const isScheduled = isScheduledUpdate(tx, deployment)
  const runs = options?.interruptsJobs ? [] : awaitedRuns(tx, deployment)
  const blocker = isScheduled && preparation.state === PREPARATION_WAITING && updateBlocker(tx, stack, tx.now)
  if (!blocker && runs.length === 0) return enter(PREPARATION_STOPPING_WORKERS)

  const limitMs = isScheduled ? UPDATE_WAIT_MS : (options?.timeoutMs ?? JOB_WAIT_MS)
  if (nowMs - clusterMs(phaseNamed(deployment, 'stop')!.startedAt) > limitMs) {
    const remedy = isScheduled ? '' : ': deploy again later, or add --interrupt-jobs'
    const cause = blocker
      ? blocker.message
      : `${runsText(runs, nowMs)} did not end within ${secondsText(limitMs)}${remedy}`
    return failedToStop(deployment, `timeout: ${cause}`)
  }
  const isLong = blocker || runs.some((task) => nowMs - createdMs(task) > LONG_RUN_MS)
  const message = blocker ? `Waiting, since ${blocker.message}` : `Waiting for ${runsText(runs)} to end`
  return withPhase(enter(isLong ? PREPARATION_WAITING : PREPARATION_FINISHING_JOBS), 'stop', { message })
}

/** Returns the stack's one-off tasks and runs of jobs. A job that runs once and waits for its restart may be what the deployment has to repair. */
function awaitedRuns(view: ReadView, { stack }: Deployment): Task[] {
  const runs = servicesOf(view, stack).flatMap((service) => {
    if (isScheduledProjectJob(service)) return view.tasksOfService(service.id).filter((t) => isRunInProgress(view, t))
    return runsOnce(service.spec!) ? workingTasks(view, service) : []
  })
  return [...runs, ...runningOneOffTasks(view, stack)]
}
