import { GrantReport, type Volume } from '#proto'
import type { Clock } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { VolumeCopies } from '../../runtime/index.js'
import type { BarrierServer } from '../barriers/index.js'
import type { VolumeState } from '../volumes/volume-state.js'
import type { GrantRecord, LeaseStatus, RecordStore } from './contract.js'
import { Records } from './records.js'
import {
  type ClaimDecision,
  decideClaim,
  isRenewed,
  isRenewedWithoutSnapshots,
  mayRecordClaim,
  mayRemoveGrant,
} from './rules.js'

export interface StandbyModules {
  readonly logger: Logger
  readonly state: VolumeState
  readonly grantStore: RecordStore<GrantRecord>
  readonly clock: Clock
  readonly copies: Pick<VolumeCopies, 'snapshots'>
}

/** The standby's side: it grants leases, and claims the volume when one has expired. */
export class StandbyLeases {
  readonly records: Records<GrantRecord>
  readonly #decisions = new WeakMap<GrantRecord, ClaimDecision>()

  constructor(
    private readonly modules: StandbyModules,
    private readonly barriers: BarrierServer,
  ) {
    this.records = new Records(modules.grantStore, modules.logger)
  }

  /** A damaged record matches no lease, so it is replaced. */
  load(): Promise<void> {
    return this.records.load((volumeId) => ({ volumeId, leaseId: volumeId, key: '0'.repeat(64), claimedEpoch: 0 }))
  }

  releaseAll(): void {
    for (const { volumeId } of this.records.all()) this.records.remove(volumeId)
  }

  /** What shoal-lease has to grant now. */
  plan(): GrantRecord[] {
    const { state } = this.modules
    for (const grant of state.isSynced ? this.records.all() : [])
      if (mayRemoveGrant(grant, state.volumes.get(grant.volumeId))) this.records.remove(grant.volumeId)
    for (const volume of state.volumes.values()) {
      const { id: volumeId, lease, standby, isArmed, failoverEpoch } = volume
      if (!lease?.key || standby?.nodeId !== state.nodeId() || this.records.get(volumeId)) continue
      // If it is armed, a record was lost, and that may have had a claim.
      this.records.save({ volumeId, leaseId: lease.id, key: lease.key, claimedEpoch: isArmed ? failoverEpoch : 0 })
    }
    return this.records.all()
  }

  /** @param status of shoal-lease after it has got this record, so that no grant of a claimed epoch can follow it */
  evaluate(grant: GrantRecord, status: LeaseStatus | undefined, error: string): GrantReport {
    const { volumeId, leaseId, claimedEpoch } = grant
    const volume = this.modules.state.volumes.get(volumeId)
    const barriers = volume?.lease?.id === leaseId ? this.barriers.report(volume) : null
    const report = GrantReport.create({ volumeId, leaseId, claimedEpoch, error, barriers })
    if (!status || volume?.lease?.id !== leaseId) return report
    const epoch = volume.failoverEpoch
    const snapshotAgeMs = this.#snapshotAgeMs(volume)
    const decision = this.#stable(grant, decideClaim(volume, status, snapshotAgeMs))
    if (claimedEpoch < epoch && mayRecordClaim(volume, decision)) this.records.save({ ...grant, claimedEpoch: epoch })
    if (!decision.isAllowed && !decision.refusal)
      return {
        ...report,
        isRenewed: isRenewed(volume, status),
        isRenewedWithoutSnapshots: isRenewedWithoutSnapshots(volume, status, snapshotAgeMs),
      }
    const failure = this.records.errorOf(volumeId)
    return {
      ...report,
      expiredEpoch: epoch,
      maxLossMs: decision.lossMs,
      isLossless:
        decision.lossMs !== null &&
        this.barriers.isLossless(volume, this.modules.clock.monotonic() - status.sinceGrantMs),
      refusal: decision.refusal,
      error: failure && `failed to record its claim: ${failure}`,
    }
  }

  #snapshotAgeMs({ standby }: Volume): number | null {
    const requestedMs = this.modules.copies.snapshots?.newest(standby?.copyId ?? '')?.requestedMs ?? null
    return requestedMs === null ? null : this.modules.clock.monotonic() - requestedMs
  }

  /** The bound varies with the delay between two readings of the clock, and each new report is a write to the store. */
  #stable(grant: GrantRecord, decision: ClaimDecision): ClaimDecision {
    const last = this.#decisions.get(grant)
    if (last?.refusal && decision.refusal && decision.lossMs !== null && last.lossMs === decision.lossMs + 1000)
      return last
    this.#decisions.set(grant, decision)
    return decision
  }
}
