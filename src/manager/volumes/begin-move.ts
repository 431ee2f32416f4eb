import {
  type MoveVolumeRequest,
  MoveVolumeResponse,
  type Node,
  NodeState,
  type Volume,
  VolumeMove,
  VolumeOrigin,
} from '#proto'
import { conflict } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import {
  moveFields,
  moveKind,
  moveType,
  needsNewCopy,
  replacesData,
  targetGroup,
} from '../../common/rules/move-kind.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { afterMaintenance, moveBlocker, restoreOf } from '../derived-state/index.js'
import { hostnameOf, isLostNode, isWanted, lookUp } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import {
  canTakeMove,
  currentCopy,
  findVolume,
  HomePolicy,
  homeUses,
  isMissing,
  isSoleUser,
  labelsOf,
  lackOfSpace,
  needsConversion,
  newerCopyNode,
  newVolume,
  objectionTo,
  requireNoExternalVolume,
  requireNoMove,
  requireSizeSupport,
  requireVolumeNode,
  saveVolume,
  tasksOf,
  unavailability,
  VolumeIndex,
  volumeName,
  volumeWithHome,
  wantedSizeBytes,
  withNewCopy,
} from '../volume-model/index.js'
import { conversionOf, type MovePart, moveSource } from './conversion.js'

/**
 * Checks a move, and writes it unless it is a dry run. A volume without a home gets one. Asking again for a move that
 * is in progress returns that move. During a restore, the move is queued.
 *
 * @param queuedId of the queued move that begins
 * @throws notFound `volumeNotFound`, `nodeNotFound`; conflict with the reason
 */
export function beginMove(
  tx: Transaction,
  request: MoveVolumeRequest,
  newId: () => string,
  queuedId?: string,
): MoveVolumeResponse {
  const { name } = request
  const index = new VolumeIndex(tx)
  const wanted = request.nodeId === '' ? null : afterMaintenance(tx, lookUp(tx, 'node', request.nodeId))
  // Without a named node, as for a drain, every volume stays in its group.
  const conversion = wanted && conversionOf(tx, index, { name, targetId: wanted.id }, newId)
  const first = conversion ? conversion.parts[0]!.volume : volumeWithHome(tx, name, newId)
  const move = requestedMove(first)
  // One that has begun before the label was changed leaves the volume in its group.
  const isSameKind =
    !conversion || !first.move || targetGroup(moveKind(first.move)) === targetGroup(conversion.parts[0]!.kind)
  if (move !== null && isSameKind && queuedId === undefined && (wanted === null || wanted.id === move.target)) {
    const moving = tx.list('volume').filter((v) => requestedMove(v)?.id === move.id)
    return MoveVolumeResponse.create({
      id: move.id,
      names: shownNames(moving),
      sourceId: (findVolume(tx, name) ?? first).home,
      targetId: move.target,
      isToStandby: move === first.move && moveType(first.move) === 'toStandby',
      waitingFor: moveBlocker(tx, first)?.message ?? '',
      conversion: first.move && conversion ? conversion.description : '',
    })
  }
  requireNoOtherMove(tx, first, queuedId)
  const source = requireSource(index, moveSource(tx, first) ?? first)
  const isResize =
    !conversion && wanted?.id === source.id && needsConversion(currentCopy(index, first), wantedSizeBytes(first))
  const own: readonly MovePart[] = conversion?.parts ?? [asCopy(first)]
  const others = isResize ? [] : mountedTogether(tx, index, own, wanted, newId)
  const parts: readonly MovePart[] = [...own, ...others.map(asCopy)]
  const volumes = parts.map(({ volume }) => volume)
  for (const volume of volumes.slice(1)) requireNoOtherMove(tx, volume, queuedId)
  const sources = volumes.flatMap((volume) => moveSource(tx, volume) ?? []).map((from) => requireSource(index, from))
  if (wanted?.id === source.id && !isResize && !conversion)
    throw conflict('volumeAtTarget', `volume ${name} is already on ${hostnameOf(source)}`)
  const target = wanted ?? chooseTarget(tx, index, volumes, source)
  requireVolumeNode(target)
  for (const volume of volumes) requireNoExternalVolume(index, volumeName(volume), target)
  const copies = parts.filter(({ kind }) => needsNewCopy(kind)).map(({ volume }) => volume)
  for (const volume of copies) requireSizeSupport(target, wantedSizeBytes(volume))
  const takesStandby = (volume: Volume): boolean => !conversion && canTakeMove(index, volume, target)
  const needsSuitableTarget = !request.force && sources.some((node) => node.id !== target.id)
  const objection =
    needsSuitableTarget || (conversion && !request.force)
      ? moveObjection(tx, index, { volumes, copies: copies.filter((v) => !takesStandby(v)) }, target)
      : null
  if (objection !== null)
    throw conflict('unsuitableTarget', `cannot move volume ${name} to ${hostnameOf(target)}: ${objection}`)
  const id = queuedId ?? newId()
  const restore = restoreOf(tx, volumes)
  const moving = parts.map(
    ({ volume, kind }): Volume =>
      restore
        ? { ...volume, queuedMove: { id, name, target: target.id, force: request.force } }
        : {
            ...volume,
            queuedMove: null,
            move: VolumeMove.create({
              id,
              copyId: newId(),
              target: target.id,
              attempt: 1,
              ...moveFields(takesStandby(volume) ? { type: 'toStandby' } : kind),
              needsSuitableTarget,
            }),
          },
  )
  const [blocker] = restore ? [restore] : moving.flatMap((volume) => moveBlocker(tx, volume) ?? [])
  if (!request.dryRun) for (const volume of moving) saveVolume(tx, volume)
  return MoveVolumeResponse.create({
    id,
    names: shownNames(moving),
    sourceId: source.id,
    targetId: target.id,
    isToStandby: takesStandby(first),
    waitingFor: blocker?.message ?? '',
    conversion: conversion?.description ?? '',
  })
}

