import {
  CopyState,
  FormerCopyReason,
  MovePhase,
  type Node,
  type Task,
  type Volume,
  type VolumeCopy,
  type VolumeMove,
  VolumeOrigin,
  VolumeStandby,
  type VolumeTransfer,
} from '#proto'
import { internal } from '../../common/index.js'
import { isRestore, moveKind, replacesData, targetGroup } from '../../common/rules/move-kind.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import { isGroup, isMember, withKind } from '../../common/rules/volume-kind.js'
import { moveBlocker, switchOperations } from '../derived-state/index.js'
import {
  blockedStop,
  directAddressOf,
  equal,
  hostnameOf,
  isLostNode,
  isRunning,
  type StopRefusal,
  stopRefusal,
  timestamp,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { isRunInProgress, isScheduledProjectJob, runsText } from '../project-policy/index.js'
import {
  asMember,
  hasGroupData,
  memberNames,
  objectionTo,
  standbyStatus,
  stopWriters,
  VolumeIndex,
  volumeName,
  withNewCopy,
} from '../volume-model/index.js'
import { matchMembers } from './adopt.js'
import { moveSource } from './conversion.js'

/** How often a move is attempted. After a broken connection or a daemon restart, the next attempt resumes the copy. */
export const MOVE_ATTEMPTS_MAX = 3

type Write = (tx: Transaction) => void

/** The next step of one move (drawn in contract.ts). Its volumes are always in the same phase. Pure. */
export function planMove(
  view: ReadView,
  index: VolumeIndex,
  volumes: readonly Volume[],
  nowMs: number,
  newId: () => string,
): Write[] {
  const move = volumes[0]!.move!
  const target = view.get('node', move.target)
  // In a conversion, the volumes come from several nodes.
  const transfers = volumes.flatMap((volume) => {
    const from = moveSource(view, volume)
    return from ? [{ volume, source: view.get('node', from.home), hostname: from.homeHostname }] : []
  })
  const lost = transfers.find(({ source }) => isLostNode(source))
  const update = (change: (volume: Volume, move: VolumeMove) => Volume): Write => {
    const changed = volumes.map((volume) => change(volume, volume.move!))
    return (tx) => {
      for (const volume of changed) tx.update('volume', volume)
    }
  }
  const fail = (error: string): Write[] => [update((volume) => withMoveEnded(volume, error, nowMs))]

  if (target === null) return fail('the target was removed from the swarm')
  if (!isRestore(move) && volumes.some((volume) => moveBlocker(view, volume))) return []
  if (isLostNode(target)) return fail(`node ${hostnameOf(target)} went down`)
  const { home, homeHostname } = volumes[0]!
  const kind = moveKind(move)
  if ('needsHome' in kind && kind.needsHome && home !== '' && isLostNode(view.get('node', home)))
    return fail(`node ${homeHostname} went down, and may still take writes: use --force to restore elsewhere`)
  const isCopied =
    move.phase === MovePhase.MOVE_SWITCHING || transfers.every(({ volume }) => transferOf(target, volume)?.isCaughtUp)
  // A change that is undone during the copy does not matter. Without the source, the target has the only data within reach.
  if (move.needsSuitableTarget && isCopied && !lost) {
    const objection = objectionTo(view, index, volumes, target)
    if (objection) return fail(`node ${hostnameOf(target)} is no longer suitable: ${objection.cause}`)
  }
  const stop = stopWriters(view, switchOperations(view, volumes), index)

  // A move's copy is staged only after the source was sealed, so the source is not needed any more.
  if (
    move.phase === MovePhase.MOVE_SWITCHING &&
    volumes.every((volume) => hasAllData(index, target, volume, volumes))
  ) {
    if (stop.running.length > 0) return stop.writes
    const complete = update((volume) => withMoveCompleted(index, volume, { target, nowMs, newId }))
    const group = volumes.find((volume) => isGroup(volume) && isRestore(move))
    if (!group) return [complete]
    const { members } = stagedCopy(target, group)!
    const late = memberNames(view, group).find((name) => !members.includes(name))
    if (late && hasGroupData(index, group)) return fail(`volume ${late} has joined the group meanwhile`)
    return [
      (tx) => {
        complete(tx)
        matchMembers(tx, group, { node: target, members }, newId)
      },
    ]
  }
  if (lost) return fail(`node ${lost.hostname} went down`)

  const failures = [...new Set([...transfers.map(({ source }) => source), target])].flatMap((node) =>
    volumes.flatMap((volume) => {
      const transfer = transferOf(node, volume)
      return node && transfer?.error ? [{ ...transfer, error: `node ${hostnameOf(node)}: ${transfer.error}` }] : []
    }),
  )
  // A restore's staged copy does not outlast an attempt.
  const fatal = failures.find((f) => !f.isRetryable || isRestore(move))
  if (fatal) return fail(fatal.error)
  if (failures[0] && move.attempt >= MOVE_ATTEMPTS_MAX) return fail(`${failures[0].error} (${move.attempt} attempts)`)
  if (failures[0]) {
    const again = { phase: MovePhase.MOVE_COPYING, attempt: move.attempt + 1, sourceAddress: '', sourcePort: null }
    return [update((volume, own) => ({ ...volume, move: { ...own, ...again, copyId: newId() } }))]
  }
  if (move.phase === MovePhase.MOVE_SWITCHING) return stop.writes

  if (move.sourcePort === null) {
    if (!transfers.every(({ volume, source }) => transferOf(source, volume))) return []
    const users = volumes.flatMap((volume) => index.users(volume))
    const images = [...new Set(users.filter(isRunning).flatMap((task) => imagesOfTask(task.spec)))].sort()
    return [
      update((volume, own) => {
        const source = transfers.find((transfer) => transfer.volume === volume)?.source ?? null
        const sourcePort = transferOf(source, volume)?.port ?? 0
        return { ...volume, move: { ...own, sourceAddress: directAddressOf(source), sourcePort, images } }
      }),
    ]
  }
  return isCopied ? [(tx) => beginSwitch(tx, volumes)] : []
}

/** Stops the volumes' tasks, or records why they have to keep running. */
function beginSwitch(tx: Transaction, volumes: readonly Volume[]): void {
  const index = new VolumeIndex(tx)
  const users = volumes.flatMap((volume) => index.users(volume))
  const refusal = replacesData(volumes[0]!.move) ? null : (stopRefusal(tx, users) ?? runRefusal(tx, users))
  for (const volume of volumes) {
    const move: VolumeMove = refusal
      ? { ...volume.move!, blockedStop: blockedStop('the move', refusal, volume.move!.blockedStop?.since ?? tx.now) }
      : { ...volume.move!, blockedStop: null, phase: MovePhase.MOVE_SWITCHING }
    if (!equal(move, volume.move)) tx.update('volume', { ...volume, move })
  }
  const operations = switchOperations(
    tx,
    volumes.map(({ id }) => tx.get('volume', id)!),
  )
  for (const write of stopWriters(tx, operations).writes) write(tx)
}

/** Returns why the tasks have to keep running for a scheduled job of a project; null if none is in progress. */
function runRefusal(view: ReadView, tasks: readonly Task[]): StopRefusal | null {
  const run = tasks.find(
    (task) => isScheduledProjectJob(view.get('service', task.serviceId)) && isRunInProgress(view, task),
  )
  if (!run) return null
  const name = run.serviceAnnotations?.name
  const cause = `${runsText([run])} is running`
  const remedy = `wait, or interrupt it with \`shoal service stop ${name}\`, and run \`shoal service start ${name}\` afterwards`
  return { serviceId: run.serviceId, cause, remedy, message: `${cause}: ${remedy}`, isTransient: true }
}

/** The volume without its move, and with the move's result. */
export const withMoveEnded = (volume: Volume, error: string, nowMs: number): Volume => ({
  ...volume,
  move: null,
  lastMove: { id: volume.move!.id, copyId: volume.move!.copyId, error, ended: timestamp(nowMs) },
})

/** Returns the volume in the generation that its move has made. */
function withMoveCompleted(
  index: VolumeIndex,
  volume: Volume,
  { target, nowMs, newId }: { target: Node; nowMs: number; newId: () => string },
): Volume {
  const move = volume.move!
  const kind = moveKind(move)
  const reason = replacesData(move) ? FormerCopyReason.FORMER_RESTORE : FormerCopyReason.FORMER_MOVE
  const replacement = { reason, time: timestamp(nowMs) }
  // The later generation has the former home retire its copy.
  const withoutHome = (): Volume => {
    const next = { node: null, origin: VolumeOrigin.ORIGIN_EMPTY, copyId: newId() }
    return withNewCopy(index, withMoveEnded(volume, '', nowMs), next, replacement)
  }
  const onTarget = (copyId: string): Volume => {
    const ended = withMoveEnded({ ...volume, move: { ...move, copyId } }, '', nowMs)
    const moved = withNewCopy(index, ended, { node: target, origin: VolumeOrigin.ORIGIN_COPY, copyId }, replacement)
    return isMember(moved) ? withKind(moved, { type: 'single' }) : moved
  }
  switch (kind.type) {
    case 'copy':
    case 'restore':
      return onTarget(move.copyId)
    case 'toStandby': {
      const { copyId, images } = volume.standby!
      const standby = VolumeStandby.create({
        nodeId: volume.home,
        copyId: newId(),
        formerCopyId: volume.copyId,
        homeAddress: directAddressOf(target),
        images,
      })
      return { ...onTarget(copyId), standby }
    }
    case 'join':
    case 'keep':
      return asMember(withoutHome(), kind.group)
    case 'dissolve':
      return withoutHome()
    case 'point':
      throw internal('badMove', 'a restore in place makes no new copy')
  }
}

/** Whether the target has all data of the volume's new copy. True for a volume that gets no copy of its own. */
function hasAllData(index: VolumeIndex, target: Node, volume: Volume, moving: readonly Volume[]): boolean {
  switch (moveKind(volume.move!).type) {
    case 'toStandby':
      return standbyStatus(index.view, volume)?.sealedBy === volume.move!.copyId
    case 'copy':
    case 'restore': {
      // A restored copy of a group is staged before the members that keep their data are added to it.
      const copy = stagedCopy(target, volume)
      const added = moving.filter(({ move }) => targetGroup(moveKind(move!)) === volumeName(volume))
      return copy !== undefined && added.every((member) => copy.members.includes(volumeName(member)))
    }
    case 'join':
    case 'keep':
    case 'point':
    case 'dissolve':
      return true
  }
}

const stagedCopy = (node: Node, { move }: Volume): VolumeCopy | undefined =>
  node.description?.volumes.find((c) => c.state === CopyState.COPY_STAGED && c.id === move?.copyId)

/** Returns what a node reports about its part in the volume's move. */
export const transferOf = (node: Node | null, { move }: Volume): VolumeTransfer | undefined =>
  node?.description?.volumeTransfers.find((t) => t.copyId === move?.copyId)
