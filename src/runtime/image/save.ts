import { Readable } from 'node:stream'
import { invalid, tarHeader, tarPadding } from '../../common/index.js'
import type { ImageRecord, ReferenceRecord } from '../content/database.js'
import type { Descriptor, Digest, ImageConfig, ImagePlatform } from '../contract.js'
import { isIndex, isIndexType, type Manifest, MEDIA, parseManifest } from '../registry/media-types.js'
import { familiarString, parseReference, type Reference, repositoryOf } from '../registry/reference.js'
import { chainIds } from '../snapshot/layer-store.js'
import { blobsOfDigest, DIGESTS_FILE, digestsOf, type SavedDigest } from './archive-digests.js'
import { layerTar } from './build-output.js'
import { encodeJson } from './config.js'
import { ownManifest, walkManifest } from './manifest-graph.js'
import { findPlatformImage, imageFor } from './multi-platform.js'
import { type ImageStore, noSuchImage } from './store.js'

export { tarHeader } from '../../common/index.js'

/** The annotation in an index from which containerd and docker read an image's full name. */
export const NAME_ANNOTATION = 'io.containerd.image.name'
/** The annotation with the tag. */
export const TAG_ANNOTATION = 'org.opencontainers.image.ref.name'

interface Chosen {
  readonly record: ImageRecord
  readonly names: Reference[]
  /** The references by which it was requested. */
  readonly requested: Reference[]
  /** Whether only the chosen platform is saved, although the name stands for several. */
  readonly isAlone?: boolean
}

/** The record of a name that stands for several platforms, if one of the names does. */
function wholeOf(store: ImageStore, names: readonly Reference[]): ReferenceRecord | null {
  return names.map((n) => store.findReference(n)).find((r) => r?.parts) ?? null
}

/** Limits a choice to one platform. */
async function narrowed(store: ImageStore, c: Chosen, platform: ImagePlatform): Promise<Chosen> {
  const name = wholeOf(store, c.names)?.name ?? (c.names[0] ? familiarString(c.names[0]) : c.record.id)
  await imageFor(store, name, platform)
  const member = await findPlatformImage(store, name, platform)
  if (!member || member.manifest.config.digest === c.record.id) return { ...c, isAlone: true }
  const { manifest, top, config } = member
  const layers = chainIds(config.rootfs.diff_ids)
  const record = {
    ...c.record,
    id: manifest.config.digest,
    manifest: top,
    layers,
    blobs: manifest.layers,
    parent: null,
  }
  return { ...c, record, isAlone: true }
}

/**
 * Finds the images to save. A name is saved with the image, an id without names, and a repository without a tag with
 * all its tags, as docker does.
 */
function choose(store: ImageStore, references: readonly string[]): Chosen[] {
  const chosen = new Map<Digest, Chosen>()
  const add = (record: ImageRecord, name: Reference | null): void => {
    const c = chosen.getOrInsertComputed(record.id, () => ({ record, names: [], requested: [] }))
    if (name?.tag && !c.names.some((n) => familiarString(n) === familiarString(name))) c.names.push(name)
  }
  for (const text of references) {
    const found = store.find(text) ?? findByDigest(store, text)
    if (found?.reference) add(found.record, parseReference(found.reference.name))
    else if (found) add(found.record, null)
    const asked = /^(sha256:)?[0-9a-f]{64}$/.test(text) ? null : parseReference(text)
    if (found && asked) chosen.get(found.record.id)!.requested.push(asked)
    let any = found !== null
    if (asked && !asked.tag && !asked.digest && !(found && !found.reference))
      for (const r of store.db.references.values()) {
        const name = parseReference(r.name)
        const image = store.db.images.get(r.image)
        if (!name.tag || !image || repositoryOf(name) !== repositoryOf(asked)) continue
        add(image, name)
        any = true
      }
    if (!any) throw noSuchImage(text)
  }
  return [...chosen.values()]
}

/** A service can name an image by its digest after the image has lost its tag in that repository. */
function findByDigest(store: ImageStore, text: string): ReturnType<ImageStore['find']> {
  const digest = /@(sha256:[0-9a-f]{64})$/.exec(text)?.[1]
  const record = digest && store.findByManifest(digest)
  return record ? { record, reference: null } : null
}

/**
 * Saves images as one tar, which is both an OCI image layout and, by manifest.json and repositories, a docker archive.
 *
 * Manifests and blobs are copied byte for byte, so that loading gives the same digests. Times are zero or those of the
 * image, so that the same images give the same tar. Each configuration occurs twice, the second time where programs
 * look that only know docker's archives. The stream fails if a blob is damaged on the disk.
 */
export async function saveImages(
  store: ImageStore,
  references: readonly string[],
  platform?: ImagePlatform,
): Promise<Readable> {
  if (references.length === 0) throw invalid('noReferences', 'name at least one image to save')
  const all = choose(store, references)
  const chosen = platform ? await Promise.all(all.map((c) => narrowed(store, c, platform))) : all
  return Readable.from(write(store, chosen), { objectMode: false, highWaterMark: 1 << 20 })
}

