// How btrfs has divided a volume into block groups, and when to balance them (docs/internals/volumes.md, "Block groups").
import { existsSync, readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { basename, join } from 'node:path'

const MIB = 1024 ** 2
const SYSFS = '/sys/fs/btrfs'
/** The kernel rounds the size of a block group up to this. */
const BLOCK_GROUP_STEP_BYTES = 16 * MIB
/** The first MiB of the device, and the system block group. */
const SYSTEM_BYTES = 5 * MIB
const BLOCK_GROUP_BYTES_MAX = 1024 * MIB
/** Relocating a fuller block group writes much and frees little. */
const RELOCATED_PERCENT_MAX = 90
const METADATA_FULL_PERCENT = 80

export interface BlockGroups {
  readonly totalBytes: number
  readonly usedBytes: number
}

export interface Allocation {
  readonly sizeBytes: number
  /** Only this can become a block group of either type. */
  readonly unallocatedBytes: number
  readonly data: BlockGroups
  /** The global reserve counts as used. */
  readonly metadata: BlockGroups
  readonly globalReserveBytes: number
}

/** Returns the directory with the counters of a device's file system; null if it is not mounted. */
export async function allocationDirectory(device: string): Promise<string | null> {
  const uuid = (await readdir(SYSFS)).find((name) => existsSync(join(SYSFS, name, 'devices', basename(device))))
  return uuid ? join(SYSFS, uuid, 'allocation') : null
}

/** Returns the space that is reserved for data in the page cache. `df` does not count it yet. */
export const readUnwrittenBytes = (directory: string): number =>
  Number(readFileSync(join(directory, 'data/bytes_may_use'), 'utf8'))

/** Null if the device is not mounted. */
export async function readAllocation(device: string, sizeBytes: number): Promise<Allocation | null> {
  const directory = await allocationDirectory(device)
  if (!directory) return null
  const read = async (path: string): Promise<number> => Number(await readFile(join(directory, path), 'utf8'))
  const data = { totalBytes: await read('data/total_bytes'), usedBytes: await read('data/bytes_used') }
  const globalReserveBytes = await read('global_rsv_size')
  const metadata = {
    totalBytes: await read('metadata/total_bytes'),
    usedBytes: (await read('metadata/bytes_used')) + globalReserveBytes,
  }
  const unallocatedBytes = sizeBytes - data.totalBytes - metadata.totalBytes - (await read('system/total_bytes'))
  return { sizeBytes, unallocatedBytes, data, metadata, globalReserveBytes }
}

/** The largest block group that the kernel creates. */
export const blockGroupBytes = (sizeBytes: number): number =>
  Math.min(BLOCK_GROUP_BYTES_MAX, Math.ceil(sizeBytes / 10 / BLOCK_GROUP_STEP_BYTES) * BLOCK_GROUP_STEP_BYTES)

/** The size of a new block group for metadata (`calc_chunk_size` in the kernel). */
export const metadataGroupBytes = (sizeBytes: number): number =>
  Math.min(blockGroupBytes(sizeBytes), sizeBytes > 50 * 1024 * MIB ? 1024 * MIB : 256 * MIB)

/**
 * mkfs gives metadata 8 MiB, which a few thousand files fill before the next check. Relocating it in a file system of
 * this size gives it a fortieth of the volume, from 32 to 256 MiB. The smallest volumes cannot spare that.
 *
 * @param dataBytes what has to fit. A volume that has grown, or is of version 0.3.0, may have less metadata and more data.
 */
export function initialFileSystemBytes(sizeBytes: number, dataBytes = 0): number {
  const spareSteps = Math.floor((sizeBytes - SYSTEM_BYTES - dataBytes) / BLOCK_GROUP_STEP_BYTES)
  if (sizeBytes < 512 * MIB || spareSteps < 1) return sizeBytes
  return Math.min(Math.max(sizeBytes / 4, 256 * MIB), 2560 * MIB, 10 * spareSteps * BLOCK_GROUP_STEP_BYTES)
}

/** Whether writes are about to fail, however much space `df` shows. */
export const isMetadataFull = ({ unallocatedBytes, metadata }: Allocation): boolean =>
  unallocatedBytes < BLOCK_GROUP_STEP_BYTES && 100 * metadata.usedBytes >= METADATA_FULL_PERCENT * metadata.totalBytes

/** The filters for `btrfs balance start`, to be tried until one relocates a block group. None if no balance is due. */
export function balanceFilters({ sizeBytes, unallocatedBytes, data, metadata }: Allocation): string[] {
  const groupBytes = blockGroupBytes(sizeBytes)
  if (unallocatedBytes >= groupBytes) return []
  const isDataFull = data.totalBytes - data.usedBytes < groupBytes
  return Object.entries({ d: data, m: metadata }).flatMap(([type, { totalBytes, usedBytes }]) => {
    // At least one block group is below this.
    const percent = Math.floor((100 * usedBytes) / totalBytes) + 1
    // The relocation needs the space of one block group, and containers go on writing. Spare metadata stays until data needs it.
    if (totalBytes - usedBytes < 2 * (type === 'm' && isDataFull ? metadataGroupBytes(sizeBytes) : groupBytes))
      return []
    const limits = [0, Math.floor(percent / 2), Math.min(percent, RELOCATED_PERCENT_MAX)]
    return [...new Set(limits)].map((limit) => `-${type}usage=${limit},limit=1`)
  })
}
