import { CopyState, type Node, type Volume, type VolumeCopy, VolumeOrigin, type VolumeRequest } from '#proto'
import { versionNeededFor } from '../../common/features.js'
import { conflict, forbidden, notFound } from '../../common/index.js'
import { hasFeature, hostnameOf, isIncompleteCopy, isLostNode, lookUp, refused } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/contract.js'
import { hasCurrentCopy, isMissing, lostHomeRemedy } from './availability.js'
import { VOLUME_HOMES } from './contract.js'
import {
  labelsOf,
  listOf,
  newVolume,
  noSuchVolume,
  requireHomeAllowed,
  requireNoMove,
  requireVolumeNode,
  restartUsers,
  saveVolume,
  withNewCopy,
} from './homes.js'
import { findVolume, volumeName } from './lookup.js'
import { withMoveEnded } from './move-plan.js'
import { endQueuedMove } from './queued-moves.js'
import { formerHome, nodesWithLaterCopy } from './reported-copies.js'
import { isPerNode, VolumeIndex } from './volume-index.js'

/** Ends the move of the volume and of those that move with it. The home stays. @throws conflict `notMoving` */
export function cancelMove(tx: Transaction, name: string, nowMs: number): void {
  const { move, queuedMove } = findVolume(tx, name) ?? {}
  const id = (queuedMove ?? move)?.id
  if (id === undefined)
    throw conflict('notMoving', `volume ${name} is not being moved: see \`shoal volume ls --cluster\``)
  for (const volume of tx.list('volume'))
    if (volume.move?.id === id) saveVolume(tx, withMoveEnded(volume, 'cancelled', nowMs))
  endQueuedMove(tx, id, 'cancelled', nowMs)
}

/** Makes a node's copy the volume's data. The reconciler replaces the tasks on other copies. */
export function adoptVolume(tx: Transaction, { name, nodeId, retired }: VolumeRequest, newId: () => string): void {
  const node = lookUp(tx, 'node', nodeId)
  const host = hostnameOf(node)
  const index = new VolumeIndex(tx)
  requireVolumeNode(node)
  requireHomeAllowed(tx, index, name, node)
  const known = findVolume(tx, name)
  if (known) requireNoMove(tx, known)
  const copiesOn = (state: CopyState): VolumeCopy[] =>
    index.copies(name, state).flatMap((c) => (c.node.id === node.id ? [c.copy] : []))
  // The id of a retired copy begins with the time of its retirement.
  const retiredCopies = copiesOn(CopyState.COPY_RETIRED).sort((a, b) => (a.id < b.id ? -1 : 1))
  const newestRetired = (retiredCopies.findLast((copy) => !isIncompleteCopy(tx, copy)) ?? retiredCopies.at(-1))?.id
  if (retired && newestRetired === undefined)
    throw notFound(
      'volumeNotFound',
      `node ${host} has no retired copy of volume ${name}: see \`shoal volume ls --cluster\``,
    )
  if (!retired && copiesOn(CopyState.COPY_ACTIVE).length === 0)
    throw notFound(
      'volumeNotFound',
      newestRetired === undefined
        ? `node ${host} has no volume named ${name}: see \`shoal volume ls --cluster\``
        : `node ${host} has only a retired copy of volume ${name}, which lacks all later writes: use it with --retired`,
    )
  for (const { task } of index.tasks(name)) if (task.dataLeftOn !== '') tx.update('task', { ...task, dataLeftOn: '' })
  if (
    !retired &&
    known?.home === node.id &&
    hasCurrentCopy(node, known) &&
    nodesWithLaterCopy(index, known).length === 0
  )
    return
  const next = retired
    ? { origin: VolumeOrigin.ORIGIN_COPY, copyId: newestRetired! }
    : { origin: VolumeOrigin.ORIGIN_EXISTING, copyId: newId() }
  saveVolume(tx, withNewCopy(index, known ?? newVolume(newId(), name, labelsOf(index, name, node)), { node, ...next }))
}

/** Gives up data that cannot be reached: the next task starts on an empty volume. A copy that returns is retired. */
export function abandonVolume(tx: Transaction, name: string, newId: () => string): void {
  const index = new VolumeIndex(tx)
  const known = findVolume(tx, name)
  if (known === null && index.copies(name).length === 0) throw noSuchVolume(name)
  if (known?.home === '') return
  if (known) requireNoMove(tx, known)
  else requireHomeAllowed(tx, index, name)
  const nodes = known ? [tx.get('node', known.home)] : index.localCopies(name).map(({ node }) => node)
  const reachable = nodes.find(
    (node): node is Node => node !== null && !isLostNode(node) && !(known && isMissing(known, node)),
  )
  if (reachable)
    throw conflict(
      'volumeAvailable',
      `volume ${name} is not lost: it is on ${hostnameOf(reachable)}, which is up. To delete its data, run \`shoal volume rm --cluster ${name}\``,
    )
  const volume = known ?? newVolume(newId(), name, labelsOf(index, name))
  restartUsers(
    tx,
    saveVolume(tx, withNewCopy(index, volume, { node: null, origin: VolumeOrigin.ORIGIN_EMPTY, copyId: newId() })),
  )
}

/** Removes the Volume object, if there is one. `nodeId`, if given, must be its home. @throws conflict `volumeInUse` */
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
  const former = formerHome(index, volume)
  if (former)
    throw conflict(
      'volumeInUse',
      `remove ${name}: its former home ${hostnameOf(former)} has an outdated copy, which a new service would get: start that host so that it retires the copy, or remove it with \`shoal node rm\``,
    )
  tx.remove('volume', volume.id)
}

/** The names of the services that follow the volume to its home. */
export const servicesOf = (index: VolumeIndex, name: string): string[] =>
  index
    .services(name)
    .flatMap(({ service, use }) => (isPerNode(service, use) ? [] : [service.spec?.annotations?.name ?? service.id]))

/** @throws conflict `nodeHasVolumes` if the node is a home */
export function requireNoHomesOn(view: ReadView, node: Node): void {
  const names = view.list('volume').flatMap((v: Volume) => (v.home === node.id ? [volumeName(v)] : []))
  if (names.length === 0) return
  const remedy = isLostNode(node)
    ? lostHomeRemedy(new VolumeIndex(view), names.sort(), node)
    : 'move the data with `shoal volume move`, or give it up with `shoal volume restore` or `shoal volume abandon`'
  throw conflict(
    'nodeHasVolumes',
    `node ${hostnameOf(node)} is the home of volume ${listOf(names.sort())}: ${remedy}; with --force, the tasks wait for one of these`,
  )
}

/** @throws invalid `nodeTooOld` if the node would drop the homes as a manager */
export function requireHomesFeature(view: ReadView, node: Node): void {
  const hasHomes = view.cluster()?.spec?.volumeHomes === true || view.list('volume').length > 0
  if (hasHomes && node.description !== null && !hasFeature(node, VOLUME_HOMES))
    throw refused(
      'nodeTooOld',
      `node ${node.description.hostname} runs a Shoal without volume homes, and would drop them as a manager: upgrade it to ${versionNeededFor(VOLUME_HOMES)} first`,
    )
}
