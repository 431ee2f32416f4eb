// Which exits a deploy tolerates, because a database is being set up (docs/reference/projects.md, "Starts and exits"). Pure.
import { type Deployment, DeploymentState, type Service, StepAction, type Task, TaskEndReason, TaskState } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'
import { createdMs, isJob, isTerminal, stateOf, statusMs } from './task.js'
import { endReason, hasEndedByItself, isRunning } from './task-health.js'

/** How long after its start a new database may be setting up its data, in ms. */
const SETUP_MAX_MS = 5 * 60_000
/** The same in a deploy that copies the data, where a database only recovers from a snapshot. */
const RECOVERY_MAX_MS = 30_000

type View = Pick<ReadView, 'get' | 'list' | 'iterateTasksOfService'>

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
  const setupMs = deployment.project?.phases.some(({ name }) => name === 'copy') ? RECOVERY_MAX_MS : SETUP_MAX_MS
  const exitMs = isTerminal(last) ? statusMs(last) : createdMs(last)
  const isInSetup = (task: Task): boolean =>
    isRunning(task)
      ? exitMs < statusMs(task) + setupMs
      : stateOf(task) >= TaskState.TASK_ASSIGNED && stateOf(task) < TaskState.TASK_RUNNING
  return newDatabases(view, deployment, service).find(({ id }) => {
    const tasks = [...view.iterateTasksOfService(id)]
    return tasks.some(isInSetup) && !tasks.some((task) => hasEndedByItself(task) || task.earlierFailures > 0)
  })?.spec?.annotations?.name
}

/** The other services with a writable mount that the deploy in progress creates or first starts, unless they depend on this one. */
function newDatabases(view: View, deployment: Deployment, { spec }: Service): Service[] {
  const own = spec?.annotations?.name
  const names = new Set<string | undefined>()
  for (let i = 0; i < deployment.stepCount; i++) {
    const { name, action, starts, dependencies } = view.get('deploymentStep', `${deployment.id}/${i}`)!
    const isNew = action === StepAction.STEP_CREATE || starts
    if (isNew && name !== own && !dependencies.some((d) => d.name === own)) names.add(name)
  }
  return view
    .list('service')
    .filter((s) => names.has(s.spec?.annotations?.name) && !isJob(s) && !s.pendingDelete)
    .filter((s) => s.spec?.task?.container?.mounts.some((mount) => !mount.readonly))
}
