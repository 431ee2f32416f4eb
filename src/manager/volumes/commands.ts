import { FormerCopyReason, type Node, type Volume, VolumeOrigin, type VolumeRequest } from '#proto'
import { conflict, forbidden } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import {
  findVolume,
  formerHome,
  isMissing,
  isPerNode,
  isUnplaced,
  labelsOf,
  lostHomeRemedy,
  memberNames,
  newVolume,
  noSuchVolume,
  registerGroup,
  requireHomeAllowed,
  requireNoMove,
  restartUsers,
  runningVolumeOf,
  saveVolume,
  standbyStatus,
  VolumeIndex,
  volumeName,
  volumeObject,
  withNewCopy,
} from '../volume-model/index.js'
import { announceDeletion } from './deletion-alert.js'
import { withMoveEnded } from './move-plan.js'
import { endQueuedMove } from './queued-moves.js'

/** Ends the move of the volume and of those that move with it. The home stays. @throws conflict `notMoving` */
export function cancelMove(tx: Transaction, name: string, nowMs: number, error = 'cancelled'): void {
  const { move, queuedMove } = findVolume(tx, name) ?? {}
  const id = (queuedMove ?? move)?.id
  if (id === undefined)
    throw conflict('notMoving', `volume ${name} is not being moved: see \`shoal volume ls --cluster\``)
  for (const volume of tx.list('volume'))
    if (volume.move?.id === id) saveVolume(tx, withMoveEnded(volume, error, nowMs))
  endQueuedMove(tx, id, error, nowMs)
}

/** Gives up data that cannot be reached: the next task starts on an empty volume. A copy that returns is retired. */
export function abandonVolume(tx: Transaction, name: string, newId: () => string): void {
  const reported = new VolumeIndex(tx)
  const copies = isUnplaced(reported, name) ? reported.dataCopies(name) : []
  const found = copies.find(({ node }) => !isLostNode(node)) ?? copies[0]
  if (found?.copy.name === name && found.copy.members.length > 0) registerGroup(tx, found, newId)
  const index = new VolumeIndex(tx)
  const known = findVolume(tx, name)
  if (known && volumeName(known) !== name) throw memberNotAbandoned(tx, name, known)
  if (known === null && index.dataNodes(name).length === 0) throw noSuchVolume(name)
  if (known?.home === '') return
  if (known) requireNoMove(tx, known)
  else requireHomeAllowed(index, name)
  const nodes = known ? [tx.get('node', known.home)] : index.dataCopies(name).map(({ node }) => node)
  const reachable = nodes.find(
    (node): node is Node => node !== null && !isLostNode(node) && !(known && isMissing(known, node)),
  )
  if (reachable)
    throw conflict(
      'volumeAvailable',
      `volume ${name} is not lost: it is on ${hostnameOf(reachable)}, which is up. To delete its data, run \`shoal volume rm --cluster ${name}\``,
    )
  const volume = known ?? newVolume(newId(), name, labelsOf(index, name))
  const next = { node: null, origin: VolumeOrigin.ORIGIN_EMPTY, copyId: newId() }
  const replacement = { reason: FormerCopyReason.FORMER_ABANDON, time: tx.now }
  restartUsers(tx, saveVolume(tx, withNewCopy(index, volume, next, replacement)))
}

function memberNotAbandoned(view: ReadView, name: string, group: Volume): Error {
  const standby = standbyStatus(view, group)?.hasSnapshot
    ? `use its standby, without the last writes, with \`shoal volume failover ${volumeName(group)}\`; or `
    : ''
  return conflict(
    'volumeInGroup',
    `volume ${name} is in group ${volumeName(group)}, whose members change together: ${standby}run \`shoal volume abandon ${volumeName(group)}\`, which empties ${listOf(memberNames(view, group))}`,
  )
}

/**
 * Removes the Volume object, if there is one, and a group with its last member. `nodeId`, if given, must be its home.
 *
 * @throws conflict `volumeInUse`
 */
export function removeVolume(tx: Transaction, { name, nodeId }: VolumeRequest): void {
  const volume = findVolume(tx, name)
  if (volume === null) return
  if (nodeId !== '' && volume.home !== nodeId)
    throw forbidden('notManager', `node ${nodeId} is not the home of volume ${name}`)
  requireNoMove(tx, volume)
  const index = new VolumeIndex(tx)
  const services = servicesOf(index, name)
  if (services.length > 0)
    throw conflict('volumeInUse', `remove ${name}: volume is in use by service ${listOf(services)}`)
  const members = memberNames(tx, volume)
  if (isGroup(volume) && name === volumeName(volume) && members.length > 0)
    throw conflict('volumeInUse', `remove ${name}: it is a group: remove its members ${listOf(members)}`)
  const isLast = members.length <= 1
  // A member may have failed over before it joined.
  const former = formerHome(index, volumeObject(tx, name)!) ?? (isLast ? formerHome(index, volume) : null)
  if (former)
    throw conflict(
      'volumeInUse',
      `remove ${name}: its former home ${hostnameOf(former)} has an outdated copy, which a new service would get: start that host so that it retires the copy, or remove it with \`shoal node rm\``,
    )
  announceDeletion(tx, name, volume)
  if (name !== volumeName(volume)) tx.remove('volume', volumeObject(tx, name)!.id)
  if (isLast) tx.remove('volume', volume.id)
  // The home still reports the member, which would count as one that the swarm's backup lacks.
  else if (volume.isFromBackup) tx.update('volume', { ...volume, isFromBackup: false })
}

/** The names of the services that follow the volume to its home. */
export const servicesOf = (index: VolumeIndex, name: string): string[] =>
  index
    .services(name)
    .flatMap(({ service, use }) => (isPerNode(service, use) ? [] : [service.spec?.annotations?.name ?? service.id]))

/** Checks that the node is the home of no volume. @throws conflict `nodeHasVolumes` */
export function requireNoHomesOn(view: ReadView, node: Node): void {
  const names = view.list('volume').flatMap((v: Volume) => (v.home === node.id ? [volumeName(v)] : []))
  if (names.length === 0) return
  const remedy = isLostNode(node)
    ? lostHomeRemedy(new VolumeIndex(view), names.sort(), node).remedy
    : 'move the data with `shoal volume move`, or give it up with `shoal volume restore` or `shoal volume abandon`'
  throw conflict(
    'nodeHasVolumes',
    `node ${hostnameOf(node)} is the home of volume ${listOf(names.sort())}: ${remedy}; with --force, the tasks wait for one of these`,
  )
}

/** Checks that a node that is down does not still take writes, which its removal would lose. @throws conflict `nodeStillRuns` */
export function requireStoppedHost(view: ReadView, node: Node): void {
  const volume = runningVolumeOf(view, node)
  if (!volume) return
  const name = volumeName(volume)
  throw conflict(
    'nodeStillRuns',
    `node ${hostnameOf(node)} still runs without its shoald, and only it has the latest writes to volume ${name}: start shoald there, or first give up those writes with \`shoal volume failover ${name}\``,
  )
}
