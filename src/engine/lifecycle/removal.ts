import { rm } from 'node:fs/promises'
import { conflict, isOutOfSpace, ShoalError } from '../../common/index.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { EngineContext } from '../context.js'
import { dockerFiles } from '../files/dockerd-layout.js'
import { removeImageMounts } from '../mounts/image-mounts.js'
import { releaseShm } from '../mounts/shared-memory.js'
import { removeAnonymousVolumes, unmountAll } from '../mounts/volumes.js'
import { dropLinksTo } from '../network/links.js'
import type { RemovedContainer } from './garbage-collector.js'
import { cancelRestart, killContainer } from './stop.js'

/**
 * Removes a container. It is first marked on disk, so that the next start of the daemon finishes a removal that a crash
 * interrupts.
 */
export async function removeContainer(
  ctx: EngineContext,
  container: Container,
  options: { readonly force: boolean; readonly volumes: boolean },
): Promise<void> {
  const { record } = container
  if (record.status === 'removing')
    throw conflict('removing', `removal of container ${container.id} is already in progress`, { id: container.id })
  if (container.isRunning || record.status === 'restarting') {
    if (!options.force)
      throw runningError(
        container,
        record.status === 'paused'
          ? 'container is paused and must be unpaused first'
          : `container is ${record.status}: stop the container before removing or force remove`,
      )
    if (container.isRunning)
      await container
        .held(() => killContainer(ctx, container, 'SIGKILL'))
        .catch((caught) => {
          if (!(caught instanceof ShoalError) || caught.code !== 'notRunning') throw caught // it has ended by itself
        })
  }
  if (options.force) ctx.logPlugins.cancelStart(container)
  await container.lock.run(async () => {
    if (container.isRemoved) return // it was removed while this waited
    if ((container.isRunning || container.isHeld) && !options.force)
      throw runningError(container, `it was ${container.isRunning ? '' : 'to be '}started just now`)
    cancelRestart(container)
    record.status = 'removing'
    record.removesVolumes = options.volumes
    try {
      await ctx.store.putNoSync(record)
      await finishRemoval(ctx, container, options.volumes)
    } catch (caught) {
      // It may be partly removed. The only operation allowed now is another removal.
      if (record.status === 'removing') record.status = 'dead'
      throw caught
    }
  })
}

const runningError = (container: Container, why: string): Error =>
  conflict('running', `cannot remove container "${container.name}": ${why}`, { id: container.id })

/** Removes a container's directory. It is repeated if the compressor of the log has just made a file there. */
export const removeDirectory = (dir: string): Promise<void> => rm(dir, { recursive: true, force: true, maxRetries: 3 })

/**
 * Removes layers and directories of several containers together, so that a few processes are enough for any number of
 * them.
 */
export async function sweepRemoved(
  { snapshots, logger, options }: Pick<EngineContext, 'snapshots' | 'logger' | 'options'>,
  removed: readonly RemovedContainer[],
): Promise<void> {
  await Promise.all(
    removed.flatMap(({ id, dir }) => {
      const trees = [dir, ...dockerFiles(options.dataRoot, id)].map((path) => snapshots.removeTree(path))
      return [snapshots.remove(id), ...trees].map((step) =>
        step.catch((caught) =>
          logger.error('failed to remove container files', { containerId: id, error: String(caught) }),
        ),
      )
    }),
  )
}

/** Removes everything of a container, also what a crash has left half removed. Idempotent. */
export async function finishRemoval(ctx: EngineContext, container: Container, volumes: boolean): Promise<void> {
  const { record } = container
  // A restart may have happened between the exit and this call. That run's exit is not handled any more.
  const wasLive = container.live !== null
  container.live = null
  container.health?.stop()
  await ctx.runtime.delete(container.id)
  ctx.logPlugins.disconnect(container)
  if (ctx.networks.sandbox(container.id)) await ctx.networks.deleteSandbox(container.id)
  if (wasLive) await Promise.all([unmountAll(ctx, container), releaseShm(ctx, container)])
  container.flushDieEvent() // `die` must precede the `destroy` events
  if (volumes) await removeAnonymousVolumes(ctx, container)
  await dropLinksTo(ctx, container).catch((caught) => {
    if (!isOutOfSpace(caught)) throw caught // a removal has to succeed on a full disk
  })
  await ctx.store.remove(record).catch(async (caught) => {
    if (!isOutOfSpace(caught)) throw caught
    // Removing the files frees the space needed to delete the record.
    await removeDirectory(container.dir)
    await ctx.snapshots.remove(container.id)
    await ctx.store.remove(record)
  })
  container.isRemoved = true
  await removeImageMounts(ctx, record.mounts)
  // Without a record, the layer and the directory are leftovers. If they are not removed in time, the next start does
  // it.
  ctx.sweeper.add({ id: container.id, dir: container.dir })
  ctx.registry.delete(container)
  // Nobody finds the container any more, so no attachments are added.
  for (const pending of container.pendingAttachments) pending.cancel()
  containerEvent(ctx, container, 'destroy')
  container.removed.emit({ exitCode: record.exitCode, error: record.startedAtMs > 0 ? record.error : '' })
}

/** Removes a container that was made with `--rm`, after its end. */
export function autoRemove(ctx: EngineContext, container: Container): Promise<void> {
  return removeContainer(ctx, container, { force: true, volumes: true }).catch((caught) => {
    if (caught instanceof ShoalError && caught.code === 'removing') return // somebody else is removing it
    ctx.logger.error('failed to auto-remove container', { containerId: container.id, error: String(caught) })
  })
}
