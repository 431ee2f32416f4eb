// Frees most of a snapshot in small steps, before the kernel frees the rest at once (docs/internals/restore-points.md, "Deletion").
import { dirname } from 'node:path'
import { createInterface } from 'node:readline'
import { type Clock, volumeUsedPercent } from '../../common/index.js'
import { type Allocation, isMetadataFull } from './allocation.js'
import type { VolumeImage } from './volume-image.js'

/** A volume with less metadata has so few extents that writers hardly wait for a deletion. */
const METADATA_BYTES_MIN = 8 * 1024 ** 2
/** From this usage on, in percent, the application needs the space at once. */
const USAGE_PERCENT_MAX = 85
/** After each step, the application has the file system to itself for this share of the step's duration. */
const PAUSE_SHARE = 0.5
const PAUSE_MS_MAX = 1000

/** Whether a volume's snapshots are emptied before they are deleted. Pure. */
export function isWorthEmptying(allocation: Allocation | null): boolean {
  if (!allocation || isMetadataFull(allocation)) return false
  const { data, metadata, unallocatedBytes, globalReserveBytes } = allocation
  const percent = volumeUsedPercent({
    usedBytes: data.usedBytes + metadata.usedBytes,
    availableBytes: data.totalBytes - data.usedBytes + unallocatedBytes,
  })
  return metadata.usedBytes - globalReserveBytes >= METADATA_BYTES_MIN && percent < USAGE_PERCENT_MAX
}

/** Truncates the snapshot's fragmented files. It ends early at the deadline, after an unmount, and when space is short. */
export async function emptySnapshot(
  image: VolumeImage,
  path: string,
  { clock, deadlineMs, signal }: { readonly clock: Clock; readonly deadlineMs: number; readonly signal: AbortSignal },
): Promise<void> {
  const isWanted = async (): Promise<boolean> =>
    !signal.aborted && clock.monotonic() < deadlineMs && isWorthEmptying(await image.allocation())
  if (!(await isWanted())) return
  const emptier = image.tool.start('empty-snapshot', ['--source', dirname(image.data), '--root', path])
  const kill = (): void => void emptier.kill()
  signal.addEventListener('abort', kill)
  try {
    let stepBeganMs = Number.POSITIVE_INFINITY
    for await (const _ of createInterface({ input: emptier.stdout })) {
      const stepMs = Math.max(0, clock.monotonic() - stepBeganMs)
      await clock.sleep(Math.min(PAUSE_MS_MAX, PAUSE_SHARE * stepMs), signal)
      if (!(await isWanted())) break
      stepBeganMs = clock.monotonic()
      emptier.stdin.write('\n')
    }
  } finally {
    signal.removeEventListener('abort', kill)
    await emptier.finish()
  }
}
