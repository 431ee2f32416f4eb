// What the leader decides. The numbers are those of docs/internals/failover.md, "Rules". Pure.

import { FailoverRequest, type GrantReport, type Volume, type VolumeFailover, VolumeLease } from '#proto'
import { LACKS_DEPLOY_DATA } from '../../common/rules/failover-loss.js'
import { dataPathAddressOf, equal, hostnameOf, isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { lacksDeployData, standbyObstacle, standbyStatus, VolumeIndex } from '../volume-model/index.js'
import { barrierGatewayIds } from './barriers.js'
import { expectedLoss } from './expected-loss.js'
import { armingObstacle, wantsFailover } from './obstacles.js'
import { fenceReport, grantReport, reportedText } from './reports.js'

export type FailoverStep =
  | { readonly action: 'update' | 'arm'; readonly volume: Volume }
  | { readonly action: 'disarm'; readonly volume: Volume; readonly reason: string }
  | { readonly action: 'promote'; readonly loss: Pick<VolumeFailover, 'maxLossMs' | 'isAutomatic' | 'isLossless'> }

/** How far a node's epoch may be ahead after `swarm restore`. A false report must not exhaust the integers. */
const EPOCH_LEAD_MAX = 1_000_000

/**
 * The volume's next change; null if it needs none. Rule 6 holds if this is called in the transaction that stores it.
 * A disarm comes first, since it loses nothing.
 */
export function planFailover(
  view: ReadView,
  volume: Volume,
  newLease: () => Pick<VolumeLease, 'id' | 'key'>,
): FailoverStep | null {
  const disarm = planDisarm(view, volume)
  if (disarm) return disarm
  const { lease, isArmed, failoverEpoch } = volume
  if (!isArmed && !(volume.standby && wantsFailover(volume)))
    return lease && { action: 'update', volume: { ...volume, lease: null } }

  const expired = expiredGrant(view, volume)
  const refusal = expired ? refusalOf(view, volume, expired) : ''
  const isManual = lease?.request === FailoverRequest.FAILOVER_MANUAL
  if (expired && !refusal && expired.claimedEpoch === expired.expiredEpoch) {
    const { isLossless } = expectedLoss(view, volume, { expired })
    return { action: 'promote', loss: { maxLossMs: expired.maxLossMs, isAutomatic: !isManual, isLossless } }
  }

  const mayClaim = expired && !expired.refusal && !lacksDeployData(view, volume)
  const automatic = mayClaim ? FailoverRequest.FAILOVER_AUTOMATIC : FailoverRequest.FAILOVER_NONE
  const next = VolumeLease.create({
    ...(lease ?? newLease()),
    standbyAddress: dataPathAddressOf(view.get('node', volume.standby?.nodeId ?? '')),
    obstacle: armingObstacle(view, volume),
    request: isManual ? FailoverRequest.FAILOVER_MANUAL : automatic,
    refusal,
    gatewayIds: barrierGatewayIds(view, volume),
  })
  const fence = fenceReport(view, volume)
  if (!isArmed && !next.obstacle && fence?.isReady && fence.leaseId === next.id && fence.epoch === failoverEpoch + 1)
    return { action: 'arm', volume: { ...volume, lease: next, isArmed: true, failoverEpoch: fence.epoch } }
  return equal(next, lease) ? null : { action: 'update', volume: { ...volume, lease: next } }
}

/** Only the home asks for it, so a failure of the home never disarms. It also cancels an unfinished arming. */
function planDisarm(view: ReadView, volume: Volume): FailoverStep | null {
  const { failoverEpoch, isArmed, lease } = volume
  const disarm = (epoch: number, reason: string): FailoverStep | null => {
    if (epoch > failoverEpoch + EPOCH_LEAD_MAX) return null
    const idle = lease && { ...lease, request: FailoverRequest.FAILOVER_NONE, refusal: '' }
    return { action: 'disarm', reason, volume: { ...volume, isArmed: false, failoverEpoch: epoch + 1, lease: idle } }
  }
  const fence = fenceReport(view, volume)
  if (fence && fence.epoch > 0 && fence.epoch >= failoverEpoch) {
    if (fence.obstacle) return disarm(fence.epoch, reportedText(fence.obstacle))
    if (fence.epoch !== failoverEpoch + (isArmed ? 0 : 1)) return disarm(fence.epoch, 'the home has another epoch')
  }
  const claimedEpoch = grantReport(view, volume)?.claimedEpoch ?? 0
  return claimedEpoch > failoverEpoch ? disarm(claimedEpoch, 'the standby has a later epoch') : null
}

function expiredGrant(view: ReadView, volume: Volume): GrantReport | null {
  const grant = grantReport(view, volume)
  if (!grant?.expiredEpoch || grant.leaseId !== volume.lease?.id) return null
  return volume.isArmed && grant.expiredEpoch === volume.failoverEpoch ? grant : null
}

function refusalOf(view: ReadView, volume: Volume, { refusal, error }: GrantReport): string {
  const node = view.get('node', volume.standby!.nodeId)!
  if (refusal) return reportedText(refusal)
  if (error) return `on ${hostnameOf(node)}: ${reportedText(error)}`
  // `shoal volume failover` has shown that to the operator.
  const isWaived = volume.lease?.request === FailoverRequest.FAILOVER_MANUAL && !isLostNode(node)
  if (!isWaived && lacksDeployData(view, volume)) return LACKS_DEPLOY_DATA
  const unfit = !isWaived && standbyObstacle(view, new VolumeIndex(view), volume)
  if (unfit) return `its tasks could not run on ${hostnameOf(node)}: ${reportedText(unfit)}`
  return standbyStatus(view, volume)?.hasSnapshot ? '' : 'its standby has no complete snapshot'
}
