import { existsSync } from 'node:fs'
import { lstat, readlink, stat } from 'node:fs/promises'
import { basename, join, posix, relative } from 'node:path'
import { pipeline, type Readable, Transform } from 'node:stream'
import { conflict, forbidden, invalid, newHexId, notFound, type UserMaps } from '../../common/index.js'
import { LayerTool, type LiveContainer } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { MountRecord } from '../container/record.js'
import type { EngineContext } from '../context.js'
import type { PathStat } from '../contract.js'
import { idMapsOf } from '../security/user-namespace.js'
import { resolveInRoot, resolveLinks } from './resolve-in-root.js'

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

/** These files are bound over the tree from the container's directory once it has been started. */
const NETWORK_FILES = new Set(['/etc/hosts', '/etc/hostname', '/etc/resolv.conf'])

/** A path inside a container's file system, resolved to a host path. */
interface ResolvedPath {
  /** The tree that `path` must not leave. */
  readonly root: string
  readonly path: string
  /** False if a read-only rootfs or mount covers the path. */
  readonly isWritable: boolean
  /** Whether the path is in a volume or a bind mount. */
  readonly isMounted: boolean
  /** The id mapping in effect there; null for the on-disk ids. */
  readonly users: UserMaps | null
}

/** The innermost mount of the container that a path lies in. */
const mountAt = ({ record }: Container, inside: string): MountRecord | undefined =>
  record.mounts
    .filter((m) => inside === m.destination || inside.startsWith(`${m.destination}/`))
    .sort((a, b) => b.destination.length - a.destination.length)[0]

const isWritable = (container: Container, inside: string): boolean =>
  mountAt(container, inside)?.rw ?? container.record.hostConfig.ReadonlyRootfs !== true

interface PathLookup {
  readonly path: string
  readonly followLast: boolean
}

/**
 * Runs `fn` for reading. A running container is read through /proc/PID/root, any other through its snapshot and the
 * sources of its volumes and bind mounts.
 */
const withResolvedPath = <T>(
  ctx: EngineContext,
  container: Container,
  lookup: PathLookup,
  fn: (place: ResolvedPath) => Promise<T>,
): Promise<T> =>
  container.live
    ? viaProcRoot(ctx, container, container.live, lookup, fn)
    : ctx.snapshots.withView(container.id, (root) => viaSnapshot(ctx, container, root, lookup, fn))

/** The same for writing. If the container is not running, this blocks its start. */
async function withWritablePath(
  ctx: EngineContext,
  container: Container,
  lookup: PathLookup,
  fn: (place: ResolvedPath) => Promise<void>,
): Promise<void> {
  const live =
    container.live ??
    (await container.rootfsLock.run(async () => {
      if (container.live) return container.live // it was started while this waited
      await ctx.snapshots.withMounted(container.id, (root) => viaSnapshot(ctx, container, root, lookup, fn))
      return null
    }))
  if (live) await viaProcRoot(ctx, container, live, lookup, fn)
}

async function viaProcRoot<T>(
  ctx: EngineContext,
  container: Container,
  live: LiveContainer,
  lookup: PathLookup,
  fn: (place: ResolvedPath) => Promise<T>,
): Promise<T> {
  const root = `/proc/${live.pid}/root`
  const path = await resolveInRoot(root, lookup.path, lookup.followLast)
  const inside = posix.join('/', relative(root, path))
  const isMounted = mountAt(container, inside) !== undefined
  const place = { root, path, isWritable: isWritable(container, inside), isMounted, users: await idMapsOf(live.pid) }
  return withSources(ctx, container, () => fn(place)) // they stay mounted even if the container exits
}

const viaSnapshot = <T>(
  ctx: EngineContext,
  container: Container,
  root: string,
  lookup: PathLookup,
  fn: (place: ResolvedPath) => Promise<T>,
): Promise<T> =>
  withSources(ctx, container, (volumes) =>
    withImages(ctx, container.record.mounts, volumes, async (sources) => {
      const hostPathOf = (inside: string): { readonly root: string; readonly path: string } => {
        const mount = mountAt(container, inside)
        const source = sources.get(mount?.destination ?? '')
        if (mount && source !== undefined)
          return { root: source.root, path: join(source.path, inside.slice(mount.destination.length)) }
        const own = join(container.dir, basename(inside))
        if (!mount && NETWORK_FILES.has(inside) && existsSync(own)) return { root: container.dir, path: own }
        return { root, path: join(root, inside) }
      }
      const inside = await resolveLinks(lookup.path, (p) => hostPathOf(p).path, lookup.followLast)
      const isMounted = mountAt(container, inside) !== undefined
      return fn({ ...hostPathOf(inside), isWritable: isWritable(container, inside), isMounted, users: null })
    }),
  )

interface Source {
  /** The directory that links must not escape: the whole volume, even if only a subpath is mounted. */
  readonly root: string
  readonly path: string
}

