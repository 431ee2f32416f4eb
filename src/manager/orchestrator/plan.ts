import type { Cluster, Service } from '#proto'
import { TaskState } from '#proto'
import type { UsageView } from '../allocator/usage.js'
import { isLostNode, stateOf } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { planGlobal } from './global.js'
import { planGlobalJob, planReplicatedJob } from './jobs.js'
import { planReplicas } from './replicated.js'
import { planPromotions, planRestarts } from './restart.js'
import { type Outcome, planSchedule } from './scheduled-jobs.js'
import { planDuplicates, ServiceDraft } from './service-draft.js'
import { planReaping } from './task-reaper.js'
import { planUpdate, type UpdateProgress } from './updater.js'

/**
 * Decides everything about one service at one moment. It is pure except for `memory`, which carries what the store
 * cannot say from one plan of a rolling update to the next. The draft's `wakeAtMs` says when to plan again if nothing
 * changes before.
 */
export function planService(input: {
  readonly service: Service
  readonly cluster: Cluster | null
  readonly view: UsageView & Pick<ReadView, 'tasksOfService'>
  readonly nowMs: number
  readonly newId: () => string
  readonly memory: UpdateProgress
}): ServiceDraft {
  const { service, view } = input
  const draft = new ServiceDraft(service, input.cluster, input.nowMs, view, input.newId)
  const mode = service.spec?.mode
  if (service.pendingDelete) {
    planRemoval(draft, input.memory, tasksOfStack(service, view))
    return draft
  }
  planHalts(draft)
  if (service.halt?.all) {
    planReaping(draft, input.memory)
    return draft
  }
  if (mode?.replicated) {
    planRestarts(draft)
    planUpdate(draft, planReplicas(draft), input.memory)
  } else if (mode?.global) planUpdate(draft, planGlobal(draft, view.list('node')), input.memory)
  else if (mode?.replicatedJob || mode?.globalJob) {
    const nodes = view.list('node')
    const plan = (): Outcome => (mode.globalJob ? planGlobalJob(draft, nodes) : planReplicatedJob(draft))
    if (service.spec?.schedule) planSchedule(draft, nodes, plan)
    else plan()
  }
  planDuplicates(draft)
  planPromotions(draft)
  planReaping(draft, input.memory)
  return draft
}

/** Keeps tasks that operators stopped by hand from running until they are started again. A job's results stay. */
function planHalts(draft: ServiceDraft): void {
  if (draft.service.halt === null) return
  for (const [key, slot] of [...draft.slots])
    if (draft.isHalted(key))
      for (const task of [...slot])
        if (stateOf(task) !== TaskState.TASK_COMPLETE) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
}

/**
 * Stops the tasks first and deletes the service last, so that addresses are not reallocated too early. Tasks on lost
 * nodes are not waited for.
 */
function planRemoval(draft: ServiceDraft, memory: UpdateProgress, stackTaskCount: number): void {
  for (const task of [...draft.tasks()]) draft.setDesired(task, TaskState.TASK_REMOVE)
  planReaping(draft, memory, stackTaskCount)
  for (const task of draft.tasks()) if (!isLostNode(draft.node(task.nodeId))) return
  draft.removeService()
}

/** The label by which clients find the services of a stack, to remove them and to wait for them together. */
const STACK_LABEL = 'com.docker.stack.namespace'

function tasksOfStack(service: Service, view: Pick<ReadView, 'list' | 'tasksOfService'>): number {
  const stackOf = (s: Service): string | undefined => s.spec?.annotations?.labels[STACK_LABEL]
  const stack = stackOf(service)
  if (stack === undefined) return 0
  const leaving = view.list('service').filter((s) => s.pendingDelete && stackOf(s) === stack)
  return leaving.reduce((sum, s) => sum + view.tasksOfService(s.id).length, 0)
}
