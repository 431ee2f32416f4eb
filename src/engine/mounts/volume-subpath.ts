import { mkdir, readdir, rmdir, unlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { EngineContext } from '../context.js'
import { openInRoot, pathOf } from './open-in-root.js'

/** From mount.h. */
const MS_BIND = 0x1000
const MS_REC = 0x4000
const MNT_DETACH = 2

const subpathsDir = (ctx: EngineContext): string => join(ctx.options.execRoot, 'parts')

/** A path in the container's private staging directory, which is created. */
export async function stagingPath(ctx: EngineContext, containerId: string, name: string): Promise<string> {
  const dir = join(subpathsDir(ctx), containerId)
  await mkdir(dir, { recursive: true, mode: 0o700 })
  return join(dir, name)
}

/**
 * Bind-mounts a volume's subpath to a private staging directory until the runtime has mounted it into the container.
 * With the plain path, another container could swap in a symlink (TOCTOU). @throws as `openInRoot`
 */
export async function pinSubpath(
  ctx: EngineContext,
  containerId: string,
  index: number,
  subpath: { readonly volume: string; readonly path: string },
): Promise<string> {
  await using handle = await openInRoot(subpath.volume, subpath.path)
  const target = await stagingPath(ctx, containerId, String(index))
  if ((await handle.stat()).isDirectory()) await mkdir(target)
  else await writeFile(target, '')
  await ctx.mounts.mount({ source: pathOf(handle), target, type: '', flags: MS_BIND | MS_REC, data: '' })
  return target
}

/** Unmounts the staged subpaths and images of a container, if any. */
export async function releaseSubpaths(ctx: EngineContext, containerId: string): Promise<void> {
  const dir = join(subpathsDir(ctx), containerId)
  for (const name of await namesIn(dir)) {
    const target = join(dir, name)
    await ctx.mounts.umount(target, MNT_DETACH).catch(ignoreNoMount)
    // This is never recursive: if something is still mounted there, its files belong to the volume.
    await rmdir(target).catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'ENOTDIR') throw e
      return unlink(target)
    })
  }
  await rmdir(dir).catch(ignoreNone)
}

/** Unmounts subpaths left by a daemon that was killed during a start. */
export async function sweepSubpaths(ctx: EngineContext): Promise<void> {
  for (const containerId of await namesIn(subpathsDir(ctx))) await releaseSubpaths(ctx, containerId)
}

const namesIn = (dir: string): Promise<string[]> =>
  readdir(dir).catch((e) => {
    ignoreNone(e)
    return []
  })

const ignoreNone = (e: unknown): void => {
  if ((e as NodeJS.ErrnoException).code !== 'ENOENT') throw e
}

/** Ignores EINVAL, which means that nothing is mounted there. */
const ignoreNoMount = (e: unknown): void => {
  if ((e as NodeJS.ErrnoException).code !== 'EINVAL') throw e
}
