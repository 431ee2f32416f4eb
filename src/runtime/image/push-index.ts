import { setMaxListeners } from 'node:events'
import { invalid } from '../../common/index.js'
import type { ReferenceRecord } from '../content/database.js'
import { transferWeight } from '../content/small-blob.js'
import type { Descriptor, OnProgress } from '../contract.js'
import { familiarName, parseReference, type Reference, repositoryOf, withDefaultTag } from '../registry/reference.js'
import { Repository } from '../registry/repository.js'
import { openTransport, retryPolicy } from './endpoints.js'
import { isManifestOrIndex, walkManifest } from './manifest-graph.js'
import { LayerProgress } from './progress.js'
import { type PushOptions, pushBlob, pushError } from './push-blob.js'
import type { ImageStore } from './store.js'

/**
 * Pushes a manifest or index as `ref`, after all blobs that it references. `fetch` gets blobs that are neither on disk
 * nor in the registry.
 */
export async function pushManifestGraph(
  store: ImageStore,
  repository: Repository,
  ref: Reference,
  top: Descriptor,
  o: { readonly emit: OnProgress; readonly signal: AbortSignal; readonly fetch?: (part: Descriptor) => Promise<void> },
): Promise<void> {
  const parts = await walkManifest(store, top)
  const stop = new AbortController()
  const signal = AbortSignal.any([o.signal, stop.signal])
  setMaxListeners(0, signal)
  const sending = parts
    .filter((part) => !isManifestOrIndex(part))
    .map((blob) => {
      const progress = new LayerProgress(blob.digest.slice(7, 19), store.modules.clock, o.emit)
      const pack = async (): Promise<Descriptor> => {
        await o.fetch?.(blob)
        return blob
      }
      const send = (): Promise<Descriptor> =>
        pushBlob(store, repository, ref, { blob, aliases: [], pack, progress }, signal)
      const alone = (): Promise<Descriptor> => store.transfers.run(`${repositoryOf(ref)} ${blob.digest}`, send)
      return store.uploads.run(alone, signal, transferWeight(blob, store.uploads))
    })
  try {
    await Promise.all(sending)
  } catch (caught) {
    stop.abort(caught)
    await Promise.allSettled(sending)
    throw caught
  }
  for (const { digest, mediaType } of parts.filter(isManifestOrIndex))
    await repository.putManifest(
      digest === top.digest ? ref.tag! : digest,
      await store.blobs.read(digest),
      mediaType,
      signal,
    )
}

/** Records and reports a finished push, after which the registry has the image under this digest. */
export async function recordPush(
  store: ImageStore,
  ref: Reference,
  r: Pick<ReferenceRecord, 'image' | 'parts'> & { readonly manifest: Descriptor },
  emit: OnProgress,
): Promise<void> {
  const { digest, size } = r.manifest
  await store.exclusive(async () => {
    // An image for another platform may only exist as blobs. It gets no record.
    if (store.db.images.has(r.image))
      await store.db.commit([store.nameImage({ ...ref, tag: null, digest }, r.image, r.manifest, r.parts)])
  })
  emit({ status: `${ref.tag}: digest: ${digest} size: ${size}` })
  emit({ progressDetail: {}, aux: { Tag: ref.tag, Digest: digest, Size: size } })
  await store.emit('push', `${familiarName(ref)}:${ref.tag}`, familiarName(ref), store.labelsOf(r.image))
}

/** Pushes a manifest that belongs to no image on this host, such as a build cache. */
export async function pushArtifact(
  store: ImageStore,
  reference: string,
  top: Descriptor,
  o: PushOptions & { readonly fetch?: (part: Descriptor) => Promise<void> },
): Promise<void> {
  const ref = withDefaultTag(parseReference(reference))
  if (!ref.tag) throw invalid('badReference', 'cannot push a digest reference')
  await using transport = openTransport(store, ref.domain, o.auth)
  try {
    const repository = new Repository(transport, ref.path, retryPolicy(store))
    await store.withStopSignal(o.signal, (signal) =>
      pushManifestGraph(store, repository, ref, top, {
        emit: o.onProgress ?? (() => {}),
        signal,
        ...(o.fetch && { fetch: o.fetch }),
      }),
    )
  } catch (e) {
    throw pushError(e, ref)
  }
}
