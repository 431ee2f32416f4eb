import { setMaxListeners } from 'node:events'
import { invalid, isOutOfSpace, notFound, ShoalError } from '../../common/index.js'
import type {
  DescribedImage,
  Descriptor,
  Digest,
  Image,
  ImageConfig,
  ImagePlatform,
  OnProgress,
  PullOptions,
  RegistryAuth,
  RemoteImage,
} from '../contract.js'
import { checkIsImage, hostPlatform, isIndex, type Manifest, platformString } from '../registry/media-types.js'
import { choosePlatform, otherPlatform, runnablePlatform, runsOn } from '../registry/platform-match.js'
import {
  canonicalString,
  familiarName,
  familiarString,
  parseReference,
  type Reference,
  repositoryOf,
  withDefaultTag,
} from '../registry/reference.js'
import type { FetchedManifest, Repository } from '../registry/repository.js'
import { LayerBatch } from '../snapshot/layer-batch.js'
import { chainIds, type UnpackedLayer } from '../snapshot/layer-store.js'
import { unpackBlob } from '../snapshot/unpack-blob.js'
import { namesArchitecture, parseConfig } from './config.js'
import { writeManifest } from './create.js'
import { onEndpoints, retryPolicy } from './endpoints.js'
import { installImage } from './install.js'
import { preferLocalBlobs } from './layer-aliases.js'
import { fetchLayer } from './layer-download.js'
import { LayerProgress } from './progress.js'
import type { ImageSource } from './source.js'
import type { ImageStore, Lease } from './store.js'

/** Tags of what belongs to another image, such as signatures and attestations (cosign, referrers of OCI). */
const COMPANION = /^sha256-[0-9a-f]{64}(\.[a-z]+)?$/

/** How many times larger than its blob a compressed layer is assumed to be. */
const COMPRESSION_RATIO = 3

interface ChosenManifest {
  /** What the name stands for. It may be an index. */
  readonly top: FetchedManifest
  readonly own: FetchedManifest
  readonly manifest: Manifest
}

/**
 * Makes a function that returns a manifest from this host, so that it is not fetched again; null if it is not here.
 * Undefined for the first pull from a repository, which then needs one request less.
 */
function localManifests(
  store: ImageStore,
  ref: Reference,
): ((digest: Digest) => Promise<Uint8Array | null>) | undefined {
  const own = `${repositoryOf(ref)}`
  const isKnown = [...store.db.references.keys()].some(
    (name) => name.startsWith(`${own}:`) || name.startsWith(`${own}@`),
  )
  if (!isKnown) return undefined
  return async (digest) => ((await store.blobs.has(digest)) ? store.blobs.read(digest).catch(() => null) : null)
}

/**
 * Finds the manifest for a platform, by default for the best one that this host can run.
 *
 * @throws notFound `noPlatform`; invalid `notAnImage`
 */
export async function chooseManifest(
  store: ImageStore,
  repository: ImageSource,
  ref: Reference,
  wanted: ImagePlatform | undefined,
  signal?: AbortSignal,
): Promise<ChosenManifest> {
  const platform = wanted ?? runnablePlatform()
  const known = localManifests(store, ref)
  const top = await repository.manifest(ref.digest ?? ref.tag!, signal, known)
  let own = top
  // An index can lead to another one. Nobody publishes more than two levels.
  for (let depth = 0; isIndex(own.manifest); depth++) {
    const chosen: Descriptor | null = depth < 2 ? choosePlatform(own.manifest, platform) : null
    if (!chosen) {
      const shown = platformString(wanted ?? hostPlatform())
      throw notFound('noPlatform', `no matching manifest for ${shown} in the manifest list entries`, {
        reference: familiarString(ref),
        platform: shown,
      })
    }
    own = await repository.manifest(chosen.digest, signal, known)
  }
  checkIsImage(own.manifest, familiarString(ref))
  return { top, own, manifest: own.manifest }
}

/** Pulls an image from a mirror or its registry. With `allTags`, it resolves with the last of them. */
export function pullImage(store: ImageStore, reference: string, options: PullOptions): Promise<Image> {
  return store.withStopSignal(options.signal, (signal) => pullTags(store, reference, { ...options, signal }))
}

