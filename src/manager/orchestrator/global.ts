import type { Node, Task } from '#proto'
import { NodeAvailability, TaskState, UpdateOrder } from '#proto'
import { filterInSteps, type Steps } from '../../common/index.js'
import {
  isDrained,
  isInvalidNode,
  isLostNode,
  isTerminal,
  isWanted,
  platformConstraints,
  serviceConstraints,
  stateOf,
} from '../objects/index.js'
import { matchesConstraints } from '../placement/index.js'
import { planRestarts, restartsExhausted } from './restart.js'
import { currentTasks, type ServiceDraft } from './service-draft.js'

/** Whether the node takes tasks, and meets the constraints of a global service or job. */
export const isEligible = (node: Node, draft: ServiceDraft): boolean =>
  !isInvalidNode(node) && matchesConstraints(serviceConstraints(draft.service), node)

/**
 * Returns the nodes that a global service or job is to run on, by id. A node with a task of an earlier image stays among
 * them, so that an image which lacks its architecture blocks the update, and does not stop that task.
 */
export function* eligibleNodes(draft: ServiceDraft, nodes: readonly Node[]): Steps<Map<string, Node>> {
  const ofImage = platformConstraints(draft.service, nodes)
  const hasEarlierImage = (node: Node): boolean =>
    draft.slot(node.id).some((task) => stateOf(task) === TaskState.TASK_RUNNING)
  const eligible = yield* filterInSteps(
    nodes,
    (node) => isEligible(node, draft) && (matchesConstraints(ofImage, node) || hasEarlierImage(node)),
  )
  return new Map(eligible.map((node) => [node.id, node]))
}

/**
 * Plans one task on each eligible node. If a node is no longer eligible, its task is stopped; a paused node keeps its
 * task but gets no new one. Returns the nodes whose tasks take part in updates: a node that is down is skipped, not
 * waited for.
 */
export function* planGlobal(draft: ServiceDraft, nodes: readonly Node[]): Steps<readonly string[]> {
  const eligible = yield* eligibleNodes(draft, nodes)
  for (const [nodeId, slot] of [...draft.slots])
    if (!eligible.has(nodeId))
      for (const task of slot)
        if (isWanted(task) && !waitsForReplicas(draft, task) && draft.mayEvict(task))
          draft.setDesired(task, TaskState.TASK_SHUTDOWN)
  yield* planRestarts(draft)
  const isUsedUp = restartsExhausted(draft)
  for (const node of eligible.values()) {
    yield
    if (node.spec?.availability !== NodeAvailability.ACTIVE || draft.isHalted(node.id)) continue
    const current = currentTasks(
      draft.slot(node.id),
      (task, slot) => isTerminal(task) && endedHere(task) && isUsedUp(task, slot),
    )
    if (current.length === 0) draft.fill(node.id)
  }
  return [...eligible.keys()].filter((id) => draft.slot(id).length > 0 && !draft.isHalted(id))
}

/** In a start-first drain, global tasks stop last: the node's other tasks may need them, as for logs or a proxy. */
function waitsForReplicas(draft: ServiceDraft, task: Task): boolean {
  const node = draft.node(task.nodeId)
  if (node === null || isLostNode(node) || !isDrained(node) || node.spec?.drainOrder !== UpdateOrder.START_FIRST)
    return false
  return (
    stateOf(task) === TaskState.TASK_RUNNING &&
    task.replace === null &&
    matchesConstraints(serviceConstraints(draft.service), node) &&
    draft.hasReplicas(node.id)
  )
}

/** Whether the task ended by itself, and not because its node was away for a time. */
const endedHere = (task: Parameters<typeof stateOf>[0]): boolean => {
  const state = stateOf(task)
  return state !== TaskState.TASK_SHUTDOWN && state !== TaskState.TASK_ORPHANED
}
