import { chmod, chown, type FileHandle, lstat, mkdir, readdir, stat } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { hostIdOf, internal, invalid, type UserMaps } from '../../common/index.js'
import { BIND_SOURCE_MISSING } from '../../common/rules/bind-source.js'
import { volumeSizeBytes } from '../../common/rules/volume-size.js'
import { LayerTool, type VolumeRecord } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import { type RequestedMount, requiresSource } from '../container/mount-spec.js'
import type { MountRecord } from '../container/record.js'
import type { EngineContext } from '../context.js'
import type { UndoList } from '../rollback.js'
import type { SpecMount } from '../spec/mounts.js'
import { mountImage, resolveImageMount } from './image-mounts.js'
import { openInRoot, pathOf } from './open-in-root.js'
import { bindPropagation, usablePropagation } from './propagation.js'
import { isRecursivelyReadOnly } from './recursive-read-only.js'
import { resolveInRoot } from './resolve-in-root.js'
import { pinSubpath } from './volume-subpath.js'

/** Resolves requested mounts: creates volumes and checks bind sources. What it creates is added to the undo list. */
export async function resolveMounts(
  ctx: EngineContext,
  containerId: string,
  wanted: readonly RequestedMount[],
  undo: UndoList,
): Promise<{ readonly mounts: readonly MountRecord[]; readonly toPopulate: readonly MountRecord[] }> {
  const mounts: MountRecord[] = []
  const toPopulate: MountRecord[] = []
  for (const want of wanted) {
    const base = {
      destination: want.destination,
      rw: want.rw,
      mode: want.mode,
      propagation: want.propagation,
      recursive: want.recursive,
      recursiveReadOnly: want.recursiveReadOnly,
      subpath: want.subpath,
      options: want.options,
      isAnonymous: want.isAnonymous,
    }
    if (want.type === 'tmpfs') mounts.push({ ...base, type: 'tmpfs', name: '', source: '', driver: '' })
    else if (want.type === 'image') {
      const image = await resolveImageMount(ctx, containerId, want.source, undo)
      mounts.push({ ...base, type: 'image', name: want.source, source: image.id, driver: '', image })
    } else if (want.type === 'bind') {
      // Otherwise it is made at the start, as by dockerd.
      if (!want.createSource) await checkBindSource(want)
      const propagation = bindPropagation(ctx.options.dataRoot, want)
      mounts.push({ ...base, propagation, type: 'bind', name: '', source: want.source, driver: '' })
    } else {
      const volume = await createVolume(ctx, containerId, want, undo)
      const mount: MountRecord = {
        ...base,
        type: 'volume',
        name: volume.name,
        source: volume.mountpoint,
        driver: volume.driver,
      }
      mounts.push(mount)
      if (want.copy) toPopulate.push(mount)
    }
  }
  return { mounts, toPopulate }
}

async function checkBindSource(want: { readonly source: string }): Promise<void> {
  try {
    await stat(want.source)
  } catch (cause) {
    throw invalid(
      'bindSourceMissing',
      `invalid mount config for type "bind": ${BIND_SOURCE_MISSING}: ${want.source}`,
      { source: want.source },
      { cause },
    )
  }
}

async function createVolume(
  ctx: EngineContext,
  containerId: string,
  want: RequestedMount,
  undo: UndoList,
): Promise<VolumeRecord> {
  // Refuses a malformed size, with which the volume would have no limit.
  volumeSizeBytes(want.labels)
  // The volume is claimed before it is looked up. So a removal that is asked for now is either refused, or done before
  // the volume is made again.
  if (want.source) ctx.registry.claim(want.source, containerId)
  const volume = await ctx.volumes.create({
    ...(want.source ? { name: want.source } : { isUnclaimed: true }),
    // An existing volume is used whatever its driver is, unless the user asked for one.
    ...(want.driver ? { driver: want.driver } : {}),
    ...(Object.keys(want.labels).length > 0 ? { labels: want.labels } : {}),
    ...(Object.keys(want.driverOptions).length > 0 ? { options: want.driverOptions } : {}),
  })
  ctx.registry.claim(volume.name, containerId)
  // A volume with a name stays, as with dockerd, since somebody else may rely on it by now.
  if (!want.source) undo.add(`volume ${volume.name}`, () => ctx.volumes.remove(volume.name, { force: false }))
  return volume
}

