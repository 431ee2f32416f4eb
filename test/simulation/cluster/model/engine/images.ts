// A host's images. The real store names, lists, tags, imports and removes them. Its database, blobs and layers are maps.
import { buffer } from 'node:stream/consumers'
import { digestOf, notFound } from '../../../../../src/common/index.js'
import { STACK_IMAGE_DOMAIN } from '../../../../../src/common/rules/stack-image.js'
import type { Change, ImageDatabase } from '../../../../../src/runtime/content/database.js'
import { parseConfig } from '../../../../../src/runtime/image/config.js'
import { importImage } from '../../../../../src/runtime/image/create.js'
import { openTransport } from '../../../../../src/runtime/image/endpoints.js'
import { installImage } from '../../../../../src/runtime/image/install.js'
import { chooseManifest } from '../../../../../src/runtime/image/pull.js'
import {
  createImageService,
  type Digest,
  familiarName,
  familiarString,
  type Image,
  type ImageSource,
  type ImageStore,
  type LocalImageService,
  type PullOptions,
  parseReference,
  repositoryOf,
  type UnpackedLayer,
  withDefaultTag,
} from '../../../../../src/runtime/index.js'
import { Device, type Inode } from '../file-system.js'
import type { Host } from '../host.js'
import type { Process } from '../process.js'
import { partialModel, unmodelled } from '../unmodelled.js'
import { applyLayer, readTar, uncompressed } from './layers.js'
import { PLATFORM } from './registry.js'

/** The name of each database table's map, and the field that is the key of its records. */
const TABLES = {
  image: ['images', 'id'],
  reference: ['references', 'name'],
  layer: ['layers', 'chainId'],
  snapshot: ['snapshots', 'container'],
  source: ['sources', 'digest'],
  twin: ['aliases', 'diffId'],
  cached: ['cached', 'id'],
} as const

/** What a host has of images. It outlives its daemons, and each change is durable. */
export class ImageDisk {
  readonly tables = Object.fromEntries(Object.values(TABLES).map(([name]) => [name, new Map<string, unknown>()]))
  readonly blobs = new Map<Digest, Buffer>()
  /** The time at which the host has first run a build's steps, by the digest of the steps and their input. */
  readonly buildCache = new Map<Digest, string>()
}

/** The result of unpacking a layer. Containers get its files from the blob. */
export function unpackedLayer(blob: Buffer): UnpackedLayer {
  const tar = uncompressed(blob)
  const packed = { compressedDigest: digestOf(blob), compressedBytes: blob.length, compression: 'gzip' }
  return { directory: '', result: { diffId: digestOf(tar), sizeBytes: tar.length, ...packed } } as UnpackedLayer
}

/** The root directory of an image. */
export async function unpackImage({ sim, imageDisk }: Host, id: Digest): Promise<Inode> {
  const { blobs: layers } = (imageDisk.tables as unknown as ImageDatabase).images.get(id)!
  const { root } = new Device(sim.files)
  for (const blob of layers.map(({ digest }) => imageDisk.blobs.get(digest)!))
    applyLayer(sim.files, root, await readTar(blob))
  return root
}

export function createImages(host: Host, process: Process): LocalImageService {
  const { sim } = host
  const root = `${sim.directory}/${host.name}/image`
  const images = createImageService(
    { root, scratchDir: root },
    { clock: process, rng: sim.rng, logger: sim.loggerOf(host) },
  )
  const { store } = images
  Object.assign(store, storageOf(host, process))

  const inRegistry = async (name: string, signal?: AbortSignal) => {
    const reference = withDefaultTag(parseReference(name))
    // Opening the transport throws the daemon's refusal.
    if (reference.domain === STACK_IMAGE_DOMAIN) openTransport(store, reference.domain, undefined)
    const source = sim.registry.open(host, process, reference)
    const { top, manifest } = await chooseManifest(store, source, reference, PLATFORM, signal)
    const config = parseConfig(await source.smallBlob(manifest.config, signal))
    return { source, config, id: manifest.config.digest, descriptor: top.descriptor }
  }
  const modelled: Partial<LocalImageService> = {
    pull: async (name, options) => pullFrom(store, (await inRegistry(name, options.signal)).source, name, options),
    import: (tar, options) => importImage(store, tar, { platform: PLATFORM, ...options }),
    pullFrom: (source, name, options) => pullFrom(store, source, name, options),
    async resolveRemote(name, { signal }) {
      const { descriptor, config } = await inRegistry(name, signal)
      return { descriptor, platforms: [{ os: config.os, architecture: config.architecture }] }
    },
    remoteDigest: async (name, { signal }) => (await inRegistry(name, signal)).descriptor.digest,
    async describe(name, { signal }) {
      const { descriptor, config, id } = await inRegistry(name, signal)
      return { reference: `${name.split('@')[0]}@${descriptor.digest}`, manifest: descriptor, id, config }
    },
  }
  const absent = ['push', 'login', 'search', 'load', 'save', 'commit', 'derive']
  return Object.assign(
    images,
    modelled,
    Object.fromEntries(absent.map((name) => [name, () => unmodelled(sim, `images.${name}`)])),
  )
}

