import { rm } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { invalid, rfc3339 } from '../../common/index.js'
import { digestOf } from '../content/blob-store.js'
import type { Change } from '../content/database.js'
import type { Descriptor, Digest, Image, ImageConfig, ImagePlatform, ImageService } from '../contract.js'
import { hostPlatform, type Manifest, MEDIA } from '../registry/media-types.js'
import { familiarString, parseReference, type Reference, withDefaultTag } from '../registry/reference.js'
import type { TakeOptions, UnpackedLayer } from '../snapshot/layer-store.js'
import type { LayerResult } from '../snapshot/layer-tool.js'
import { unpackBlob } from '../snapshot/unpack-blob.js'
import { encodeJson } from './config.js'
import { applyChanges } from './config-changes.js'
import { type InstallOptions, installImage } from './install.js'
import { type ImageStore, type Lease, noSuchImage } from './store.js'

/**
 * Reads a new name for an image. It cannot contain a digest.
 *
 * @throws invalid `badReference`
 */
export function targetReference(name: string): Reference {
  const ref = withDefaultTag(parseReference(name))
  if (ref.digest) throw invalid('badReference', 'refusing to create a tag with a digest reference', { reference: name })
  return ref
}

/** The descriptor for a layer that was packed here. */
export const layerDescriptor = (r: LayerResult): Descriptor => ({
  mediaType: r.compression === 'zstd' ? `${MEDIA.ociLayer}+zstd` : MEDIA.dockerLayer,
  digest: r.compressedDigest,
  size: r.compressedBytes,
})

/**
 * The manifest for an image that was created here. It is Docker's, unless the compression of a layer only exists in
 * OCI's.
 */
export function createManifest(
  config: Descriptor,
  layers: readonly Descriptor[],
): { data: Buffer; descriptor: Descriptor } {
  const oci = layers.some((l) => l.mediaType.startsWith('application/vnd.oci.'))
  const mediaType = oci ? MEDIA.ociManifest : MEDIA.dockerManifest
  const manifest: Manifest = {
    schemaVersion: 2,
    mediaType,
    config: { ...config, mediaType: oci ? MEDIA.ociConfig : MEDIA.dockerConfig },
    layers: oci
      ? layers.map((l) => (l.mediaType === MEDIA.dockerLayer ? { ...l, mediaType: `${MEDIA.ociLayer}+gzip` } : l))
      : layers,
  }
  const data = encodeJson(manifest)
  return { data, descriptor: { mediaType, digest: digestOf(data), size: data.length } }
}

/** The same, written to the store and protected by the lease. */
export async function writeManifest(
  store: ImageStore,
  lease: Lease,
  config: Descriptor,
  layers: readonly Descriptor[],
): Promise<Descriptor> {
  const { data, descriptor } = createManifest(config, layers)
  await lease.pin(descriptor.digest)
  await store.blobs.put(data, descriptor.digest)
  return descriptor
}

/** A layer that was added to the store, unpacked and as a blob. */
export interface NewLayer {
  readonly unpacked: UnpackedLayer
  readonly blob: Descriptor
}

/**
 * Adds a tar to the store, in its own compression if registries accept that, and gzipped otherwise. When this resolves,
 * the blob is in its place and the lease protects it.
 */
export async function ingestLayer(
  store: ImageStore,
  lease: Lease,
  tar: AsyncIterable<Uint8Array>,
  o: Pick<TakeOptions, 'sizeBytes' | 'batch'> = { sizeBytes: Number.POSITIVE_INFINITY },
): Promise<NewLayer> {
  const path = store.blobs.temporaryPath()
  let unpacked: UnpackedLayer | null = null
  try {
    unpacked = await store.layers.take(tar, { ...o, blob: path, recompress: true })
    const { result } = unpacked
    await lease.pin(result.compressedDigest)
    await store.blobs.adopt(path, result.compressedDigest)
    return { unpacked, blob: layerDescriptor(result) }
  } catch (e) {
    if (unpacked) await store.layers.discard(unpacked.directory)
    await rm(path, { force: true })
    throw e
  }
}

/** Writes configuration and manifest, and installs the image with its names. */
export async function installCreated(
  store: ImageStore,
  lease: Lease,
  o: {
    readonly config: ImageConfig
    readonly rawConfig?: Uint8Array
    readonly blobs: readonly Descriptor[]
    readonly unpack: InstallOptions['unpack']
    readonly names: readonly Reference[]
    readonly parent?: Digest | null
    readonly isTagged?: boolean
    readonly isMadeHere?: boolean
    readonly areBlobsSynced?: boolean
  },
): Promise<Digest> {
  const raw = o.rawConfig ?? encodeJson(o.config)
  const id = digestOf(raw)
  await lease.pin(id)
  await store.blobs.put(raw, id)
  const config = { mediaType: MEDIA.dockerConfig, digest: id, size: raw.length }
  const descriptor = await writeManifest(store, lease, config, o.blobs)
  await installImage(store, lease, {
    id,
    config: o.config,
    manifest: descriptor,
    blobs: o.blobs,
    unpack: o.unpack,
    parent: o.parent ?? null,
    isTagged: o.isTagged ?? false,
    ...(o.isMadeHere && { isMadeHere: true }),
    areBlobsSynced: o.areBlobsSynced ?? false,
    changes: () =>
      o.names.map((n): Change => (o.isTagged ? store.tagImage(n, id, null) : store.nameImage(n, id, null))),
  })
  return id
}

/** The options of `docker import`. */
export interface ImportOptions {
  readonly reference?: string
  readonly message?: string
  readonly changes?: readonly string[]
  readonly platform?: ImagePlatform
}

