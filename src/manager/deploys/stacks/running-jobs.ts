// Finds the running jobs of a project that a deployment would stop (docs/internals/deployments.md, "Running jobs"). Pure.
import { type Deployment, type DeploymentStep, type Service, StepAction, StepState, type Task, TaskState } from '#proto'
import { listOf } from '../../../common/list-of.js'
import { isOfProject } from '../../../common/rules/listening.js'
import { isEquivalent } from '../../../common/rules/spec-normal-form.js'
import { clusterMs, createdMs, isReady, runsOnce } from '../../objects/index.js'
import {
  isRunInProgress,
  isScheduledProjectJob,
  keepsData,
  runningOrder,
  runsDataStore,
} from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { deploymentText } from './deployer-text.js'
import { deployStepsOf, isApplied, nameOf, serviceNamed, servicesOf } from './steps.js'

/** Returns the tasks of a job that may be at work. One that waits for its restart is not, so a job that keeps failing can be corrected. */
export const workingTasks = (view: ReadView, { id }: Service): Task[] =>
  view
    .tasksOfService(id)
    .filter((task) => !task.oneOff && task.desiredState > TaskState.TASK_READY && isRunInProgress(view, task))

/** Returns the running jobs of a project. A sealed copy is not production, so its jobs do not count. */
export function runningJobs(view: ReadView, stack: string): Service[] {
  if (view.get('projectRecord', stack)?.copy) return []
  return servicesOf(view, stack).filter(
    (service) =>
      (isScheduledProjectJob(service) || (runsOnce(service.spec!) && isOfProject(service.spec!.task))) &&
      workingTasks(view, service).length > 0,
  )
}

/** Whether a step ends the run of a job: it replaces the job's tasks, or those of a database that the job uses. */
export function stopsJob(view: ReadView, stack: string, step: DeploymentStep, job: Service): boolean {
  const { name, action, spec, isForced } = step
  if (action === StepAction.STEP_KEEP) return false
  const isScheduled = isScheduledProjectJob(job)
  const isReplaced = action !== StepAction.STEP_UPDATE || isForced
  // The run of a scheduled job goes on during an update.
  if (name === nameOf(job.spec)) return isReplaced || !isScheduled || !spec?.schedule?.cron
  const used = runningOrder(view, stack).get(nameOf(job.spec))?.uses.has(name) && serviceNamed(view, stack, name)
  if (!used || !(isScheduled ? runsDataStore({ spec: used.spec! }) : keepsData(used.spec!))) return false
  // A database that does not work is what the job itself waits for.
  return (isReplaced || !isEquivalent(used.spec!.task, spec!.task)) && view.tasksOfService(used.id).some(isReady)
}

/** For messages: "job shop_migrate of a deploy by ann, and the scheduled job shop_invoices". */
export function jobsText(view: ReadView, stack: string, jobs: readonly Service[]): string {
  const textOf = (job: Service): string => {
    if (isScheduledProjectJob(job)) return `the scheduled job ${nameOf(job.spec)}`
    const deployment = startingDeployment(view, stack, job)
    return `job ${nameOf(job.spec)}${deployment ? ` of ${deploymentText(view, deployment)}` : ''}`
  }
  return listOf(jobs.map(textOf))
}

/** Returns the deployment that has started the job's present run. A run of `service restart` has none. */
function startingDeployment(view: ReadView, stack: string, job: Service): Deployment | undefined {
  const startMs = Math.min(...workingTasks(view, job).map(createdMs))
  const startsRun = (step: DeploymentStep | undefined): boolean =>
    step?.name === nameOf(job.spec) &&
    step.action !== StepAction.STEP_KEEP &&
    isApplied(step) &&
    (step.state !== StepState.STEP_CONVERGED || clusterMs(step.meta?.updatedAt) >= startMs)
  return view.list('deployment').findLast((one) => one.stack === stack && deployStepsOf(view, one).some(startsRun))
}
