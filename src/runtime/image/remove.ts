import { conflict, invalid, isOutOfSpace, notFound, shortId } from '../../common/index.js'
import type { Change, ImageRecord, ReferenceRecord } from '../content/database.js'
import type { Digest, ImageDeletion, ImagePlatform, ImageService } from '../contract.js'
import { platformString } from '../registry/media-types.js'
import { isSamePlatform, otherPlatform } from '../registry/platform-match.js'
import { familiarString, parseReference, repositoryOf } from '../registry/reference.js'
import { walkManifest } from './manifest-graph.js'
import type { ImageStore } from './store.js'

/** The options of `docker rmi`, and a function that tells which container uses an image. */
export type RemoveOptions = Parameters<ImageService['remove']>[1]

const shown = (r: ReferenceRecord): string => familiarString(parseReference(r.name))

const childrenOf = (store: ImageStore, id: Digest): ImageRecord[] =>
  [...store.db.images.values()].filter((i) => i.parent === id)

/** The error for an image that cannot be deleted, in docker's words. With `hard`, even `force` does not help. */
function refuse(id: Digest, hard: boolean, reason: string, container: string | null): Error {
  return conflict(
    'imageInUse',
    `conflict: unable to delete ${shortId(id)} (${hard ? 'cannot be forced' : 'must be forced'}) - ${reason}`,
    { image: id, container },
  )
}

const repository = (r: ReferenceRecord): string => repositoryOf(parseReference(r.name))
const isTag = (r: ReferenceRecord): boolean => parseReference(r.name).tag !== null

/** A tag and the digests of its repository count as one name. */
const hasSeveralNames = (references: readonly ReferenceRecord[]): boolean =>
  references.filter(isTag).length > 1 || new Set(references.map(repository)).size > 1

function checkDeletable(store: ImageStore, record: ImageRecord, o: RemoveOptions): void {
  if (childrenOf(store, record.id).length > 0) throw refuse(record.id, true, 'image has dependent child images', null)
  const user = o.inUse(record.id)
  if (user?.running)
    throw refuse(record.id, true, `image is being used by running container ${shortId(user.container)}`, user.container)
  if (hasSeveralNames(store.referencesOf(record.id)) && !o.force)
    throw refuse(record.id, false, 'image is referenced in multiple repositories', null)
  if (user && !o.force)
    throw refuse(
      record.id,
      false,
      `image is being used by stopped container ${shortId(user.container)}`,
      user.container,
    )
}

/** The platforms that would be removed with these names. Attestations have the platform unknown/unknown. */
async function platformsOf(
  store: ImageStore,
  record: ImageRecord,
  names: readonly ReferenceRecord[],
): Promise<ImagePlatform[]> {
  const platforms: ImagePlatform[] = []
  for (const { manifest, parts } of names)
    if (manifest && parts) platforms.push(...(await walkManifest(store, manifest)).flatMap((d) => d.platform ?? []))
  const real = platforms.filter((p) => p.os !== 'unknown')
  return real.length > 0 ? real : [(await store.config(record.id)).config]
}

function checkPlatforms(reference: string, has: readonly ImagePlatform[], wanted: readonly ImagePlatform[]): void {
  const lacking = wanted.find((w) => !has.some((h) => isSamePlatform(h, w)))
  if (lacking)
    throw notFound('noSuchImage', `No such image: ${reference}: ${otherPlatform(reference, has[0]!, lacking)}`, {
      reference,
    })
  const others = has.filter((h) => !wanted.some((w) => isSamePlatform(h, w))).map(platformString)
  if (others.length > 0)
    throw invalid(
      'otherPlatforms',
      `removing some platforms of an image is not supported: ${reference} also has ${[...new Set(others)].join(', ')}; remove it without --platform`,
    )
}

/**
 * Removes an image. A name is removed by itself, and the image with its last name. An id removes all names of the
 * image, which needs `force` if it has several. Layers that a container uses stay until the container is removed.
 */
