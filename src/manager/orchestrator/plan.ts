import { type Cluster, type Service, TaskState, type Timestamp } from '#proto'
import { forEachInSteps, type Steps, someInSteps } from '../../common/index.js'
import { awaitsAddresses, isLostNode, stackOf, stateOf } from '../objects/index.js'
import { recordHealthyTasks } from './advisory-health.js'
import { planGlobal } from './global.js'
import { planWithinTimeout } from './job-timeout.js'
import { planGlobalJob, planOldIterations, planReplicatedJob } from './jobs.js'
import { planReplicas } from './replicated.js'
import { planPromotions, planRestarts } from './restart.js'
import { type Outcome, planSchedule } from './scheduled-jobs.js'
import { type PlanView, planDuplicates, ServiceDraft } from './service-draft.js'
import { LINGER_TASKS_MAX, planReaping } from './task-reaper.js'
import { planUpdate, type UpdateProgress } from './updater.js'

/**
 * Decides everything about one service at one moment. It is pure except for `memory`, which carries what the store
 * cannot say from one plan of a rolling update to the next. The draft's `wakeAtMs` says when to plan again if nothing
 * changes before.
 */
export function* planService(input: {
  readonly service: Service
  readonly cluster: Cluster | null
  readonly view: PlanView
  readonly now: Timestamp
  readonly newId: () => string
  readonly memory: UpdateProgress
}): Steps<ServiceDraft> {
  const { service, view } = input
  const draft = new ServiceDraft(service, input.cluster, input.now, view, input.newId)
  yield* draft.load()
  const mode = service.spec?.mode
  if (service.pendingDelete) {
    yield* planRemoval(draft, input.memory, tasksOfStack(service, view))
    return draft
  }
  yield* recordHealthyTasks(draft)
  yield* planHalts(draft)
  if (service.halt?.all) {
    yield* planReaping(draft, input.memory)
    return draft
  }
  if (mode?.replicated) {
    yield* planRestarts(draft)
    yield* planUpdate(draft, yield* planReplicas(draft, view), input.memory)
  } else if (mode?.global) yield* planUpdate(draft, yield* planGlobal(draft, view.list('node')), input.memory)
  else if (mode?.replicatedJob || mode?.globalJob) {
    const nodes = view.list('node')
    const plan = (): Steps<Outcome> =>
      planWithinTimeout(draft, () => (mode.globalJob ? planGlobalJob(draft, nodes) : planReplicatedJob(draft)))
    if (service.spec?.schedule) yield* planSchedule(draft, nodes, plan)
    else if (service.jobStatus?.imported) yield* planOldIterations(draft)
    else if (!awaitsAddresses(service)) yield* plan()
  }
  yield* planDuplicates(draft)
  yield* planPromotions(draft)
  yield* planReaping(draft, input.memory)
  return draft
}

/** Keeps tasks that operators stopped by hand from running until they are started again. A job's results stay. */
function* planHalts(draft: ServiceDraft): Steps {
  if (draft.service.halt === null) return
  for (const [key, slot] of draft.slots) {
    yield
    if (draft.isHalted(key))
      for (const task of [...slot])
        if (stateOf(task) !== TaskState.TASK_COMPLETE) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
  }
}

/**
 * Stops the tasks first and deletes the service last, so that addresses are not reallocated too early. Tasks on lost
 * nodes are not waited for.
 */
function* planRemoval(draft: ServiceDraft, memory: UpdateProgress, stackTaskCount: number): Steps {
  yield* forEachInSteps(draft.tasks(), (task) => draft.setDesired(task, TaskState.TASK_REMOVE))
  yield* planReaping(draft, memory, stackTaskCount)
  if (yield* someInSteps(draft.tasks(), (task) => !isLostNode(draft.node(task.nodeId)))) return
  draft.removeService()
}

/**
 * Counts the tasks of all services of the stack that are being removed, since clients remove them and wait for them
 * together.
 */
function tasksOfStack(service: Service, view: PlanView): number {
  const stack = stackOf(service.spec)
  if (stack === '') return 0
  let count = 0
  for (const { id } of view.iterateRemovedServicesOfStack(stack)) {
    count += view.countTasksOfService(id, LINGER_TASKS_MAX - count)
    if (count === LINGER_TASKS_MAX) break
  }
  return count
}
