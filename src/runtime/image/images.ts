import type { Readable } from 'node:stream'
import { invalid } from '../../common/index.js'
import type { Digest, Image, ImageIdentity, ImagePlatform, ImageService } from '../contract.js'
import { type ImageOptions, type ResolvedImageOptions, type RuntimeModules, resolveImageOptions } from '../options.js'
import { familiarString } from '../registry/reference.js'
import { parseSearchTerm, searchRegistry } from '../registry/search.js'
import { isUnlisted } from './build-cache-images.js'
import { commitImage, deriveImage, importImage, targetReference } from './create.js'
import { openTransport } from './endpoints.js'
import { addLayerAliases, type KnownLayer } from './layer-aliases.js'
import { topLayerFiles } from './layer-files.js'
import { loadImages } from './load.js'
import { imageFor, unpackFor } from './multi-platform.js'
import { ImageShare } from './peer-distribution.js'
import { describeImage, pullFrom, pullImage, remoteDigest, resolveRemote } from './pull.js'
import { pushImage } from './push.js'
import { removeImage } from './remove.js'
import { saveImages } from './save.js'
import type { ImageSource } from './source.js'
import { type ImageEvent, ImageStore } from './store.js'

/** The image service, with the store that the snapshot service also uses. */
export interface LocalImageService extends ImageService {
  readonly store: ImageStore
  /** The images that other nodes of the cluster can get from this one. */
  readonly share: ImageShare
  /** Pulls an image from other nodes instead of a registry. */
  pullFrom(source: ImageSource, reference: string, options: Parameters<ImageService['pull']>[1]): Promise<Image>
  /** Changes settings. They apply to transfers that begin after this. */
  reconfigure(
    options: Pick<
      ResolvedImageOptions,
      'insecureRegistries' | 'mirrors' | 'downloadsMax' | 'uploadsMax' | 'attemptsMax' | 'buildCache'
    >,
  ): void
}

class LocalImages implements LocalImageService {
  readonly share: ImageShare

  constructor(readonly store: ImageStore) {
    this.share = new ImageShare(store)
  }

  pullFrom(source: ImageSource, reference: string, options: Parameters<ImageService['pull']>[1]): Promise<Image> {
    return pullFrom(this.store, source, reference, options)
  }

  reconfigure(options: Parameters<LocalImageService['reconfigure']>[0]): void {
    Object.assign(this.store.options, options)
    this.store.downloads.limit = options.downloadsMax
    this.store.uploads.limit = options.uploadsMax
  }

  start(): Promise<void> {
    return this.store.open()
  }

  stop(): Promise<void> {
    return this.store.close()
  }

  pull(reference: string, options: Parameters<ImageService['pull']>[1]): Promise<Image> {
    return pullImage(this.store, reference, options)
  }

  push(reference: string, options: Parameters<ImageService['push']>[1]): Promise<void> {
    return pushImage(this.store, reference, options)
  }

  resolveRemote(
    reference: string,
    options: Parameters<ImageService['resolveRemote']>[1],
  ): ReturnType<ImageService['resolveRemote']> {
    return resolveRemote(this.store, reference, options)
  }

  remoteDigest(reference: string, options: Parameters<ImageService['remoteDigest']>[1]): Promise<string> {
    return remoteDigest(this.store, reference, options)
  }

  describe(reference: string, options: Parameters<ImageService['describe']>[1]): ReturnType<ImageService['describe']> {
    return describeImage(this.store, reference, options)
  }

  import(tar: Readable, options: Parameters<ImageService['import']>[1]): Promise<Image> {
    return importImage(this.store, tar, options)
  }

  load(tar: Readable, options: Parameters<ImageService['load']>[1]): Promise<readonly string[]> {
    return loadImages(this.store, tar, options)
  }

  async topLayerFiles(reference: string): Promise<ReadonlyMap<string, string>> {
    return topLayerFiles(this.store, await this.get(reference))
  }

  save(references: readonly string[], platform?: ImagePlatform): Promise<Readable> {
    return saveImages(this.store, references, platform)
  }

  /** Lists all images, newest first as docker does. */
  async list(): Promise<readonly Image[]> {
    const images = await Promise.all(
      [...this.store.db.images.keys()]
        .filter((id) => !isUnlisted(this.store, id))
        .map((id) =>
          this.store.image(id).catch((e: unknown) => {
            // The image was removed while its configuration was read.
            if (!this.store.db.images.has(id)) return null
            throw e
          }),
        ),
    )
    return images.filter((i) => i !== null).sort((a, b) => b.createdMs - a.createdMs || (a.id < b.id ? -1 : 1))
  }

  async get(referenceOrId: string, platform?: ImagePlatform): Promise<Image> {
    if (platform) return imageFor(this.store, referenceOrId, platform)
    return this.store.image(this.store.mustFind(referenceOrId).record.id)
  }

