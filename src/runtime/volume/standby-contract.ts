import type { VolumeRecord } from '../contract.js'
import type { PointRecord } from './points-contract.js'

/** A snapshot that a standby has completely on its disk. */
export interface StandbySnapshot {
  readonly id: string
  /**
   * When this host requested it, or last asked the home and learnt that nothing has changed since, as `clock.monotonic()`: it has
   * all writes that were acknowledged by then. Negative if that was before the daemon started; null if it was before the host booted.
   */
  readonly requestedMs: number | null
  /** The same in ms since 1970. */
  readonly requestedWallMs: number
  /** The move for which the volume was sealed; otherwise "". */
  readonly sealedBy: string
}

export interface IncomingSnapshot {
  readonly snapshot: StandbySnapshot
  /** Whether the stream has only the changes since the copy's newest snapshot. */
  readonly isIncremental: boolean
  readonly sizeBytes: number
  readonly record: Pick<VolumeRecord, 'name' | 'labels' | 'createdMs' | 'cluster' | 'members'>
  /** The restore points that the copy keeps, as far as it has them and has the space. Without it, none. */
  readonly pointIds?: readonly string[]
  /** Whether the snapshots that it replaces stay until a later one arrives without this. */
  readonly keepsOlder?: boolean | undefined
  /** It throws unless it is complete. */
  readonly stream: AsyncIterable<Uint8Array>
}

/** The home's answer that the copy's newest snapshot has its present data. */
export interface Confirmation
  extends Pick<IncomingSnapshot, 'sizeBytes' | 'pointIds'>,
    Pick<StandbySnapshot, 'requestedMs' | 'requestedWallMs'> {
  readonly record: Pick<VolumeRecord, 'members'>
  /** Whether the copy is updated on disk too: its time, its size and its restore points. */
  readonly isDurable: boolean
}

/** Which snapshot a home sends, and how. */
export interface SendOptions {
  readonly id: string
  /** Only the changes since this one are sent, unless it is "". */
  readonly parentId: string
  /** Whether holes stay holes. Otherwise those that have changed arrive as zeros. */
  readonly keepsHoles?: boolean | undefined
}

/** A snapshot of one of the home's restore points, as its differences from the copy's newest snapshot. */
export interface IncomingPoint extends Pick<IncomingSnapshot, 'pointIds' | 'stream'> {
  readonly snapshotId: string
  readonly point: PointRecord
}

/** The snapshots that a home sends, by volume name, and those that a standby receives, by copy id. */
export interface VolumeSnapshots {
  list(name: string): Promise<readonly string[]>
  /**
   * Takes a snapshot of the present data, or else of a restore point. Returns the move for which the volume is sealed, or "".
   * @throws conflict `nestedSubvolume`, `volumeFull`
   */
  take(name: string, id: string, pointId?: string): Promise<string>
  /** Whether the snapshot has every write that was completed before this call. False in any doubt. Never rejects. */
  isUnchanged(name: string, id: string): Promise<boolean>
  send(name: string, options: SendOptions, signal: AbortSignal): AsyncIterable<Uint8Array>
  /** Deletes all others. None may be being sent. */
  prune(name: string, keptId?: string): Promise<void>

  newest(copyId: string): StandbySnapshot | null
  /** Why a full data root would harm the copy; "" if it would not. */
  reserveError(copyId: string): string
  /** Resolves when the snapshot is on disk, and the newest. The first one creates the copy. @throws conflict `receiveFailed` */
  receive(copyId: string, incoming: IncomingSnapshot): Promise<void>
  /** Gives the newest snapshot the time of a later request. @throws conflict `noSnapshot` */
  confirm(copyId: string, id: string, confirmation: Confirmation): Promise<void>
  /** Returns the restore points of a standby copy. It has them as a home once it is activated. */
  pointIds(copyId: string): Promise<string[]>
  /** Adds a restore point to a standby copy. @throws conflict `receiveFailed`, `volumeFull` */
  receivePoint(copyId: string, incoming: IncomingPoint): Promise<void>
  /**
   * Calls `read` with the directory of the newest snapshot, which is kept meanwhile. The standby goes on receiving, and cancels
   * the read if it needs the space. @throws conflict `noSnapshot`, `volumeFull`
   */
  read<T>(copyId: string, read: (root: string, signal: AbortSignal) => Promise<T>): Promise<T>
  /** Resolves when the copy's reads have ended. */
  cancelReads(copyId: string): Promise<void>
  /** Makes a sealed volume a standby copy, whose newest snapshot is the last that it has sent. */
  demote(name: string, copyId: string): Promise<void>
}
