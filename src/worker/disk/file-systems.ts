import { access, constants, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type DiskUsage, diskUsageAt } from '../../common/disk-usage.js'

/** The directories of the data root that operators put on disks of their own. */
const DIRECTORIES = ['', 'swarm', 'image', 'volumes', 'containers']

/** A file system that holds a part of the data root. */
export interface FileSystem extends DiskUsage {
  /** The first directory of the data root that is on it. */
  readonly path: string
  readonly isReadOnly: boolean
  /** It belongs to the machine that a lab or a test runs on, and this node does not warn about it. */
  readonly isShared: boolean
}

/** Reads the file systems of the data root, each once. `sharedPaths` are directories on the shared ones. */
export async function readFileSystems(dataRoot: string, sharedPaths: readonly string[] = []): Promise<FileSystem[]> {
  const shared = await Promise.all(sharedPaths.map(deviceOf))
  const found = new Map<number, FileSystem>()
  for (const path of DIRECTORIES.map((name) => join(dataRoot, name))) {
    const device = await deviceOf(path)
    if (device === null || found.has(device)) continue
    const usage = await diskUsageAt(path)
    found.set(device, { ...usage, path, isReadOnly: await isReadOnly(path), isShared: shared.includes(device) })
  }
  return [...found.values()]
}

/** Null if the directory does not exist, as `swarm` outside of a swarm. */
export async function deviceOf(path: string): Promise<number | null> {
  try {
    return (await stat(path)).dev
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw e
  }
}

/** The kernel remounts a file system read-only after an I/O error. */
const isReadOnly = (path: string): Promise<boolean> =>
  access(path, constants.W_OK).then(
    () => false,
    (e: NodeJS.ErrnoException) => e.code === 'EROFS',
  )
