import { internal, notFound } from '../../common/index.js'
import { digestOf } from '../content/blob-store.js'
import type { Change } from '../content/database.js'
import type { Descriptor, Digest, Image, ImageConfig } from '../contract.js'
import { MEDIA } from '../registry/media-types.js'
import { familiarString } from '../registry/reference.js'
import { chainIds } from '../snapshot/layer-store.js'
import type { LayerResult } from '../snapshot/layer-tool.js'
import { encodeJson } from './config.js'
import { createManifest, layerDescriptor, packInto, targetReference } from './create.js'
import { aliasesOf, findAliasBlob } from './layer-aliases.js'
import { type ImageStore, type Lease, noSuchImage } from './store.js'

/** A layer of an image, or one that only the build cache has. */
export type TreeLayer = { readonly chainId: Digest; readonly blob: Descriptor } | { readonly cached: string }

/**
 * The layers of an image, lowest first. The lease protects them and everything else that a new image on top of them
 * needs.
 *
 * @throws notFound `noSuchImage`
 */
export async function leaseLayers(store: ImageStore, lease: Lease, image: Digest): Promise<readonly TreeLayer[]> {
  const record = store.db.images.get(image)
  if (!record) throw noSuchImage(image)
  await lease.pin(image, ...record.layers, ...record.blobs.map((b) => b.digest))
  if (!store.db.images.has(image)) throw noSuchImage(image)
  return record.layers.map((chainId, i) => ({ chainId, blob: record.blobs[i]! }))
}

/** The directories of a tree, top layer first. */
export const treePaths = (store: ImageStore, layers: readonly TreeLayer[]): string[] =>
  layers.length === 0
    ? store.layers.lower([])
    : layers.map((l) => ('cached' in l ? store.cached.path(l.cached) : store.layers.diffPath(l.chainId))).reverse()

/**
 * The diff ids of the layers, which an image's configuration lists, lowest first.
 *
 * @throws notFound `layerGone` if one was removed meanwhile
 */
export const diffIdsOf = async (store: ImageStore, layers: readonly TreeLayer[]): Promise<readonly Digest[]> =>
  Promise.all(
    layers.map(async (l) => {
      if ('cached' in l) return (await store.cached.pack(l.cached)).diffId
      return store.db.layers.get(l.chainId)?.diffId ?? Promise.reject(layerGone(l.chainId))
    }),
  )

const layerGone = (chainId: Digest): Error =>
  notFound('layerGone', `the layer ${chainId} was removed meanwhile: build again`)

interface LayerDescription {
  readonly diffId: Digest
  readonly blob: Descriptor
}

/**
 * Creates an image from layers on this host, including cached ones, whose files stay where they are. The layers are
 * only packed when somebody pushes them (`packOnDemand`). Until then the manifest names their plain tars, for which no
 * file exists.
 */
export async function installBuilt(
  store: ImageStore,
  o: {
    readonly layers: readonly TreeLayer[]
    readonly config: (diffIds: readonly Digest[]) => ImageConfig
    readonly names: readonly string[]
    /** Called with the image's id when all layers are known, before anything is written. */
    readonly onDescribed?: (id: Digest) => void
  },
): Promise<Image> {
  const names = o.names.map(targetReference)
  return store.leased(async (lease) => {
    const described = await Promise.all(o.layers.map((l) => describe(store, lease, l)))
    const diffIds = described.map((d) => d.diffId)
    const chain = chainIds(diffIds)
    const config = o.config(diffIds)
    const raw = encodeJson(config)
    const id = digestOf(raw)
    o.onDescribed?.(id)
    const blobs = described.map((d) => d.blob)
    const manifest = createManifest({ mediaType: MEDIA.dockerConfig, digest: id, size: raw.length }, blobs)
    await lease.pin(id, manifest.descriptor.digest, ...chain, ...blobs.map((b) => b.digest))
    const changes: Change[] = []
    let flushed = (): readonly Change[] => []
    const known = store.db.images.get(id)
    if (!known) {
      for (const [i, layer] of o.layers.entries()) {
        const chainId = chain[i]!
        if (store.db.layers.has(chainId)) continue
        if (!('cached' in layer)) throw layerGone(chainId)
        await store.layers.refer(chainId, store.cached.path(layer.cached))
        const { sizeBytes } = await store.cached.pack(layer.cached)
        const record = { chainId, diffId: diffIds[i]!, parent: chain[i - 1] ?? null, sizeBytes, cached: layer.cached }
        changes.push({ put: 'layer', record })
      }
      await store.blobs.put(raw, id, true)
      await store.blobs.put(manifest.data, manifest.descriptor.digest, true)
      flushed = await store.cached.flush()
    }
    await store.exclusive(async () => {
      const image = store.db.images.get(id)
      const isNamed = names.map((n) => store.findReference(n)).every((r) => r?.image === id && !r.parts)
      // Only the time changes: another node may have built under these names since.
      if (image && isNamed) {
        if (names.length > 0)
          await store.db.commit(names.map((n) => store.tagImage(n, id, store.findReference(n)!.manifest)))
        return
      }
      const record = image ?? {
        id,
        manifest: manifest.descriptor,
        layers: chain,
        blobs,
        parent: null,
        isMadeHere: true,
      }
      await store.db.commit([
        ...changes,
        ...flushed(),
        { put: 'image', record: { ...record, lastTaggedMs: names.length > 0 ? store.modules.clock.now() : 0 } },
        ...names.map((n) => store.tagImage(n, id, null)),
      ])
    })
    for (const n of names) await store.emit('tag', id, familiarString(n))
    return store.image(id)
  })
}