async function pullTags(
  store: ImageStore,
  reference: string,
  o: PullOptions & { readonly signal: AbortSignal },
): Promise<Image> {
  const named = parseReference(reference)
  const emit: OnProgress = o.onProgress ?? (() => {})
  if (o.allTags && named.digest) throw invalid('badReference', 'tag can not be used with --all-tags/-a')
  return onEndpoints(
    store,
    named.tag || named.digest ? named : withDefaultTag(named),
    o.auth,
    async (repository) => {
      if (!o.allTags) return pullOne(store, repository, withDefaultTag(named), o, emit)
      const tags = (await repository.tags(o.signal)).filter((tag) => !COMPANION.test(tag))
      let last: Image | null = null
      for (const tag of tags)
        try {
          last = await pullOne(store, repository, { ...named, tag }, o, emit)
        } catch (e) {
          // The tag is no image but for example a Helm chart, or it is for another platform. The others are still
          // pulled.
          if (!(e instanceof ShoalError) || !['notAnImage', 'noPlatform'].includes(e.code)) throw e
          emit({ status: `Skipped: ${e.message}`, id: tag })
        }
      if (!last) throw notFound('manifestUnknown', `repository ${familiarName(named)} has no tags`)
      return last
    },
    o.signal,
  )
}

/** Pulls an image from other nodes of the cluster. */
export async function pullFrom(
  store: ImageStore,
  source: ImageSource,
  reference: string,
  o: PullOptions,
): Promise<Image> {
  const ref = withDefaultTag(parseReference(reference))
  return store.withStopSignal(o.signal, (signal) =>
    pullOne(store, source, ref, { ...o, signal }, o.onProgress ?? (() => {})),
  )
}

async function pullOne(
  store: ImageStore,
  repository: ImageSource,
  ref: Reference,
  o: PullOptions,
  emit: OnProgress,
): Promise<Image> {
  // The registry is asked before the first message, so that an unknown name causes an error without any output.
  const chosen = await chooseManifest(store, repository, ref, o.platform, o.signal)
  emit({ status: `Pulling from ${ref.path}`, id: ref.digest ?? ref.tag! })
  const id = chosen.manifest.config.digest
  const before = store.findReference(ref)?.image ?? null
  const install = (): Promise<void> =>
    store.leased((lease) => store.imports.run(id, () => installPulled(store, repository, ref, chosen, lease, o, emit)))
  await install().catch(async (error: unknown) => {
    // The layers have taken more than was estimated, or something else has filled the disk meanwhile.
    if (!isOutOfSpace(error) || o.checkSpace || !(await store.reclaimSpace(Number.POSITIVE_INFINITY))) throw error
    await install()
  })
  emit({ status: `Digest: ${chosen.top.descriptor.digest}` })
  emit({
    status: `Status: ${before === id ? 'Image is up to date' : 'Downloaded newer image'} for ${familiarString(ref)}`,
  })
  await store.emit('pull', familiarString(ref), familiarName(ref), store.labelsOf(id))
  const image = await store.image(id)
  // Without an index there is no choice of platforms, and the image is used as it is.
  if (o.platform && !runsOn(image.config, o.platform))
    emit({ status: `WARNING: ${otherPlatform(canonicalString(ref), image.config, o.platform)}` })
  return image
}

