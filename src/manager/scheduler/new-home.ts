// Ranks the nodes for a volume's first home by what else has to be there. Pure.
import type { GenericResource, Task } from '#proto'
import { FILTERS } from '../placement/filters.js'
import type { NodeInfo } from '../placement/node-info.js'
import { fits, type Reservation, reservationsOf } from '../placement/resources.js'
import type { ColocatedTasks, NewHomeConstraint } from '../volume-model/index.js'
import { lackOfSpace, sizeObstacle } from '../volume-model/index.js'

/**
 * Yields sets of nodes, the most suitable first. The last has all, so no task waits for the needs of another.
 * `preferred` are the nodes of the task's affinity set.
 */
export function* newHomeCandidates(
  nodes: readonly NodeInfo[],
  constraint: NewHomeConstraint,
  preferred: readonly NodeInfo[],
): Iterable<readonly NodeInfo[]> {
  const { nodeIds, tasks, sizeBytes, volumes } = constraint.preference()
  for (const id of nodeIds) yield nodes.filter(({ node }) => node.id === id)
  // A service that fits nowhere waits whichever node is chosen.
  const placeable = tasks.filter(({ task }) => nodes.some((node) => canRun(task, node)))
  const suitable = nodes.filter((node) => placeable.every(({ task }) => canRun(task, node)))
  const withRoom = suitable.filter(
    (info) =>
      fits(additionalReservation(placeable, info), info.available) &&
      !sizeObstacle(info.node, sizeBytes) &&
      !lackOfSpace(info.node, sizeBytes, volumes),
  )
  yield withRoom.filter((node) => preferred.includes(node))
  yield withRoom
  yield suitable
  yield nodes
}

const canRun = (task: Task, node: NodeInfo): boolean => FILTERS.every((filter) => filter.fits(task, node))

/** The sum of what the tasks reserve, without those that the node has already. */
function additionalReservation(tasks: readonly ColocatedTasks[], node: NodeInfo): Reservation {
  let nanoCpus = 0
  let memoryBytes = 0
  const generic = new Map<string, GenericResource>()
  for (const { task, count } of tasks) {
    const added = Math.max(0, count - node.tasksOfService(task.serviceId))
    const reserved = reservationsOf(task)
    nanoCpus += added * reserved.nanoCpus
    memoryBytes += added * reserved.memoryBytes
    for (const { kind, count: units } of reserved.generic)
      generic.set(kind, { kind, value: '', count: Number(generic.get(kind)?.count ?? 0) + added * Number(units || 1) })
  }
  return { nanoCpus, memoryBytes, generic: [...generic.values()] }
}
