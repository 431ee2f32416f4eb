import { type FSWatcher, watch } from 'node:fs'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import { type Clock, internal, notFound } from '../../common/index.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import type { ImageRecord, ReferenceRecord } from '../content/database.js'
import type { Digest, ImagePlatform } from '../contract.js'
import { isIndex, parseManifest } from '../registry/media-types.js'
import { parseReference, repositoryOf, withDefaultTag } from '../registry/reference.js'
import { aliasesOf } from './layer-aliases.js'
import type { ImageStore } from './store.js'

/** An image that other nodes of the cluster can get from this host. */
export interface SharedImage {
  /** The digest of the image's manifest or index. */
  readonly digest: Digest
  readonly id: Digest
  /** Whether a registry is known to have the image under the requested name. */
  readonly isPublished: boolean
  readonly createdMs: number
  /** Whether it has the name from a pull, and not from a build, `load` or `tag` on this host. */
  readonly isPulled?: boolean
  readonly taggedMs?: number
  readonly arrivedMs?: number
  /** The stack or Compose project that it was built for. */
  readonly project?: string
  /** The platforms of the image, or of all images in its index. */
  readonly platforms?: readonly ImagePlatform[]
}

/** The longest wait for a notification that a file has grown, in milliseconds. After this, the file is read anyway. */
const GROWTH_POLL_INTERVAL_MS = 500
/** The time between two checks whether an expected blob has begun to arrive, in milliseconds. */
const BLOB_POLL_INTERVAL_MS = 50
const CHUNK_BYTES = 256 * 1024

/**
 * Gives images to other nodes: complete blobs, the existing part of blobs that are still arriving, and layers that were
 * built here, which are packed at the first request.
 */
export class ImageShare {
  constructor(private readonly store: ImageStore) {}

  /** Finds an image by name, id or digest; null if it is not on this host. */
  async find(reference: string, digest: Digest = ''): Promise<SharedImage | null> {
    const { db } = this.store
    const wanted = digest || (/@(sha256:[0-9a-f]{64})$/.exec(reference)?.[1] ?? '')
    const found =
      wanted === '' ? this.store.find(reference) : { record: this.store.findByManifest(wanted), reference: null }
    if (!found?.record) return null
    const { record } = found
    if (reference.includes('@') && this.#isOnlyOfStacks(record) && stackOfImage(reference) === null) return null
    const { config } = await this.store.config(record.id)
    const project = config.config?.Labels?.[COMPOSE_PROJECT_LABEL]
    const created = Date.parse(config.created ?? '')
    const own = found.reference?.manifest?.digest ?? record.manifest.digest
    return {
      digest: wanted || (db.images.has(record.id) ? own : ''),
      id: record.id,
      isPublished: this.isPublished(record, reference),
      createdMs: Number.isNaN(created) ? 0 : created,
      isPulled: Boolean(found.reference?.manifest) && !found.reference?.parts && !record.isMadeHere,
      taggedMs: found.reference?.taggedMs ?? record.lastTaggedMs,
      arrivedMs: record.arrivedMs ?? 0,
      ...(project && { project }),
      platforms: (await this.#platformsOfIndex(wanted || own)) ?? [config],
    }
  }

  /** Whether all names of an image are those of stacks. Its digest then does not stand for it under any other name. */
  #isOnlyOfStacks({ id }: ImageRecord): boolean {
    const names = this.store.referencesOf(id)
    return names.length > 0 && names.every(({ name }) => stackOfImage(name) !== null)
  }

  /** The platforms in an index, without attestations; null for the manifest of a single image. */
  async #platformsOfIndex(digest: Digest): Promise<ImagePlatform[] | null> {
    const top = await this.#manifest(digest)
    if (!top || !isIndex(top)) return null
    return top.manifests.flatMap(({ platform }) => (platform && platform.os !== 'unknown' ? platform : []))
  }

  /**
   * Whether a registry is known to have every layer, in any compression, in the repository of this name. An image that
   * was made here must have been pushed itself, since another with the same layers can have another configuration.
   */
  isPublished(record: ImageRecord, reference: string): boolean {
    if (/^(sha256:)?[0-9a-f]{64}$/.test(reference)) return false
    const repository = repositoryOf(withDefaultTag(parseReference(reference)))
    const { layers, sources, references } = this.store.db
    const isInRepository = ({ name, image, parts }: ReferenceRecord): boolean =>
      name.startsWith(`${repository}@`) && (image === record.id || Boolean(parts?.includes(record.id)))
    if (record.isMadeHere && ![...references.values()].some(isInRepository)) return false
    return record.blobs.every((b, i) =>
      [b.digest, ...aliasesOf(this.store, layers.get(record.layers[i]!)?.diffId)].some((digest) =>
        sources.get(digest)?.repositories.includes(repository),
      ),
    )
  }

  /** Records that a loaded image came from the registry in its name, so that a newer one there takes precedence. */
  async markPublished(reference: string): Promise<void> {
    const { store } = this
    await store.exclusive(() => {
      const blobs = store.mustFind(reference).record.blobs.map((b) => b.digest)
      return store.db.commit(store.sourceChanges(repositoryOf(parseReference(reference)), blobs))
    })
  }

  /** Whether a blob belongs to the image with this manifest or index, for the platform of this host. */
  async isPartOf(image: Digest, blob: Digest): Promise<boolean> {
    if (image === blob) return true
    const top = await this.#manifest(image)
    if (!top) return false
    if (!isIndex(top)) return [top.config, ...top.layers].some((d) => d.digest === blob)
    for (const { digest } of top.manifests) {
      if (digest === blob) return true
      const own = await this.#manifest(digest)
      if (own && !isIndex(own) && [own.config, ...own.layers].some((d) => d.digest === blob)) return true
    }
    return false
  }

