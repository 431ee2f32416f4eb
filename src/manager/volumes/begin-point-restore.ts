// `shoal volume restore --point`: checks a request, and writes its move. Pure.

import {
  PointSource,
  type RestoreFromPointRequest,
  RestoreFromPointResponse,
  type RestorePoint,
  type Volume,
  VolumeMove,
} from '#proto'
import { conflict, invalid, STACK_LABEL, withSizeLabel } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { isRestorePending, type MoveKind, moveFields } from '../../common/rules/move-kind.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { requireUnclaimed } from '../derived-state/index.js'
import { hostnameOf, lookUp, stackOf } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { releaseOfFormerCopy, releaseOfPoint, releasesOfVolume, requestRestore } from '../releases/index.js'
import {
  asGroup,
  asMember,
  findPoint,
  findVolume,
  type GroupMembers,
  groupInOtherStack,
  isHomeWorking,
  kindMismatch,
  labelsOf,
  lackOfSpace,
  type MemberMapping,
  mapMembers,
  memberNames,
  type NodeCopy,
  newerCopyNode,
  newVolume,
  objectionTo,
  requireNoExternalVolume,
  requirePointNode,
  requireSizeSupport,
  saveVolume,
  undoWarnings,
  VolumeIndex,
  volumeName,
  volumeObject,
  volumeWithHome,
  wantedSizeBytes,
} from '../volume-model/index.js'
import { retiredSource } from './retired-source.js'

/** A volume or group, and one of its points. */
export interface VolumePoint {
  readonly volume: Volume
  readonly point: RestorePoint
  /** The retired copy that `point` stands for. */
  readonly retired?: NodeCopy
}

/** Begins a restore. For a dry run, pass a transaction that is not proposed. @throws notFound; invalid; conflict */
export function beginPointRestore(
  tx: Transaction,
  request: RestoreFromPointRequest,
  newId: () => string,
): RestoreFromPointResponse {
  const { name, destination } = request
  const source: VolumePoint = request.isRetiredCopy
    ? retiredSource(tx, request)
    : { point: findPoint(new VolumeIndex(tx), name, request.point), volume: findVolume(tx, name)! }
  const { point } = source
  const id = newId()
  const releases = releasesOfVolume(tx, volumeName(source.volume))
  const release = source.retired
    ? releaseOfFormerCopy(tx, source.volume, source.retired.copy)
    : releases && releaseOfPoint(releases, point)
  const warnings =
    destination === '' ? beginOwn(tx, source, { ...request, id }) : beginCopy(tx, source, { ...request, id }, newId)
  const restored = destination || name
  const volume = findVolume(tx, restored)!
  const isPartial = restored !== volumeName(volume) && memberNames(tx, volume).length > 1
  const outcome = requestRestore(tx, { id, volume: volumeName(volume), release, choice: request.choice, isPartial })
  return RestoreFromPointResponse.create({ ...outcome, id, point, warnings: [...warnings, ...outcome.warnings] })
}

/** Writes the move in which the volume or member of a request returns to its own point. Returns warnings. */
function beginOwn(
  tx: Transaction,
  source: VolumePoint,
  { id, name, nodeId }: RestoreFromPointRequest & { readonly id: string },
): string[] {
  requireHome(tx, source.volume, nodeId)
  const isWhole = name === volumeName(source.volume)
  const { pairs, warnings } = isWhole
    ? restoredMembers(tx, source)
    : oneMember(tx, source.volume, { from: name, to: name })
  beginInPlace(tx, source, id, { members: pairs.map(({ to }) => to) })
  return [...warnings, ...undoWarnings(new VolumeIndex(tx), source.volume)]
}

/** Returns the members that both a group and its point have; none for a single volume. */
export const restoredMembers = (view: ReadView, source: VolumePoint): MemberMapping =>
  isGroup(source.volume) ? mapMembers(groupAtPoint(source), groupNow(view, source.volume)) : { pairs: [], warnings: [] }

/** Writes the move in which a volume returns to one of its own points. @throws conflict */
export function beginInPlace(tx: Transaction, source: VolumePoint, id: string, details: Partial<PointSource>): void {
  requireRestorable(tx, source.volume)
  writeInPlace(tx, source, id, details)
}

/** Writes that move for a caller that has claimed the volume. */
export function writeInPlace(tx: Transaction, source: VolumePoint, id: string, details: Partial<PointSource>): void {
  const { volume } = source
  const point = { ...pointSource(source), ...details }
  // Nodes tell the transfers of several volumes apart by this id.
  const copyId = `${id}-${volume.id}`
  const move = VolumeMove.create({
    id,
    copyId,
    target: volume.home,
    attempt: 1,
    ...moveFields({ type: 'point' }),
    point,
  })
  saveVolume(tx, { ...volume, move })
}

/** Checks that the volume's home works, and that no other operation is changing the volume. @throws conflict */
export function requireRestorable(view: ReadView, volume: Volume): void {
  const name = volumeName(volume)
  const index = new VolumeIndex(view)
  requireUnclaimed(view, 'move', [`volume/${name}`])
  if (volume.home === '') return
  requirePointNode(view, volume.home, name)
  if (isRestorePending(volume) || volume.queuedMove)
    throw conflict('volumeMoving', `volume ${name} is being restored or moved: wait until that ends`)
  if (!isHomeWorking(index, volume) || newerCopyNode(index, volume))
    throw conflict('volumeUnavailable', `volume ${name} is not available on its home: see \`shoal status\``)
}

