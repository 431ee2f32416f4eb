// Judges an updated service whose tasks exit later than their monitor period (docs/reference/projects.md, "Starts and exits"). Pure.
import { type Deployment, DeploymentState, type DeploymentStep, type Service, StepAction, type Task } from '#proto'
import type { ClusterMs } from '../../../common/index.js'
import { isOfProject } from '../../../common/rules/listening.js'
import {
  clusterMs,
  createdMs,
  errorOf,
  hasFailedByItself,
  isDirty,
  isJob,
  isRunning,
  isTerminal,
  isWanted,
  statusMs,
} from '../../objects/index.js'
import { activeCutover, isToleratedExit, ownerOfCopy } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'

/** The number of exits in a row at which a deploy fails, unless it tolerates the last one. */
const EXITS_MAX = 2
/** The longest wait for another exit, in ms. */
const WAIT_MAX_MS = 2 * 60_000

interface Progress {
  readonly view: ReadView
  readonly deployment: Deployment
  readonly nowMs: ClusterMs
}

/**
 * Returns the error of a service whose new tasks keep exiting. The result is pending until each task that follows an exit has run
 * twice as long as its predecessor, since a tolerated exit may have hidden the release's own failure.
 */
export function checkExits(
  { view, deployment, nowMs }: Progress,
  step: DeploymentStep,
  service: Service,
): { readonly isPending: boolean; readonly error: string } {
  const isUpdated = step.action === StepAction.STEP_UPDATE && isOfProject(service.spec?.task) && !isJob(service)
  const isDeploy = deployment.state === DeploymentState.DEPLOYMENT_RUNNING && !deployment.options?.rollbackTo
  // A cutover and a copy have their own rule, and visitors wait for the former.
  if (!isUpdated || !isDeploy || deployment.dataRestore || activeCutover(deployment) || ownerOfCopy(view, deployment))
    return { isPending: false, error: '' }
  const beganMs = clusterMs(deployment.meta?.createdAt)
  const tasks = view
    .tasksOfService(service.id)
    .filter((task) => createdMs(task) >= beganMs && !isDirty(task, service, view.get('node', task.nodeId)))
  let isPending = false
  for (const task of tasks.filter((one) => isWanted(one) && !isTerminal(one) && one.earlierFailures > 0)) {
    // The task history may be too short to have it.
    const exited = predecessorOf(task, tasks)
    if (exited && !hasFailedByItself(exited)) continue
    if (task.earlierFailures >= EXITS_MAX && !isToleratedExit(view, service, exited ?? task)) {
      const cause = exited ? `: ${errorOf(exited)}` : ''
      return { isPending: false, error: `its new task has exited ${task.earlierFailures} times in a row${cause}` }
    }
    const lifetimeMs = exited
      ? statusMs(exited) - createdMs(exited)
      : (createdMs(task) - beganMs) / task.earlierFailures
    isPending ||= !isRunning(task) || nowMs - statusMs(task) < Math.min(2 * lifetimeMs, WAIT_MAX_MS)
  }
  return { isPending, error: '' }
}

const predecessorOf = (task: Task, tasks: readonly Task[]): Task | undefined =>
  tasks
    .filter((other) => isTerminal(other) && other.slot === task.slot && (task.slot > 0 || other.nodeId === task.nodeId))
    .toSorted((a, b) => createdMs(a) - createdMs(b))
    .at(-1)
