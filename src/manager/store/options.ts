/** Limits of the store. */
export interface StoreOptions {
  /** How many changes `batch` puts into one Raft entry; default 200, as swarmkit does. */
  readonly maxBatchChanges: number
  /**
   * The largest proposal, in bytes; default 2 MiB, since the update of a config writes two versions of up to 1,000 KiB.
   * Larger entries would delay heartbeats on slow links.
   */
  readonly maxProposalBytes: number
  /**
   * How many transactions may be proposed and not yet applied; default 4096. Further ones fail with unavailable
   * `overloaded`.
   */
  readonly maxInFlight: number
  /** How many entries of one `batch` may be in flight before it waits for the oldest; default 16. */
  readonly maxPacksInFlight: number
}

/** The values that apply unless they are given. */
export const STORE_DEFAULTS: StoreOptions = {
  maxBatchChanges: 200,
  maxProposalBytes: 2 * 1024 * 1024,
  maxInFlight: 4096,
  maxPacksInFlight: 16,
}
