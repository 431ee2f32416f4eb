// Keeps free space in a volume's block groups for metadata (docs/internals/volumes.md, "Spare metadata").
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { volumeUsedPercent } from '../../common/index.js'
import { POINT_USAGE_PERCENT_MAX } from '../../common/rules/restore-points.js'
import { type Allocation, blockGroupBytes, metadataGroupBytes } from './allocation.js'
import type { VolumeImage } from './volume-image.js'

const MIB = 1024 ** 2
/** In a smaller volume, one block group is too large a share. */
const SIZE_BYTES_MIN = 4096 * MIB
/** The spare space is as large as the metadata itself, within these limits. */
const SPARE_SHARE_MAX = 1 / 32
const SPARE_BYTES_MAX = 2048 * MIB
/** It is restored when less than this share of it is left. */
const LOW_SHARE = 0.75
/** How much is written to the last new block group. */
const LAST_GROUP_BYTES = 32 * MIB

/** How to make btrfs allocate block groups for metadata. */
export interface MetadataGrowth {
  /** Temporary metadata is written until this much is used, without the global reserve, */
  readonly usedBytes: number
  /** or until less than this is unallocated, which the application's data and metadata may need meanwhile. */
  readonly unallocatedBytesMin: number
}

/** Returns null if the volume has enough spare space for metadata, or cannot afford more. Pure. */
export function plannedGrowth({ sizeBytes, unallocatedBytes, data, metadata }: Allocation): MetadataGrowth | null {
  const wantedBytes = Math.min(metadata.usedBytes, sizeBytes * SPARE_SHARE_MAX, SPARE_BYTES_MAX)
  const spareBytes = metadata.totalBytes - metadata.usedBytes
  if (sizeBytes < SIZE_BYTES_MIN || spareBytes >= LOW_SHARE * wantedBytes) return null
  const groupBytes = metadataGroupBytes(sizeBytes)
  const unallocatedBytesMin = blockGroupBytes(sizeBytes) + groupBytes
  // A smaller growth is better than none.
  for (let groups = Math.ceil((wantedBytes - spareBytes) / groupBytes); groups > 0; groups--) {
    const usedBytes = metadata.totalBytes + (groups - 1) * groupBytes + LAST_GROUP_BYTES
    // The kernel allocates ahead, for its reservations.
    const restBytes = unallocatedBytes - (groups + 1) * groupBytes
    const availableBytes = data.totalBytes - data.usedBytes + restBytes
    const percent = volumeUsedPercent({ usedBytes: data.usedBytes + usedBytes, availableBytes })
    if (restBytes >= unallocatedBytesMin && percent < POINT_USAGE_PERCENT_MAX) return { usedBytes, unallocatedBytesMin }
  }
  return null
}

/** Writes temporary metadata, and deletes all of it but a few blocks in each block group. It ends early after an unmount. */
export async function growMetadata(image: VolumeImage, growth: MetadataGrowth, signal?: AbortSignal): Promise<void> {
  const directory = join(image.top, 'snapshots/spare-metadata')
  await rm(directory, { recursive: true, force: true })
  await mkdir(directory)
  const filler = image.tool.start('fill-metadata', ['--root', directory])
  const answers = createInterface({ input: filler.stdout })[Symbol.asyncIterator]()
  try {
    while (!signal?.aborted) {
      const now = await image.allocation()
      if (!now || now.unallocatedBytes < growth.unallocatedBytesMin) break
      if (now.metadata.usedBytes - now.globalReserveBytes >= growth.usedBytes) break
      filler.stdin.write('\n')
      if ((await answers.next()).done) break
    }
  } finally {
    await filler.finish()
  }
}
