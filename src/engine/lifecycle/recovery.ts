import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { isOutOfSpace, ShoalError } from '../../common/index.js'
import {
  type ExitRecord,
  isExitRecord,
  type LiveContainer,
  type RootfsPlan,
  removeEmptyCgroup,
} from '../../runtime/index.js'
import { Container } from '../container/container.js'
import type { ContainerRecord } from '../container/record.js'
import { policyOf } from '../container/restart-policy.js'
import { shouldStartWithDaemon } from '../container/state-machine.js'
import type { EngineContext } from '../context.js'
import { listDockerFiles, removeDockerFiles, updateDockerFiles } from '../files/dockerd-layout.js'
import { sweepImageMounts } from '../mounts/image-mounts.js'
import { sweepShm } from '../mounts/shared-memory.js'
import { sweepSubpaths } from '../mounts/volume-subpath.js'
import { reconcileNetworks } from '../network/endpoints.js'
import { dependenciesOf } from '../network/links.js'
import { containerDir } from './create.js'
import { lifecycleHost } from './host.js'
import { cgroupPath } from './launch.js'
import { forEach } from './parallel.js'
import { removeDirectory } from './removal.js'
import { stopOptions } from './stop.js'

/**
 * How long the daemon's start waits for those of containers, in ms. Its first clients then see them running, as with
 * dockerd.
 */
const STARTUP_WAIT_MS = 5000

/** The state found in the run directories. */
interface RunDirScan {
  readonly live: ReadonlyMap<string, LiveContainer>
  readonly exits: ReadonlyMap<string, ExitRecord>
  /**
   * Containers that run and have no record here. A start writes the record before anything else, so these belong to
   * another data root, and are left alone.
   */
  readonly foreign: ReadonlySet<string>
}

/**
 * Reconciles records, shims, networks, layers and directories, wherever the last daemon died. The order matters:
 * running containers must be known before networks are cleaned up, and all exits recorded before anything is started.
 */
export async function recover(ctx: EngineContext, records: readonly ContainerRecord[]): Promise<void> {
  const { logger } = ctx
  const ids = new Set(records.map((r) => r.id))
  const { live, exits, foreign } = await scanRunDirs(ctx, ids)
  await ctx.networks.start(new Set([...live.keys(), ...foreign]))

  await forEach(records, async (record) => {
    let rootfs: RootfsPlan = { lower: [], upper: '', work: '' }
    try {
      rootfs = await ctx.snapshots.prepare(record.id, record.image || null)
    } catch (caught) {
      // The layers were lost to a disk failure or removed by hand. The container can still be inspected and removed.
      logger.error('container layers are missing', { containerId: record.id, error: String(caught) })
    }
    const dir = containerDir(ctx.options.dataRoot, record.id)
    const container = new Container(record, rootfs, dir, (c) => lifecycleHost(ctx, c))
    if (rootfs.upper === '' && !live.has(record.id)) await container.lifecycle.recover({ type: 'layersLost' })
    ctx.registry.reserve(record.name, record.id)
    ctx.registry.add(container)
  })
  await removeOrphans(ctx, ids)
  const used = new Set(records.flatMap((r) => r.mounts.map((m) => m.name)))
  await ctx.volumes.sweep((name) => used.has(name))
  const shown = new Set(await listDockerFiles(ctx.options.dataRoot))
  await forEach(
    ctx.registry.all().filter((c) => !shown.has(c.id) && c.record.status !== 'dead'),
    (c) => updateDockerFiles(ctx, c),
  )
  await sweepSubpaths(ctx)
  await sweepImageMounts(ctx)
  await sweepShm(ctx, (id) => live.has(id) || foreign.has(id))

  await forEach(ctx.registry.all(), async (container) => {
    try {
      await recoverOne(ctx, container, live.get(container.id) ?? null, exits.get(container.id) ?? null)
    } catch (caught) {
      logger.error('failed to restore container', {
        containerId: container.id,
        error: ShoalError.from(caught).message,
      })
    }
  })

  // Removes mounts of starts that were never finished. Containers that start now wait for it, volume by volume.
  ctx.volumes.settle((id) => live.has(id))
  await startInOrder(ctx, exits)
  // These were being restarted and had not exited yet when the last daemon died. Repeat the restart.
  for (const container of ctx.registry.all())
    if (container.isRunning && container.lifecycle.state.intent === 'restart')
      void container.lifecycle.request({ type: 'resumeRestart', ...stopOptions(container) }).catch((caught) => {
        logger.warn('failed to resume interrupted restart', { containerId: container.id, error: String(caught) })
      })
}

