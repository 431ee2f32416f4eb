// The graph of blobs below a root manifest or index: a multi-platform image, one with attestations, or a build cache.
import { link, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { digestOf } from '../content/blob-store.js'
import type { Descriptor, Digest, Image } from '../contract.js'
import { isIndex, isIndexType, type Manifest, MEDIA, parseManifest } from '../registry/media-types.js'
import { familiarString } from '../registry/reference.js'
import type { LayerResult } from '../snapshot/layer-tool.js'
import { diffIdsOf, type TreeLayer, unchanged } from './build-output.js'
import { packInto, targetReference } from './create.js'
import { findAliasBlob } from './layer-aliases.js'
import type { ImageStore, Lease } from './store.js'

/** How a layer is packed. */
export type Compression = 'gzip' | 'zstd' | 'uncompressed'

const TYPES: Readonly<Record<Compression, string>> = {
  gzip: `${MEDIA.ociLayer}+gzip`,
  zstd: `${MEDIA.ociLayer}+zstd`,
  uncompressed: MEDIA.ociLayer,
}

/** The compression of a layer, from Docker's or OCI's media type. */
export const compressionOf = ({ mediaType }: Pick<Descriptor, 'mediaType'>): Compression =>
  /[+.]zstd$/.test(mediaType) ? 'zstd' : /[+.]gzip$/.test(mediaType) ? 'gzip' : 'uncompressed'

/** Whether a descriptor references other blobs. */
export const isManifestOrIndex = ({ mediaType }: Pick<Descriptor, 'mediaType'>): boolean =>
  isIndexType(mediaType) || mediaType === MEDIA.ociManifest || mediaType === MEDIA.dockerManifest

/**
 * Gets the blob of a layer, which the lease protects. A blob that exists is used unless `isForced` demands another
 * compression. A layer that was created here is packed now.
 */
export async function packedLayer(
  store: ImageStore,
  lease: Lease,
  layer: TreeLayer,
  o: { readonly compression: Compression; readonly isForced: boolean },
): Promise<{ readonly diffId: Digest; readonly blob: Descriptor }> {
  const [diffId] = (await diffIdsOf(store, [layer])) as [Digest]
  const isWanted = (d: Descriptor): boolean => !o.isForced || compressionOf(d) === o.compression
  if ('chainId' in layer && isWanted(layer.blob)) {
    await lease.pin(layer.blob.digest)
    if (await store.blobs.has(layer.blob.digest)) return { diffId, blob: layer.blob }
  }
  const directory = 'cached' in layer ? store.cached.path(layer.cached) : store.layers.diffPath(layer.chainId)
  const { compression } = o
  const blob = await store.transfers.run(`${diffId} ${compression}`, async () => {
    const earlier = compression === 'gzip' ? await findAliasBlob(store, lease, diffId) : null
    if (earlier) return { mediaType: TYPES.gzip, ...earlier }
    const cacheDir = 'cached' in layer ? store.cached.beside(layer.cached, '') : null
    const before = cacheDir && (await findCachedBlob(store, lease, cacheDir, compression))
    if (before) return before
    const packed = await pack(store, lease, { directory, diffId, compression })
    // The next build may use the same layer, so the blob is also kept beside it.
    if (cacheDir && compression !== 'uncompressed')
      await link(store.blobs.path(packed.digest), join(cacheDir, nameOf(compression, packed.digest))).catch(
        ignoreExists,
      )
    return packed
  })
  return { diffId, blob }
}

const nameOf = (compression: Compression, digest: Digest): string => `${compression}-${digest.slice('sha256:'.length)}`

function ignoreExists(caught: NodeJS.ErrnoException): void {
  if (caught.code !== 'EEXIST') throw caught
}

/** Finds a blob cached beside its layer, and links it into the store. */
async function findCachedBlob(
  store: ImageStore,
  lease: Lease,
  dir: string,
  compression: Compression,
): Promise<Descriptor | null> {
  const name = (await readdir(dir)).find((n) => n.startsWith(`${compression}-`))
  if (!name) return null
  const digest: Digest = `sha256:${name.slice(compression.length + 1)}`
  await lease.pin(digest)
  await link(join(dir, name), store.blobs.path(digest)).catch(ignoreExists)
  return { mediaType: TYPES[compression], digest, size: (await stat(join(dir, name))).size }
}

async function pack(
  store: ImageStore,
  lease: Lease,
  o: { readonly directory: string; readonly diffId: Digest; readonly compression: Compression },
): Promise<Descriptor> {
  const packing = o.compression === 'uncompressed' ? [] : [`--${o.compression}`]
  const packed = await packInto(store, lease, async (path) => {
    const args = ['--root', o.directory, '--overlay', '--still', ...packing, '--blob', path]
    return unchanged((await store.tool.run('pack', args)) as unknown as LayerResult, o.diffId)
  })
  return { mediaType: TYPES[o.compression], digest: packed.compressedDigest, size: packed.compressedBytes }
}

/** Writes a small document to the store. The lease protects it. */
export async function writeSmallBlob(
  store: ImageStore,
  lease: Lease,
  data: Uint8Array,
  mediaType: string,
): Promise<Descriptor> {
  const digest = digestOf(data)
  await lease.pin(digest)
  await store.blobs.put(data, digest, true)
  return { mediaType, digest, size: data.length }
}

/** All descriptors reachable from `top`, each once, in post-order: `top` is the last. */
export async function walkManifest(store: Pick<ImageStore, 'blobs'>, top: Descriptor): Promise<readonly Descriptor[]> {
  const found = new Map<Digest, Descriptor>()
  const visit = async (d: Descriptor): Promise<void> => {
    if (found.has(d.digest)) return
    if (isManifestOrIndex(d)) {
      const doc = parseManifest(await store.blobs.read(d.digest), d.mediaType)
      for (const next of isIndex(doc) ? doc.manifests : [doc.config, ...doc.layers]) await visit(next)
    }
    found.set(d.digest, d)
  }
  await visit(top)
  return [...found.values()]
}

/** Tags an image. The names refer to `top` and everything that it references. */
export async function tagIndex(
  store: ImageStore,
  o: { readonly image: Digest; readonly names: readonly string[]; readonly top: Descriptor },
): Promise<Image> {
  const names = o.names.map(targetReference)
  const parts = (await walkManifest(store, o.top)).map((d) => d.digest)
  await store.layers.sync()
  await store.exclusive(async () => {
    const { record } = store.mustFind(o.image)
    await store.db.commit([
      { put: 'image', record: { ...record, lastTaggedMs: store.modules.clock.now() } },
      ...names.map((n) => store.tagImage(n, record.id, o.top, parts)),
    ])
  })
  for (const n of names) await store.emit('tag', o.image, familiarString(n))
  return store.image(o.image)
}

/** The manifest of a certain image among the parts of `top`; null if there is none. */
export async function ownManifest(
  store: Pick<ImageStore, 'blobs'>,
  top: Descriptor,
  image: Digest,
): Promise<{ readonly descriptor: Descriptor; readonly manifest: Manifest } | null> {
  for (const descriptor of (await walkManifest(store, top)).filter(isManifestOrIndex)) {
    const manifest = parseManifest(await store.blobs.read(descriptor.digest), descriptor.mediaType)
    if (!isIndex(manifest) && manifest.config.digest === image) return { descriptor, manifest }
  }
  return null
}
