// What a home and a standby decide. The numbers are those of docs/internals/failover.md, "Rules". Pure.
import { FailoverRequest, type Volume } from '#proto'
import { failoverAfterMs, failoverMaxLossMs, standbyIntervalMs, standbyMaxIntervalMs } from '../../common/index.js'
import { lossBoundMs, lossRefusal } from '../../common/rules/failover-loss.js'
import { CLAIM_AFTER_MS, CLAIM_AFTER_MS_MIN, LEASE_MS } from '../../common/rules/volume-failover.js'
import type { FenceRecord, GrantRecord, LeaseStatus } from './contract.js'
import { RENEW_MS } from './options.js'

/** A home that has missed two renewals may have failed. */
const RENEWAL_GAP_MS_MAX = 3 * RENEW_MS

/** Before the epoch in which it is armed, a home answers without a lease. So an earlier grant proves nothing. */
export const isGrantOf = (epoch: number, status: LeaseStatus): boolean => status.grantedEpoch === epoch

/**
 * Rule 1. The volume may come from a manager that is behind.
 *
 * @param volume undefined if it was removed
 * @param localCopyId of this node's volume of that name; null if there is none
 */
export function mayRemoveFence(fence: FenceRecord, volume: Volume | undefined, localCopyId: string | null): boolean {
  if (volume === undefined) return true
  // Another copy has the data. This one is retired when its last container has ended.
  if (volume.copyId !== fence.copyId) return localCopyId !== fence.copyId
  return !volume.isArmed && volume.failoverEpoch > fence.epoch
}

/** Rule 5: a claim is kept until the managers are known to be past it. */
export const mayRemoveGrant = (grant: GrantRecord, volume: Volume | undefined): boolean =>
  volume === undefined || (volume.lease?.id !== grant.leaseId && volume.failoverEpoch >= grant.claimedEpoch)

/** Rule 5: a claim is recorded only after a leader has asked for it. Without one, it would only stop the home. */
export function mayRecordClaim({ isArmed, lease }: Volume, decision: ClaimDecision): boolean {
  if (!isArmed) return false
  if (lease?.request === FailoverRequest.FAILOVER_MANUAL) return true
  return lease?.request === FailoverRequest.FAILOVER_AUTOMATIC && decision.isAllowed
}

export interface ClaimDecision {
  readonly isAllowed: boolean
  /** The bound on the loss, in whole seconds; null if there is none. */
  readonly lossMs: number | null
  /** Why the standby does not claim a lease that has expired. */
  readonly refusal: string
}

/**
 * Rules 3 and 4.
 *
 * @param snapshotAgeMs since the request of the newest complete snapshot. Measured after `status`, which can only raise the bound
 */
export function decideClaim(volume: Volume, status: LeaseStatus, snapshotAgeMs: number | null): ClaimDecision {
  const isManual = volume.lease?.request === FailoverRequest.FAILOVER_MANUAL
  const labels = volume.spec?.annotations?.labels
  const waitMs = isManual ? CLAIM_AFTER_MS_MIN : failoverAfterMs(labels) || CLAIM_AFTER_MS
  if (!volume.isArmed || status.sinceGrantMs < waitMs) return { isAllowed: false, lossMs: null, refusal: '' }
  const lossMs =
    snapshotAgeMs !== null && isGrantOf(volume.failoverEpoch, status)
      ? lossBoundMs(snapshotAgeMs - status.sinceGrantMs)
      : null
  const refusal = isManual ? '' : lossRefusal(lossMs, failoverMaxLossMs(labels))
  return { isAllowed: refusal === '', lossMs, refusal }
}

/** Whether the home of an armed volume renews its lease. */
export const isRenewed = (volume: Volume, status: LeaseStatus): boolean =>
  volume.isArmed && isGrantOf(volume.failoverEpoch, status) && status.sinceGrantMs <= RENEWAL_GAP_MS_MAX

/** Whether the home still renews its lease, a lease's length after its next snapshot was due. */
export function isRenewedWithoutSnapshots(volume: Volume, status: LeaseStatus, snapshotAgeMs: number | null): boolean {
  if (!volume.isArmed || snapshotAgeMs === null || status.sinceGrantMs > RENEWAL_GAP_MS_MAX) return false
  const labels = volume.spec?.annotations?.labels
  return (
    snapshotAgeMs - status.sinceGrantMs > Math.max(standbyIntervalMs(labels), standbyMaxIntervalMs(labels)) + LEASE_MS
  )
}
