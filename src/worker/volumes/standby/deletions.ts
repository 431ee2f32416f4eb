// When a home and its standby delete the snapshots that newer ones have replaced (docs/internals/standby.md, "Frequent snapshots"). Pure.
import type { SnapshotTransfer } from './interval.js'

/** For how long after a deletion the replaced snapshots are collected, in ms. */
const BATCH_MS = 2500
/** The changes that may be collected. They take space on both disks. */
const BATCH_BYTES_MAX = 16 * 2 ** 20

/** Deleting several snapshots at once writes about half as much metadata as deleting each. */
export class DeletionBatch {
  #beganMs = Number.NEGATIVE_INFINITY
  #bytes = 0
  #isFull = false

  /** Whether the replaced snapshots take too much space to wait for the next interval. */
  get isFull(): boolean {
    return this.#isFull
  }

  /** Whether the next snapshot for write barriers leaves the older ones in place. */
  accepts(nowMs: number): boolean {
    return !this.#isFull && nowMs < this.#beganMs + BATCH_MS
  }

  /** Records a snapshot that has left the older ones in place. Null stands for one of unknown size. */
  add(transfer: Pick<SnapshotTransfer, 'bytes' | 'spareBytes'> | null): void {
    this.#bytes += transfer?.bytes ?? Number.POSITIVE_INFINITY
    this.#isFull = this.#bytes >= Math.min(BATCH_BYTES_MAX, transfer?.spareBytes ?? 0)
  }

  /** Records that all replaced snapshots were deleted. */
  clear(nowMs: number): void {
    this.#beganMs = nowMs
    this.#bytes = 0
    this.#isFull = false
  }
}
