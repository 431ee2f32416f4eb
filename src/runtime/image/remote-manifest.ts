import type { Descriptor, PullOptions } from '../contract.js'
import { parseReference, withDefaultTag } from '../registry/reference.js'
import type { FetchedManifest } from '../registry/repository.js'
import type { UnpackedLayer } from '../snapshot/layer-store.js'
import { onEndpoints, retryPolicy } from './endpoints.js'
import { fetchLayer } from './layer-download.js'
import { LayerProgress } from './progress.js'
import type { ImageStore } from './store.js'

type Options = Pick<PullOptions, 'auth' | 'signal'>

/** Fetches the manifest under a name or digest: an image, an index or a build cache. */
export async function fetchRemoteManifest(store: ImageStore, reference: string, o: Options): Promise<FetchedManifest> {
  const ref = withDefaultTag(parseReference(reference))
  return store.withStopSignal(o.signal, (signal) =>
    onEndpoints(store, ref, o.auth, (r) => r.manifest(ref.digest ?? ref.tag!, signal), signal),
  )
}

/**
 * Fetches one blob of such a manifest: the bytes of a small file, or an unpacked layer. The caller holds a lease on it.
 */
export async function fetchRemoteBlob<K extends 'data' | 'files'>(
  store: ImageStore,
  reference: string,
  part: Descriptor,
  kind: K,
  o: Options,
): Promise<K extends 'data' ? Uint8Array : UnpackedLayer>
export async function fetchRemoteBlob(
  store: ImageStore,
  reference: string,
  part: Descriptor,
  kind: 'data' | 'files',
  o: Options,
): Promise<Uint8Array | UnpackedLayer> {
  const ref = withDefaultTag(parseReference(reference))
  const progress = new LayerProgress(part.digest.slice(7, 19), store.modules.clock, () => {})
  return store.withStopSignal(o.signal, (signal) =>
    onEndpoints<Uint8Array | UnpackedLayer>(
      store,
      ref,
      o.auth,
      (r) =>
        kind === 'data'
          ? r.smallBlob(part, signal)
          : fetchLayer(store, r, part, { progress, retry: retryPolicy(store), signal }),
      signal,
    ),
  )
}
