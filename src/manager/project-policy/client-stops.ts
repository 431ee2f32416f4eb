// Decides which clients a rolling update stops before their database (docs/reference/projects.md, "Stop order"). Pure.
import {
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  type Service,
  StepAction,
  StepState,
  type Task,
  TaskState,
} from '#proto'
import { hasMinAvailable } from '../objects/disruption-budget.js'
import { isDirty } from '../objects/outdated-task.js'
import type { ReadView } from '../objects/store-contract.js'
import { holdsNode, isJob, isWanted, stateOf } from '../objects/task.js'
import { canReportEnd, keepsData, runningOrder } from './stop-order.js'

type View = Pick<ReadView, 'get' | 'list' | 'byName' | 'tasksOfService'>

/** A service that a deployment updates. */
export interface UpdatedService {
  readonly service: Service
  readonly step: DeploymentStep
}

/** A database whose update has begun, and those of its clients whose tasks the same deployment replaces. */
export interface DatabaseUpdate {
  readonly database: Service
  /** Whether its new task has its image, and waits only for the stop of the old one. */
  readonly isPrepared: boolean
  readonly clients: readonly UpdatedService[]
  /** The tasks of those clients that have the earlier specification, and have not ended. */
  readonly oldTasks: readonly Task[]
}

/** Returns the steps of the deploy or of its rollback, as far as they are stored. */
export const storedSteps = (view: Pick<View, 'get'>, { id, firstStep, stepCount }: Deployment): DeploymentStep[] =>
  Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${firstStep + i}`) ?? []).flat()

/** Returns the updates of databases that a project's deployment has begun. An automatic rollback waits for no client. */
export function databaseUpdates(view: View, deployment: Deployment): DatabaseUpdate[] {
  const order = runningOrder(view, deployment.stack)
  if (order.size === 0 || deployment.state !== DeploymentState.DEPLOYMENT_RUNNING || deployment.dataRestore) return []
  const updated = storedSteps(view, deployment).flatMap((step): UpdatedService | [] => {
    const service = step.action === StepAction.STEP_UPDATE ? view.byName('service', step.name) : null
    return service && step.spec && !isJob(service) ? { service, step } : []
  })
  const isOld = ({ service, step }: UpdatedService, task: Task): boolean => {
    const node = view.get('node', task.nodeId)
    if (step.state !== StepState.STEP_PENDING)
      return step.state === StepState.STEP_APPLIED && isDirty(task, service, node)
    return step.isForced || isDirty(task, { ...service, spec: step.spec, specVersion: null }, node)
  }
  const oldTasksOf = (update: UpdatedService): Task[] =>
    view.tasksOfService(update.service.id).filter((task) => (isWanted(task) || holdsNode(task)) && isOld(update, task))
  // A service that gets requests keeps running while its new image has yet to be pulled.
  const mayStop = ({ service, step }: UpdatedService): boolean =>
    !hasMinAvailable(service) &&
    (step.state !== StepState.STEP_PENDING ||
      order.get(step.name)!.isWorker ||
      step.spec!.task?.container?.image === service.spec?.task?.container?.image)

  return updated.flatMap(({ service: database, step }): DatabaseUpdate | [] => {
    const hasBegun = step.state === StepState.STEP_APPLIED || step.state === StepState.STEP_CONVERGED
    if (!hasBegun || !keepsData(database.spec!) || replicasOf(database) !== 1) return []
    const tasks = view.tasksOfService(database.id).filter(isWanted)
    const successor = tasks.find((task) => task.predecessorId !== '' && !isDirty(task, database, null))
    if (!successor) return []
    const clients = updated.filter(
      (client) => order.get(client.step.name)?.uses.has(step.name) && mayStop(client) && oldTasksOf(client).length > 0,
    )
    const isPrepared =
      stateOf(successor) === TaskState.TASK_READY && tasks.some(({ id }) => id === successor.predecessorId)
    const oldTasks = clients.flatMap(oldTasksOf).filter((task) => holdsNode(task) && canReportEnd(view, task))
    return { database, isPrepared, clients, oldTasks }
  })
}

const replicasOf = ({ spec }: Service): number => spec?.mode?.replicated?.replicas ?? 0
