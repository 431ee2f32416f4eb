// How often a standby gets a snapshot for write barriers (docs/internals/barriers.md, rule 2). Pure.

/** The least mean interval between the snapshots, in ms, which limits the writes to both disks. */
export const SNAPSHOT_SPACING_MS = 333
/** A snapshot that takes longer has written more. Its interval is this multiple of its duration, up to the maximum. */
const SPACING_FACTOR = 3
const SPACING_MS_MAX = 430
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

  /** Takes the token of a snapshot that has been stored. */
  take(requestedMs: number, storedMs: number): void {
    const spacingMs = Math.min(SPACING_MS_MAX, Math.max(SNAPSHOT_SPACING_MS, SPACING_FACTOR * (storedMs - requestedMs)))
    this.#fullMs = Math.max(this.#fullMs, requestedMs) + spacingMs
  }
}
