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
import {
  afterMaintenance,
  hasFeature,
  hostnameOf,
  isLostNode,
  isWanted,
  lookUp,
  managersSupport,
  moveBlocker,
  requireManagers,
  restoreOf,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../store/contract.js'
import { isMissing, newerCopyNode, unavailability } from './availability.js'
import { VOLUME_HOMES } from './contract.js'
import { lackOfSpace } from './free-space.js'
import {
  labelsOf,
  listOf,
  newVolume,
  requireNoExternalVolume,
  requireNoMove,
  requireVolumeNode,
  saveVolume,
  volumeWithHome,
  withNewCopy,
} from './homes.js'
import { findVolume, volumeName } from './lookup.js'
import { HomePolicy } from './policy.js'
import { currentCopy, needsConversion, requireSizeSupport, wantedSizeBytes } from './sizes.js'
import { canTakeMove } from './standby-placement.js'
import { objectionTo, tasksOf } from './target-checks.js'
import { isSoleUser, volumeUses } from './uses.js'
import { VolumeIndex } from './volume-index.js'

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
  requireManagers(tx, VOLUME_HOMES, 'moving a volume')
  const index = new VolumeIndex(tx)
  const wanted = request.nodeId === '' ? null : afterMaintenance(tx, lookUp(tx, 'node', request.nodeId))
  const first = volumeWithHome(tx, name, newId)
  const move = requestedMove(first)
  if (move !== null && queuedId === undefined && (wanted === null || wanted.id === move.target)) {
    const names = tx.list('volume').flatMap((v) => (requestedMove(v)?.id === move.id ? [volumeName(v)] : []))
    return MoveVolumeResponse.create({
      id: move.id,
      names,
      sourceId: first.home,
      targetId: move.target,
      isToStandby: move.isToStandby ?? false,
      waitingFor: moveBlocker(tx, first)?.message ?? '',
    })
  }
  requireNoOtherMove(tx, first, queuedId)
  const source = requireSource(index, first)
  const isConversion = wanted?.id === source.id && needsConversion(currentCopy(index, first), wantedSizeBytes(first))
  const volumes = isConversion ? [first] : mountedTogether(tx, index, first, source, newId)
  for (const volume of volumes.slice(1)) {
    requireNoOtherMove(tx, volume, queuedId)
    requireSource(index, volume)
  }
  if (wanted?.id === source.id && !isConversion)
    throw conflict('volumeAtTarget', `volume ${name} is already on ${hostnameOf(source)}`)
  const target = wanted ?? chooseTarget(tx, index, volumes, source)
  requireVolumeNode(target)
  for (const volume of volumes) requireNoExternalVolume(index, volumeName(volume), target)
  for (const volume of volumes) requireSizeSupport(target, wantedSizeBytes(volume))
  const needsSuitableTarget = !request.force && !isConversion
  const objection = needsSuitableTarget ? moveObjection(tx, index, volumes, target) : null
  if (objection !== null)
    throw conflict('unsuitableTarget', `cannot move volume ${name} to ${hostnameOf(target)}: ${objection}`)
  const id = queuedId ?? newId()
  const restore = canQueue(tx) ? restoreOf(tx, volumes) : undefined
  const moving = volumes.map(
    (volume): Volume =>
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
              isToStandby: canTakeMove(index, volume, target),
              needsSuitableTarget: needsSuitableTarget && managersSupport(tx, 'operations'),
            }),
          },
  )
  const [blocker] = restore ? [restore] : moving.flatMap((volume) => moveBlocker(tx, volume) ?? [])
  if (!request.dryRun) for (const volume of moving) saveVolume(tx, volume)
  return MoveVolumeResponse.create({
    id,
    names: volumes.map(volumeName),
    sourceId: source.id,
    targetId: target.id,
    isToStandby: canTakeMove(index, first, target),
    waitingFor: blocker?.message ?? '',
  })
}

const canQueue = (view: ReadView): boolean => managersSupport(view, 'operations')

/** Not the switch to a restored copy. */
const requestedMove = ({
  move,
  queuedMove,
}: Volume): (Pick<VolumeMove, 'id' | 'target'> & Partial<VolumeMove>) | null =>
  queuedMove ?? (move?.isStaged ? null : move)

function requireNoOtherMove(view: ReadView, volume: Volume, queuedId: string | undefined): void {
  const name = volumeName(volume)
  if (volume.queuedMove && volume.queuedMove.id !== queuedId)
    throw conflict(
      'volumeMoving',
      `another move of volume ${name} is queued: wait, or run \`shoal volume move --cancel ${name}\``,
    )
  if (!canQueue(view) || volume.move?.id !== restoreOf(view, [volume])?.id) requireNoMove(view, volume)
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

/** The volume, and all at the source that tasks mount together with it: they would otherwise wait, or start without. */
function mountedTogether(
  view: ReadView,
  index: VolumeIndex,
  first: Volume,
  source: Node,
  newId: () => string,
): Volume[] {
  const policy = new HomePolicy(view, index)
  const volumes = new Map([[volumeName(first), first]])
  for (const name of volumes.keys())
    for (const task of tasksOf(index, name)) {
      const service = view.get('service', task.serviceId)
      for (const use of volumeUses(task)) {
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
  return [...volumes.values()]
}

/** Why the volumes should not go to the node, with the remedy; null if they can. */
function moveObjection(view: ReadView, index: VolumeIndex, volumes: readonly Volume[], node: Node): string | null {
  const objection = objectionTo(view, index, volumes, node)
  if (objection) return [objection.cause, objection.remedy].filter(Boolean).join(': ')
  const bytes = volumes.reduce(
    (sum, volume) => sum + (canTakeMove(index, volume, node) ? 0 : wantedSizeBytes(volume)),
    0,
  )
  const lack = lackOfSpace(node, bytes)
  return lack && `${lack}: free some, or choose another node`
}

/** The standby if it is suitable, or else the suitable node with the fewest volumes, and then the fewest tasks. */
function chooseTarget(view: ReadView, index: VolumeIndex, volumes: readonly Volume[], source: Node): Node {
  const others = view
    .list('node')
    .filter((n) => n.id !== source.id && n.status?.state === NodeState.NODE_READY && hasFeature(n, VOLUME_HOMES))
  const load = (node: Node): number =>
    view.list('volume').filter((v) => (v.move?.target ?? v.home) === node.id).length * 2 ** 20 +
    view.tasksOfNode(node.id).filter(isWanted).length
  const ranked = others
    .map((node) => ({ node, load: volumes.some((v) => canTakeMove(index, v, node)) ? -1 : load(node) }))
    .sort((a, b) => a.load - b.load)
  const best = ranked.find(({ node }) => moveObjection(view, index, volumes, node) === null)
  if (best) return best.node
  const example = ranked[0] && moveObjection(view, index, volumes, ranked[0].node)
  throw conflict(
    'noTarget',
    `no other node can take volume ${listOf(volumes.map(volumeName))}${example ? `; on ${hostnameOf(ranked[0]!.node)}: ${example}` : ': add a node'}`,
  )
}
