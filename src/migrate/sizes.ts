import { constants, copyFile, lstat, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { listIfExists } from './files.js'
import type { Step } from './step.js'

/**
 * The bytes that a tree or file uses on the disk. Holes count nothing, a file with several names counts once, and so do
 * files that disappear meanwhile.
 */
export async function bytesOf(path: string, seen = new Set<string>()): Promise<number> {
  const own = await lstat(path).catch((e: NodeJS.ErrnoException) => {
    if (e.code !== 'ENOENT') throw e
    return null
  })
  if (!own) return 0
  if (own.nlink > 1 && !own.isDirectory()) {
    const inode = `${own.dev}:${own.ino}`
    if (seen.has(inode)) return 0
    seen.add(inode)
  }
  let bytes = own.blocks * 512
  if (own.isDirectory()) for (const name of await listIfExists(path)) bytes += await bytesOf(join(path, name), seen)
  return bytes
}

/** The bytes that a step writes if blocks cannot be shared. */
export async function stepBytes(s: Step): Promise<number> {
  if (s.action !== 'take') return 0
  if (s.kind === 'images') return s.bytes
  if (s.kind === 'volumes') return s.volume.data === null ? 0 : bytesOf(s.volume.data)
  if (s.kind === 'networks') return 0
  let bytes = await bytesOf(s.container.layer)
  for (const log of s.container.logs) bytes += await bytesOf(log)
  return bytes
}

/** The free space of the daemon's data root. */
export interface Space {
  readonly freeBytes: number
  /** Whether copies can share their blocks with the original. */
  readonly canShare: boolean
}

/**
 * Finds the free space of the daemon's data root. `sample` is a file of the other engine, used to test whether blocks
 * can be shared.
 */
export async function spaceOf(dataRoot: string, sample: string): Promise<Space> {
  const { bavail, bsize } = await statfs(dataRoot)
  const copy = join(dataRoot, `.share-${process.pid}`)
  const canShare = await copyFile(sample, copy, constants.COPYFILE_FICLONE_FORCE).then(
    () => true,
    () => false,
  )
  await rm(copy, { force: true })
  return { freeBytes: bavail * bsize, canShare }
}

/**
 * The least space that the steps need. An image's layers are unpacked, and the packed ones are stored too; those count
 * as nothing, since their size is not known before.
 */
export function neededBytes(steps: readonly { readonly step: Step; readonly bytes: number }[], space: Space): number {
  return steps.reduce((sum, { step, bytes }) => sum + (step.kind !== 'images' && space.canShare ? 0 : bytes), 0)
}