async function installPulled(
  store: ImageStore,
  repository: ImageSource,
  ref: Reference,
  chosen: ChosenManifest,
  lease: Lease,
  o: PullOptions,
  emit: OnProgress,
): Promise<void> {
  const { manifest, own, top } = chosen
  const id = manifest.config.digest
  await lease.pin(id, own.descriptor.digest, top.descriptor.digest, ...manifest.layers.map((l) => l.digest))
  const config = await pullConfig(store, repository, manifest.config, o.signal)
  const chain = chainIds(config.rootfs.diff_ids)
  await lease.pin(...chain)
  if (chain.length !== manifest.layers.length)
    throw invalid(
      'badConfig',
      `the image's config lists ${chain.length} layers and its manifest ${manifest.layers.length}`,
    )
  const missing = manifest.layers.filter((_, i) => !store.db.layers.has(chain[i]!))
  if (missing.length > 0) await (o.checkSpace ?? store.reclaimSpace)(estimatedBytes(missing))
  const progress = manifest.layers.map((l) => new LayerProgress(l.digest.slice(7, 19), store.modules.clock, emit))
  const isFlushedLater = hasNewLayers(store, chain)
  await store.blobs.put(own.data, own.descriptor.digest, isFlushedLater)
  await store.blobs.put(top.data, top.descriptor.digest, isFlushedLater)
  const layers = await preferLocalBlobs(store, lease, manifest.layers, chain)
  const batch = new LayerBatch(store.tool)
  let unpacked = new Map<number, UnpackedLayer>()
  try {
    unpacked = await fetchLayers(store, repository, { id, layers, chain, progress, batch }, o.signal)
    await installImage(store, lease, {
      id,
      config,
      batch,
      manifest: layers.every((l, i) => l === manifest.layers[i])
        ? own.descriptor
        : await writeManifest(store, lease, manifest.config, layers),
      blobs: layers,
      hasNewBlobs: unpacked.size > 0,
      documents: [own.descriptor.digest, top.descriptor.digest],
      unpack: async (i) => {
        const ready = unpacked.get(i)
        unpacked.delete(i)
        if (ready) return ready
        const { size } = layers[i]!
        const onBytes = (bytes: number): void => progress[i]!.advance('Extracting', bytes, size)
        return unpackBlob(store, layers[i]!, { onBytes, batch })
      },
      onPlaced: (i) => progress[i]!.setStatus('Pull complete'),
      changes: () => [
        store.nameImage(ref, id, top.descriptor),
        // As in docker, the digest that the tag has now becomes a reference too.
        store.nameImage({ ...ref, tag: null, digest: top.descriptor.digest }, id, top.descriptor),
        ...(repository.isUnpublished
          ? []
          : store.sourceChanges(
              repositoryOf(ref),
              manifest.layers.map((l) => l.digest),
            )),
      ],
    })
  } finally {
    await batch.end()
    await Promise.all([...unpacked.values()].map((u) => store.layers.discard(u.directory)))
  }
}

async function pullConfig(
  store: ImageStore,
  repository: ImageSource,
  d: Descriptor,
  signal?: AbortSignal,
): Promise<ImageConfig> {
  if (await store.blobs.has(d.digest)) {
    try {
      return parseConfig(await store.blobs.read(d.digest))
    } catch (e) {
      // The file was damaged and is in quarantine. The registry has a good one.
      if (!(e instanceof ShoalError) || e.code !== 'blobCorrupt') throw e
    }
  }
  const raw = await repository.smallBlob(d, signal)
  const config = parseConfig(raw)
  await store.blobs.put(raw, d.digest, hasNewLayers(store, chainIds(config.rootfs.diff_ids)))
  return config
}

/** Whether layers are missing. Then all blobs of the image are flushed together, before a record names it. */
/** Estimates the disk space of layers, which are kept both as blobs and unpacked. */
const estimatedBytes = (layers: readonly Descriptor[]): number =>
  layers.reduce((sum, { mediaType, size }) => sum + size * (mediaType.endsWith('tar') ? 2 : 1 + COMPRESSION_RATIO), 0)

const hasNewLayers = (store: ImageStore, chain: readonly Digest[]): boolean =>
  chain.some((chainId) => !store.db.layers.has(chainId))

/**
 * Fetches the missing layers, several at a time. If one fails the others are stopped, and the next attempt uses the
 * bytes that have arrived.
 */
