// Why a move or restore makes no progress. The other kinds say that in their messages. Pure.

import { moveWaitReason, restoreBlocker } from '../derived-state/index.js'
import { activeBackupRun, type Operation, volumeJobId } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { findVolume } from '../volume-model/index.js'

export interface OperationStatus extends Operation {
  /** The reason, with the remedy if the operator has to act; "" if it does not wait. */
  readonly waitingFor: string
}

export const withWaitReason = (view: ReadView, operation: Operation): OperationStatus => ({
  ...operation,
  waitingFor: operation.state === 'running' ? waitReason(view, operation) : '',
})

function waitReason(view: ReadView, { id, kind, subject: name }: Operation): string {
  if (kind !== 'move' && kind !== 'restore') return ''
  const volume = findVolume(view, name)
  // A queued move has the same volume as the switch to the restored copy that it waits for.
  if (kind === 'move')
    return volume && (volume.queuedMove ?? volume.move)?.id === id ? moveWaitReason(view, volume) : ''
  const run = activeBackupRun(view.get('backupJob', volumeJobId(name)))
  if (run?.nodeId === '') return 'no node meets the placement of its services'
  return (run && restoreBlocker(view, { name, volume }, run)?.message) ?? ''
}