async function* write(store: ImageStore, chosen: readonly Chosen[]): AsyncGenerator<Uint8Array> {
  const lease = store.lease()
  try {
    for (const { record } of chosen)
      await lease.pin(record.id, record.manifest.digest, ...record.blobs.map((b) => b.digest))
    yield tarHeader('blobs/', 0, true)
    yield tarHeader('blobs/sha256/', 0, true)
    const documents = new Documents(new Set(chosen.map((c) => c.record.id)))
    const written = new Set<Digest>()
    const has = (d: Descriptor): Promise<boolean> => lease.pin(d.digest).then(() => store.blobs.has(d.digest))
    for (const c of chosen) {
      const whole = c.isAlone ? null : wholeOf(store, c.names)
      await lease.pin(...(whole?.parts ?? []))
      const own = whole && (await ownManifest(store, whole.manifest!, c.record.id))
      const manifest =
        own?.manifest ?? parseManifest(await store.blobs.read(c.record.manifest.digest), c.record.manifest.mediaType)
      if (isIndex(manifest)) throw invalid('badManifest', `the image ${c.record.id} is recorded with an index`)
      const parts = own
        ? await walkManifest(store, whole.manifest!)
        : [c.record.manifest, manifest.config, ...manifest.layers]
      for (const d of parts) {
        if (written.has(d.digest)) continue
        written.add(d.digest)
        yield tarHeader(blobPath(d.digest), d.size, false)
        const layer = manifest.layers.indexOf(d)
        if (layer < 0 || (await store.blobs.has(d.digest))) yield* store.blobs.stream(d.digest)
        else yield* layerTar(store, c.record.layers[layer]!, d.digest)
        yield tarPadding(d.size)
      }
      for (const saved of digestsOf(store, c.record, c.requested)) {
        const blobs = await blobsOfDigest(store, saved, has)
        if (blobs.length > 0) documents.digests.push(saved)
        for (const d of blobs) {
          if (written.has(d.digest)) continue
          written.add(d.digest)
          yield tarHeader(blobPath(d.digest), d.size, false)
          yield* store.blobs.stream(d.digest)
          yield tarPadding(d.size)
        }
      }
      const { config, raw } = await store.config(c.record.id)
      documents.add(c, manifest, config, own ? whole.manifest! : c.record.manifest)
      yield tarHeader(configName(c.record.id), raw.length, false, createdSeconds(config))
      yield raw
      yield tarPadding(raw.length)
    }
    for (const [name, data] of documents.files()) {
      yield tarHeader(name, data.length, false)
      yield data
      yield tarPadding(data.length)
    }
    yield Buffer.alloc(1024)
    for (const { record } of chosen) await store.emit('save', record.id, record.id)
  } finally {
    store.release(lease)
  }
}

/** The tables of contents: OCI's, docker's, that of docker before 1.10, and the digest references. */
class Documents {
  readonly digests: SavedDigest[] = []
  readonly #index: Descriptor[] = []
  readonly #manifests: object[] = []
  readonly #repositories: Record<string, Record<string, string>> = {}

  constructor(private readonly saved: ReadonlySet<Digest>) {}

  add({ record, names }: Chosen, manifest: Manifest, config: ImageConfig, top: Descriptor): void {
    const { mediaType, digest, size } = top
    const { architecture, os, variant } = config
    const platform = isIndexType(mediaType) ? {} : { platform: { architecture, os, ...(variant && { variant }) } }
    const own = { mediaType, digest, size, ...platform }
    if (names.length === 0) this.#index.push(own)
    for (const n of names)
      this.#index.push({
        ...own,
        annotations: { [NAME_ANNOTATION]: `${repositoryOf(n)}:${n.tag}`, [TAG_ANNOTATION]: n.tag! },
      })
    this.#manifests.push({
      Config: configName(record.id),
      RepoTags: names.length > 0 ? names.map(familiarString) : null,
      Layers: manifest.layers.map((l) => blobPath(l.digest)),
      ...(record.parent && this.saved.has(record.parent) ? { Parent: record.parent } : {}),
    })
    for (const n of names) {
      const key = familiarString({ ...n, tag: null })
      this.#repositories[key] = { ...this.#repositories[key], [n.tag!]: record.layers.at(-1)?.slice(7) ?? '' }
    }
  }

  files(): [string, Buffer][] {
    return [
      ['index.json', encodeJson({ schemaVersion: 2, mediaType: MEDIA.ociIndex, manifests: this.#index })],
      ['manifest.json', encodeJson(this.#manifests)],
      ['oci-layout', encodeJson({ imageLayoutVersion: '1.0.0' })],
      ...(Object.keys(this.#repositories).length > 0
        ? ([['repositories', encodeJson(this.#repositories)]] as [string, Buffer][])
        : []),
      ...(this.digests.length > 0 ? ([[DIGESTS_FILE, encodeJson(this.digests)]] as [string, Buffer][]) : []),
    ]
  }
}

const configName = (id: Digest): string => `${id.slice(7)}.json`

function createdSeconds(config: ImageConfig): number {
  const ms = Date.parse(config.created ?? '')
  return ms > 0 ? Math.floor(ms / 1000) : 0
}

const blobPath = (digest: Digest): string => `blobs/sha256/${digest.slice(7)}`