const hostId = (ranges: UserMaps['uids'] | undefined, id: number): number =>
  ranges ? (hostIdOf(ranges, id) ?? id) : id

/** Copies what the image has at a volume's place into the volume or its subpath, if that is still empty. */
export async function populateVolumes(
  ctx: EngineContext,
  containerId: string,
  mounts: readonly MountRecord[],
): Promise<void> {
  if (mounts.length === 0) return
  const tool = new LayerTool(join(ctx.options.nativeDir, 'shoal-layer'))
  await ctx.snapshots.withView(containerId, async (root) => {
    for (const mount of mounts) {
      const from = await resolveInRoot(root, mount.destination)
      let source: Awaited<ReturnType<typeof lstat>>
      try {
        source = await lstat(from)
      } catch {
        continue // the image has nothing there
      }
      if (!source.isDirectory()) {
        if (!mount.isAnonymous) continue // the start will report it
        const { destination } = mount
        throw internal('notADirectory', `cannot mount volume over existing file, file exists ${destination}`, {
          destination,
        })
      }
      const volume = await ctx.volumes.mount(mount.name, `${containerId}:populate`)
      let subpath: FileHandle | null = null
      try {
        if (mount.subpath) {
          // The start reports a subpath that cannot be opened.
          subpath = await openInRoot(volume, mount.subpath).catch(() => null)
          if (!(await subpath?.stat())?.isDirectory()) continue
        }
        const to = subpath ? `${pathOf(subpath)}/.` : volume
        if ((await readdir(to)).length > 0) continue
        // Another container may use the volume too, and put links there meanwhile. The layer tool never leaves the
        // volume.
        const users = (await isPlainLocalVolume(ctx, mount.name)) ? null : (ctx.options.users ?? null)
        if ((await readdir(from)).length > 0)
          await tool.copyTree({ root, path: relative(root, from), name: '' }, { root: to, path: '', users })
        await chown(to, hostId(users?.uids, source.uid), hostId(users?.gids, source.gid))
        await chmod(to, source.mode & 0o7777)
      } finally {
        await subpath?.close()
        await ctx.volumes.unmount(mount.name, `${containerId}:populate`)
      }
    }
  })
}

/**
 * Mounts all volumes, and returns what the runtime has to bind. `unmountAll` undoes this. The caller must call
 * `releaseSubpaths` as soon as the container has its mounts. `runtime`: the program of an external OCI runtime.
 */
export async function mountAll(
  ctx: EngineContext,
  container: Container,
  runtime: string | null = null,
): Promise<readonly SpecMount[]> {
  const specs: SpecMount[] = []
  const { record } = container
  for (const [index, recorded] of record.mounts.entries()) {
    const mount = { ...recorded, isRecursivelyReadOnly: await isRecursivelyReadOnly(record, recorded, runtime) }
    let source = mount.source
    if (mount.type === 'volume' || mount.image) {
      source = await (mount.image ? mountImage(ctx, record, mount.image) : ctx.volumes.mount(mount.name, container.id))
      if (mount.subpath)
        source = await pinSubpath(ctx, container.id, index, { volume: source, path: mount.subpath }).catch((cause) => {
          throw cause.code === 'ENOENT' ? noSubpath(mount, cause) : cause
        })
    } else if (mount.type === 'bind') {
      await (requiresSource(record.hostConfig, mount.destination) ? checkBindSource(mount) : createBindSource(mount))
      await relabel(ctx, container, mount, mount.source)
      specs.push({ ...mount, propagation: await usablePropagation(ctx.options.dataRoot, mount) })
      continue
    }
    await relabel(ctx, container, mount, source)
    specs.push({ ...mount, source, isMapped: mount.type === 'volume' && (await isPlainLocalVolume(ctx, mount.name)) })
  }
  return specs
}

