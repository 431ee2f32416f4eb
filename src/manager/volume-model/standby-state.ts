// What the store says about a volume's standby. Pure.
import type { StandbyStatus, Volume, VolumeFailover } from '#proto'
import { type StandbyState, standbyIntervalMs } from '../../common/index.js'
import { pastLossText } from '../../common/rules/loss-text.js'
import type { FailoverJson } from '../../common/rules/volume-standby.js'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { standbysByCopyId } from './node-reports.js'

type View = Pick<ReadView, 'get'>

export const wantsStandby = (volume: Volume): boolean => standbyIntervalMs(volume.spec?.annotations?.labels) > 0

/** What the chosen node has last reported. No other node's report counts. */
export const standbyStatus = (view: View, { standby }: Volume): StandbyStatus | undefined =>
  standby ? standbysByCopyId(view.get('node', standby.nodeId), standby.copyId)[0] : undefined

/** Null if the volume has no standby. */
export function standbyState(view: View, volume: Volume): StandbyState | null {
  if (volume.standby === null) return null
  if (isLostNode(view.get('node', volume.standby.nodeId))) return 'down'
  const status = standbyStatus(view, volume)
  if (!status?.hasSnapshot) return 'copying'
  return status.isBehind ? 'behind' : 'ready'
}

/** This also disarms the volume, so that no request of the former pair is accepted any more. */
export const withoutStandby = (volume: Volume): Volume =>
  volume.standby
    ? { ...volume, standby: null, lease: null, isArmed: false, failoverEpoch: volume.failoverEpoch + 1 }
    : volume

/** Returns what a failover has lost, with a bound that also holds for the stores that kept writes in memory. */
export function failoverLoss(
  failover: VolumeFailover,
): Pick<FailoverJson, 'MaxLossSeconds' | 'Lossless' | 'MemoryStores'> {
  const { maxLossMs, isLossless, memoryStores } = failover
  const delayMs = memoryStores.length > 0 ? failover.memoryDelayMs : 0
  return {
    MaxLossSeconds: maxLossMs === null || delayMs === null ? null : (maxLossMs + delayMs) / 1000,
    ...(isLossless && { Lossless: true }),
    ...(memoryStores.length > 0 && { MemoryStores: memoryStores }),
  }
}

/** Follows "volume NAME". */
export function failoverText(failover: VolumeFailover): string {
  const { fromHostname, toHostname, isAutomatic } = failover
  return `has failed over ${isAutomatic ? 'automatically ' : ''}from ${fromHostname} to ${toHostname}: ${pastLossText(failoverLoss(failover))}`
}
