// Which exits of its new tasks a deploy tolerates (docs/reference/projects.md, "Starts and exits"). Pure.

import { type Deployment, DeploymentState, type Service, StepAction, type Task, TaskEndReason, TaskState } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { failuresInRow, isCrashLoop } from './crash-loop.js'
import { activeCutover, closingDeployment } from './cutover.js'
import { phaseNamed } from './phases.js'
import { stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'
import { createdMs, isJob, isTerminal, stateOf, statusMs } from './task.js'
import { endReason, hasEndedByItself, isRunning } from './task-health.js'
import { clusterMs } from './time.js'

/** How long after its start a new database may be setting up its data, in ms. */
const SETUP_MAX_MS = 5 * 60_000
/** The same on a copy of the data and in a cutover, where a database only recovers. */
const RECOVERY_MAX_MS = 30_000

type View = Pick<ReadView, 'get' | 'list' | 'iterateTasksOfService'>

/**
 * Whether an update goes on after this exit of one of its tasks. A cutover starts all services anew, as its rehearsal has done on the
 * copy. So it has the rule of new services, which fail only by a crash loop.
 */
export const isToleratedExit = (view: View, service: Service, task: Task): boolean =>
  (!isCrashLoop(failuresInRow(task)) && closingDeployment(view, stackOf(service.spec)) !== undefined) ||
  serviceInSetup(view, service, task) !== undefined

/**
 * Returns the name of the service whose setup may explain an exit; undefined if there is none. `last` is the task that has
 * ended or, if the task history no longer has it, its replacement.
 */
export function serviceInSetup(view: View, service: Service, last: Task): string | undefined {
  if (!isOfProject(last.spec) || isJob(service)) return undefined
  if (isTerminal(last) && endReason(last) !== TaskEndReason.END_EXITED) return undefined
  const deployment = view
    .list('deployment')
    .find(({ stack, state }) => stack === stackOf(service.spec) && state === DeploymentState.DEPLOYMENT_RUNNING)
  if (!deployment) return undefined
  const sinceMs = activeCutover(deployment) ? clusterMs(deployment.meta?.createdAt) : 0
  const exitMs = isTerminal(last) ? statusMs(last) : createdMs(last)
  const isInSetup = (task: Task, setupMs: number): boolean =>
    isRunning(task)
      ? exitMs < statusMs(task) + setupMs
      : stateOf(task) >= TaskState.TASK_ASSIGNED && stateOf(task) < TaskState.TASK_RUNNING
  const limitsMs = setupLimits(view, deployment, service)
  return view.list('service').find((other) => {
    const setupMs = limitsMs.get(other.spec?.annotations?.name)
    if (!setupMs || !mayBeDatabase(other)) return false
    // In a cutover, the history also has the tasks from before the stop.
    const tasks = [...view.iterateTasksOfService(other.id)].filter((task) => createdMs(task) >= sinceMs)
    return (
      tasks.some((task) => isInSetup(task, setupMs)) &&
      !tasks.some((task) => hasEndedByItself(task) || task.earlierFailures > 0)
    )
  })?.spec?.annotations?.name
}

/** Returns the time for the setup of each other service that the deploy starts anew, in ms by name, unless it depends on this one. */
function setupLimits(view: View, deployment: Deployment, { spec }: Service): Map<string | undefined, number> {
  const own = spec?.annotations?.name
  const isCopy = phaseNamed(deployment, 'copy') !== undefined
  const limitsMs = new Map<string | undefined, number>()
  for (let i = 0; i < deployment.stepCount; i++) {
    const { name, action, starts, dependencies } = view.get('deploymentStep', `${deployment.id}/${i}`)!
    const isNew = action === StepAction.STEP_CREATE || starts
    if ((isNew || activeCutover(deployment)) && name !== own && !dependencies.some((d) => d.name === own))
      limitsMs.set(name, isNew && !isCopy ? SETUP_MAX_MS : RECOVERY_MAX_MS)
  }
  return limitsMs
}

const mayBeDatabase = (service: Service): boolean =>
  !isJob(service) && !service.pendingDelete && !!service.spec?.task?.container?.mounts.some((mount) => !mount.readonly)
