import { constants, type Stats } from 'node:fs'
import { access, lstat, stat } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { pipeline, type Readable, Transform } from 'node:stream'
import { conflict, forbidden, invalid, notFound, ShoalError } from '../../common/index.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import type { LayerTool } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { EngineContext } from '../context.js'
import type { PathStat } from '../contract.js'
import { openInRoot, pathOf } from '../mounts/open-in-root.js'
import { resolveLinks } from '../mounts/resolve-in-root.js'
import { containerUser } from '../security/passwd-cache.js'
import { type FileView, layerTool, withFileView } from './file-view.js'

/** The bits of Go's os.FileMode, which docker's clients expect. */
const GO_MODE = {
  directory: 2 ** 31,
  symlink: 2 ** 27,
  device: 2 ** 26,
  namedPipe: 2 ** 25,
  socket: 2 ** 24,
  setuid: 2 ** 23,
  setgid: 2 ** 22,
  charDevice: 2 ** 21,
  sticky: 2 ** 20,
} as const

/** Translates the bits S_IFMT and S_IS* to os.FileMode. */
export function goFileMode(mode: number): number {
  let go = mode & 0o777
  const type = mode & 0o170000
  if (type === 0o040000) go += GO_MODE.directory
  else if (type === 0o120000) go += GO_MODE.symlink
  else if (type === 0o060000) go += GO_MODE.device
  else if (type === 0o020000) go += GO_MODE.device + GO_MODE.charDevice
  else if (type === 0o010000) go += GO_MODE.namedPipe
  else if (type === 0o140000) go += GO_MODE.socket
  if (mode & 0o4000) go += GO_MODE.setuid
  if (mode & 0o2000) go += GO_MODE.setgid
  if (mode & 0o1000) go += GO_MODE.sticky
  return go
}

/** The kernel's file systems. A copy of the root directory has them empty, whether the container runs or not. */
const KERNEL_DIRECTORIES = ['dev', 'proc', 'sys']

const missing = (container: Pick<Container, 'id'>, path: string, cause?: unknown): Error =>
  notFound('noSuchPath', `Could not find the file ${path} in container ${container.id}`, { path }, { cause })

const mountFailed = (path: string, { destination, errno }: FileView['failedMounts'][number]): Error =>
  conflict(
    'mountFailed',
    `cannot copy ${path}: mounting ${destination} failed with ${errno}: correct the mount's source, or copy another path`,
    { path, destination },
  )

interface FoundFile {
  /** The absolute path in the container, without links on the way. */
  readonly inside: string
  readonly stats: Stats
}

export async function findFile(
  container: Pick<Container, 'id'>,
  view: Pick<FileView, 'root' | 'failedMounts'>,
  path: string,
  followLast = followsLast(path),
): Promise<FoundFile> {
  const inside = await resolveLinks(view.root, path, followLast)
  for (const mount of view.failedMounts)
    if (isWithin(inside, await resolveLinks(view.root, mount.destination)))
      throw mount.errno === 'ENOENT' ? missing(container, path) : mountFailed(path, mount)
  try {
    // By a descriptor, since the container may replace a directory with a link meanwhile.
    const parent = await openInRoot(view.root, dirname(inside))
    return { inside, stats: await lstat(`${pathOf(parent)}/${basename(inside)}`).finally(() => parent.close()) }
  } catch (cause) {
    throw missing(container, path, cause)
  }
}

export async function pathStat(
  view: Pick<FileView, 'root'>,
  path: string,
  { inside, stats }: FoundFile,
): Promise<PathStat> {
  if (followsLast(path) && !stats.isDirectory())
    throw invalid('notADirectory', `lstat ${path}: not a directory`, { path })
  return {
    name: nameOf(path),
    size: stats.size,
    mode: goFileMode(stats.mode),
    mtime: stats.mtime.toISOString(),
    linkTarget: stats.isSymbolicLink() ? await finalTarget(view, inside) : '',
  }
}

/** The end of a chain of links. A link of a loop can be copied; its target is a path that fails with the reason. */
const finalTarget = (view: Pick<FileView, 'root'>, link: string): Promise<string> =>
  resolveLinks(view.root, link).catch((caught: unknown) => {
    if (caught instanceof ShoalError && caught.code === 'tooManyLinks') return `${link}/`
    throw caught
  })

/** The last part of a path, as Go's filepath.Base gives it: that of "/dir/." is ".". */
function nameOf(path: string): string {
  const trimmed = path.replace(/\/+$/, '')
  return trimmed === '' ? '/' : basename(trimmed)
}

/** Whether a link at the end is followed: "/link/" and "/link/." mean what the link points to. */
const followsLast = (path: string): boolean => /\/\.?$/.test(path)

/** @throws notFound `noSuchPath` */
export async function statPath(ctx: EngineContext, container: Container, path: string): Promise<PathStat> {
  return withFileView(ctx, container, 'read', async (view) =>
    pathStat(view, path, await findFile(container, view, path)),
  )
}

/**
 * Packs a file or a tree as a tar. A failure while it is read ends the stream with that error. @throws notFound
 * `noSuchPath`
 */
