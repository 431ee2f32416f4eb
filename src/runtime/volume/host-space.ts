// The data root's space for copies, and for the images of sized volumes (docs/internals/volumes.md, "Reserved space").
import { realpathSync, statfsSync, statSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { conflict, HOST_FREE_BYTES_MIN } from '../../common/index.js'
import { isVolumeMount, mountTable } from '../../common/mount-table.js'
import { humanSize } from '../../common/size.js'

export const IMAGE_FILE = 'volume.img'
/** Types of statfs(2). */
const [BTRFS, ZFS] = [0x9123683e, 0x2fc12fc1]

export const isOnBtrfs = (path: string): boolean => statfsSync(path).type === BTRFS
/** On ZFS, `fallocate` succeeds and allocates nothing. */
export const canPreallocate = (path: string): boolean => statfsSync(path).type !== ZFS

/** The directories of the copies whose image is mounted, below `root`. */
export function mountedCopies(root: string): string[] {
  const real = realpathSync(root)
  const tops = mountTable().filter((mount) => isVolumeMount(mount) && basename(mount.target) === 'fs')
  return [...new Set(tops.map(({ target }) => relative(real, dirname(target))))]
    .filter((path) => !path.startsWith('..'))
    .map((path) => join(root, path))
}

/** The free space, without what the mounted images on that file system can still take. Negative if they can take more. */
export function uncommittedBytes(path: string): number {
  const [{ bavail, bsize }, { dev }] = [statfsSync(path), statSync(path)]
  // A bind mount of the data root shows each image twice.
  const holes = new Map<number, number>()
  for (const directory of mountedCopies('/'))
    try {
      const image = statSync(join(directory, IMAGE_FILE))
      if (image.dev === dev) holes.set(image.ino, Math.max(0, image.size - image.blocks * 512))
    } catch {
      // It has just been removed, or is another program's mount.
    }
  return [...holes.values()].reduce((rest, bytes) => rest - bytes, bavail * bsize)
}

/** A copy that is about to be written to the data root, outside any sized volume. */
export interface PlannedCopy {
  /** For the message: "the retired copy of volume db". */
  readonly what: string
  readonly bytes: number
  readonly freeBytes: number
  /** What has to stay free. A move or a restore, which may be the only way to keep the data, leaves less. */
  readonly reserveBytes?: number
  readonly remedy?: string
}

/** The check of space for every copy without a size. @throws conflict `noSpace` */
export function requireSpaceForCopy(copy: PlannedCopy): void {
  const { what, bytes, freeBytes, reserveBytes = HOST_FREE_BYTES_MIN, remedy = 'free some on that host' } = copy
  if (bytes + reserveBytes <= freeBytes) return
  throw conflict(
    'noSpace',
    `not enough space: ${what} needs ${humanSize(bytes + reserveBytes)}, and ${humanSize(freeBytes)} are free; ${remedy}`,
  )
}
