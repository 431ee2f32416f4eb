import { ShoalError } from '../../common/index.js'
import type { Descriptor, Digest, ImagePlatform, OnProgress, RegistryAuth } from '../contract.js'
import { registryErrorsOf, registryErrorText, statusOf } from '../registry/errors.js'
import { MEDIA } from '../registry/media-types.js'
import { familiarName, parseReference, type Reference } from '../registry/reference.js'
import type { Repository } from '../registry/repository.js'
import type { UploadOptions } from '../registry/upload.js'
import type { LayerProgress } from './progress.js'
import type { ImageStore } from './store.js'

/** The options of `docker push`. */
export interface PushOptions {
  readonly auth?: RegistryAuth
  readonly onProgress?: OnProgress
  readonly signal?: AbortSignal
  readonly platform?: ImagePlatform | undefined
}

/** Turns a registry's refusal of a push into a `forbidden` error with the registry's own words. */
export function pushError(e: unknown, ref: Reference): unknown {
  const first = registryErrorsOf(e)[0]
  const status = statusOf(e)
  if (status !== 401 && status !== 403 && first?.code !== 'DENIED') return e
  return new ShoalError(
    'forbidden',
    'pushDenied',
    first ? registryErrorText(first) : (e as Error).message,
    { reference: familiarName(ref), status },
    { cause: e },
  )
}

interface PushedLayer {
  readonly blob: Descriptor
  /** Whether the blob is a plain tar, which is packed before it is sent. Default: false. */
  readonly isPlain?: boolean
  /** Other digests under which a registry may have the same layer. */
  readonly aliases: readonly Digest[]
  /** Packs the layer if its blob does not exist. */
  readonly pack: () => Promise<Descriptor>
  readonly progress: LayerProgress
  /** Sends it without asking whether the registry has it. Default: false. */
  readonly isMissing?: boolean
}

/** Sends a layer, unless the registry has it already. Resolves with the descriptor under which the registry has it. */
export async function pushBlob(
  store: ImageStore,
  repository: Repository,
  ref: Reference,
  { blob, isPlain = false, aliases, pack, progress, isMissing = false }: PushedLayer,
  signal: AbortSignal,
): Promise<Descriptor> {
  /** Checks whether the registry has a digest. An alias only counts if its size is known, which the manifest needs. */
  const find = async (digest: Digest): Promise<Descriptor | null> => {
    const size = await repository.blobSize(digest, signal)
    if (digest === blob.digest) return size === null ? null : blob
    return size ? { mediaType: MEDIA.dockerLayer, digest, size } : null
  }
  const digests = [blob.digest, ...aliases]
  for (const digest of isMissing ? [] : digests) {
    const found = await find(digest)
    if (!found) continue
    progress.setStatus('Layer already exists')
    return found
  }
  let place: string | undefined
  for (const digest of digests)
    for (const known of store.db.sources.get(digest)?.repositories ?? []) {
      const from = parseReference(known)
      if (from.domain !== ref.domain || from.path === ref.path) continue
      // A mount only saves the upload. If it is refused or its connection breaks, the blob is uploaded.
      const mount = await repository.mountBlob(digest, from.path, signal).catch(() => {
        signal.throwIfAborted()
        return { isMounted: false, place: undefined }
      })
      const found = mount.isMounted ? (digest === blob.digest ? blob : await find(digest)) : null
      if (found) {
        progress.setStatus(`Mounted from ${from.path}`)
        return found
      }
      place = mount.place ?? place
      break
    }
  const hasBlob = await store.blobs.has(blob.digest)
  // The files of a base image's uncompressed layer give another tar, if another program has written that.
  const orBlob = (error: unknown): Descriptor => {
    if (hasBlob && ShoalError.from(error).code === 'layerChanged') return blob
    throw error
  }
  const sent = hasBlob && !isPlain ? blob : await pack().catch(orBlob)
  const onSent = (bytes: number): void => progress.advance('Pushing', bytes, sent.size)
  await upload(store, repository, sent, { onSent, ...(place && { place }) }, signal)
  progress.setStatus('Pushed')
  return sent
}

/** Sends one blob. */
export async function upload(
  store: ImageStore,
  repository: Repository,
  blob: Descriptor,
  options: Pick<UploadOptions, 'onSent' | 'place'>,
  signal?: AbortSignal,
): Promise<void> {
  const size = await store.blobs.size(blob.digest)
  // A blob of another length must be damaged, and would break the request in the middle. `verify` reports that.
  if (size !== blob.size) await store.blobs.verify(blob.digest)
  try {
    await repository.uploadBlob(blob, store.blobs.path(blob.digest), {
      chunkBytes: store.options.uploadChunkBytes,
      ...options,
      ...(signal && { signal }),
    })
  } catch (e) {
    // The registry found another digest. `verify` finds out whether the file on this disk is damaged.
    if (registryErrorsOf(e).some((f) => f.code === 'DIGEST_INVALID')) await store.blobs.verify(blob.digest)
    throw e
  }
}