/** Writes the move that sends a point's files into a new copy of another volume. Returns warnings. */
function beginCopy(
  tx: Transaction,
  source: VolumePoint,
  request: RestoreFromPointRequest & { readonly id: string },
  newId: () => string,
): string[] {
  const { id, name, destination, mayReplace, nodeId } = request
  const origin = pointSource(source)
  requirePointNode(tx, origin.nodeId, name)
  const isWholeGroup = isGroup(volumeObject(tx, name))
  if (!mayReplace) createDestination(tx, source, { destination, isWholeGroup }, newId)
  const volume = volumeWithHome(tx, destination, newId)
  const intoGroup = isGroup(volumeObject(tx, destination))
  if (intoGroup !== isWholeGroup && (mayReplace || intoGroup)) throw kindMismatch(name, destination)
  if (volume.id === source.volume.id)
    throw invalid(
      'sameVolume',
      source.retired
        ? `${destination} has the present data of ${name}: give --into a volume of a sealed copy, or use --as`
        : `${destination} has the same restore points as ${name}: omit --into, or use --as`,
    )
  requireRestorable(tx, volume)
  if (volume.home !== '') requireHome(tx, volume, nodeId)
  const target = volume.home || (nodeId === '' ? origin.nodeId : lookUp(tx, 'node', nodeId).id)
  requireTarget(tx, volume, target)

  const save = (moved: Volume, kind: MoveKind, from: string | null): void => {
    const members = from === null || from === origin.volume ? [] : [from]
    const point = from === null ? null : { ...origin, members }
    saveVolume(tx, {
      ...moved,
      move: VolumeMove.create({
        id,
        copyId: newId(),
        target,
        attempt: 1,
        ...moveFields(kind),
        point,
        isFromPoint: true,
      }),
    })
  }
  save(volume, { type: 'copy' }, isGroup(volume) ? null : name)
  if (!isGroup(volume)) return []
  const { pairs, warnings } = intoGroup
    ? mapMembers(groupAtPoint(source), groupNow(tx, volume))
    : oneMember(tx, volume, { from: name, to: destination })
  for (const { from, to } of pairs) save(volumeObject(tx, to)!, { type: 'join', group: volumeName(volume) }, from)
  return [...warnings]
}

/** Creates the objects for `--as`. Those without data, as a failed restore leaves them, are used again. */
function createDestination(
  tx: Transaction,
  source: VolumePoint,
  { destination, isWholeGroup }: { readonly destination: string; readonly isWholeGroup: boolean },
  newId: () => string,
): void {
  const index = new VolumeIndex(tx)
  if (!/^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/.test(destination))
    throw invalid(
      'badVolumeName',
      `invalid volume name "${printable(destination, 80)}": use 2 to 255 of a-z, A-Z, 0-9, _, . and -`,
    )
  const group = isWholeGroup ? groupInOtherStack(groupAtPoint(source), destination) : null
  for (const name of [destination, ...(group?.members ?? [])])
    if (findVolume(tx, name)?.generation || index.copies(name).length > 0 || index.dataCopies(name).length > 0)
      throw conflict(
        'volumeExists',
        `volume ${name} exists already: choose another name for --as, or replace its data with --into`,
      )
  const create = (volume: Volume): void => {
    if (!volumeObject(tx, volumeName(volume))) tx.create('volume', volume)
  }
  if (group) {
    const labels = withSizeLabel({ [STACK_LABEL]: group.stack }, wantedSizeBytes(source.volume))
    create(asGroup(newVolume(newId(), destination, labels)))
    for (const member of group.members) create(asMember(newVolume(newId(), member, labels), destination))
  } else create(newVolume(newId(), destination, labelsOf(index, destination)))
}

/** Checks that a node can take a new copy of the volume. */
function requireTarget(view: ReadView, volume: Volume, nodeId: string): void {
  const name = volumeName(volume)
  const index = new VolumeIndex(view)
  const node = requirePointNode(view, nodeId, name)
  requireNoExternalVolume(index, name, node)
  requireSizeSupport(node, wantedSizeBytes(volume))
  const obstacle =
    lackOfSpace(node, wantedSizeBytes(volume)) ?? (volume.home ? null : objectionTo(view, index, [volume], node)?.cause)
  const remedy = volume.home ? 'free some space' : 'choose another node with --node'
  if (obstacle)
    throw conflict('unsuitableTarget', `cannot restore volume ${name} on ${hostnameOf(node)}: ${obstacle}; ${remedy}`)
}

/** Refuses `--node` with another node than the volume's home. */
function requireHome(view: ReadView, volume: Volume, nodeId: string): void {
  if (nodeId === '' || lookUp(view, 'node', nodeId).id === volume.home) return
  throw invalid(
    'conflictingOptions',
    `a restore point is restored on ${volume.homeHostname}, the home of ${volumeName(volume)}: omit --node, and move the volume afterwards`,
  )
}

function oneMember(view: ReadView, group: Volume, pair: MemberMapping['pairs'][number]): MemberMapping {
  const warning = `only ${pair.to} is restored, and all tasks of its group restart. To restore all members to one instant, name ${volumeName(group)}`
  return { pairs: [pair], warnings: memberNames(view, group).length > 1 ? [warning] : [] }
}

const pointSource = ({ volume, point, retired }: VolumePoint): PointSource =>
  PointSource.create({
    id: point.id,
    createdMs: point.createdMs,
    volume: volumeName(volume),
    nodeId: volume.home,
    hostname: volume.homeHostname,
    ...(retired && {
      volume: retired.copy.name,
      nodeId: retired.node.id,
      hostname: hostnameOf(retired.node),
      isRetiredCopy: true,
    }),
  })

const groupAtPoint = ({ volume, point }: VolumePoint): GroupMembers => ({
  name: volumeName(volume),
  stack: stackOf(volume.spec),
  members: point.members,
})

const groupNow = (view: ReadView, group: Volume): GroupMembers => ({
  name: volumeName(group),
  stack: stackOf(group.spec),
  members: memberNames(view, group),
})
