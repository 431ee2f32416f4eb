// Creates a stack's groups before its services, so that a deploy can fill them (docs/internals/project-data.md).

import {
  type Node,
  type PrepareGroupsRequest,
  type Task,
  TaskState,
  TaskStatus,
  type Volume,
  VolumeOrigin,
} from '#proto'
import { conflict, SIZE_LABEL, STACK_LABEL } from '../../common/index.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { hostnameOf, isWanted, stackOf } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { FILTERS, NodeInfo, ServiceCounts } from '../placement/index.js'
import type { VolumeUse } from '../volume-model/index.js'
import {
  ambiguousMessage,
  asGroup,
  asMember,
  findVolume,
  groupNameConflict,
  HOME_LABEL,
  isUnplaced,
  lackOfSpace,
  newVolume,
  orphanedStandby,
  registerGroup,
  registrationObstacle,
  requireNoMove,
  StackAffinity,
  sampleTask,
  saveVolume,
  sizeObstacle,
  unknownCopyObstacle,
  unreportedNode,
  VolumeIndex,
  volumeName,
  volumeObject,
  volumeUses,
  wantedSizeBytes,
  withNewCopy,
} from '../volume-model/index.js'

/** Gives the services' groups a home, and adds the members that have no data anywhere. Idempotent. */
export function prepareGroups(tx: Transaction, request: PrepareGroupsRequest, newId: () => string): void {
  const { quotaConstraints } = request
  const stack = stackOf(request.services[0])
  const tasks = request.services.map((spec) => sampleTask({ id: spec.annotations?.name ?? '', spec, quotaConstraints }))
  const uses = tasks.flatMap(volumeUses).filter((use) => use.group && !use.isPerSlot)
  requireNoOrphanedStandby(new VolumeIndex(tx), tasks)
  const chosen = tx.get('node', request.nodeId)
  if (chosen) for (const { name } of uses) useCopyOn(tx, { name, node: chosen }, newId)
  for (const name of new Set(uses.map((use) => use.group!))) {
    registerExistingGroup(tx, name, newId)
    const index = new VolumeIndex(tx)
    const nameConflict = groupNameConflict(index, name, stack)
    if (nameConflict) throw conflict('groupNameInUse', `${nameConflict}: choose another ${GROUP_LABEL}`)
    const members = uses.filter((use) => use.group === name)
    const added = members.filter((use) => !volumeObject(tx, use.name) && index.dataCopies(use.name).length === 0)
    const stored = volumeObject(tx, name)
    if (added.length === 0 && stored?.home !== '') continue
    const labels = creationLabels(members[0]!, stack)
    const group = stored ?? asGroup(newVolume(newId(), name, labels))
    requireNoMove(tx, group)
    for (const member of new Set(added.map((use) => use.name)))
      tx.create('volume', asMember(newVolume(newId(), member, labels), name))
    if (group.home !== '') continue
    const users = tasks.filter((task) => volumeUses(task).some((use) => use.group === name))
    const affinity = new StackAffinity(tx, request.services)
    const set = affinity.setOf(...users.map((task) => task.serviceId))
    const withData = nodesOfOtherVolumes(index, users)
    const preferred = withData.length > 0 ? withData : set ? affinity.bestNodes(set) : []
    const node = chooseHome(tx, group, { users, nodeId: request.nodeId, preferred })
    saveVolume(tx, withNewCopy(index, group, { node, origin: group.origin, copyId: newId() }))
  }
}

/** Refuses to create an empty volume whose only data is in a standby of an earlier swarm. */
function requireNoOrphanedStandby(index: VolumeIndex, tasks: readonly Task[]): void {
  for (const task of tasks)
    for (const use of volumeUses(task)) {
      if (!use.group || ![use.name, use.group].some((name) => orphanedStandby(index, name))) continue
      const { cause, remedy } = unknownCopyObstacle(index, use, task)!
      throw conflict('volumeUnavailable', `volume ${use.name} ${cause}: ${remedy || 'try again'}`)
    }
}

/** Makes the node's volume of this name the one that tasks get, although other nodes may have one too. */
function useCopyOn(
  tx: Transaction,
  { name, node }: { readonly name: string; readonly node: Node },
  newId: () => string,
): void {
  const index = new VolumeIndex(tx)
  const known = findVolume(tx, name)
  if (known?.home === node.id || !index.mayHave(node, name)) return
  if (known || index.tasks(name).some(({ task }) => task.nodeId !== node.id))
    throw conflict(
      'volumeAmbiguous',
      `the swarm has another volume ${name} than the one on ${hostnameOf(node)}: choose that one with \`shoal volume adopt ${name} ${hostnameOf(node)}\``,
    )
  const volume = newVolume(newId(), name, {})
  saveVolume(tx, withNewCopy(index, volume, { node, origin: VolumeOrigin.ORIGIN_ANY, copyId: newId() }))
}

