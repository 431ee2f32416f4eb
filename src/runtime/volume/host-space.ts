// The data root's space for the images of sized volumes (docs/internals/volumes.md, "Reserved space").
import { realpathSync, statfsSync, statSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { isVolumeMount, mountTable } from '../../common/mount-table.js'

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
