// Stops a deployer's build before it fills the disk, which Raft needs. It checks the free space, since a build writes to
// many directories, by several programs.
import type { DiskUsage } from '../../common/disk-usage.js'
import { type Clock, conflict, humanSize, type Timer } from '../../common/index.js'

const CHECK_INTERVAL_MS = 100

/** Calls `stop` when `bytesMax` of the disk's present free space, or half of its free inodes, have been used. */
export async function watchDisk(
  { clock, usage }: { readonly clock: Clock; readonly usage: () => Promise<DiskUsage> },
  bytesMax: number,
  stop: (error: unknown) => void,
): Promise<Timer> {
  const first = await usage()
  const exceeded = (limit: string): void =>
    stop(
      conflict(
        'diskLimit',
        `the build has exceeded its disk limit of ${limit}: write less, or ask an admin to free space on the manager`,
      ),
    )
  const check = ({ availableBytes, availableInodes }: DiskUsage): void => {
    const inodesMax = Math.ceil(first.availableInodes / 2)
    if (first.availableBytes - availableBytes > bytesMax) exceeded(humanSize(bytesMax, 3))
    else if (first.availableInodes - availableInodes > inodesMax) exceeded(`${inodesMax} files`)
  }
  return clock.every(CHECK_INTERVAL_MS, () => void usage().then(check, stop))
}
