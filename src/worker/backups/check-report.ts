import { detail } from './restic-errors.js'

const PACK_MISSING = /^pack [0-9a-f]+: does not exist/
const PACK_TRUNCATED = /^pack ([0-9a-f]{64}): unexpected file size/
const PACK_CORRUPTED =
  /(?:^pack (?=\w+ contains \d+ errors.*(?:verification failed|unexpected pack id|does not match))|pack ID does not match, want )([0-9a-f]{8,64})/i
const CORRUPTED =
  /invalid data returned|ciphertext verification failed|hash does not match|wrong data returned|too short/
const NOT_IN_INDEX = /not found in (index|repository)/

/** What the error output of `restic check` says about damage. A request that failed is no damage. Pure. */
export class CheckReport {
  /** The first line about damage; "" if there is none. */
  cause = ''
  /** The IDs, or their beginnings, of data files that exist and seem damaged. */
  readonly packIds = new Set<string>()
  /** Whether data files disagree with the index, or that cannot be read. Otherwise only snapshots are affected. */
  hasDamagedFiles = false
  /** Whether only --read-data can tell which file is damaged. */
  needsDataRead = false

  add(given: string): void {
    // A file's name may look like any message.
    const line = given.replace(/file ".*" blob/, 'blob')
    const packId = (PACK_TRUNCATED.exec(line) ?? PACK_CORRUPTED.exec(line))?.[1]
    if (packId) this.packIds.add(packId)
    const isCorrupted = CORRUPTED.test(line)
    const isAboutFile = packId !== undefined || PACK_MISSING.test(line) || (isCorrupted && !line.includes('<snapshot/'))
    if (!isAboutFile && !isCorrupted && !NOT_IN_INDEX.test(line)) return
    this.cause ||= detail(line.replace(/\b([0-9a-f]{8})[0-9a-f]{56}\b/g, '$1'))
    this.hasDamagedFiles ||= isAboutFile
    this.needsDataRead ||= isCorrupted && /blob/.test(line)
  }
}

/** The ID of a snapshot that `restic snapshots` skips with this line, and whether that is because of damage. */
export function skippedSnapshot(line: string): { readonly id: string; readonly isCorrupted: boolean } | null {
  const id = /(?:(?:could not|failed to) load snapshot |^Ignoring ")([0-9a-f]{8})/.exec(line)?.[1]
  return id ? { id, isCorrupted: CORRUPTED.test(line) } : null
}
