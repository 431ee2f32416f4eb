import { skippedSnapshot } from './check-report.js'
import { OPEN_RETRIES_MAX, OPEN_TIMEOUT_MS } from './options.js'
import type { ResticCommands } from './restic.js'
import type { SnapshotJson } from './snapshot-tags.js'

/** restic leaves out the snapshots that it cannot read, and still exits with status 0. */
export interface SnapshotListing {
  readonly snapshots: SnapshotJson[]
  /** Whether none was left out, for whichever reason. */
  readonly isComplete: boolean
  readonly corruptedIds: readonly string[]
}

export async function listSnapshots(restic: ResticCommands, flags: readonly string[] = []): Promise<SnapshotListing> {
  const corruptedIds: string[] = []
  let isComplete = true
  const output = await restic.run({
    args: ['snapshots', '--json', '--no-lock', ...flags],
    timeoutMs: OPEN_TIMEOUT_MS,
    retriesMax: OPEN_RETRIES_MAX,
    onErrorLine(line) {
      const skipped = skippedSnapshot(line)
      if (skipped) isComplete = false
      if (skipped?.isCorrupted) corruptedIds.push(skipped.id)
    },
  })
  return { snapshots: (JSON.parse(output.toString()) as SnapshotJson[] | null) ?? [], isComplete, corruptedIds }
}