  async #manifest(digest: Digest): Promise<ReturnType<typeof parseManifest> | null> {
    if (!(await this.store.blobs.has(digest))) return null
    return parseManifest(await this.store.blobs.read(digest), '')
  }

  /** Waits until a manifest is on this host. Returns false once it is no longer expected. */
  async hasDocument(digest: Digest, isExpected: () => boolean, signal: AbortSignal): Promise<boolean> {
    while (!(await this.store.blobs.has(digest))) {
      if (!isExpected()) return false
      await this.store.modules.clock.sleep(BLOB_POLL_INTERVAL_MS, signal)
    }
    return true
  }

  /**
   * Reads a manifest or configuration.
   *
   * @throws notFound if it is not on this host
   */
  document(digest: Digest): Promise<Uint8Array> {
    return this.store.blobs.read(digest)
  }

  /**
   * Reads the bytes from `from` up to but not including `to`, and waits for those that are still arriving. `isExpected`
   * tells whether to wait for a blob that has not begun to arrive. If the transfer to this host fails, so does this
   * one.
   *
   * @throws notFound `blobMissing`
   */
  async *read(
    digest: Digest,
    range: { readonly from: number; readonly to: number },
    isExpected: () => boolean,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { path, file, isWhole } = await this.#open(digest, isExpected, signal)
    const growth = new FileGrowthWatcher(path, this.store.modules.clock)
    let isLast = isWhole
    try {
      for (let at = range.from; at < range.to;) {
        signal.throwIfAborted()
        growth.reset()
        const buffer = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, range.to - at))
        const { bytesRead } = await file.read(buffer, 0, buffer.length, at)
        at += bytesRead
        if (bytesRead > 0) yield buffer.subarray(0, bytesRead)
        else if (isLast) throw internal('blobShort', `the blob ${digest} ends at byte ${at}`)
        // Reads once more, since bytes may have been written after the last read.
        else if (!this.store.transfers.isHeld(digest) || (await file.stat()).nlink === 0) isLast = true
        else await growth.wait(signal)
      }
    } finally {
      growth.close()
      await file.close()
    }
  }

  async #open(digest: Digest, isExpected: () => boolean, signal: AbortSignal): Promise<OpenBlob> {
    const { blobs, transfers } = this.store
    for (;;) {
      signal.throwIfAborted()
      const whole = await openIfExists(blobs.path(digest), true)
      if (whole) return whole
      if (!transfers.isHeld(digest)) this.#packBuiltLayer(digest)
      const part = transfers.isHeld(digest) ? await openIfExists(blobs.partialPath(digest), false) : null
      if (part) return part
      if (!transfers.isHeld(digest) && !isExpected())
        throw notFound('blobMissing', `the blob ${digest} is not here`, { digest })
      await this.store.modules.clock.sleep(BLOB_POLL_INTERVAL_MS, signal)
    }
  }

  /**
   * Packs a layer that was built here and has no blob yet. The plain tar is written to the path of a download, so that
   * it can be read while it grows.
   */
  #packBuiltLayer(digest: Digest): void {
    const { db, blobs, layers, tool, transfers } = this.store
    const chainId = [...db.images.values()].flatMap((i) => {
      const at = i.blobs.findIndex((b) => b.digest === digest)
      return at >= 0 && db.layers.get(i.layers[at]!)?.diffId === digest ? [i.layers[at]!] : []
    })[0]
    if (!chainId) return
    const pack = async (): Promise<void> => {
      if (await blobs.has(digest)) return
      const path = blobs.partialPath(digest)
      try {
        const args = ['--root', layers.diffPath(chainId), '--overlay', '--still', '--blob', path]
        const { diffId } = await tool.run('pack', args)
        if (diffId !== digest)
          throw internal('layerChanged', `the files of layer ${digest} have changed on the disk: build its image again`)
        // The image's record already names the blob. It must be on the disk before the file gets that name.
        await layers.sync()
        await blobs.adopt(path, digest)
      } catch (e) {
        await rm(path, { force: true })
        throw e
      }
    }
    transfers
      .run(digest, pack)
      .catch((e: Error) => this.store.modules.logger.error('failed to pack layer for peers', { error: e.message }))
  }
}

interface OpenBlob {
  readonly path: string
  readonly file: FileHandle
  readonly isWhole: boolean
}

async function openIfExists(path: string, isWhole: boolean): Promise<OpenBlob | null> {
  try {
    return { path, file: await open(path, 'r'), isWhole }
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw e
  }
}

/** Notices when a file grows. The file is only watched once somebody has to wait. */
class FileGrowthWatcher {
  #watcher: FSWatcher | null = null
  #hasGrown = false
  #woken = new AbortController()

  constructor(
    private readonly path: string,
    private readonly clock: Clock,
  ) {}

  reset(): void {
    this.#hasGrown = false
  }

  async wait(signal: AbortSignal): Promise<void> {
    if (!this.#watcher) {
      try {
        this.#watcher = watch(this.path, () => {
          this.#hasGrown = true
          this.#woken.abort()
        }).on('error', () => {})
      } catch {
        // The file was renamed because it is complete. The next read finds the rest.
      }
      return
    }
    if (this.#hasGrown) return
    this.#woken = new AbortController()
    await this.clock.sleep(GROWTH_POLL_INTERVAL_MS, AbortSignal.any([signal, this.#woken.signal])).catch(() => {})
  }

  close(): void {
    this.#watcher?.close()
  }
}
