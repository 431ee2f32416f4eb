// Decides which data a copy gets, and on which node (docs/internals/copies.md, "The plan"). Pure.
import { type Caller, type DeployRequest, type Node, PlannedCopy, type Task, type Volume } from '#proto'
import type { PlanWarning } from '../../../common/api/project-plan.js'
import { binarySize, labelledSizeBytes, SIZE_LABEL, STACK_LABEL, withSizeLabel } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { GROUP_LABEL } from '../../../common/rules/volume-group.js'
import { isGroup } from '../../../common/rules/volume-kind.js'
import { hostnameOf, isLostNode } from '../../objects/index.js'
import { quotaConstraintsOf } from '../../quotas/nodes.js'
import { isRestricted, requireOwnVolume, requireStack } from '../../stack-policy/index.js'
import type { ReadView } from '../../store/index.js'
import type { MeasuredMemory } from '../../usage/index.js'
import {
  currentCopy,
  findPoint,
  isHomeWorking,
  memberNames,
  NodeCapacity,
  newVolume,
  sampleTask,
  stackVolumes,
  VolumeIndex,
  volumeName,
  volumeObject,
  volumeUses,
  wantedSizeBytes,
} from '../../volume-model/index.js'
import { homeObstacle } from '../../volumes/prepare-groups.js'
import { dataOfStack } from '../projects/copy-record.js'
import { nameOf } from '../stacks/steps.js'
import { failoverTasks, MemoryEstimate } from './memory.js'

/** How many nodes a refusal names. */
const NODES_LISTED_MAX = 3

const FAILOVER_WARNING: PlanWarning = {
  Code: 'failover_disarmed',
  Message:
    'the copy takes memory or CPUs that production needs to fail over, since no other node has room. Until the copy is removed, a failover may be impossible: add a node, or lower the reservations',
}

export interface DataPlan {
  /** The copy to make. Its `volume` is empty if the services mount none of the source's data. */
  readonly planned: PlannedCopy
  /** Why the data cannot be copied, each with its remedy. */
  readonly obstacles: readonly string[]
  readonly warnings: readonly PlanWarning[]
}

/**
 * Plans which data a sealed copy gets, and on which node. @throws notFound for a restore point that does not exist;
 * forbidden
 */
export function planData(view: ReadView, request: DeployRequest, measured: MeasuredMemory): DataPlan {
  const { stack, services, caller } = request
  const { source, point: reference, opens } = request.project!.copy!
  const index = new VolumeIndex(view)
  const inCopy = (name: string): string => nameInCopy(name, { source, stack })
  const tasks = services.map(({ spec }) =>
    sampleTask({ id: nameOf(spec), spec, quotaConstraints: quotaConstraintsOf(view, spec!) }),
  )
  const uses = tasks.flatMap(volumeUses)
  const usesOf = (volume: Volume) => uses.filter(({ name }) => memberNames(view, volume).map(inCopy).includes(name))
  const found = stackVolumes(index, source).filter((volume) => volume.home !== '' && usesOf(volume).length > 0)
  const memory = new MemoryEstimate(view, request, measured)
  const none = PlannedCopy.create({ source, opens })
  const [volume] = found
  if (!volume) {
    const noPoint = reference ? [`--point ${reference}: the services mount no volume of ${source}: leave it out`] : []
    const warnings = memory.leavesFailoverRoom([], null) ? [] : [FAILOVER_WARNING]
    return { planned: none, obstacles: [...noPoint, ...[memory.obstacle([], null) ?? []].flat()], warnings }
  }
  const name = volumeName(volume)
  const refused = (...obstacles: string[]): DataPlan => ({ planned: none, obstacles, warnings: [] })
  if (found.length > 1 || (!isGroup(volume) && usesOf(volume).some(({ isPerSlot }) => isPerSlot)))
    return refused(
      `no restore point has all of ${listOf(found.map(volumeName))} at one instant: give the volumes of ${source} the same ${GROUP_LABEL} and no size of their own, and deploy it`,
    )
  const obstacle = sourceObstacle(index, volume, source)
  if (obstacle) return refused(obstacle)

  const point = reference ? findPoint(index, name, reference) : null
  const members = isGroup(volume) ? (point?.members ?? memberNames(view, volume)) : []
  const sizeBytes = usesOf(volume).map(({ labels }) => labelledSizeBytes(labels))[0] || wantedSizeBytes(volume)
  const group = isGroup(volume) ? volume.spec?.annotations?.labels[GROUP_LABEL] : undefined
  const planned = PlannedCopy.create({
    ...none,
    volume: name,
    destination: inCopy(name),
    members: Object.fromEntries(members.map((member) => [member, inCopy(member)])),
    labels: withSizeLabel({ [STACK_LABEL]: stack, ...(group && { [GROUP_LABEL]: group }) }, sizeBytes),
    pointId: point?.id ?? '',
    isNewPoint: !point,
  })
  authorizeCopy(view, caller, planned)
  const taken = takenName(view, stack, planned)
  if (taken) return refused(`the copy needs the name ${taken} for a volume, which is taken: choose another -p`)
  const { usedBytes } = currentCopy(index, volume)!.size!
  if (sizeBytes < wantedSizeBytes(volume) && sizeBytes < usedBytes)
    return refused(`${name} has ${binarySize(usedBytes)} of data, more than the copy's size: raise ${SIZE_LABEL}`)

  const users = tasks.filter((task) => volumeUses(task).some((use) => usesOf(volume).includes(use)))
  const choice = chooseNode(view, { stack, volume, planned, users, memory })
  if (!('id' in choice)) return refused(...choice)
  const warnings = keepsFailovers(view, { users, memory }, choice) ? [] : [FAILOVER_WARNING]
  return { planned: { ...planned, nodeId: choice.id }, obstacles: [], warnings }
}