/** Keeps the copy of the group that a node has from an earlier swarm. */
function registerExistingGroup(tx: Transaction, name: string, newId: () => string): void {
  const index = new VolumeIndex(tx)
  const copies = isUnplaced(index, name) ? index.copies(name).filter(({ copy }) => copy.members.length > 0) : []
  if (copies.length > 1)
    throw conflict(
      'volumeAmbiguous',
      ambiguousMessage(
        name,
        copies.map(({ node }) => node),
      ),
      { name },
    )
  const obstacle = registrationObstacle(index, name)
  if (obstacle) throw conflict('volumeAmbiguous', `volume ${name} ${obstacle.cause}: ${obstacle.remedy}`, { name })
  if (copies[0]) registerGroup(tx, copies[0], newId)
}

/** The labels that a copy is created with. Backups and a standby begin with the services. */
const creationLabels = ({ labels }: VolumeUse, stack: string): Record<string, string> => ({
  ...Object.fromEntries(Object.entries(labels).filter(([key]) => key === GROUP_LABEL || key === SIZE_LABEL)),
  [STACK_LABEL]: stack,
})

/** Chooses the node that has data of the group's tasks, or else the suitable node with the fewest tasks, a `preferred` one first. */
function chooseHome(
  tx: Transaction,
  group: Volume,
  {
    users,
    nodeId,
    preferred,
  }: { readonly users: readonly Task[]; readonly nodeId: string; readonly preferred: readonly Node[] },
): Node {
  const name = volumeName(group)
  const required = tx.get('node', nodeId) ?? nodeWithData(tx, users)
  const unreported = required ? undefined : unreportedNode(new VolumeIndex(tx))
  if (unreported)
    throw conflict(
      'noHome',
      `${name} may be on ${hostnameOf(unreported)}, which has not reported to the leader yet: try again`,
    )
  const isPreferred = ({ id }: Node): number => Number(preferred.some((node) => node.id === id))
  const ranked = (required ? [required] : tx.list('node'))
    .map((node) => ({ node, tasks: tx.tasksOfNode(node.id).filter(isWanted).length }))
    .sort((a, b) => isPreferred(b.node) - isPreferred(a.node) || a.tasks - b.tasks)
  const best = ranked.find(({ node }) => homeObstacle(tx, group, users, node) === null)
  if (best) return best.node
  const reasons = ranked.slice(0, 3).map(({ node }) => homeObstacle(tx, group, users, node))
  const subject = required ? `${hostnameOf(required)} has the project's data, but cannot` : 'no node can'
  throw conflict('noHome', `${subject} be the home of ${name}: ${reasons.join('; ')}`)
}

/** The nodes with the volumes outside groups that the tasks mount too. */
function nodesOfOtherVolumes(index: VolumeIndex, users: readonly Task[]): Node[] {
  return users
    .flatMap(volumeUses)
    .filter((use) => !use.group && !use.isPerSlot && use.labels[HOME_LABEL] !== 'none')
    .flatMap(({ name }) => findVolume(index.view, name)?.home ?? index.dataNodes(name))
    .flatMap((id) => index.view.get('node', id) ?? [])
}

function nodeWithData(tx: Transaction, users: readonly Task[]): Node | null {
  const index = new VolumeIndex(tx)
  for (const { name } of users.flatMap(volumeUses).filter((use) => use.group)) {
    const known = findVolume(tx, name)
    if (known?.home) return tx.get('node', known.home)
    // The copies of an abandoned volume do not count.
    if (known && known.generation > 0) continue
    const nodes = [...new Set(index.dataCopies(name).map(({ node }) => node))]
    if (nodes.length > 1) throw conflict('volumeAmbiguous', ambiguousMessage(name, nodes), { name })
    if (nodes[0]) return nodes[0]
  }
  return null
}

/** Why the node cannot have the group and all its tasks, with the remedy; null if it can. */
export function homeObstacle(tx: ReadView, group: Volume, users: readonly Task[], node: Node): string | null {
  const host = hostnameOf(node)
  const sizeBytes = wantedSizeBytes(group)
  const noSpace = sizeObstacle(node, sizeBytes) ?? lackOfSpace(node, sizeBytes, tx.list('volume'))
  if (noSpace) return noSpace
  const info = new NodeInfo(node, new ServiceCounts())
  const replaced = new Set(users.map((task) => task.serviceAnnotations?.name))
  for (const task of tx.tasksOfNode(node.id)) if (!replaced.has(task.serviceAnnotations?.name)) info.updateTask(task)
  for (const task of users) {
    const filter = FILTERS.find((candidate) => !candidate.fits(task, info))
    if (filter)
      return `service ${task.serviceId} cannot run on ${host} (${filter.compare(task, info)}): change the service or the node`
    const status = TaskStatus.create({ state: TaskState.TASK_ASSIGNED })
    info.updateTask({ ...task, id: task.serviceId, nodeId: node.id, status })
  }
  return null
}