  async unpacked(referenceOrId: string, platform: ImagePlatform): Promise<Image> {
    return this.store.image((await unpackFor(this.store, referenceOrId, platform)).id)
  }

  isCalled(id: Digest, reference: string): boolean {
    const found = reference === '' ? null : this.store.find(reference)
    // The parts include the configurations for all platforms, and the id of an image is the digest of its
    // configuration.
    return found?.record.id === id || found?.reference?.parts?.includes(id) === true
  }

  lineageOf(reference: string): readonly Digest[] {
    const ids: Digest[] = []
    let record = reference === '' ? undefined : this.store.find(reference)?.record
    while (record && !ids.includes(record.id)) {
      ids.push(record.id)
      record = record.parent ? this.store.db.images.get(record.parent) : undefined
    }
    return ids
  }

  async addLayerAliases(layers: readonly KnownLayer[]): Promise<void> {
    await addLayerAliases(this.store, layers)
  }

  async tag(source: string, target: string): Promise<void> {
    const ref = targetReference(target)
    if (ref.path === 'library/sha256')
      throw invalid('badReference', 'refusing to create an ambiguous tag using digest algorithm as name')
    await this.store.exclusive(async () => {
      const { record, reference } = this.store.mustFind(source)
      await this.store.db.commit([
        this.store.tagImage(ref, record.id, reference?.manifest ?? null, reference?.parts),
        { put: 'image', record: { ...record, lastTaggedMs: this.store.modules.clock.now() } },
      ])
      await this.store.emit('tag', record.id, familiarString(ref))
    })
  }

  remove(reference: string, options: Parameters<ImageService['remove']>[1]): ReturnType<ImageService['remove']> {
    return removeImage(this.store, reference, options)
  }

  commit(options: Parameters<ImageService['commit']>[0]): Promise<Image> {
    return commitImage(this.store, options)
  }

  derive(o: Parameters<ImageService['derive']>[0]): Promise<Image> {
    return deriveImage(this.store, {
      ...o,
      upper: o.snapshot === null ? null : this.store.upperOf(o.snapshot),
      config: (_base, diffId) => o.config(diffId),
    })
  }

  async childrenOf(id: Digest | null): Promise<readonly Image[]> {
    const records = [...this.store.db.images.values()].filter((i) => i.parent === id && i.isMadeHere)
    return Promise.all(records.map((r) => this.store.image(r.id)))
  }

  async setParent(id: Digest, parent: Digest): Promise<void> {
    await this.store.exclusive(async () => {
      const { record } = this.store.mustFind(id)
      this.store.mustFind(parent)
      await this.store.db.commit([{ put: 'image', record: { ...record, parent } }])
    })
  }

  async login(host: string, options: Parameters<ImageService['login']>[1]): Promise<string> {
    await using transport = openTransport(this.store, host === 'index.docker.io' ? 'docker.io' : host, options.auth)
    return await this.store.withStopSignal(options.signal, (signal) => transport.login(signal))
  }

  async search(term: string, options: Parameters<ImageService['search']>[1]): ReturnType<ImageService['search']> {
    const place = parseSearchTerm(term)
    if (place.term === '') throw invalid('noTerm', `search: "${term}" names no term; use [HOST[:PORT]/]TERM`)
    await using transport = openTransport(this.store, place.host, options.auth)
    return await searchRegistry(transport, { ...place, limit: options.limit })
  }

  onEvent(listener: (event: ImageEvent) => void): () => void {
    return this.store.events.on(listener)
  }

  async identify(reference: string, id?: Digest): Promise<ImageIdentity | null> {
    const named = await this.share.find(reference)
    if (!id || named?.id === id || named?.digest === id) return named
    return (await this.share.find(id)) ?? this.share.find(reference, id)
  }

  async usage(): ReturnType<ImageService['usage']> {
    const { db } = this.store
    let layersBytes = 0
    for (const l of db.layers.values()) layersBytes += l.sizeBytes
    const users = new Map<Digest, number>()
    for (const i of db.images.values()) for (const l of i.layers) users.set(l, (users.get(l) ?? 0) + 1)
    const sharedBytes = new Map<Digest, number>()
    for (const i of db.images.values())
      sharedBytes.set(
        i.id,
        i.layers.reduce((sum, l) => sum + (users.get(l)! > 1 ? (db.layers.get(l)?.sizeBytes ?? 0) : 0), 0),
      )
    return { layersBytes, sharedBytes }
  }
}

/** Creates the service. Wait for `start` before you call anything else. `stop` waits until all records are written. */
export function createImageService(options: ImageOptions, modules: RuntimeModules): LocalImageService {
  return new LocalImages(new ImageStore(resolveImageOptions(options), modules))
}
