import { mkdir, readFile, realpath, rm, unlink, writeFile } from 'node:fs/promises'
import { release } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { diskUsageAt } from '../common/disk-usage.js'
import { invalid, isOutOfSpace, ShoalError, type UserMaps } from '../common/index.js'
import { LayerProcess, LayerTool } from '../runtime/index.js'
import { incomplete } from './installation.js'

/**
 * Checks that the data root's file system supports overlayfs, by mounting an overlay in a private mount namespace and
 * removing a file there. A full disk is inconclusive, and is ignored.
 */
export async function checkOverlay(dataRoot: string, layerTool: string): Promise<void> {
  const dir = join(dataRoot, 'overlay-probe')
  const [lower, upper, work] = ['lower', 'upper', 'work'].map((name) => join(dir, name)) as [string, string, string]
  try {
    await rm(dir, { recursive: true, force: true }) // left by a daemon that was killed here
    // A recursive mkdir would report ENOSPC as ENOENT.
    for (const path of [dir, lower, upper, work]) await mkdir(path, { mode: 0o700 })
    await writeFile(join(lower, 'file'), '')
    const holder = new LayerProcess(layerTool, ['hold', '--lower', lower, '--upper', upper, '--work', work])
    try {
      await unlink(join(await mergedRoot(holder), 'file'))
    } finally {
      await holder.kill()
    }
  } catch (e) {
    if (isOutOfSpace(e) || (await isFull(dataRoot))) return
    if (e instanceof ShoalError && e.fields.tool === layerTool) throw incomplete(e.message, e)
    throw invalid(
      'noOverlay',
      `cannot use data root ${dataRoot}: its file system (${await typeOf(dataRoot)}) does not support overlayfs: ${(e as Error).message}; put it on ext4, xfs or btrfs (in a container: on a volume), or choose another with --data-root`,
      { dataRoot },
      { cause: e },
    )
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

/** Checks that the data root supports idmapped mounts, by writing to a small root file system as a mapped user. */
export async function checkMappedMounts(dataRoot: string, layerTool: string, users: UserMaps): Promise<void> {
  try {
    await new LayerTool(layerTool).checkIds(dataRoot, users)
  } catch (e) {
    if (isOutOfSpace(e)) return
    throw invalid(
      'noMappedMounts',
      `userns-remap cannot be used with data root ${dataRoot}: ${(e as Error).message}; it needs Linux 5.19 or newer and ext4, xfs or btrfs there, and this is Linux ${release()} with ${await typeOf(dataRoot)}. Choose another data root with --data-root, or leave userns-remap out`,
      { dataRoot },
      { cause: e },
    )
  }
}

/** Without space for its work directory, an overlay is mounted read-only, so the error is another one. */
const isFull = async (dataRoot: string): Promise<boolean> => (await diskUsageAt(dataRoot)).availableBytes < 1 << 20

async function mergedRoot(holder: LayerProcess): Promise<string> {
  for await (const line of createInterface({ input: holder.stdout }))
    return `/proc/${holder.pid}/fd/${(JSON.parse(line) as { root: number }).root}`
  await holder.done // rejects with the reason
  throw new Error('no answer')
}

/** The type of the file system that the path lies on. */
async function typeOf(path: string): Promise<string> {
  const real = await realpath(path)
  let found = { point: '', type: 'unknown' }
  for (const line of (await readFile('/proc/self/mountinfo', 'utf8')).split('\n')) {
    const [left = '', right = ''] = line.split(' - ')
    const point = (left.split(' ')[4] ?? '').replace(/\\040/g, ' ')
    const isAbove = point === '/' || real === point || real.startsWith(`${point}/`)
    if (point !== '' && isAbove && point.length >= found.point.length) found = { point, type: right.split(' ')[0]! }
  }
  return found.type
}