/** Creates an image with one layer from a tar. */
export async function importImage(store: ImageStore, tar: Readable, o: ImportOptions): Promise<Image> {
  // Mistakes in the options must be reported before the stream is read.
  const names = o.reference ? [targetReference(o.reference)] : []
  const config = applyChanges({}, o.changes ?? [])
  return store.leased(async (lease) => {
    const layer = await ingestLayer(store, lease, tar)
    const created = rfc3339(store.modules.clock.now())
    const platform = o.platform ?? hostPlatform()
    let taken = false
    try {
      const id = await installCreated(store, lease, {
        config: {
          architecture: platform.architecture,
          ...(platform.variant ? { variant: platform.variant } : {}),
          os: platform.os,
          created,
          config,
          rootfs: { type: 'layers', diff_ids: [layer.unpacked.result.diffId] },
          history: [{ created, comment: o.message || 'Imported from -' }],
        },
        blobs: [layer.blob],
        unpack: async () => {
          taken = true
          return layer.unpacked
        },
        names,
        isTagged: names.length > 0,
      })
      for (const n of names) await store.emit('tag', id, familiarString(n))
      await store.emit('import', id, id)
      return await store.image(id)
    } finally {
      if (!taken) await store.layers.discard(layer.unpacked.directory)
    }
  })
}

/** How a new image is composed. */
export interface DeriveOptions {
  /** The image whose layers come first; null for none. */
  readonly base: Digest | null
  /** How many of the base image's layers to use, counted from the bottom. Absent: all. */
  readonly layers?: number
  /**
   * The directory of a writable layer, which is added on top unless it is empty. If it is in use, the caller must have
   * stopped its writers, or accept files that were read in the middle of a change.
   */
  readonly upper: string | null
  readonly parent: Digest | null
  /** Creates the configuration. `diffId` belongs to the new layer; it is null if there is none. */
  readonly config: (base: ImageConfig | null, diffId: Digest | null) => ImageConfig
  readonly names?: readonly Reference[]
  /** Whether the image is part of one that came from elsewhere. Builds then do not use it as a cache by themselves. */
  readonly isForeign?: boolean
}

/** Creates an image from layers on this host. */
export async function deriveImage(store: ImageStore, o: DeriveOptions): Promise<Image> {
  const names = o.names ?? []
  const base = o.base === null ? null : store.db.images.get(o.base)
  if (base === undefined) throw noSuchImage(o.base!)
  const baseConfig = base ? (await store.config(base.id)).config : null
  return store.leased(async (lease) => {
    const below = base?.blobs.slice(0, o.layers) ?? []
    if (base) {
      await lease.pin(base.id, ...base.layers, ...base.blobs.map((b) => b.digest))
      if (!store.db.images.has(base.id)) throw noSuchImage(base.id)
    }
    const top = o.upper === null ? null : await packUpper(store, lease, o.upper)
    const blobs = top ? [...below, top.blob] : below
    const id = await installCreated(store, lease, {
      config: o.config(baseConfig, top?.diffId ?? null),
      blobs,
      unpack: (i, batch) => unpackBlob(store, blobs[i]!, { batch }),
      names,
      isTagged: names.length > 0,
      parent: o.parent,
      isMadeHere: !o.isForeign,
      areBlobsSynced: top === null,
    })
    for (const n of names) await store.emit('tag', id, familiarString(n))
    return store.image(id)
  })
}

/** Packs a writable layer as a blob, which the lease protects; null if it is empty. */
async function packUpper(
  store: ImageStore,
  lease: Lease,
  upper: string,
): Promise<{ readonly blob: Descriptor; readonly diffId: Digest } | null> {
  const packed = await packInto(store, lease, async (path) => {
    const result = await store.tool.packLayer(upper, path)
    return result.entries === 0 ? null : result
  })
  return packed && { blob: layerDescriptor({ ...packed, compression: 'gzip' }), diffId: packed.diffId }
}

/**
 * Lets `pack` write a blob, and takes it into the store. The lease protects it. If `pack` returns null the file is
 * removed.
 */
export async function packInto<R extends LayerResult | null>(
  store: ImageStore,
  lease: Lease,
  pack: (path: string) => Promise<R>,
): Promise<R> {
  const path = store.blobs.temporaryPath()
  try {
    const packed = await pack(path)
    if (packed === null) await rm(path)
    else {
      await lease.pin(packed.compressedDigest)
      await store.blobs.adopt(path, packed.compressedDigest)
    }
    return packed
  } catch (e) {
    await rm(path, { force: true })
    throw e
  }
}

/** The options of `docker commit`. */
export type CommitOptions = Parameters<ImageService['commit']>[0]

/** Creates an image from a container's image and its writable layer. */
export async function commitImage(store: ImageStore, o: CommitOptions): Promise<Image> {
  const created = rfc3339(store.modules.clock.now())
  const author = o.author ? { author: o.author } : {}
  return deriveImage(store, {
    names: o.reference ? [targetReference(o.reference)] : [],
    base: o.image,
    parent: o.image,
    upper: store.upperOf(o.container),
    config: (base, diffId) => ({
      ...base!,
      created,
      ...author,
      ...(o.config ? { config: o.config } : {}),
      container: o.container,
      container_config: o.containerConfig ?? {},
      rootfs: { type: 'layers', diff_ids: [...base!.rootfs.diff_ids, ...(diffId ? [diffId] : [])] },
      history: [
        ...(base!.history ?? []),
        {
          created,
          created_by: o.command,
          ...author,
          ...(o.comment ? { comment: o.comment } : {}),
          ...(diffId ? {} : { empty_layer: true }),
        },
      ],
    }),
  })
}
