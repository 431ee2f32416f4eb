// How often a standby gets a snapshot for write barriers (docs/internals/barriers.md, rule 2). Pure.

/** The least mean interval between the snapshots, in ms, which limits the writes to both disks. */
export const SNAPSHOT_SPACING_MS = 360
/** How many snapshots may follow each other without that interval, after a pause. */
export const SNAPSHOT_BURST = 8

/** Limits the rate of snapshots, as a token bucket. */
export class SnapshotSpacing {
  /** When the bucket is full again. */
  #fullMs = Number.NEGATIVE_INFINITY

  /** Returns how long the next snapshot has to wait for its token, in ms. */
  delayMs(nowMs: number): number {
    return Math.max(0, this.#fullMs - nowMs - (SNAPSHOT_BURST - 1) * SNAPSHOT_SPACING_MS)
  }

  take(requestedMs: number): void {
    this.#fullMs = Math.max(this.#fullMs, requestedMs) + SNAPSHOT_SPACING_MS
  }
}
