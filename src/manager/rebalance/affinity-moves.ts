import type { Task } from '#proto'
import { type Steps, someInSteps } from '../../common/index.js'
import { holdsNode, isWanted } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { placeGroup } from '../placement/placement.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { candidatesOf, describeMove, type ProjectedNodes, projectMove, projectNodes } from './candidates.js'
import { MOVES_MAX, type PlannedMove } from './contract.js'

export interface AffinityPlan {
  readonly moves: readonly PlannedMove[]
  /** Whether any task breaks a rule, moved or not. */
  readonly hasViolations: boolean
}

/**
 * Plans moves for the running tasks whose nodes no longer satisfy their `with` and `avoid` labels, to the nodes that the
 * scheduler would choose. Each service sees the moves of those before it, so of two that avoid each other only one
 * moves. It is pure.
 */
export function* planAffinityMoves(view: ReadView, nowMs: number): Steps<AffinityPlan> {
  const policies = new PlacementPolicies(() => view)
  const violates = (task: Task, { nodes }: ProjectedNodes): boolean => {
    const node = nodes.get(task.nodeId)
    if (node === undefined || !isWanted(task) || !holdsNode(task)) return false
    return policies.of(task.serviceId)!.filters.some((filter) => !filter.fits(task, node))
  }
  const depths = policies.depths()
  const constrained = [...policies.all()].flatMap(([id, policy]) => (policy.filters.length > 0 ? id : []))
  // Usually all rules hold. That can be seen without reading the tasks of other services.
  const partial = yield* projectNodes(view, policies, policies.all().keys())
  let hasViolations = false
  for (const id of constrained)
    hasViolations ||= yield* someInSteps(view.iterateTasksOfService(id), (task) => violates(task, partial))
  if (!hasViolations) return { moves: [], hasViolations }

  const allServices = view.list('service').map((service) => service.id)
  const projected = yield* projectNodes(view, policies, allServices)
  const { nodes, counts } = projected
  const moves: PlannedMove[] = []
  for (const id of constrained.sort((a, b) => depths.get(a)! - depths.get(b)!)) {
    const candidates = yield* candidatesOf(view, view.get('service', id)!, { isAutomatic: true, nowMs })
    if ('reason' in candidates || candidates.sample === null) continue
    const { sample } = candidates
    const misplaced = candidates.tasks.filter((task) => violates(task, projected)).slice(0, MOVES_MAX - moves.length)
    placeGroup({
      tasks: misplaced.map(({ id: taskId }) => ({ ...sample, id: taskId })),
      nodes: [...nodes.values()].filter(({ node }) => !node.status?.unresponsive),
      counts,
      nowMs,
      place: ({ id: taskId }, node) => {
        const task = view.get('task', taskId)!
        projectMove(task, nodes.get(task.nodeId), node)
        moves.push(describeMove(view, task, node.node.id))
      },
    })
    yield
  }
  return { moves, hasViolations }
}