async function fetchLayers(
  store: ImageStore,
  repository: ImageSource,
  wanted: {
    readonly id: string
    readonly layers: readonly Descriptor[]
    readonly chain: readonly string[]
    readonly progress: readonly LayerProgress[]
    readonly batch: LayerBatch
  },
  signal?: AbortSignal,
): Promise<Map<number, UnpackedLayer>> {
  const stop = new AbortController()
  const both = signal ? AbortSignal.any([signal, stop.signal]) : stop.signal
  // Each transfer adds a listener, and there are as many as layers, so Node's warning about that is turned off.
  setMaxListeners(0, both)
  const unpacked = new Map<number, UnpackedLayer>()
  const missing: number[] = []
  const present = await Promise.all(
    wanted.layers.map(async (l, i) => store.db.layers.has(wanted.chain[i]!) && (await store.blobs.has(l.digest))),
  )
  // As in docker, there are no messages about layers if the whole image is here.
  if (store.db.images.has(wanted.id) && present.every((p) => p)) return unpacked
  for (const [i, layer] of wanted.layers.entries()) {
    if (present[i]) wanted.progress[i]!.setStatus('Already exists')
    else {
      wanted.progress[i]!.setStatus('Pulling fs layer')
      // If an image has the same layer twice, it is downloaded once and then unpacked from the blob.
      if (!missing.some((m) => wanted.layers[m]!.digest === layer.digest)) missing.push(i)
    }
  }
  for (const i of missing.slice(store.options.downloadsMax)) wanted.progress[i]!.setStatus('Waiting')
  let failure: { readonly reason: unknown } | null = null
  const small = { batch: wanted.batch, parts: await store.blobs.partials() }
  await Promise.all(
    missing.map(async (i) => {
      const o = { progress: wanted.progress[i]!, retry: retryPolicy(store), signal: both, small }
      try {
        unpacked.set(i, await fetchLayer(store, repository, wanted.layers[i]!, o))
      } catch (reason) {
        failure ??= { reason }
        stop.abort(reason)
      }
    }),
  )
  if (failure) {
    await wanted.batch.end()
    await Promise.all([...unpacked.values()].map((u) => store.layers.discard(u.directory)))
    throw (failure as { reason: unknown }).reason
  }
  return unpacked
}

/** Reads something about an image from its registry or a mirror, without pulling it. */
async function queryRegistry<T>(
  store: ImageStore,
  reference: string,
  o: { readonly auth?: RegistryAuth; readonly signal?: AbortSignal },
  read: (repository: Repository, ref: Reference, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const ref = withDefaultTag(parseReference(reference))
  return store.withStopSignal(o.signal, (signal) =>
    onEndpoints(store, ref, o.auth, (repository) => read(repository, ref, signal), signal),
  )
}

/** Describes the image that a pull would fetch. */
export function describeImage(
  store: ImageStore,
  reference: string,
  o: Pick<PullOptions, 'platform' | 'auth' | 'signal'>,
): Promise<DescribedImage> {
  return queryRegistry(store, reference, o, async (repository, ref, signal) => {
    const { top, own, manifest } = await chooseManifest(store, repository, ref, o.platform, signal)
    return {
      reference: `${repositoryOf(ref)}${ref.tag ? `:${ref.tag}` : ''}@${top.descriptor.digest}`,
      manifest: own.descriptor,
      id: manifest.config.digest,
      config: parseConfig(await repository.smallBlob(manifest.config, signal)),
    }
  })
}

/** Whether the image's registry has it. @throws if the registry does not answer, or refuses the login */
export function isInRegistry(
  store: ImageStore,
  reference: string,
  o: Pick<PullOptions, 'auth' | 'signal'>,
): Promise<boolean> {
  return queryRegistry(store, reference, o, (repository, ref, signal) =>
    repository.hasManifest(ref.digest ?? ref.tag!, signal),
  )
}

/** Finds the digest that a registry has under a tag. Registries do not count that as a pull. */
export function remoteDigest(
  store: ImageStore,
  reference: string,
  o: Pick<PullOptions, 'auth' | 'signal'>,
): Promise<string> {
  return queryRegistry(store, reference, o, (repository, ref, signal) =>
    repository.digestOf(ref.digest ?? ref.tag!, signal),
  )
}

/** Finds the digest and the platforms that a registry has under a name. */
export function resolveRemote(
  store: ImageStore,
  reference: string,
  o: { readonly auth?: RegistryAuth; readonly signal?: AbortSignal },
): Promise<RemoteImage> {
  return queryRegistry(store, reference, o, async (repository, ref, signal) => {
    const top = await repository.manifest(ref.digest ?? ref.tag!, signal, localManifests(store, ref))
    if (isIndex(top.manifest))
      return {
        descriptor: top.descriptor,
        platforms: top.manifest.manifests.flatMap((m) => (m.platform ? [m.platform] : [])),
      }
    const { config } = top.manifest
    // An image's id is the digest of its config.
    const local = store.db.images.has(config.digest) ? await store.blobs.read(config.digest).catch(() => null) : null
    const raw = local ?? (await repository.smallBlob(config, signal))
    const { os, architecture, variant } = parseConfig(raw)
    return {
      descriptor: top.descriptor,
      // This host's architecture is only a default, and must not restrict where a service runs.
      platforms: namesArchitecture(raw) ? [{ os, architecture, ...(variant ? { variant } : {}) }] : [],
    }
  })
}