export async function getArchive(
  ctx: EngineContext,
  container: Container,
  path: string,
): Promise<{ readonly stat: PathStat; readonly tar: Readable }> {
  const result = await streamed<{ readonly stat: PathStat }>((use) =>
    withFileView(ctx, container, 'read', async (view, signal) => {
      const file = await findFile(container, view, path)
      const stats = await pathStat(view, path, file)
      // A source that is gone, like the secrets of a stopped task, has no files that the copy could lack.
      for (const mount of view.failedMounts)
        if (mount.errno !== 'ENOENT' && isWithin(await resolveLinks(view.root, mount.destination), file.inside))
          throw mountFailed(path, mount)
      const emptied = file.inside === '/' ? KERNEL_DIRECTORIES : []
      const name = stats.name === '/' ? '.' : stats.name
      signal?.throwIfAborted()
      const packer = layerTool(ctx).packTree(view.root, file.inside, name, view.users, emptied)
      signal?.addEventListener('abort', () => void packer.kill())
      await use({ stat: stats }, packer)
    }),
  )
  containerEvent(ctx, container, 'archive-path', { path })
  return result
}

/** Packs the container's whole tree as a tar, without its mounts. */
export async function exportTree(ctx: EngineContext, container: Container): Promise<Readable> {
  const { tar } = await streamed<object>((use) =>
    ctx.snapshots.withView(container.id, (root) => use({}, layerTool(ctx).packTree(root))),
  )
  containerEvent(ctx, container, 'export')
  return tar
}

/**
 * Resolves with the packer's output as soon as it runs. `hold` keeps the tree in place until the packer is done. A
 * failure meanwhile ends the stream with that error.
 */
export function streamed<T extends object>(
  hold: (use: (extra: T, packer: ReturnType<LayerTool['packTree']>) => Promise<void>) => Promise<void>,
): Promise<T & { readonly tar: Readable }> {
  return new Promise((resolve, reject) => {
    const pinned = hold(async (extra, packer) => {
      // Hold back the last chunk until the rootfs is unmounted, so that a client that has read to EOF finds nothing in
      // use.
      let last: Buffer | undefined
      const tar = new Transform({
        transform(part: Buffer, _encoding, done) {
          done(null, last)
          last = part
        },
        flush: (done) => void pinned.catch(() => {}).then(() => done(null, last)),
      })
      // If the client disconnects, kill the packer, since it holds the mount.
      pipeline(packer.stdout, tar, () => void packer.kill())
      resolve({ ...extra, tar })
      try {
        await packer.done
      } catch (caught) {
        if (!tar.destroyed) tar.destroy(caught as Error)
      }
    })
    pinned.catch(reject)
  })
}

/**
 * Unpacks a tar into a directory of the container.
 *
 * @throws notFound `noSuchPath`, invalid `notADirectory`, forbidden `readOnly`, conflict `removing`
 */
export async function putArchive(
  ctx: EngineContext,
  container: Container,
  path: string,
  tar: Readable,
  options: { readonly noOverwriteDirNonDir: boolean; readonly copyUidGid: boolean },
): Promise<void> {
  if (container.record.status === 'removing') throw conflict('removing', `container ${container.id} is being removed`)
  const { User } = container.record.config
  const owner = options.copyUidGid && User ? { owner: await containerUser(ctx, container, User) } : {}
  await withFileView(ctx, container, 'write', async (view, signal) => {
    const target = await findFile(container, view, path, true)
    if (!target.stats.isDirectory()) throw invalid('notADirectory', 'extraction point is not a directory', { path })
    await checkWritable(view, path, target)
    signal?.throwIfAborted()
    signal?.addEventListener('abort', () => tar.destroy(signal.reason))
    await layerTool(ctx)
      .apply({
        root: view.root,
        mountNamespace: view.mountNamespace,
        users: view.users,
        path: target.inside,
        plain: true,
        keepsTarget: true,
        noOverwriteDir: options.noOverwriteDirNonDir,
        ...owner,
      })
      .consume(tar)
  })
  containerEvent(ctx, container, 'extract-to-dir', { path })
}

async function checkWritable(view: FileView, path: string, { inside, stats }: FoundFile): Promise<void> {
  try {
    await access(`${view.root}${inside}`, constants.W_OK)
  } catch (caught) {
    if ((caught as NodeJS.ErrnoException).code !== 'EROFS') return // unpacking reports other errors
    const what = stats.dev === (await stat(view.root)).dev ? 'container rootfs' : 'mounted volume'
    throw forbidden('readOnly', `${what} is marked read-only: cannot write to ${path}`, { path })
  }
}

/** The container's changes to its image's files. */
export const changesOf = (ctx: EngineContext, container: Container) => ctx.snapshots.changes(container.id)

/** The size of the writable layer, and of that together with the image, in bytes. */
export async function sizeOf(
  ctx: EngineContext,
  container: Container,
): Promise<{ readonly rw: number; readonly rootFs: number }> {
  const rw = await ctx.snapshots.usage(container.id)
  // The image can be removed only by force while the container exists. Then only the layer counts.
  const image = await ctx.images.get(container.record.image).catch(() => null)
  return { rw, rootFs: rw + (image?.sizeBytes ?? 0) }
}
