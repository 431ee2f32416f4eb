// Records what a service's tasks run with, and names what their successors will not have. No I/O.
import { humanSize } from '../../common/size.js'
import type { ContainerFacts, HostFacts } from './contract.js'
import {
  cleanPath,
  hostnameOf,
  isGlobal,
  isRunning,
  isWanted,
  type MountPoint,
  mountsOf,
  type Service,
  sourceOf,
  type Task,
} from './objects.js'
import { LARGE_LAYER_BYTES } from './options.js'
import type { Inventory } from './plan.js'
import { isNamedVolume, isPerTask, type VolumePlan, volumeName } from './plan-volumes.js'
import type { TaskRecord } from './progress.js'
import { imageName } from './translate.js'

export interface TaskPlan {
  readonly record: TaskRecord
  /** How the next task differs. Any other difference fails the switch. */
  readonly notes: readonly string[]
  readonly problems: readonly string[]
}

export interface TaskOptions {
  readonly renewsAnonVolumes: boolean
  readonly volumes: readonly VolumePlan[]
}

/** A plan for each slot whose task has a node. */
export function planTasks(inventory: Inventory, service: Service, options: TaskOptions): TaskPlan[] {
  const slots = new Map<number | string, Task>()
  for (const task of inventory.tasks) {
    if (task.ServiceID !== service.ID || !task.NodeID || !isWanted(task)) continue
    const key = isGlobal(service.Spec) ? task.NodeID : task.Slot!
    if (!slots.has(key) || isRunning(task)) slots.set(key, task)
  }
  return [...slots.values()]
    .filter((task) => inventory.hosts.has(task.NodeID!))
    .map((task) => planTask(inventory, service, task, options))
    .sort((a, b) => a.record.slot - b.record.slot)
}

export const hasTaskOn = (tasks: readonly TaskRecord[], id: string): boolean =>
  tasks.some(({ nodeId, targetNodeId }) => nodeId === id || targetNodeId === id)

/** For messages about a service: "task 2", or "its task" if it is global. */
export const taskName = (slot: number): string => (slot > 0 ? `task ${slot}` : 'its task')

function planTask(inventory: Inventory, service: Service, task: Task, options: TaskOptions): TaskPlan {
  const hostname = (id: string): string => hostnameOf(inventory.nodes.find(({ ID }) => ID === id)!)
  const nodeId = task.NodeID!
  const slot = isGlobal(service.Spec) ? 0 : task.Slot!
  const facts = inventory.hosts.get(nodeId)
  const found = typeof facts === 'object' ? facts.containers.find(({ taskId }) => taskId === task.ID) : undefined
  const { container, notes, problems }: ContainerPlan = found
    ? planContainer(facts as HostFacts, service, found, options)
    : { container: null, notes: [], problems: [] }
  // Its anonymous volumes are unknown.
  if (!found && typeof facts === 'object' && isRunning(task) && task.Spec.ContainerSpec)
    problems.push('has just ended, or its container could not be inspected: repeat the command')

  const names = mountsOf(service.Spec)
    .filter(isNamedVolume)
    .map((mount) => volumeName(mount, { service, task }))
  const [first, ...others] = options.volumes.filter(({ name, home }) => slot > 0 && home && names.includes(name))
  const targetNodeId = first?.home ?? nodeId
  const apart = others.find(({ home }) => home !== targetNodeId)
  if (apart)
    problems.push(
      `needs volume ${first!.name} on ${hostname(targetNodeId)} and volume ${apart.name} on ${hostname(apart.home!)}: choose one node with --home`,
    )
  else if (targetNodeId !== nodeId) notes.push(`moves to ${hostname(targetNodeId)}, the home of volume ${first!.name}`)
  const named = (text: string): string => `${taskName(slot)} on ${hostname(nodeId)} ${text}`
  return {
    record: { slot, nodeId, targetNodeId, container: isRunning(task) ? container : null },
    notes: notes.map(named),
    problems: problems.map(named),
  }
}

interface ContainerPlan {
  readonly container: TaskRecord['container']
  readonly notes: string[]
  readonly problems: string[]
}

function planContainer(
  facts: HostFacts,
  service: Service,
  container: ContainerFacts,
  options: TaskOptions,
): ContainerPlan {
  const notes: string[] = []
  const problems: string[] = []
  const mounts: Record<string, string> = {}
  for (const point of container.mounts.filter(({ Type }) => Type === 'volume' || Type === 'bind')) {
    const { Name = '', Source, Destination } = point
    const usage = facts.usage[Name]
    if (facts.missingPaths.includes(Source)) problems.push(`mounts ${Source}, which no longer exists: create it`)
    if (!isRenewed(service, point)) mounts[cleanPath(Destination)] = sourceOf(point)
    else if (usage && !usage.isEmpty) {
      const files = `has ${humanSize(usage.bytes)} in an anonymous volume at ${Destination} (${Source}), which a new task does not get`
      if (options.renewsAnonVolumes) notes.push(files)
      else
        problems.push(
          `${files}: copy the files to a named volume and mount that there, or start without them with --renew-anon-volumes ${service.Spec.Name}`,
        )
    }
  }
  if (container.layerBytes >= LARGE_LAYER_BYTES)
    notes.push(
      `has ${humanSize(container.layerBytes)} in its writable layer, which is lost when it stops: see "docker diff ${container.name}"`,
    )
  const imageIds = [...new Set([container.imageId, imageOn(facts, service) ?? container.imageId])]
  if (imageIds[1])
    notes.push(
      `runs image ${shortId(container.imageId)}, and restarts with ${shortId(imageIds[1])}, which has its name now`,
    )
  return { container: { imageIds, mounts }, notes, problems }
}

/** Whether each task gets another volume there: an image's VOLUME, a mount without a source, or one named after the task. */
function isRenewed(service: Service, { Type, Destination }: MountPoint): boolean {
  const mount = mountsOf(service.Spec).find(({ Target = '' }) => cleanPath(Target) === cleanPath(Destination))
  return Type === 'volume' && (!mount?.Source || isPerTask(mount, service))
}

/** The ID of the image that the service's spec names on a host. */
export function imageOn(facts: HostFacts, { Spec }: Service): string | undefined {
  const name = imageName(Spec.TaskTemplate.ContainerSpec?.Image ?? '')
  return facts.images.find(({ names }) => names.includes(name))?.id
}

export const shortId = (imageId: string): string => imageId.replace('sha256:', '').slice(0, 12)
