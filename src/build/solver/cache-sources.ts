import { rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { invalid, ShoalError } from '../../common/index.js'
import {
  type Descriptor,
  type Digest,
  fetchRemoteBlob,
  fetchRemoteManifest,
  isIndex,
  type LayerDraft,
  type Lease,
  type Manifest,
  type ManifestIndex,
  parseManifest,
  parseReference,
  type UnpackedLayer,
} from '../../runtime/index.js'
import type { BuildClient, ContentStore } from '../client.js'
import type { CacheSource } from './contract.js'
import type { SolverDeps } from './deps.js'
import { CACHE_CONFIG, type CachedStep, readCacheConfig } from './export/cache-config.js'

/** A build cache that another host has written, with its steps by their definitions. */
export interface RemoteCache {
  readonly steps: ReadonlyMap<string, CachedStep>
  /** Fetches, verifies and unpacks a layer. The lease protects its blob from garbage collection. */
  unpack(blob: Descriptor): Promise<UnpackedLayer>
}

/** What reading a cache needs. */
export interface SourceOptions {
  readonly parts: SolverDeps
  readonly client: BuildClient
  readonly lease: Lease
  readonly signal: AbortSignal
}

interface CacheBackend {
  readonly document: Manifest | ManifestIndex
  small(blob: Descriptor): Promise<Uint8Array>
  unpack(blob: Descriptor): Promise<UnpackedLayer>
}

async function openRegistryCache(reference: string, { parts, client, signal }: SourceOptions): Promise<CacheBackend> {
  const auth = await client.credentials(parseReference(reference).domain)
  const o = { signal, ...(auth ? { auth } : {}) }
  const { manifest } = await fetchRemoteManifest(parts.store, reference, o)
  return {
    document: manifest,
    small: (blob) => fetchRemoteBlob(parts.store, reference, blob, 'data', o),
    unpack: (blob) => fetchRemoteBlob(parts.store, reference, blob, 'files', o),
  }
}

const DOCUMENT_BYTES_MAX = 16 * 1024 * 1024

/**
 * Reads a small document from a client's store into memory.
 *
 * @throws invalid `documentTooLarge` beyond 16 MiB
 */
export async function readSmallBlob(
  from: ContentStore,
  blob: Pick<Descriptor, 'digest' | 'size'>,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of from.read(blob.digest)) {
    bytes += chunk.length
    if (bytes > DOCUMENT_BYTES_MAX)
      throw invalid(
        'documentTooLarge',
        `${blob.digest} has more than ${DOCUMENT_BYTES_MAX} bytes: too large for a manifest`,
      )
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/** Reads a cache from an OCI layout on the client's side. */
async function openLocalCache(folder: string, digest: Digest, { parts, client }: SourceOptions): Promise<CacheBackend> {
  const from = client.contentStore(`local:${folder}`)
  const small = (blob: Pick<Descriptor, 'digest' | 'size'>): Promise<Uint8Array> => readSmallBlob(from, blob)
  return {
    document: parseManifest(await small({ digest, size: 0 }), ''),
    small,
    unpack: async (blob) => {
      const { store } = parts
      const path = store.blobs.temporaryPath()
      const { directory, process } = await store.layers.unpack({ blob: path })
      try {
        const result = (await process.consume(from.read(blob.digest))) as unknown as UnpackedLayer['result']
        if (result.compressedDigest !== blob.digest)
          throw invalid(
            'digestMismatch',
            `the layer ${blob.digest} in ${folder} has the digest ${result.compressedDigest}`,
          )
        await store.blobs.adopt(path, blob.digest)
        return { directory, result }
      } catch (caught) {
        await process.kill()
        await store.layers.discard(directory)
        await rm(path, { force: true })
        throw caught
      }
    },
  }
}

/**
 * Opens a cache. Null if there is an image instead, which may have a cache in its configuration.
 *
 * @throws invalid `foreignCache` for the cache of another builder, `noCache` if a directory has none
 */
export async function openCache(source: CacheSource, o: SourceOptions): Promise<RemoteCache | null> {
  const place =
    source.type === 'registry'
      ? await openRegistryCache(source.from, o)
      : await openLocalCache(source.from, source.digest!, o)
  const { document } = place
  const config = (isIndex(document) ? document.manifests : [document.config]).find((d) => d.mediaType === CACHE_CONFIG)
  if (!config) {
    if (source.type === 'registry') return null
    throw invalid('noCache', `${source.from} has no build cache`)
  }
  const steps = readCacheConfig(await place.small(config))
  if (!steps)
    throw invalid(
      'foreignCache',
      'this cache was exported by another builder, whose cache keys are incompatible: export a new one with --cache-to',
    )
  return {
    steps,
    unpack: async (blob) => {
      await o.lease.pin(blob.digest)
      return place.unpack(blob)
    },
  }
}

/** Moves the files of an unpacked layer into a draft. */
export async function moveIntoDraft(parts: SolverDeps, unpacked: UnpackedLayer, draft: LayerDraft): Promise<void> {
  await rm(draft.path, { recursive: true })
  await rename(join(unpacked.directory, 'diff'), draft.path)
  await parts.store.layers.discard(unpacked.directory)
}

/** The warning for the client when a cache is not used. The build continues without it. */
export const cacheWarning = (caught: unknown): string => `WARNING: not used: ${ShoalError.from(caught).message}\n`
