import { hostname } from 'node:os'
import type { Readable } from 'node:stream'
import { type BackupImage, type BackupImagesOperation, BackupResult, type BackupSnapshot } from '#proto'
import { ShoalError, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { isDamaged } from '../../common/rules/backup-damage.js'
import {
  findImageBackup,
  type ImageRestore,
  imageKey,
  LOCAL_IMAGE,
  PULLED_IMAGE,
  parseImageKey,
  shownImage,
} from '../../common/rules/backup-images.js'
import { checkRepository, repairWarnings } from './checked-backup.js'
import { retentionObstacle } from './commit-backup.js'
import type { ImageArchives } from './image-archives.js'
import { readChanges } from './read-changes.js'
import type { Repository } from './repository.js'

/** The name of an image's archive in its snapshot. */
export const IMAGE_FILE = 'image.tar'

/** What an operation on the repository of images works with. */
export interface ImageContext {
  readonly repository: Repository
  readonly archives: ImageArchives
  readonly signal: AbortSignal
  readonly onProgress: (step: string, doneBytes?: number, totalBytes?: number) => void
}

/** Failures of the target, which every further image would repeat after its own timeout. */
const TARGET_CODES = new Set(['targetUnreachable', 'targetDenied', 'targetNotMounted', 'repositoryLocked'])
const ERROR_CHARS_MAX = 400

/**
 * Saves the images that the repository lacks, each as a snapshot, and removes those that no saved state names any more.
 * An image that fails does not keep the others from being saved.
 */
export async function backUpImages(
  ctx: ImageContext,
  operation: BackupImagesOperation,
  states: Repository,
): Promise<BackupResult> {
  const { repository } = ctx
  ctx.onProgress('Checking the images')
  if (operation.removeLocks) await repository.removeLocks()
  const before = await repository.list()
  const { integrity } = repository
  const wasDamaged = integrity.damage !== null
  const checkError = before === null ? '' : await checkRepository(ctx)
  const damaged = (before ?? []).filter((backup) => isDamaged(integrity.damage, backup))
  const stored = (before ?? []).filter((backup) => !damaged.includes(backup))
  const imageErrors: string[] = []
  const dataWarnings: string[] = []
  let addedBytes = 0
  let hasRepository = before !== null
  for (const image of operation.images) {
    if (findImageBackup(stored, imageKey(image))) continue
    try {
      // Without a record of a pull or push, the name may be anybody's in a public registry.
      const isInRegistry =
        (image.isPublished || !image.isOnNode) && (await ctx.archives.isInRegistry(image, ctx.signal))
      if (isInRegistry && !operation.includesAll) continue
      if (!isInRegistry && !image.isOnNode) {
        if (image.downHostname) throw unavailable('nodeDown', `it is only on ${image.downHostname}, which is down`)
        if (image.services.length > 0)
          dataWarnings.push(`image ${shownImage(image)} is not backed up: no node has it, and no registry confirms it`)
        continue
      }
      if (!hasRepository) await repository.init()
      hasRepository = true
      const saved = await saveImage(ctx, image, isInRegistry || image.isPublished ? PULLED_IMAGE : LOCAL_IMAGE)
      stored.push(saved.snapshot)
      addedBytes += saved.addedBytes
    } catch (e) {
      ctx.signal.throwIfAborted()
      const { code, message } = ShoalError.from(e)
      imageErrors.push(`${shownImage(image)}: ${printable(message, ERROR_CHARS_MAX)}`)
      if (TARGET_CODES.has(code)) break
    }
  }
  // The blobs that were saved again make the earlier backups of these images complete.
  if (integrity.damage && addedBytes > 0) await checkRepository(ctx)
  if (!wasDamaged) dataWarnings.push(...repairWarnings(ctx))
  const imageCount = operation.images.filter((image) => findImageBackup(stored, imageKey(image))).length
  const warning =
    before === null
      ? ''
      : await removeUnused(ctx, { stored: [...damaged, ...stored], current: operation.images, states, checkError })
  return BackupResult.create({ imageCount, imageErrors, dataWarnings, addedBytes, warning })
}

function saveImage(
  { archives, repository, signal, onProgress }: ImageContext,
  image: BackupImage,
  mode: string,
): Promise<{ readonly snapshot: BackupSnapshot; readonly addedBytes: number }> {
  const step = `Saving image ${shownImage(image)}`
  onProgress(step)
  return archives.read(image, signal, async (archive: Readable, digest) => {
    const saved = await repository
      .save({ name: IMAGE_FILE, content: archive }, (doneBytes) => onProgress(step, doneBytes))
      .catch((e: unknown) => {
        // restic sees only that its input has ended.
        throw archive.errored instanceof ShoalError ? archive.errored : e
      })
    const images = [imageKey({ reference: image.reference, digest })]
    const snapshot = await repository.commit(saved, { mode, hostname: hostname(), images })
    return { snapshot, addedBytes: saved.addedBytes }
  })
}

/** Returns why it failed, or "". */
async function removeUnused(
  { repository, onProgress }: ImageContext,
  {
    stored,
    current,
    states,
    checkError,
  }: {
    readonly stored: readonly BackupSnapshot[]
    readonly current: readonly BackupImage[]
    readonly states: Repository
    readonly checkError: string
  },
): Promise<string> {
  const obstacle = retentionObstacle(repository, checkError)
  if (obstacle !== '') return `old images were not removed: ${obstacle}`
  const unusedBy = (keys: readonly string[]): BackupSnapshot[] => {
    const used = new Set([...new Set(keys)].map((key) => findImageBackup(stored, key)))
    return stored.filter((backup) => !used.has(backup))
  }
  try {
    onProgress('Applying the retention')
    const keys = current.map(imageKey)
    if (unusedBy(keys).length > 0) {
      const saved = await states.list()
      if (!saved?.length || !states.isListingComplete)
        throw unavailable('noRepository', "the swarm's saved states cannot be listed")
      keys.push(...saved.flatMap((state) => state.images))
    }
    const unused = unusedBy(keys)
    const nameOf = ({ images: [key = ''] }: BackupSnapshot): string => parseImageKey(key).reference
    // A state that has no digest for an image gets the latest backup of that name.
    for (const latest of new Map(stored.map((backup) => [nameOf(backup), backup])).values())
      if (!unused.includes(latest))
        await readChanges(
          repository,
          latest,
          unused.filter((backup) => nameOf(backup) === nameOf(latest)),
        )
    return await repository.forget(
      unused.map((backup) => backup.id),
      'old images',
    )
  } catch (e) {
    return `old images were not removed: ${ShoalError.from(e).message}`
  }
}

/** Loads the images that have a backup, and reports on each. Only the current image of a service takes a tag from another image. */
export async function restoreImages(
  ctx: Omit<ImageContext, 'onProgress'>,
  images: readonly BackupImage[],
  report: (restore: ImageRestore<BackupImage>) => void,
): Promise<void> {
  const { repository, archives, signal } = ctx
  if (images.length === 0) return
  const listing = repository.list()
  for (const image of images) {
    try {
      const backup = findImageBackup((await listing) ?? [], imageKey(image))
      if (backup) {
        report({ image, state: 'loading' })
        await loadImage(ctx, backup)
        await archives.tag(parseImageKey(backup.images[0]!), {
          isPulled: backup.mode === PULLED_IMAGE,
          movesTag: image.services.length > 0,
        })
        report({ image, state: 'restored' })
      } else if (image.services.length > 0) {
        const isAvailable = (await archives.has(image)) || (await archives.isInRegistry(image, signal))
        if (!isAvailable) report({ image, state: 'missing' })
      }
    } catch (e) {
      signal.throwIfAborted()
      report({ image, state: 'failed', error: ShoalError.from(e).message })
    }
  }
}

async function loadImage(
  { repository, archives }: Pick<ImageContext, 'repository' | 'archives'>,
  backup: BackupSnapshot,
): Promise<void> {
  await repository.dump(backup.id, IMAGE_FILE, (stdout) => archives.load(stdout))
}