/** Checks that the user may read all data that is copied. @throws forbidden */
export function authorizeCopy(view: ReadView, caller: Caller | null, { source, volume, members }: PlannedCopy): void {
  requireStack(caller, source)
  if (isRestricted(caller) && volume !== '')
    for (const name of [volume, ...Object.keys(members)]) requireOwnVolume(view, caller, name)
}

/** Returns why a volume or group cannot be copied from a restore point now, or null if it can. */
function sourceObstacle(index: VolumeIndex, volume: Volume, source: string): string | null {
  const name = volumeName(volume)
  const home = index.view.get('node', volume.home)
  if (!home || !isHomeWorking(index, volume))
    return `${name} is not available on ${volume.homeHostname}: see \`shoal status\``
  if (!currentCopy(index, volume)?.size)
    return `${name} has no size, and so no restore points: give it one with \`shoal protect --size SIZE\`, and deploy ${source}`
  return null
}

/** Returns a name that two volumes of the copy would have, or that a volume outside the copy has. */
export function takenName(view: ReadView, stack: string, { destination, members }: PlannedCopy): string | undefined {
  const index = new VolumeIndex(view)
  const own = dataOfStack(view, stack)
  const isForeign = (name: string): boolean => {
    const stored = volumeObject(view, name)
    const ownCopies = own.copies.map(({ copy }) => copy)
    if (stored) return !own.volumes.includes(stored)
    return [...index.copies(name), ...index.dataCopies(name)].some(({ copy }) => !ownCopies.includes(copy))
  }
  return [destination, ...Object.values(members)].find(
    (name, i, all) => all.indexOf(name) < i || name in members || isForeign(name),
  )
}

interface NodeChoice {
  readonly stack: string
  /** The source's volume or group. */
  readonly volume: Volume
  readonly planned: PlannedCopy
  /** One task of each service that mounts the copied data. */
  readonly users: readonly Task[]
  readonly memory: MemoryEstimate
}

/** Whether all volumes could still fail over, if the copy had its data on this node. */
function keepsFailovers(view: ReadView, { users, memory }: Pick<NodeChoice, 'users' | 'memory'>, node: Node): boolean {
  const capacity = NodeCapacity.of(view, node, 'failover')
  const isDisplaced = (tasks: readonly Task[]): boolean =>
    capacity.firstUnfit(tasks) === null && capacity.firstUnfit([...users, ...tasks]) !== null
  return memory.leavesFailoverRoom(users, node) && !failoverTasks(view, node).some(isDisplaced)
}

/**
 * Chooses a node that leaves room for failovers, if there is one. It prefers the standby's node, which production's tasks do
 * not use, and then the home. Returns the reasons if no node suits.
 */
function chooseNode(view: ReadView, { stack, volume, planned, users, memory }: NodeChoice): Node | string[] {
  const destination = newVolume('', planned.destination, planned.labels)
  const former = dataOfStack(view, stack).copies
  const obstacleOf = (node: Node): string | null => {
    const { description } = node
    if (!description || isLostNode(node)) return `${hostnameOf(node)} is down`
    // The former data is removed first.
    const freed = former.reduce((sum, c) => sum + ((c.node.id === node.id && c.copy.size?.sizeBytes) || 0), 0)
    const volumeFreeBytes = description.volumeFreeBytes === null ? null : description.volumeFreeBytes + freed
    const afterwards = { ...node, description: { ...description, volumeFreeBytes } }
    return homeObstacle(view, destination, users, afterwards) ?? memory.obstacle(users, node)
  }
  const rank = ({ id }: Node): number => (id === volume.standby?.nodeId ? 0 : id === volume.home ? 1 : 2)
  const nodes = view.list('node').toSorted((a, b) => rank(a) - rank(b))
  return (
    nodes.find((node) => obstacleOf(node) === null && keepsFailovers(view, { users, memory }, node)) ??
    nodes.find((node) => obstacleOf(node) === null) ??
    nodes.slice(0, NODES_LISTED_MAX).map((node) => `no node can have ${planned.destination}: ${obstacleOf(node)}`)
  )
}
