import {
  chainIds,
  type Descriptor,
  type Digest,
  diffIdsOf,
  type Lease,
  packedLayer,
  walkManifest,
  writeSmallBlob,
} from '../../../runtime/index.js'
import type { RemoteCache } from '../cache-sources.js'
import type { SolverDeps } from '../deps.js'
import type { CacheableLayer, SolvedPlan } from '../solved-plan.js'
import type { Tree } from '../tree.js'
import { CACHE_CONFIG, type CachedStep, cacheConfig } from './cache-config.js'
import type { CacheFormat, WriteOptions, WrittenCache } from './contract.js'
import { indexOf, layerAs, manifestOf } from './manifests.js'

/** The time when the top layer was created. For a layer from an image, only the results know it. */
function createdMsOf(parts: SolverDeps, { layers }: Tree, results: readonly SolvedPlan[]): number {
  const top = layers.at(-1)!
  if ('cached' in top) return parts.cache.notes.get(top.cached)?.createdMs ?? 0
  const at = layers.length - 1
  return results.find((r) => r.tree.layers[at] === top)?.createdMs[at] ?? 0
}

async function describe(
  parts: SolverDeps,
  lease: Lease,
  c: CacheableLayer,
  o: { readonly format: CacheFormat; readonly signal: AbortSignal; readonly results: readonly SolvedPlan[] },
): Promise<CachedStep> {
  const { definition, name, isAlone } = c
  if ('elsewhere' in c) {
    await lease.pin(c.elsewhere.step.blob.digest)
    return c.elsewhere.step
  }
  const { layers } = c.tree
  const top = layers.at(-1)!
  const createdMs = createdMsOf(parts, c.tree, o.results)
  const { diffId, blob } = await parts.packing.run(() => packedLayer(parts.store, lease, top, o.format), o.signal)
  const below = isAlone ? null : (chainIds(await diffIdsOf(parts.store, layers.slice(0, -1))).at(-1) ?? '')
  return { definition, name, diffId, blob: layerAs(blob, o.format.hasOciTypes), below, createdMs }
}

/** Writes a cache for other hosts into the store. Layers that only another cache has are fetched when they are read. */
export async function writeCache(
  parts: SolverDeps,
  results: readonly SolvedPlan[],
  o: Pick<WriteOptions, 'onStatus' | 'signal'> & { readonly format: CacheFormat },
): Promise<WrittenCache | null> {
  const { store } = parts
  const { format } = o
  const lease = store.lease()
  const release = async (): Promise<void> => {
    store.release(lease)
    await store.exclusive(() => store.collect())
  }
  try {
    const found = (await Promise.all(results.map((r) => r.cacheable(format.isMax)))).flat()
    const layers = [...new Map(found.map((c) => [c.definition, c])).values()]
    o.onStatus('preparing build cache for export', false)
    const steps = await Promise.all(layers.map((c) => describe(parts, lease, c, { ...o, results })))
    o.onStatus('preparing build cache for export', true)
    if (steps.length === 0) {
      await release()
      return null
    }
    const write = async (content: object, mediaType: string): Promise<Descriptor> =>
      writeSmallBlob(store, lease, Buffer.from(JSON.stringify(content)), mediaType)
    const config = await write(cacheConfig(steps), CACHE_CONFIG)
    // Two steps may have the same layer.
    const blobs = [...new Map(steps.map((s) => [s.blob.digest, s.blob])).values()]
    const { mediaType, content } = format.isManifest
      ? manifestOf({ config, layers: blobs, hasOciTypes: true, annotations: {} })
      : indexOf([...blobs, config], { ...format, annotations: {} })
    const top = await write(content, mediaType)
    o.onStatus(`writing cache manifest ${top.digest}`, true)
    const elsewhere = new Map<Digest, RemoteCache>()
    for (const c of layers) if ('elsewhere' in c) elsewhere.set(c.elsewhere.step.blob.digest, c.elsewhere.from)
    const fetch = async (part: Descriptor): Promise<void> => {
      const from = elsewhere.get(part.digest)
      if (!from || (await store.blobs.has(part.digest))) return
      await store.layers.discard((await from.unpack(part)).directory)
    }
    return { top, parts: await walkManifest(store, top), fetch, release }
  } catch (caught) {
    await release()
    throw caught
  }
}
