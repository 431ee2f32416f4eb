// What the store says about a volume's standby. Pure.
import type { StandbyStatus, Volume, VolumeFailover } from '#proto'
import { type StandbyState, secondsText, standbyIntervalMs } from '../../common/index.js'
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

/** Follows "volume NAME". */
export function failoverText(failover: VolumeFailover): string {
  const { fromHostname, toHostname, maxLossMs, isAutomatic, isLossless } = failover
  const lost =
    maxLossMs === null ? "the writes after the standby's last snapshot" : `up to ${secondsText(maxLossMs)} of writes`
  const loss = isLossless
    ? `no write that was acknowledged through a domain was lost, but ${maxLossMs === null ? 'other writes' : `up to ${secondsText(maxLossMs)} of other writes`} may be missing`
    : `${lost} were lost`
  return `has failed over ${isAutomatic ? 'automatically ' : ''}from ${fromHostname} to ${toHostname}: ${loss}`
}
