import { type Task, type Volume, VolumeOrigin, VolumeState } from '#proto'
import { moveType } from '../../common/rules/move-kind.js'
import { isMember } from '../../common/rules/volume-kind.js'
import { equal, hostnameOf, isLostNode, isWanted } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import {
  copyIdFor,
  effectiveLabels,
  findVolume,
  formerHome,
  HOME_LABEL,
  HomePolicy,
  hasCurrentCopy,
  isOutdated,
  labelsOf,
  newVolume,
  orphanTask,
  planGroups,
  planSources,
  planUnknownCopies,
  rejoinedHome,
  replaceTask,
  VolumeIndex,
  volumeName,
  withNewCopy,
} from '../volume-model/index.js'
import { planMove } from './move-plan.js'
import { planPointRestore, reportedPointRestore } from './point-restore-plan.js'
import { planQueuedMoves } from './queued-moves.js'

/** One transaction. It fails with `outOfSequence` if a volume has changed since the plan was made. */
export type VolumeWrite = (tx: Transaction) => void

/** Decides everything about the cluster's volumes at one moment. Pure. `index` must be that of `view`. */
export function planVolumes(
  view: ReadView,
  nowMs: number,
  newId: () => string,
  index: VolumeIndex = new VolumeIndex(view),
): VolumeWrite[] {
  const writes = [
    ...planUnknownCopies(index, newId),
    ...planGroups(index, (name, labels) => newVolume(newId(), name, labels)),
    ...homesForRunningTasks(view, index, newId),
  ]
  const moves = new Map<string, Volume[]>()
  for (const volume of view.list('volume')) {
    const refreshed = withReportedState(index, volume)
    if (isReleased(refreshed) && !formerHome(index, refreshed)) {
      writes.push((tx) => {
        if (tx.get('volume', volume.id) === volume) tx.remove('volume', volume.id)
      })
      continue
    }
    if (refreshed !== volume) writes.push((tx) => tx.update('volume', refreshed))
    for (const task of index.users(volume).filter((user) => !isMember(volume) && isOutdated(user, volume))) {
      if (isWanted(task) && task.replace === null) writes.push((tx) => replaceTask(tx, task))
      if (!isWanted(task) && isOnFailedCopy(view, task, volume))
        writes.push((tx) => orphanTask(tx, task, 'the file system of its volume has failed'))
    }
    if (volume.move !== null) moves.getOrInsert(volume.move.id, []).push(volume)
  }
  // A move's next step waits for the pass after these writes, which it would conflict with.
  for (const volumes of moves.values())
    if (volumes.every((volume) => withReportedState(index, volume) === volume))
      writes.push(
        ...(moveType(volumes[0]!.move) === 'point'
          ? planPointRestore(view, index, volumes, nowMs)
          : planMove(view, index, volumes, nowMs, newId)),
      )
  writes.push(...planQueuedMoves(view, nowMs, newId), ...planSources(view, index))
  return writes
}

/**
 * A node whose disk has failed stays ready, but cannot record that a task has stopped, and so never reports it. The task
 * cannot write either, so its successor need not wait.
 */
function isOnFailedCopy(view: ReadView, task: Task, volume: Volume): boolean {
  const copyId = copyIdFor(task, volumeName(volume))
  const copies = view.get('node', task.nodeId)?.description?.volumes ?? []
  return copies.some((copy) => copy.id === copyId && copy.size?.mountError)
}

/** When homes are turned on, or a label is added, the node where the tasks run becomes the home. */
function* homesForRunningTasks(view: ReadView, index: VolumeIndex, newId: () => string): Iterable<VolumeWrite> {
  const policy = new HomePolicy(view, index)
  for (const [name, users] of index.allTasks) {
    if (findVolume(view, name) !== null) continue
    const claims = users.filter(({ task, use, isPerNode }) => {
      const service = view.get('service', task.serviceId)
      return isWanted(task) && !isPerNode && !service?.pendingDelete && policy.wantsHome(service, use)
    })
    const nodes = new Set(claims.map(({ task }) => task.nodeId))
    const node = nodes.size === 1 ? view.get('node', claims[0]!.task.nodeId) : null
    const labels = node ? labelsOf(index, name, node) : {}
    // The tasks may be of an older spec than the one that has the label.
    if (node === null || labels[HOME_LABEL] === 'none') continue
    // They mount a member of a group that the store lacks.
    if (index.dataCopies(name).some((found) => found.node.id === node.id && found.copy.name !== name)) continue
    const volume = withNewCopy(index, newVolume(newId(), name, labels), {
      node,
      origin: VolumeOrigin.ORIGIN_ANY,
      copyId: newId(),
    })
    yield (tx) => {
      if (findVolume(tx, name) === null) tx.create('volume', volume)
    }
  }
}

/** The volume with what nodes report and services say; the same object if nothing has changed. */
function withReportedState(index: VolumeIndex, volume: Volume): Volume {
  const name = volumeName(volume)
  let home = index.view.get('node', volume.home)
  // A host that joins again has another node id, but the same copy.
  if (volume.home !== '' && isLostNode(home) && volume.move === null) home = rejoinedHome(index, volume) ?? home
  const labels = effectiveLabels(index, volume)
  const next: Volume = {
    ...volume,
    spec: volume.spec && { ...volume.spec, annotations: { name, labels } },
    ...(home && { home: home.id, homeHostname: hostnameOf(home) }),
    pointRestore: reportedPointRestore(index.view, volume),
    state: home && hasCurrentCopy(home, volume) ? VolumeState.VOLUME_CREATED : volume.state,
  }
  return equal(next, volume) ? volume : next
}

/** The label `shoal.home=none` takes a home away, but not while the data is still on its way there. */
const isReleased = (volume: Volume): boolean =>
  volume.spec?.annotations?.labels[HOME_LABEL] === 'none' &&
  !isMember(volume) &&
  volume.move === null &&
  volume.standby === null &&
  (volume.state === VolumeState.VOLUME_CREATED || volume.origin !== VolumeOrigin.ORIGIN_COPY)
