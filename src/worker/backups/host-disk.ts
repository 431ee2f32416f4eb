// Decides whether a backup directory is on the host's own disk, as the mount point of an export that is not mounted is.
import { realpath } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { type MountEntry, mountTable } from '../../common/mount-table.js'
import { isWithin } from '../../common/rules/mount-paths.js'

/** The directories that show which storage is a host's own. */
export interface HostDisk {
  readonly dataRoot: string
  /** The directory of a lab's host. The rest of the machine's disk is shared by the lab's hosts, and outlasts each. */
  readonly labDirectory?: string | undefined
}

/** Whether a repository's location is on the root or data file system, or in memory. It need not exist. */
export async function isOnHostDisk(url: string, { dataRoot, labDirectory }: HostDisk): Promise<boolean> {
  if (!url.startsWith('/')) return false
  const [path, ...own] = await Promise.all(
    [url, labDirectory ?? '/', dataRoot, join(dataRoot, 'volumes')].map(resolveLinks),
  )
  return sharesStorage(mountTable(), path!, { own, isWholeFileSystem: labDirectory === undefined })
}

/**
 * Whether a path is in memory, or on the file system of one of the directories `own`. Without `isWholeFileSystem` it has to
 * be below that directory there. The mount table shows this also for bind mounts and btrfs subvolumes. Pure.
 */
export function sharesStorage(
  mounts: readonly MountEntry[],
  path: string,
  { own, isWholeFileSystem }: { readonly own: readonly string[]; readonly isWholeFileSystem: boolean },
): boolean {
  const place = locate(mounts, path)
  if (!place) return false
  if (isWholeFileSystem && ['tmpfs', 'ramfs'].includes(place.type)) return true
  return own
    .map((directory) => locate(mounts, directory))
    .some((other) => other?.device === place.device && (isWholeFileSystem || isWithin(place.root, other.root)))
}

/** Returns the mount that has a path, with the path's location in that file system as `root`. */
function locate(mounts: readonly MountEntry[], path: string): MountEntry | undefined {
  // The sort is stable, and of several mounts on one directory the last is visible.
  const mount = mounts
    .filter(({ target }) => isWithin(path, target))
    .sort((a, b) => a.target.length - b.target.length)
    .at(-1)
  return mount && { ...mount, root: join(mount.root, relative(mount.target, path)) }
}

/** Resolves the symbolic links in the part of a path that exists. */
const resolveLinks = (path: string): Promise<string> =>
  realpath(path).catch(async () => join(await resolveLinks(dirname(path)), relative(dirname(path), path)))
