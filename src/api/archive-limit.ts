// Keeps a deployer's image archive from filling a manager's disk, which Raft needs.
import { conflict, humanSize } from '../common/index.js'

/** A load stores the archive, its blobs and its unpacked layers, which are larger if the archive has them compressed. */
const BYTES_PER_ARCHIVE_BYTE = 5
/** What has to stay free: a share of the disk, up to a maximum. */
const RESERVED_SHARE = 0.1
const RESERVED_BYTES_MAX = 2 * 2 ** 30

export interface ManagerDisk {
  readonly hostname: string
  readonly totalBytes: number
  readonly freeBytes: number
}

/** Returns how much of a disk deployers may fill. */
export const spareBytes = ({ totalBytes, freeBytes }: Omit<ManagerDisk, 'hostname'>): number =>
  Math.max(0, freeBytes - Math.min(RESERVED_BYTES_MAX, totalBytes * RESERVED_SHARE))

const archiveBytesMax = (disk: ManagerDisk): number => spareBytes(disk) / BYTES_PER_ARCHIVE_BYTE

/** Passes on as much as all disks can take. The rest is discarded, since a client that is still sending reads no error. */
export async function* limitArchive(
  archive: AsyncIterable<Buffer>,
  disks: readonly ManagerDisk[],
  remedy = 'use a registry, or ask an admin to run "shoal image prune --all" there. Nothing was loaded',
): AsyncGenerator<Buffer> {
  const [fullest] = disks.toSorted((a, b) => archiveBytesMax(a) - archiveBytesMax(b))
  if (!fullest) return yield* archive
  const bytesMax = archiveBytesMax(fullest)
  let bytes = 0
  for await (const chunk of archive) {
    bytes += chunk.length
    if (bytes <= bytesMax) yield chunk
  }
  if (bytes > bytesMax)
    throw conflict(
      'archiveTooLarge',
      `the archive has ${humanSize(bytes, 3)}, and manager ${fullest.hostname} has space for one of ${humanSize(bytesMax, 3)}: ${remedy}`,
    )
}
