import { internal, type ShoalError } from '../../common/index.js'

/** What is left to do if `shoald --repair` cannot restore the state. */
export const REJOIN_REMEDY =
  'remove this manager from the cluster and join it again, or restore a backup of its state directory'

/**
 * The error for corrupt data. It is never repaired by guessing, since a member that loses state breaks Raft's safety.
 */
export function damaged(file: string, record: string, why: string, cause?: unknown): ShoalError {
  return internal(
    'damaged',
    `raft state ${file}: ${record} ${why}; ${REJOIN_REMEDY}, unless \`shoald --repair\` can correct it`,
    { file, record },
    { cause },
  )
}
