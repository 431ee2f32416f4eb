// The leader's steps in the restore of volumes from their own points (docs/internals/restore-points.md, "A restore"). Pure.
import { MovePhase, PointRestore, type Volume, VolumeState } from '#proto'
import { isRestorePending } from '../../common/rules/move-kind.js'
import type { PointRestoreStatusJson } from '../../common/rules/restore-points.js'
import { moveWaitReason, switchOperations } from '../derived-state/index.js'
import { isDeploying, isLostNode } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import type { VolumeIndex } from '../volume-model/index.js'
import { isMissing, pointReport, stopWriters } from '../volume-model/index.js'
import { transferOf, withMoveEnded } from './move-plan.js'

type Write = (tx: Transaction) => void

/** Returns the next step of one restore. Its volumes may have different homes, and are committed in one transaction. */
export function planPointRestore(
  view: ReadView,
  index: VolumeIndex,
  volumes: readonly Volume[],
  nowMs: number,
): Write[] {
  const { phase, point } = volumes[0]!.move!
  const deployment = view.get('deployment', point!.deploymentId)
  const update =
    (change: (volume: Volume) => Volume): Write =>
    (tx) => {
      for (const volume of volumes) tx.update('volume', change(volume))
    }
  const homeOf = (volume: Volume) => view.get('node', volume.home)
  const errorOf = (volume: Volume): string => {
    const error = transferOf(homeOf(volume), volume)?.error
    if (isLostNode(homeOf(volume))) return `node ${volume.homeHostname} went down`
    return error ? `node ${volume.homeHostname}: ${error}` : ''
  }
  const isCancelled = point!.deploymentId !== '' && !(deployment && isDeploying(deployment))
  const error = isCancelled ? 'cancelled' : volumes.map(errorOf).find(Boolean)
  if (error) return [update((volume) => withMoveEnded(volume, error, nowMs))]

  if (phase === MovePhase.MOVE_COPYING) {
    if (!volumes.every((volume) => transferOf(homeOf(volume), volume)?.isCaughtUp)) return []
    return [update((volume) => ({ ...volume, move: { ...volume.move!, phase: MovePhase.MOVE_SWITCHING } }))]
  }

  const { writes, running } = stopWriters(view, switchOperations(view, volumes), index)
  if (writes.length + running.length > 0) return writes
  if (!volumes.every((volume) => pointReport(view, volume)?.preparedRestoreId === volume.move!.id)) return []

  const commit = update((volume) => {
    const { id, point } = volume.move!
    const pointRestore = PointRestore.create({ id, copyId: volume.copyId, point })
    return { ...withMoveEnded(volume, '', nowMs), pointRestore, pointRequests: [] }
  })
  return [
    (tx) => {
      commit(tx)
      if (deployment)
        tx.update('deployment', { ...deployment, dataRestore: { ...deployment.dataRestore!, committedAt: tx.now } })
    },
  ]
}

/** Returns the volume's committed restore, with its result once that is known. */
export function reportedPointRestore(view: Pick<ReadView, 'get'>, volume: Volume): PointRestore | null {
  const restore = volume.pointRestore
  if (!restore || !isRestorePending(volume)) return restore
  const home = view.get('node', volume.home)
  if (restore.copyId !== volume.copyId || (home && isMissing(volume, home)))
    return { ...restore, error: 'its copy was lost or replaced before its home had confirmed the restore' }
  const report = pointReport(view, volume)
  if (report?.appliedRestoreId === restore.id) return { ...restore, isApplied: true }
  if (!report || report.preparedRestoreId === restore.id) return restore
  return { ...restore, error: `node ${volume.homeHostname} has discarded the restore, and has the former data` }
}

/** Returns the state of the restore with this id, from the volume's own point or from another volume's. */
export function pointRestoreStatus(view: ReadView, volume: Volume | null, id: string): PointRestoreStatusJson {
  const running = (Message: string): PointRestoreStatusJson => ({ State: 'running', Message })
  const failed = (Message: string): PointRestoreStatusJson => ({ State: 'failed', Message })
  if (volume?.move?.id === id) {
    if (volume.move.phase === MovePhase.MOVE_SWITCHING) return running('Stopping the tasks')
    return running(moveWaitReason(view, volume) || 'Reading the restore point')
  }
  const restore = volume?.pointRestore?.id === id ? volume.pointRestore : null
  if (!volume || (!restore && volume.lastMove?.id !== id))
    return failed('the volume was changed meanwhile: see `shoal timeline`')
  if (restore?.error) return failed(restore.error)
  if (!restore && volume.lastMove!.error) return failed(`the data was not replaced: ${volume.lastMove!.error}`)
  if (restore ? restore.isApplied : volume.state === VolumeState.VOLUME_CREATED)
    return { State: 'completed', Message: '' }
  if (!isLostNode(view.get('node', volume.home))) return running('Replacing the data')
  return failed(
    `node ${volume.homeHostname} went down: it uses the restored data when it returns, unless the volume has failed over`,
  )
}
