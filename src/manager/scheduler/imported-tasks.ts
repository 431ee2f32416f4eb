// The scheduler's part of `migrate swarm`: each task starts on the node where it ran in Docker.
import { type Node, NodeAvailability, Service, type ServiceSpec, type Task, TaskState, TaskStatus } from '#proto'
import { hostnameOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { Explanation } from '../placement/filters.js'
import { importedSlots } from '../placement/imported-slots.js'
import { NodeInfo, ServiceCounts } from '../placement/node-info.js'
import { serviceName } from '../placement/placement-labels.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import type { VolumePlacement } from '../volume-model/index.js'
import { sampleTask } from '../volume-model/index.js'
import { type Choice, chooseNode, type SchedulingState } from './volume-constraints.js'

const UNTIL = 'until `shoal migrate swarm switch` has finished'

/** Chooses the nodes for the group of tasks that begins with `first`; null unless their service is being imported. */
export function importedPlacement(
  first: Task | undefined,
  volumes: VolumePlacement,
  state: SchedulingState,
): ((task: Task) => Choice) | null {
  if (first?.nodeId !== '') return null
  const slots = importedSlots(state.view.list('node'), first.serviceAnnotations?.name ?? '')
  if (slots.size === 0) return null
  return (task) => {
    const node = slots.get(task.slot)
    // It could take the port or the resources of a slot that ran.
    if (node === undefined) return { node: null, reason: `the slot had no node in Docker, and waits ${UNTIL}` }
    const bound = { ...task, nodeId: node.id }
    const choice = chooseNode(bound, volumes.constraintOf(bound), state)
    return choice.node ? choice : { node: null, reason: `${choice.reason}; it stays on ${hostnameOf(node)} ${UNTIL}` }
  }
}

/** A service that does not exist yet, with the node of each of its tasks. */
export interface PlannedService {
  readonly spec: ServiceSpec
  readonly nodeIds: readonly string[]
}

export interface RefusedTask {
  readonly service: string
  readonly nodeId: string
  readonly reason: string
}

/**
 * Runs the scheduler's filters for each planned task, with all others and the cluster's own in place. Paused nodes count
 * as active. Pure.
 */
export function checkPlannedTasks(
  cluster: { readonly nodes: readonly Node[]; readonly services: readonly Service[]; readonly tasks: readonly Task[] },
  planned: readonly PlannedService[],
): RefusedTask[] {
  const services = planned.map(({ spec }, i) => Service.create({ id: `planned-${i}`, spec }))
  const counts = new ServiceCounts(policiesOf([...cluster.services, ...services]))
  const nodes = new Map(cluster.nodes.map((node) => [node.id, new NodeInfo(unpaused(node), counts)]))
  const tasks = services.flatMap((service, i) =>
    planned[i]!.nodeIds.map(
      (nodeId, n): Task => ({
        ...sampleTask(service),
        id: `${service.id}-${n}`,
        nodeId,
        logDriver: service.spec?.task?.logDriver ?? null,
        desiredState: TaskState.TASK_RUNNING,
        status: TaskStatus.create({ state: TaskState.TASK_ASSIGNED }),
      }),
    ),
  )
  for (const task of [...cluster.tasks, ...tasks]) nodes.get(task.nodeId)?.updateTask(task)
  return tasks.flatMap((task) => {
    const reason = refusalOf(task, nodes.get(task.nodeId))
    return reason === null ? [] : [{ service: task.serviceAnnotations?.name ?? '', nodeId: task.nodeId, reason }]
  })
}

function policiesOf(services: readonly Service[]): PlacementPolicies {
  const byName = new Map(services.map((service) => [serviceName(service).toLowerCase(), service]))
  // Policies read only services.
  const view = { list: () => services, byName: (_: string, name: string) => byName.get(name.toLowerCase()) ?? null }
  return new PlacementPolicies(() => view as Pick<ReadView, 'list' | 'byName'>)
}

const unpaused = (node: Node): Node =>
  node.spec?.availability === NodeAvailability.PAUSE
    ? { ...node, spec: { ...node.spec, availability: NodeAvailability.ACTIVE } }
    : node

function refusalOf(task: Task, node: NodeInfo | undefined): string | null {
  if (node === undefined) return 'no such node'
  node.forget(task.id)
  const filter = new Explanation(task).check(task, node)
  const reason = filter && `${filter.explain(1, task).replace(/^1 | on 1 node$/, '')} (${filter.compare(task, node)})`
  node.updateTask(task)
  return reason
}