/** The parts of the store that would use the disk. */
function storageOf({ sim, imageDisk: { tables, blobs } }: Host, process: Process): Partial<ImageStore> {
  const nothing = async (): Promise<void> => {}
  const temporary = new Map<string, Buffer>()
  const commit = async (changes: readonly Change[]): Promise<void> => {
    await process.sleep(1)
    for (const change of changes) {
      const [map, key] = TABLES['put' in change ? change.put : change.delete]
      if ('put' in change) tables[map]!.set(Reflect.get(change.record, key), change.record)
      else tables[map]!.delete(change.key)
      if ('put' in change && change.put === 'reference') sim.registry.addLocalName(change.record.name)
    }
  }
  return {
    db: partialModel<ImageStore['db']>(sim, 'the image database', { ...tables, commit }),
    blobs: partialModel<ImageStore['blobs']>(sim, 'blobs', {
      has: async (digest) => blobs.has(digest),
      list: async () => [...blobs.keys()],
      remove: async (digest) => void blobs.delete(digest),
      read: async (digest) => blobs.get(digest) ?? Promise.reject(notFound('blobMissing', `no blob ${digest}`)),
      async *stream(digest) {
        yield blobs.get(digest)!
      },
      put: async (data) => blobs.set(digestOf(data), Buffer.from(data)) && digestOf(data),
      temporaryPath: () => `${sim.directory}/blob-${sim.next('blob')}`,
      adopt: async (path, digest) => void (blobs.set(digest, temporary.get(path)!) && temporary.delete(path)),
    }),
    layers: partialModel<ImageStore['layers']>(sim, 'layers', {
      ...{ place: nothing, discard: nothing, sync: nothing, list: async () => [] },
      async take(source, { blob }) {
        temporary.set(blob!, await buffer(source))
        return unpackedLayer(temporary.get(blob!)!)
      },
    }),
    unflushed: partialModel<ImageStore['unflushed']>(sim, 'unflushed', { flush: async () => [] }),
  }
}

/** Pulls an image from a registry or from other nodes, and writes the records that the real pull writes. */
async function pullFrom(store: ImageStore, source: ImageSource, name: string, options: PullOptions): Promise<Image> {
  const { signal, onProgress } = options
  const reference = withDefaultTag(parseReference(name))
  const { top, manifest } = await chooseManifest(store, source, reference, options.platform ?? PLATFORM, signal)
  const id = manifest.config.digest
  const digests = manifest.layers.map(({ digest }) => digest)
  onProgress?.({ status: `Pulling from ${reference.path}`, id: reference.digest ?? reference.tag! })
  await store.leased(async (lease) => {
    await lease.pin(id, top.descriptor.digest, ...digests)
    const rawConfig = await source.smallBlob(manifest.config, signal)
    for (const data of [top.data, rawConfig]) await store.blobs.put(data)
    for (const layer of manifest.layers)
      if (!(await store.blobs.has(layer.digest)))
        await store.blobs.put(await buffer(await source.blob(layer, 0, signal)))
    await installImage(store, lease, {
      ...{ id, config: parseConfig(rawConfig), manifest: top.descriptor, blobs: manifest.layers },
      unpack: async (i) => unpackedLayer(Buffer.from(await store.blobs.read(digests[i]!))),
      changes: () => [
        store.nameImage(reference, id, top.descriptor),
        store.nameImage({ ...reference, tag: null, digest: top.descriptor.digest }, id, top.descriptor),
        ...(source.isUnpublished ? [] : store.sourceChanges(repositoryOf(reference), digests)),
      ],
    })
  })
  onProgress?.({ status: `Digest: ${top.descriptor.digest}` })
  await store.emit('pull', familiarString(reference), familiarName(reference), store.labelsOf(id))
  return store.image(id)
}