const asCopy = (volume: Volume): MovePart => ({ volume, kind: { type: 'copy' } })

/** Clients follow the move by these, so they must exist whichever way it ends. */
const shownNames = (volumes: readonly Volume[]): string[] =>
  volumes.filter((v) => !isGroup(v) || (v.home !== '' && moveType(v.move) !== 'dissolve')).map(volumeName)

/** Not the switch to a restored copy. */
const requestedMove = ({ move, queuedMove }: Volume): Pick<VolumeMove, 'id' | 'target'> | null =>
  queuedMove ?? (replacesData(move) ? null : move)

function requireNoOtherMove(view: ReadView, volume: Volume, queuedId: string | undefined): void {
  const name = volumeName(volume)
  if (volume.queuedMove && volume.queuedMove.id !== queuedId)
    throw conflict(
      'volumeMoving',
      `another move of volume ${name} is queued: wait, or run \`shoal volume move --cancel ${name}\``,
    )
  if (volume.move?.id !== restoreOf(view, [volume])?.id) requireNoMove(view, volume)
}

/** The volume's home, which may be drained or paused. */
function requireSource(index: VolumeIndex, volume: Volume): Node {
  const name = volumeName(volume)
  if (volume.home === '')
    throw conflict('volumeWithoutData', `volume ${name} has no data to move: its next task creates it`)
  const home = index.view.get('node', volume.home)
  if (home === null || isLostNode(home) || isMissing(volume, home) || newerCopyNode(index, volume) !== null) {
    const { cause, remedy } = unavailability(index, volume)!
    throw conflict('volumeUnavailable', `cannot move volume ${name}: it ${cause}; ${remedy}`)
  }
  requireVolumeNode(home)
  return home
}

/** The other volumes that tasks mount together with these, on the nodes that they leave: they would otherwise wait, or start without. */
function mountedTogether(
  view: ReadView,
  index: VolumeIndex,
  parts: readonly MovePart[],
  target: Node | null,
  newId: () => string,
): Volume[] {
  const policy = new HomePolicy(view, index)
  const volumes = new Map(parts.map(({ volume }) => [volumeName(volume), volume]))
  for (const [name, moving] of volumes) {
    const source = view.get('node', moveSource(view, moving)?.home ?? '')
    if (source === null || source.id === target?.id) continue
    for (const task of tasksOf(index, name)) {
      const service = view.get('service', task.serviceId)
      for (const use of homeUses(view, task)) {
        if (volumes.has(use.name)) continue
        const known = findVolume(view, use.name)
        if (known?.home === source.id) volumes.set(use.name, known)
        else if (
          known === null &&
          policy.prefersData(use) &&
          isSoleUser(service, use) &&
          index.mayHave(source, use.name)
        ) {
          const volume = newVolume(newId(), use.name, labelsOf(index, use.name))
          volumes.set(
            use.name,
            withNewCopy(index, volume, { node: source, origin: VolumeOrigin.ORIGIN_ANY, copyId: newId() }),
          )
        }
      }
    }
  }
  return [...volumes.values()].slice(parts.length)
}

/** Why the volumes should not go to the node, with the remedy; null if they can. `copies` are those that need space there. */
function moveObjection(
  view: ReadView,
  index: VolumeIndex,
  { volumes, copies }: { readonly volumes: readonly Volume[]; readonly copies: readonly Volume[] },
  node: Node,
): string | null {
  const objection = objectionTo(view, index, volumes, node)
  if (objection) return [objection.cause, objection.remedy].filter(Boolean).join(': ')
  const lack = lackOfSpace(
    node,
    copies.reduce((sum, volume) => sum + wantedSizeBytes(volume), 0),
  )
  return lack && `${lack}: free some, or choose another node`
}

/** The standby if it is suitable, or else the suitable node with the fewest volumes, and then the fewest tasks. */
function chooseTarget(view: ReadView, index: VolumeIndex, volumes: readonly Volume[], source: Node): Node {
  const others = view.list('node').filter((n) => n.id !== source.id && n.status?.state === NodeState.NODE_READY)
  const load = (node: Node): number =>
    view.list('volume').filter((v) => (v.move?.target ?? v.home) === node.id).length * 2 ** 20 +
    view.tasksOfNode(node.id).filter(isWanted).length
  const ranked = others
    .map((node) => ({ node, load: volumes.some((v) => canTakeMove(index, v, node)) ? -1 : load(node) }))
    .sort((a, b) => a.load - b.load)
  const objection = (node: Node): string | null =>
    moveObjection(view, index, { volumes, copies: volumes.filter((v) => !canTakeMove(index, v, node)) }, node)
  const best = ranked.find(({ node }) => objection(node) === null)
  if (best) return best.node
  const example = ranked[0] && objection(ranked[0].node)
  throw conflict(
    'noTarget',
    `no other node can take volume ${listOf(volumes.map(volumeName))}${example ? `; on ${hostnameOf(ranked[0]!.node)}: ${example}` : ': add a node'}`,
  )
}