async function scanRunDirs(ctx: EngineContext, ids: ReadonlySet<string>): Promise<RunDirScan> {
  const live = new Map<string, LiveContainer>()
  const exits = new Map<string, ExitRecord>()
  const foreign = new Set<string>()
  await forEach(await ctx.runtime.list(), async (id) => {
    if (!ids.has(id) && (await ctx.runtime.isRunning(id))) {
      foreign.add(id)
      return
    }
    const found = ids.has(id) ? await ctx.runtime.adopt(id) : null
    if (found && isExitRecord(found)) exits.set(id, found)
    else if (found && found.startedAtMs > 0) live.set(id, found)
    else {
      // There is no record, or the shim never ran its process. So the start had not been answered.
      ctx.logger.info('cleaning up interrupted container start', { containerId: id })
      await ctx.runtime.delete(id)
    }
  })
  if (foreign.size > 0)
    ctx.logger.warn('ignoring running containers that have no record in this data root', {
      containerIds: [...foreign],
      remedy: 'start shoald with the data root they were created in, or kill their processes',
    })
  return { live, exits, foreign }
}

/** Starts the containers that should run and do not. Each one comes after those that it needs. */
async function startInOrder(ctx: EngineContext, exits: RunDirScan['exits']): Promise<void> {
  const toStart = ctx.registry.all().filter((c) => shouldStartWithDaemon(c.lifecycle.state, policyOf(c.record)))
  const needs = (c: Container): Container[] => dependenciesOf(ctx, c)
  const begun = new Map<Container, Promise<void>>()
  const starts = forEach(sortByDependencies(toStart, needs), (container) => {
    // A container that has exited by itself counts as restarted by its policy.
    const done = Promise.all(needs(container).map((c) => begun.get(c))).then(() =>
      container.lifecycle.recover({ type: 'daemonStarted', countsAsRestart: exits.has(container.id) }),
    )
    begun.set(container, done)
    return done
  })
  // A container that hangs must not delay the daemon for ever.
  const enough = new AbortController()
  const late = ctx.clock.sleep(STARTUP_WAIT_MS, enough.signal).catch(() => {})
  await Promise.race([starts, late])
  enough.abort()
}

/** Topological sort: each container comes after its dependencies. Cycles are ordered arbitrarily. Pure. */
export function sortByDependencies<T>(all: readonly T[], needs: (one: T) => readonly T[]): T[] {
  const order: T[] = []
  const seen = new Set<T>()
  const visit = (one: T): void => {
    if (seen.has(one)) return
    seen.add(one)
    for (const other of needs(one)) visit(other)
    order.push(one)
  }
  for (const one of all) visit(one)
  return order.filter((one) => all.includes(one))
}

async function recoverOne(
  ctx: EngineContext,
  container: Container,
  live: LiveContainer | null,
  exit: ExitRecord | null,
): Promise<void> {
  const { record, lifecycle } = container
  try {
    if (live && record.status !== 'removing') {
      container.sandbox = ctx.networks.sandbox(container.id)
      await reconcileNetworks(ctx, container)
      for (const mount of record.mounts) if (mount.type === 'volume') await ctx.volumes.mount(mount.name, container.id)
    }
    // The cgroup may have outlived the run directory. After cgroup.kill, newer kernels kill every process started in it.
    if (!live && !exit && container.isRunning) await removeEmptyCgroup(cgroupPath(ctx, container))
  } finally {
    await (live ? lifecycle.adopt(live) : lifecycle.recover({ type: 'foundStopped', exit }))
  }
}

/** Removes layers and directories of containers that never got a record, or whose record was removed first. */
async function removeOrphans(ctx: EngineContext, ids: ReadonlySet<string>): Promise<void> {
  const dir = join(ctx.options.dataRoot, 'containers')
  const isOurs = (name: string): boolean => /^[0-9a-f]{64}$/.test(name) && !ids.has(name)
  const [layers, dirs] = await Promise.all([ctx.snapshots.list(), readdir(dir)])
  const containerIds = [...new Set([...layers, ...dirs])].filter(isOurs)
  if (containerIds.length > 0)
    ctx.logger.info('removing files of containers whose creation or removal was interrupted', { containerIds })
  await forEach(layers.filter(isOurs), (id) =>
    ctx.snapshots.remove(id).catch((caught) => {
      if (!isOutOfSpace(caught)) throw caught // its files are gone, and the next start tries to remove its record again
    }),
  )
  await forEach(dirs.filter(isOurs), (id) => removeDirectory(join(dir, id)))
  const shown = await listDockerFiles(ctx.options.dataRoot)
  await forEach(shown.filter(isOurs), (id) => removeDockerFiles(ctx.options.dataRoot, id))
}
