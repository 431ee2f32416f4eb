// Whether a node could take volumes and their tasks, in a move or as a standby. Pure.

import { type Node, NodeAvailability, type Task, type Volume } from '#proto'
import { hostnameOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { hasPlacementLabels, NodeInfo, PlacementPolicies, ServiceCounts } from '../placement/index.js'
import type { Unavailability } from './availability.js'
import { memberNames, volumeName, volumeObject } from './lookup.js'
import { assignedTo, NodeCapacity } from './node-capacity.js'
import { type HomeChange, requiredTasks } from './required-tasks.js'
import { sizeObstacle, wantedSizeBytes } from './sizes.js'
import type { NodeCopy, VolumeIndex } from './volume-index.js'

/** Why the volumes should not go to the node; null if they can. */
export function objectionTo(
  view: ReadView,
  index: VolumeIndex,
  volumes: readonly Volume[],
  node: Node,
  change: HomeChange = 'move',
): Unavailability | null {
  const host = hostnameOf(node)
  // A volume that gets its home with this move has no id on its disk yet.
  const isOwnData = ({ copy }: NodeCopy): boolean =>
    volumes.some((v) => volumeName(v) === copy.name && v.home === node.id)
  for (const volume of volumes) {
    const obstacle = sizeObstacle(node, wantedSizeBytes(volume))
    if (obstacle !== null) return { cause: obstacle, remedy: '' }
    // An earlier generation is retired anyway.
    const name = [...new Set([volumeName(volume), ...memberNames(view, volume)])].find((own) => {
      const id = own === volumeName(volume) ? volume.id : volumeObject(view, own)?.id
      return index.copies(own).some((c) => c.node.id === node.id && c.copy.volumeId !== id && !isOwnData(c))
    })
    if (name !== undefined)
      return {
        cause: `${host} has another volume named ${name}`,
        remedy: `remove it there, or keep it as a retired copy with \`shoal volume move --force ${volumeName(volume)} ${host}\``,
      }
  }
  if (node.spec?.availability !== NodeAvailability.ACTIVE)
    return {
      cause: `${host} takes no tasks`,
      remedy: `run \`shoal node update --availability active ${host}\`, or use --force`,
    }
  const tasks = volumes.flatMap((volume) => requiredTasks(view, index, volumeName(volume), change))
  const unfit = NodeCapacity.of(view, node, change).firstUnfit(tasks)
  return unfit && { cause: cannotRun(unfit.task, unfit.reason), remedy: 'change the service first, or use --force' }
}

/** Why an affinity label would keep one of the volume's tasks off the node, with the tasks that it has now; null if none would. */
export function affinityObstacle(
  view: ReadView,
  index: VolumeIndex,
  volume: Volume,
  node: Node,
  change: HomeChange,
): string | null {
  const name = volumeName(volume)
  if (!index.services(name).some(({ service }) => hasPlacementLabels(service.spec))) return null
  const info = new NodeInfo(node, new ServiceCounts(new PlacementPolicies(() => view)))
  for (const task of view.tasksOfNode(node.id)) info.updateTask(task)
  const tasks = requiredTasks(view, index, name, change)
  for (const task of tasks) info.updateTask(assignedTo(node, task))
  for (const task of tasks) {
    const filter = info.policyOf(task)?.filters.find((f) => !f.fits(task, info))
    if (filter) return cannotRun(task, `${filter.requested(task)}: ${filter.compare(task, info)}`)
  }
  return null
}

const cannotRun = (task: Task, reason: string): string =>
  `service ${task.serviceAnnotations?.name} cannot run there (${reason})`
