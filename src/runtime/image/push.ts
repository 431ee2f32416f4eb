import { setMaxListeners } from 'node:events'
import { invalid, notFound } from '../../common/index.js'
import type { ImageRecord, ReferenceRecord } from '../content/database.js'
import { SMALL_BLOB_BYTES, transferWeight } from '../content/small-blob.js'
import type { Descriptor, OnProgress } from '../contract.js'
import { isIndex, parseManifest } from '../registry/media-types.js'
import { familiarName, parseReference, type Reference, repositoryOf } from '../registry/reference.js'
import { Repository } from '../registry/repository.js'
import { packOnDemand } from './build-output.js'
import { writeManifest } from './create.js'
import { openTransport, retryPolicy } from './endpoints.js'
import { aliasesOf } from './layer-aliases.js'
import { findPlatformImage, imageFor } from './multi-platform.js'
import { LayerProgress } from './progress.js'
import { type PushOptions, pushBlob, pushError, upload } from './push-blob.js'
import { pushManifestGraph, recordPush } from './push-index.js'
import { type ImageStore, type Lease, noSuchImage } from './store.js'

/**
 * Pushes an image. Without a tag, all tags of the repository are pushed. Several layers are sent at once, except those
 * that the registry already has.
 */
export function pushImage(store: ImageStore, reference: string, options: PushOptions): Promise<void> {
  return store.withStopSignal(options.signal, (signal) => pushTags(store, reference, { ...options, signal }))
}

async function pushTags(
  store: ImageStore,
  reference: string,
  o: PushOptions & { readonly signal: AbortSignal },
): Promise<void> {
  const ref = parseReference(reference)
  if (ref.digest) throw invalid('badReference', 'cannot push a digest reference')
  const names: ReferenceRecord[] = []
  for (const r of store.db.references.values()) {
    const known = parseReference(r.name)
    if (known.tag && repositoryOf(known) === repositoryOf(ref) && (!ref.tag || ref.tag === known.tag)) names.push(r)
  }
  const emit: OnProgress = o.onProgress ?? (() => {})
  // As with dockerd this comes before any check, since clients look for errors in the stream.
  emit({ status: `The push refers to repository [${repositoryOf(ref)}]` })
  if (names.length === 0) {
    if (!ref.tag || !store.find(familiarName(ref)))
      throw notFound('noSuchImage', `An image does not exist locally with the tag: ${familiarName(ref)}`, { reference })
    throw notFound('tagMissing', `tag does not exist: ${familiarName(ref)}:${ref.tag}`, { reference })
  }
  await using transport = openTransport(store, ref.domain, o.auth)
  try {
    const repository = new Repository(transport, ref.path, retryPolicy(store))
    const sent: SentLayers = new Map()
    for (const r of names.sort((a, b) => (a.name < b.name ? -1 : 1)))
      await store.leased(async (lease) => {
        const image = store.db.images.get(r.image)
        if (!image) throw noSuchImage(r.name)
        await lease.pin(image.id, image.manifest.digest, ...image.blobs.map((b) => b.digest))
        if (!store.db.images.has(image.id)) throw noSuchImage(r.name)
        const own = parseReference(r.name)
        // This throws if there is no image for the platform.
        if (o.platform) await imageFor(store, r.name, o.platform)
        if (!r.parts) return pushOne(store, lease, { repository, sent }, own, image, emit, o.signal)
        await lease.pin(...r.parts)
        const member = o.platform ? await findPlatformImage(store, r.name, o.platform) : null
        const whole = { image: member?.manifest.config.digest ?? r.image, manifest: member?.top ?? r.manifest! }
        await pushManifestGraph(store, repository, own, whole.manifest, { emit, signal: o.signal })
        await recordPush(store, own, member ? whole : { ...whole, parts: r.parts }, emit)
      })
  } catch (e) {
    throw pushError(e, ref)
  }
}

/** From this many small layers on, one request for the repository is cheaper than a HEAD for each layer. */
const MANY_SMALL = 10

/**
 * The layers that this push has sent, for all of its names: the registry's descriptors by the digests of the blobs on
 * this host.
 */
type SentLayers = Map<string, Promise<Descriptor>>