export async function removeImage(
  store: ImageStore,
  reference: string,
  o: RemoveOptions,
): Promise<readonly ImageDeletion[]> {
  return store.exclusive(async () => {
    const { record, reference: named } = store.mustFind(reference)
    const all = store.referencesOf(record.id)
    if (o.platforms) checkPlatforms(reference, await platformsOf(store, record, named ? [named] : all), o.platforms)
    const report: ImageDeletion[] = []
    const changes: Change[] = []
    const untag = (r: ReferenceRecord): void => {
      changes.push({ delete: 'reference', key: r.name })
      report.push({ Untagged: shown(r) })
    }
    let remaining: ReferenceRecord[]
    if (named) {
      remaining = all.filter((r) => r !== named)
      const ref = parseReference(named.name)
      // The digests of a repository are removed with its last tag.
      const doomed =
        ref.tag && !remaining.some((r) => isTag(r) && repository(r) === repositoryOf(ref))
          ? remaining.filter((r) => repository(r) === repositoryOf(ref))
          : []
      remaining = remaining.filter((r) => !doomed.includes(r))
      if (remaining.length === 0) {
        const user = o.inUse(record.id)
        if (user && !o.force)
          throw conflict(
            'imageInUse',
            `conflict: unable to remove repository reference "${reference}" (must force) - container ${shortId(user.container)} is using its referenced image ${shortId(record.id)}`,
            { image: record.id, container: user.container },
          )
      }
      untag(named)
      doomed.forEach(untag)
      // With `force`, only the name is removed if a container runs on the image or other images are based on it.
      if (remaining.length === 0 && (o.inUse(record.id)?.running || childrenOf(store, record.id).length > 0))
        return finish(store, record, changes, report, [], 1)
    } else {
      checkDeletable(store, record, o)
      all.forEach(untag)
      remaining = []
    }
    const deleted = remaining.length === 0 ? deleteUp(store, record, o, changes, report) : []
    // As in dockerd, digests that are removed with a tag cause no events of their own.
    return finish(store, record, changes, report, deleted, named ? 1 : all.length)
  })
}

/**
 * Deletes the image and, with `prune`, those ancestors that have no name, no container and no other child. Returns
 * their ids.
 */
function deleteUp(
  store: ImageStore,
  first: ImageRecord,
  o: RemoveOptions,
  changes: Change[],
  report: ImageDeletion[],
): Digest[] {
  const deleted: Digest[] = []
  for (let record: ImageRecord | undefined = first; record;) {
    changes.push({ delete: 'image', key: record.id })
    report.push({ Deleted: record.id })
    deleted.push(record.id)
    // The layers that only this image had, top layer first as docker lists them.
    for (const l of [...record.layers].reverse())
      if (![...store.db.images.values()].some((i) => !deleted.includes(i.id) && i.layers.includes(l)))
        if (!report.some((r) => 'Deleted' in r && r.Deleted === l)) report.push({ Deleted: l })
    const parent: ImageRecord | undefined = record.parent ? store.db.images.get(record.parent) : undefined
    record =
      o.prune &&
      parent &&
      store.referencesOf(parent.id).length === 0 &&
      !childrenOf(store, parent.id).some((c) => !deleted.includes(c.id)) &&
      o.inUse(parent.id) === null
        ? parent
        : undefined
  }
  return deleted
}

async function finish(
  store: ImageStore,
  record: ImageRecord,
  changes: readonly Change[],
  report: readonly ImageDeletion[],
  deleted: readonly Digest[],
  untagged: number,
): Promise<readonly ImageDeletion[]> {
  const labels = await store.labelsOf(record.id)
  try {
    await store.db.commit(changes)
  } catch (caught) {
    if (!isOutOfSpace(caught) || deleted.length === 0) throw caught
    await store.collect(new Set(deleted)).catch((e) => {
      if (!isOutOfSpace(e)) throw e // the files are gone, which freed the space for the records
    })
    await store.db.commit(changes)
  }
  for (let i = 0; i < untagged; i++) await store.emit('untag', record.id, record.id, labels)
  for (const id of deleted) await store.emit('delete', id, id, {})
  if (deleted.length > 0) await store.collect()
  return report
}
