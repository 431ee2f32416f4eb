import type { Limiter } from '../../common/index.js'
import type { Descriptor } from '../contract.js'

/** Blobs below this size, in bytes, are read, sent and unpacked in one piece: request latency dominates their cost. */
export const SMALL_BLOB_BYTES = 1024 * 1024

/**
 * A blob's share of a transfer slot: four small layers count as one large one, unless the limit is a single transfer.
 */
export const transferWeight = ({ size }: Descriptor, limiter: Limiter): number =>
  size < SMALL_BLOB_BYTES && limiter.limit > 1 ? 1 / 4 : 1
