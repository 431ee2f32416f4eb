import { NodeState, type Task } from '#proto'
import { BIND_SOURCE_MISSING } from '../../common/rules/bind-source.js'
import { holdsNode, hostnameOf, isLostNode, isWanted } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { Explanation } from '../placement/filters.js'
import type { NodeInfo, ServiceCounts } from '../placement/node-info.js'
import { placeGroup } from '../placement/placement.js'
import type { StackAffinity, TaskCount, VolumeConstraint } from '../volume-model/index.js'
import { groupHomeObstacle, lackOfSpace, sizeObstacle } from '../volume-model/index.js'
import { newHomeCandidates } from './new-home.js'

/** The nodes as the scheduler sees them at one moment. */
export interface SchedulingState {
  readonly view: Pick<ReadView, 'list' | 'tasksOfSlot'>
  readonly nodes: ReadonlyMap<string, NodeInfo>
  readonly counts: ServiceCounts
  readonly nowMs: number
  /** The stack's affinity sets. The field is absent if no service has the label for them. */
  readonly affinity?: StackAffinity | undefined
}

/** A node, or the reason why there is none. */
export type Choice = { readonly node: NodeInfo; readonly reason: '' } | { readonly node: null; readonly reason: string }

/** Chooses the node for one task under the constraint of its volumes. A task of a global service has its node already. */
export function chooseNode(task: Task, constraint: VolumeConstraint, state: SchedulingState): Choice {
  const own = task.nodeId === '' ? null : state.nodes.get(task.nodeId)
  const all = own === null ? [...state.nodes.values()] : own ? [own] : []
  switch (constraint.kind) {
    case 'none': {
      const choice = bestOf(nodesOfSet(all, [task], state), task, state)
      return choice.node === null ? bestOf(all, task, state) : choice
    }
    case 'avoid': {
      const others = all.filter(({ node }) => !constraint.nodeIds.includes(node.id))
      const choice = bestOf(others, task, state)
      return choice.node === null ? bestOf(all, task, state) : choice
    }
    case 'wait':
      return { node: null, reason: constraint.reason }
    case 'home': {
      const { name } = constraint
      const on = `volume ${name} is on ${hostnameOf(constraint.node)}`
      const home = all.find((n) => n.node.id === constraint.node.id)
      if (home === undefined) return { node: null, reason: on }
      const filter = new Explanation(task).check(task, home)
      if (filter === null) return { node: home, reason: '' }
      const why = [filter.explain(1, task).replace(/ on 1 node$/, ''), filter.requested(task)]
        .filter(Boolean)
        .join(': ')
      return {
        node: null,
        reason: `${on}, which cannot take the task (${why}): change the service, or run \`shoal volume move ${name} NODE\``,
      }
    }
    case 'newHome': {
      const excluded = new Set(constraint.excluded.map((node) => node.id))
      const { groupConstraints } = constraint
      const obstacleOn = ({ node }: NodeInfo): string | null =>
        (groupConstraints && groupHomeObstacle(node, groupConstraints)) ??
        sizeObstacle(node, constraint.sizeBytes) ??
        lackOfSpace(node, constraint.sizeBytes, constraint.volumes)
      const possible = all.filter((n) => !excluded.has(n.node.id) && !obstacleOn(n))
      const colocated = state.affinity ? constraint.preference().tasks.map((other) => other.task) : []
      const preferredNodes = nodesOfSet(possible, [task, ...colocated], state)
      for (const candidates of newHomeCandidates(possible, constraint, preferredNodes)) {
        const choice = bestOf(candidates, task, state)
        if (choice.node !== null) return choice
      }
      const any = bestOf(all, task, state)
      if (any.node === null) return any
      const obstacle = obstacleOn(any.node)
      if (obstacle !== null) return { node: null, reason: `volume ${constraint.name}: ${obstacle}` }
      return {
        node: null,
        reason: `volume ${constraint.name} needs a home, but ${hostnameOf(any.node.node)} has a volume of that name with a plugin or driver options: remove it there, or use another name`,
      }
    }
    case 'prefer':
      return preferred(task, constraint, state) ?? bestOf(all, task, state)
  }
}

/** Returns the nodes on which the affinity set of one of the tasks should run, or none if the tasks are in no set. */
function nodesOfSet(nodes: readonly NodeInfo[], tasks: readonly Task[], state: SchedulingState): NodeInfo[] {
  const set = state.affinity?.setOf(...tasks.map((task) => task.serviceAnnotations?.name ?? ''))
  if (!set) return []
  // Unlike the store, the scheduler's nodes have the tasks that this pass has placed.
  const count: TaskCount = (service, { id }) => state.nodes.get(id)?.tasksOfService(service.id) ?? 0
  const best = new Set(state.affinity!.bestNodes(set, count).map(({ id }) => id))
  return nodes.filter(({ node }) => best.has(node.id) && !node.status?.unresponsive)
}

/** Chooses among the nodes that have a task's data. Returns null if the task has to leave its data. */
function preferred(
  task: Task,
  { nodes, mount, name }: VolumeConstraint & { kind: 'prefer' },
  state: SchedulingState,
): Choice | null {
  const lacksBindSource = ({ node }: NodeInfo): boolean =>
    mount === 'bind mount' &&
    state.view
      .tasksOfSlot(task.serviceId, task.slot)
      .some((t) => t.nodeId === node.id && t.status?.err.includes(BIND_SOURCE_MISSING))
  const candidates = nodes
    .flatMap((n) => state.nodes.get(n.id) ?? [])
    // A task that keeps crashing stays with its data. One that cannot start on a node may try another.
    .filter((n) => !n.isFailing(task, state.nowMs) || (n.node.id === task.lastNodeId && !lacksBindSource(n)))
  const choice = bestOf(candidates, task, state)
  if (choice.node !== null) return choice
  for (const { node, isReady } of candidates) {
    const on = `${mount} ${name} is on ${hostnameOf(node)}`
    if (isLostNode(node)) continue
    // After a leader change the node is ready or down within seconds.
    if (node.status?.state === NodeState.NODE_UNKNOWN)
      return { node: null, reason: `${on}, which has not reported to the leader yet` }
    // The predecessor still holds its reservations and ports.
    const isStopping = (t: Task): boolean => t.nodeId === node.id && holdsNode(t) && !isWanted(t)
    if (isReady && state.view.tasksOfSlot(task.serviceId, task.slot).some(isStopping))
      return { node: null, reason: `${on}, where the previous task is stopping` }
  }
  return null
}

function bestOf(nodes: readonly NodeInfo[], task: Task, { counts, nowMs }: SchedulingState): Choice {
  const chosen: NodeInfo[] = []
  const { reason } = placeGroup({ tasks: [task], nodes, counts, nowMs, place: (_, node) => chosen.push(node) })
  return chosen[0] ? { node: chosen[0], reason: '' } : { node: null, reason }
}