/** Maps mount destinations to their sources on the host. Volumes stay mounted until `fn` is done. */
async function withSources<T>(
  ctx: EngineContext,
  container: Container,
  fn: (sources: ReadonlyMap<string, Source>) => Promise<T>,
): Promise<T> {
  const user = `${container.id}:copy ${newHexId()}` // the container may start meanwhile, and use them too
  const sources = new Map<string, Source>()
  const pinned: string[] = []
  try {
    for (const m of container.record.mounts) {
      if (m.type === 'bind') sources.set(m.destination, { root: m.source, path: m.source })
      if (m.type !== 'volume') continue
      const root = await ctx.volumes.mount(m.name, user)
      pinned.push(m.name)
      sources.set(m.destination, { root, path: await resolveInRoot(root, m.subpath) })
    }
    return await fn(sources)
  } finally {
    for (const name of pinned) await ctx.volumes.unmount(name, user)
  }
}

/** Adds the sources of image mounts. They stay mounted until `fn` is done. */
function withImages<T>(
  ctx: EngineContext,
  mounts: readonly MountRecord[],
  sources: ReadonlyMap<string, Source>,
  fn: (sources: ReadonlyMap<string, Source>) => Promise<T>,
): Promise<T> {
  const mount = mounts.find((m) => m.image && !sources.has(m.destination))
  if (!mount?.image) return fn(sources)
  return ctx.snapshots.withView(mount.image.snapshot, async (root) => {
    const source = { root, path: await resolveInRoot(root, mount.subpath) }
    return withImages(ctx, mounts, new Map(sources).set(mount.destination, source), fn)
  })
}

const missing = (container: Container, path: string, cause: unknown): Error =>
  notFound('noSuchPath', `Could not find the file ${path} in container ${container.id}`, { path }, { cause })

async function statResolved(container: Container, place: ResolvedPath, path: string): Promise<PathStat> {
  let stats: Awaited<ReturnType<typeof lstat>>
  let target = ''
  try {
    // The root of a running container is a link in /proc.
    stats = await (place.path === place.root ? stat(place.path) : lstat(place.path))
    if (stats.isSymbolicLink()) target = await readlink(place.path)
  } catch (cause) {
    throw missing(container, path, cause) // the path is missing, or the container ended meanwhile
  }
  if (followsLast(path) && !stats.isDirectory())
    throw invalid('notADirectory', `lstat ${path}: not a directory`, { path })
  const isLink = stats.isSymbolicLink()
  return {
    name: nameOf(path),
    size: stats.size,
    mode: goFileMode(stats.mode),
    mtime: stats.mtime.toISOString(),
    linkTarget: isLink ? posix.resolve(posix.dirname(posix.join('/', path)), target) : '',
  }
}

/** The last part of a path, as Go's filepath.Base gives it: that of "/dir/." is ".". */
function nameOf(path: string): string {
  const trimmed = path.replace(/\/+$/, '')
  return trimmed === '' ? '/' : basename(trimmed)
}

/** Whether a link at the end is followed: "/link/" and "/link/." mean what the link points to. */
const followsLast = (path: string): boolean => /\/\.?$/.test(path)
const lookupOf = (path: string): PathLookup => ({ path, followLast: followsLast(path) })

/** @throws notFound `noSuchPath` */
export async function statPath(ctx: EngineContext, container: Container, path: string): Promise<PathStat> {
  return withResolvedPath(ctx, container, lookupOf(path), (place) => statResolved(container, place, path))
}

const layerTool = (ctx: EngineContext): LayerTool => new LayerTool(join(ctx.options.nativeDir, 'shoal-layer'))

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
    withResolvedPath(ctx, container, lookupOf(path), async (place) => {
      const stats = await statResolved(container, place, path)
      await use(
        { stat: stats },
        layerTool(ctx).packTree(
          place.root,
          relative(place.root, place.path),
          stats.name === '/' ? '.' : stats.name,
          place.users,
        ),
      )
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
function streamed<T extends object>(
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
  await withWritablePath(ctx, container, { path, followLast: true }, async (place) => {
    let isDirectory: boolean
    try {
      isDirectory = (await stat(place.path)).isDirectory()
    } catch (cause) {
      throw missing(container, path, cause)
    }
    if (!isDirectory) throw invalid('notADirectory', 'extraction point is not a directory', { path })
    if (!place.isWritable)
      throw forbidden(
        'readOnly',
        `${place.isMounted ? 'mounted volume' : 'container rootfs'} is marked read-only: cannot write to ${path}`,
        { path },
      )
    await layerTool(ctx)
      .apply({
        root: place.root,
        path: relative(place.root, place.path),
        plain: true,
        noOverwriteDir: options.noOverwriteDirNonDir,
        users: place.users,
      })
      .consume(tar)
  })
  containerEvent(ctx, container, 'extract-to-dir', { path })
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
