// Moves that wait for a restore. They are not in `Volume.move`, which the restore needs to replace the data. Pure.

import { MoveVolumeRequest, type QueuedMove } from '#proto'
import { ShoalError } from '../../common/index.js'
import { queuedMoveBlocker } from '../derived-state/index.js'
import { timestamp } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { saveVolume, volumeName } from '../volume-model/index.js'
import { beginMove } from './begin-move.js'

/** Begins those that need not wait any longer. */
export function planQueuedMoves(view: ReadView, nowMs: number, newId: () => string): ((tx: Transaction) => void)[] {
  const moves = new Map(view.list('volume').flatMap(({ queuedMove: move }) => (move ? [[move.id, move] as const] : [])))
  return [...moves.values()]
    .filter((move) => !queuedMoveBlocker(view, move))
    .map((move) => (tx) => begin(tx, move, nowMs, newId))
}

/** The request is checked again, since the restore may have given the volume another home. */
function begin(tx: Transaction, { id, name, target, force }: QueuedMove, nowMs: number, newId: () => string): void {
  if (!tx.list('volume').some((volume) => volume.queuedMove?.id === id)) return
  try {
    const { names } = beginMove(tx, MoveVolumeRequest.create({ name, nodeId: target, force }), newId, id)
    for (const volume of tx.list('volume'))
      if (volume.queuedMove?.id === id && !names.includes(volumeName(volume)))
        saveVolume(tx, { ...volume, queuedMove: null })
  } catch (e) {
    const { kind, code, message } = ShoalError.from(e)
    if (kind === 'internal') throw e
    endQueuedMove(tx, id, code === 'volumeAtTarget' ? '' : message, nowMs)
  }
}

/** It has made no copy. The id of the last one stays, since a restore finds its own switch by that. */
export function endQueuedMove(tx: Transaction, id: string, error: string, nowMs: number): void {
  for (const volume of tx.list('volume')) {
    if (volume.queuedMove?.id !== id) continue
    const lastMove = { id, copyId: volume.lastMove?.copyId ?? '', error, ended: timestamp(nowMs) }
    saveVolume(tx, { ...volume, queuedMove: null, lastMove })
  }
}
