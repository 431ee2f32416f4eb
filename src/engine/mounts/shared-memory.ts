import { mkdir, readdir, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { conflict, hostIdOf, type UserMaps } from '../../common/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext, HostMounts } from '../context.js'
import { runningContainer } from '../network/endpoints.js'
import { shmBytes } from '../spec/mounts.js'

/** mount(2): MS_NOSUID | MS_NODEV | MS_NOEXEC. */
const SHM_FLAGS = 2 | 4 | 8
const MNT_DETACH = 2

const root = (ctx: EngineContext): string => join(ctx.options.execRoot, 'shm')

/**
 * What is bound on /dev/shm; null for a tmpfs of the container's own. Only a container that shares its IPC namespace
 * has its shared memory on the host, since a mount cannot be taken from another container's mount namespace.
 */
export async function shmSource(
  ctx: EngineContext,
  container: Container,
  users: UserMaps | null,
): Promise<string | null> {
  const mode = container.record.hostConfig.IpcMode ?? ''
  if (mode === 'host') return '/dev/shm'
  if (mode === 'shareable') {
    const dir = join(root(ctx), container.id)
    await mkdir(dir, { recursive: true, mode: 0o700 })
    const label = container.record.labels?.mount ?? ''
    await ctx.mounts.mount({
      source: 'shm',
      target: dir,
      type: 'tmpfs',
      flags: SHM_FLAGS,
      // The quotes protect the comma between the label's categories from the kernel, which would end the option there.
      data: `mode=1777,size=${shmBytes(container.record.hostConfig)}${ownerOption(users)}${label === '' ? '' : `,context="${label}"`}`,
    })
    return dir
  }
  if (!mode.startsWith('container:')) return null
  const other = runningContainer(ctx, mode.slice('container:'.length), 'IPC')
  const theirs = other.record.hostConfig.IpcMode
  if (theirs === 'host') return '/dev/shm'
  if (theirs !== 'shareable')
    throw conflict(
      'ipcNotShareable',
      `cannot join IPC of container ${other.id}: non-shareable IPC (hint: use IpcMode:shareable for the donor container)`,
    )
  return join(root(ctx), other.id)
}

const ownerOption = (users: UserMaps | null): string =>
  users ? `,uid=${hostIdOf(users.uids, 0)},gid=${hostIdOf(users.gids, 0)}` : ''

/** Removes that mount. Idempotent. */
export async function releaseShm(ctx: EngineContext, container: Container): Promise<void> {
  if (container.record.hostConfig.IpcMode === 'shareable') await removeMount(ctx.mounts, join(root(ctx), container.id))
}

/** Removes a mount and the directory that it is on. Idempotent. */
export async function removeMount(mounts: Pick<HostMounts, 'umount'>, dir: string): Promise<void> {
  for (const step of [() => mounts.umount(dir, MNT_DETACH), () => rmdir(dir)])
    try {
      await step()
    } catch (caught) {
      // EINVAL means that nothing is mounted there, after a crash in between.
      if (!['ENOENT', 'EINVAL'].includes((caught as NodeJS.ErrnoException).code ?? '')) throw caught
    }
}

/** Removes, after a crash, the shared memory of containers that do not run. */
export async function sweepShm(ctx: EngineContext, lives: (id: string) => boolean): Promise<void> {
  let ids: string[]
  try {
    ids = await readdir(root(ctx))
  } catch (caught) {
    if ((caught as NodeJS.ErrnoException).code === 'ENOENT') return
    throw caught
  }
  for (const id of ids) if (!lives(id)) await removeMount(ctx.mounts, join(root(ctx), id))
}
