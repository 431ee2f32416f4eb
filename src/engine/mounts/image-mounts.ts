/**
 * Mounts of type "image". Each has a snapshot of its own, which keeps the image's layers as long as the container
 * exists. Nothing is ever written to it.
 */
import { constants } from 'node:fs'
import { type FileHandle, mkdir, open } from 'node:fs/promises'
import { invalid, isKind, newHexId, shortId } from '../../common/index.js'
import type { ContainerRecord, MountRecord } from '../container/record.js'
import type { EngineContext } from '../context.js'
import type { UndoList } from '../rollback.js'
import { pathOf } from './open-in-root.js'
import { stagingPath } from './volume-subpath.js'

type MountedImage = NonNullable<MountRecord['image']>

const MS_RDONLY = 1
const SNAPSHOT_KEY = /^([0-9a-f]{64})-image-/

/** Looks the image up and creates the snapshot. @throws invalid `noSuchImage` */
export async function resolveImageMount(
  ctx: EngineContext,
  containerId: string,
  reference: string,
  undo: UndoList,
): Promise<MountedImage> {
  const { id } = await ctx.images.get(reference).catch((cause: unknown) => {
    if (!isKind(cause, 'notFound')) throw cause
    // On "not found", clients would pull the container's own image.
    throw invalid(
      'noSuchImage',
      `invalid mount config for type "image": No such image: ${reference}: pull it first`,
      { reference },
      { cause },
    )
  })
  ctx.registry.claim(id, containerId)
  const snapshot = `${containerId}-image-${shortId(newHexId())}`
  undo.add(`image ${reference}`, () => ctx.snapshots.remove(snapshot))
  await ctx.snapshots.prepare(snapshot, id, { isBare: true })
  return { id, snapshot }
}

/** Mounts the image in the staging directory, and returns the path. `releaseSubpaths` unmounts it. */
export async function mountImage(
  ctx: EngineContext,
  record: ContainerRecord,
  image: MountedImage,
  stagingId = record.id,
): Promise<string> {
  const { lower, upper } = await ctx.snapshots.prepare(image.snapshot, image.id, { isBare: true })
  const target = await stagingPath(ctx, stagingId, image.snapshot)
  await mkdir(target)
  const layers: FileHandle[] = []
  try {
    // The options of mount(2) have to fit into a page, which the paths of descriptors do for any number of layers. An
    // overlay without an upper directory needs two lower ones, so the snapshot's empty directory is the first.
    for (const path of [upper, ...lower]) layers.push(await open(path, constants.O_RDONLY | constants.O_DIRECTORY))
    const label = record.labels?.mount ? `,context="${record.labels.mount}"` : ''
    const data = `lowerdir=${layers.map(pathOf).join(':')}${label}`
    await ctx.mounts.mount({ source: 'overlay', target, type: 'overlay', flags: MS_RDONLY, data })
    return target
  } finally {
    await Promise.all(layers.map((layer) => layer.close()))
  }
}

/** Removes the snapshots of these mounts. After a failure, `sweepImageMounts` does it at the next start. */
export async function removeImageMounts(ctx: EngineContext, mounts: readonly MountRecord[]): Promise<void> {
  for (const { image } of mounts) if (image) await removeSnapshot(ctx, image.snapshot)
}

/** Removes the snapshots whose container does not exist. */
export async function sweepImageMounts(ctx: EngineContext): Promise<void> {
  for (const key of await ctx.snapshots.list()) {
    const containerId = SNAPSHOT_KEY.exec(key)?.[1]
    if (containerId && !ctx.registry.byId(containerId)) await removeSnapshot(ctx, key)
  }
}

const removeSnapshot = (ctx: EngineContext, key: string): Promise<void> =>
  ctx.snapshots
    .remove(key)
    .catch((caught: unknown) =>
      ctx.logger.warn('failed to remove the snapshot of an image mount', { key, error: String(caught) }),
    )
