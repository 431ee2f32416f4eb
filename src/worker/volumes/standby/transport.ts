import type { Volume } from '#proto'
import type { PointRecord, VolumeRecord } from '../../../runtime/index.js'

/** Carries snapshots from a home to its standby. A simulated cluster has an implementation of its own. */
export interface SnapshotTransport {
  /** The handler's error is sent to the standby. Its signal aborts when the connection ends. */
  serve(handler: (call: SnapshotCall, signal: AbortSignal) => Promise<void>): void
  /** Keeps the port for other nodes open for some minutes. */
  listen(): void
  /**
   * Asks the volume's home for a snapshot, and acknowledges it when `store` has resolved. Returns null then, and
   * otherwise the answer that the home has sent instead.
   *
   * @throws unavailable if the connection fails; conflict `homeFailed`; the error of `store`
   */
  request(
    volume: Volume,
    request: SnapshotRequest,
    store: SnapshotSink,
    signal: AbortSignal,
  ): Promise<CheckResult | null>
}

/** What the standby asks of the home beyond a plain snapshot. */
export interface SnapshotOptions {
  /** `ifChanged`: the home takes no snapshot if the parent has its present data. `check`: it only says whether that is so. */
  readonly mode?: 'ifChanged' | 'check' | undefined
  readonly keepsHoles?: boolean | undefined
  /** The home deletes no older snapshots yet. */
  readonly keepsOlder?: boolean | undefined
}

export interface SnapshotRequest extends SnapshotOptions {
  /** Of the standby. */
  readonly copyId: string
  /** Its newest snapshot; "" for a full copy. */
  readonly parentId: string
  /** Unless "", the home first waits until it has sealed the volume for this move, or the move has ended. */
  readonly sealedBy: string
  /** The restore points that it has or declines. If this is given, the home may send another one in place of a snapshot. */
  readonly pointIds?: readonly string[] | undefined
}

export interface SnapshotCall extends SnapshotRequest {
  readonly callerId: string
  /** Resolves when the standby has acknowledged the snapshot. */
  readonly send: SnapshotSink
  /** Answers without a snapshot. */
  readonly reply: (result: CheckResult) => void
}

/** Whether the standby's newest snapshot has the home's present data. */
export type CheckResult =
  { readonly isUnchanged: false } | ({ readonly isUnchanged: true } & Pick<SnapshotHeader, 'sizeBytes' | 'pointIds'>)

export interface SnapshotHeader extends Pick<VolumeRecord, 'labels' | 'createdMs'> {
  readonly id: string
  readonly isIncremental: boolean
  readonly sealedBy: string
  readonly sizeBytes: number
  /** What can still be written before the volume is nearly full. */
  readonly spareBytes?: number
  /** The committed cutover whose data it has. */
  readonly cutoverId?: string
  /** The restore points that the standby keeps. */
  readonly pointIds?: readonly string[]
  /** Set if the stream has this restore point, and not the present data. */
  readonly point?: PointRecord
}

/** The stream throws unless it is complete. */
export type SnapshotSink = (header: SnapshotHeader, stream: AsyncIterable<Uint8Array>) => Promise<void>
