import { rm } from 'node:fs/promises'
import { isOutOfSpace } from '../../common/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'
import { dockerFiles } from '../files/dockerd-layout.js'
import { removeImageMounts } from '../mounts/image-mounts.js'
import { removeAnonymousVolumes } from '../mounts/volumes.js'
import { dropLinksTo } from '../network/links.js'
import type { RemovedContainer } from './garbage-collector.js'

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
export async function removeContainer(ctx: EngineContext, container: Container): Promise<void> {
  const { record } = container
  await ctx.runtime.delete(container.id)
  ctx.logPlugins.disconnect(container)
  if (ctx.networks.sandbox(container.id)) await ctx.networks.deleteSandbox(container.id)
  container.flushDieEvent() // `die` must precede the `destroy` events
  if (record.removesVolumes) await removeAnonymousVolumes(ctx, container)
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
}

/** Without a record, the layer and the directory are leftovers. If they are not removed in time, the next start does it. */
export function unregister(ctx: EngineContext, container: Container): Promise<void> {
  return removeImageMounts(ctx, container.record.mounts).finally(() => {
    ctx.sweeper.add({ id: container.id, dir: container.dir })
    ctx.registry.delete(container)
    container.cancelAttachments() // nobody finds the container any more, so none are added
  })
}