async function describe(store: ImageStore, lease: Lease, layer: TreeLayer): Promise<LayerDescription> {
  if (!('cached' in layer)) {
    const record = store.db.layers.get(layer.chainId)
    if (!record) throw layerGone(layer.chainId)
    return { diffId: record.diffId, blob: layer.blob }
  }
  const { diffId, tarBytes, hasHoles } = await store.cached.pack(layer.cached)
  // The next run may report other holes for the same files, so the tar is kept as a file.
  if (hasHoles) return { diffId, blob: await packBlob(store, lease, store.cached.path(layer.cached), diffId) }
  return { diffId, blob: { mediaType: MEDIA.ociLayer, digest: diffId, size: tarBytes } }
}

/**
 * Packs a layer without a blob, or finds the result of an earlier push. It is recorded as an alias of the uncompressed
 * tar that the image references. The lease protects it.
 */
export async function packOnDemand(store: ImageStore, lease: Lease, chainId: Digest): Promise<Descriptor> {
  const record = store.db.layers.get(chainId)
  if (!record) throw layerGone(chainId)
  const { diffId } = record
  return store.transfers.run(diffId, async () => {
    const known = aliasesOf(store, diffId)
    const earlier = await findAliasBlob(store, lease, diffId)
    if (earlier) return { mediaType: MEDIA.dockerLayer, ...earlier }
    const blob = await packBlob(store, lease, store.layers.diffPath(chainId), diffId)
    await store.layers.sync()
    const digests = [...new Set([blob.digest, ...known])]
    await store.exclusive(() => store.db.commit([{ put: 'twin', record: { diffId, digests } }]))
    return blob
  })
}

/**
 * Streams the tar of a layer without a blob.
 *
 * @throws internal `layerChanged` after the last chunk, if the files have changed on the disk
 */
export async function* layerTar(store: ImageStore, chainId: Digest, diffId: Digest): AsyncGenerator<Uint8Array> {
  const packer = store.tool.start('pack', ['--root', store.layers.diffPath(chainId), '--overlay', '--still'])
  packer.stdin.end()
  try {
    for await (const chunk of packer.stdout) yield chunk as Uint8Array
    if ((await packer.done).diffId !== diffId) throw layerChanged(diffId)
  } finally {
    await packer.kill()
  }
}

const layerChanged = (diffId: Digest): Error =>
  internal('layerChanged', `the files of layer ${diffId} have changed on the disk: build or pull its image again`)

/** Packs the layer in this directory as a gzipped blob. The lease protects it, but it is not flushed to the disk. */
async function packBlob(store: ImageStore, lease: Lease, directory: string, diffId: Digest): Promise<Descriptor> {
  const packed = await packInto(store, lease, async (path) =>
    unchanged(await store.tool.packLayer(directory, path), diffId),
  )
  return layerDescriptor({ ...packed, compression: 'gzip' })
}

/**
 * Returns the result of packing a layer again.
 *
 * @throws notFound `layerChanged` if the files have changed on the disk
 */
export function unchanged(packed: LayerResult, diffId: Digest): LayerResult {
  if (packed.diffId === diffId) return packed
  throw notFound('layerChanged', `the files of layer ${diffId} have changed on the disk: build or pull its image again`)
}