async function pushOne(
  store: ImageStore,
  lease: Lease,
  { repository, sent }: { readonly repository: Repository; readonly sent: SentLayers },
  ref: Reference,
  image: ImageRecord,
  emit: OnProgress,
  signal?: AbortSignal,
): Promise<void> {
  const manifest = parseManifest(await store.blobs.read(image.manifest.digest), image.manifest.mediaType)
  if (isIndex(manifest)) throw invalid('badManifest', `the image ${image.id} is recorded with an index`)
  // Docker shows layers by their diff ids here, top layer first.
  const rows = image.blobs.map((blob, i) => {
    const diffId = store.db.layers.get(image.layers[i]!)?.diffId
    const shown = (diffId ?? blob.digest).slice(7, 19)
    const pack = (): Promise<Descriptor> => packOnDemand(store, lease, image.layers[i]!)
    // The plain tar may exist as a file for other nodes, but registries get a packed layer.
    const isPlain = image.isMadeHere === true && diffId === blob.digest
    return {
      blob,
      isPlain,
      pack,
      aliases: aliasesOf(store, diffId),
      progress: new LayerProgress(shown, store.modules.clock, emit),
    }
  })
  rows.reverse()
  for (const { progress } of rows) progress.setStatus('Preparing')
  const stop = new AbortController()
  const both = signal ? AbortSignal.any([signal, stop.signal]) : stop.signal
  // Each transfer adds a listener, and there are as many as layers, so Node's warning about that is turned off.
  setMaxListeners(0, both)
  let failure: { readonly reason: unknown } | null = null
  const small = rows.filter(({ blob }) => blob.size < SMALL_BLOB_BYTES)
  const isNew = small.length >= MANY_SMALL && (await repository.isUnknown(both))
  const sendLayer = async (row: (typeof rows)[number]): Promise<void> => {
    const { progress, ...layer } = row
    const { blob } = layer
    const earlier = sent.get(blob.digest)
    if (earlier) {
      await earlier
      progress.setStatus('Layer already exists')
      return
    }
    // If two pushes to the same repository run at once, the second one finds the layers of the first.
    const alone = (): Promise<Descriptor> =>
      store.transfers.run(`${repositoryOf(ref)} ${blob.digest}`, () =>
        pushBlob(store, repository, ref, { ...layer, progress, isMissing: isNew && small.includes(row) }, both),
      )
    const job = store.uploads.run(alone, both, transferWeight(blob, store.uploads))
    sent.set(blob.digest, job)
    await job
  }
  const sendConfig = async (): Promise<void> => {
    if (!(await repository.hasBlob(image.id, both)))
      await upload(store, repository, manifest.config, { onSent: () => {} }, both)
  }
  const jobs = [
    ...rows.map(sendLayer),
    store.uploads.run(sendConfig, both, transferWeight(manifest.config, store.uploads)),
  ]
  await Promise.all(
    jobs.map((job) =>
      job.catch((reason: unknown) => {
        failure ??= { reason }
        stop.abort(reason)
      }),
    ),
  )
  if (failure) throw (failure as { reason: unknown }).reason
  const layers = await Promise.all(image.blobs.map((b) => sent.get(b.digest)!))
  const pushed = layers.every((l, i) => l === image.blobs[i])
    ? image.manifest
    : await writeManifest(store, lease, manifest.config, layers)
  await repository.putManifest(ref.tag!, await store.blobs.read(pushed.digest), pushed.mediaType, signal)
  await store.exclusive(() =>
    store.db.commit([
      // The registry now has the image under this digest. Docker keeps that as a reference.
      store.nameImage({ ...ref, tag: null, digest: pushed.digest }, image.id, pushed),
      ...store.sourceChanges(
        repositoryOf(ref),
        layers.map((l) => l.digest),
      ),
    ]),
  )
  emit({ status: `${ref.tag}: digest: ${pushed.digest} size: ${pushed.size}` })
  emit({ progressDetail: {}, aux: { Tag: ref.tag, Digest: pushed.digest, Size: pushed.size } })
  await store.emit('push', `${familiarName(ref)}:${ref.tag}`, familiarName(ref), store.labelsOf(image.id))
}
