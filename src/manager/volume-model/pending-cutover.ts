// The standby that a cutover or a restore has not waited for (docs/internals/rehearsals.md, "The standby"). Pure.
import type { Volume } from '#proto'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { findVolume } from './lookup.js'
import { standbyStatus } from './standby-state.js'

/** Whether the volume's standby has yet to receive the data of a deployment whose stack is open again. */
export function lacksDeployData(view: ReadView, volume: Volume): boolean {
  const id = volume.standby?.pendingCutoverId ?? ''
  return id !== '' && standbyStatus(view, volume)?.cutoverId !== id
}

/** Keeps a standby that has an earlier snapshot from taking over by itself, until it has the volume's present data. */
export function requireDataOnStandby(tx: Transaction, name: string, deploymentId: string): void {
  const volume = findVolume(tx, name)
  if (!volume || !standbyStatus(tx, volume)?.hasSnapshot) return
  tx.update('volume', { ...volume, standby: { ...volume.standby!, pendingCutoverId: deploymentId } })
}