/** Sends the events of the mounts when the container is on its networks, as dockerd does. */
export function emitMountEvents(ctx: EngineContext, container: Container): void {
  for (const mount of container.record.mounts)
    if (mount.type === 'volume')
      ctx.hub.publish({
        type: 'volume',
        action: 'mount',
        actorId: mount.name,
        attributes: {
          container: container.id,
          destination: mount.destination,
          driver: mount.driver,
          propagation: mount.propagation,
          'read/write': String(mount.rw),
        },
        scope: 'local',
      })
}

/**
 * Whether the volume is a plain directory in the data root. Any other belongs to the host, like a bind mount, and is
 * not idmapped.
 */
async function isPlainLocalVolume(ctx: EngineContext, name: string): Promise<boolean> {
  const { driver, options } = await ctx.volumes.get(name)
  return driver === 'local' && Object.keys(options ?? {}).length === 0
}

/**
 * `z` labels files for all containers, which is how every volume is labelled by default; `Z` labels them for this
 * container only.
 */
async function relabel(ctx: EngineContext, container: Container, mount: MountRecord, source: string): Promise<void> {
  const isShared = /(^|,)z(,|$)/.test(mount.mode)
  if (mount.type !== 'tmpfs' && (isShared || /(^|,)Z(,|$)/.test(mount.mode)))
    await ctx.selinux.relabel([source], container.record.labels?.mount ?? '', isShared)
}

const noSubpath = ({ type, name, subpath }: MountRecord, cause: unknown): Error =>
  invalid(
    'subpathMissing',
    `cannot access path ${join(name, subpath)}: no such file or directory in the ${type}`,
    { volume: name, subpath },
    { cause },
  )

/** Creates a missing source as a directory. */
export async function createBindSource(mount: MountRecord): Promise<void> {
  try {
    await stat(mount.source)
  } catch (caught) {
    if ((caught as NodeJS.ErrnoException).code !== 'ENOENT') throw caught
    await mkdir(mount.source, { recursive: true })
  }
}

/** Unmounts the container's volumes. The events wait for `before`, since network events must come first. */
export async function unmountAll(ctx: EngineContext, container: Container, before?: Promise<void>): Promise<void> {
  for (const mount of container.record.mounts) {
    if (mount.type !== 'volume') continue
    await ctx.volumes.unmount(mount.name, container.id)
    await before
    ctx.hub.publish({
      type: 'volume',
      action: 'unmount',
      actorId: mount.name,
      attributes: { container: container.id, driver: mount.driver },
      scope: 'local',
    })
  }
}

/** Called once the container's record is written. From then on its anonymous volumes persist like any other. */
export const commitAnonymousVolumes = async (ctx: EngineContext, mounts: readonly MountRecord[]): Promise<void> =>
  void (await Promise.all(mounts.filter((m) => m.isAnonymous).map((m) => ctx.volumes.keep(m.name))))

/** Removes the anonymous volumes of a removed container, unless another container uses them (volumes-from). */
export async function removeAnonymousVolumes(
  ctx: EngineContext,
  container: Container,
  mounts: readonly MountRecord[] = container.record.mounts,
): Promise<void> {
  for (const mount of mounts) {
    if (!mount.isAnonymous) continue
    const isShared = ctx.registry
      .all()
      .some((c) => c !== container && c.record.mounts.some((m) => m.type === 'volume' && m.name === mount.name))
    if (isShared) continue
    try {
      await ctx.volumes.remove(mount.name, { force: true })
      ctx.hub.publish({
        type: 'volume',
        action: 'destroy',
        actorId: mount.name,
        attributes: { driver: mount.driver },
        scope: 'local',
      })
    } catch (caught) {
      // The container is removed all the same. `volume prune` removes the volume later.
      ctx.logger.warn('failed to remove anonymous volume', { volume: mount.name, error: String(caught) })
    }
  }
}
