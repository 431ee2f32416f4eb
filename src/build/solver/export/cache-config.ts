import type { Descriptor, Digest } from '../../../runtime/index.js'

/** BuildKit's media type for the document that lists a cache's steps and their layers. */
export const CACHE_CONFIG = 'application/vnd.buildkit.cacheconfig.v0'
/**
 * The key of our part of that document. Each builder has its own keys for steps, so a cache without this part is of no
 * use here.
 */
const EXTENSION_KEY = 'shoal.build.cache'

/** A step in a cache for other hosts. */
export interface CachedStep {
  readonly definition: string
  readonly blob: Descriptor
  readonly diffId: Digest
  /** The chain id of the layers below it; "" if there are none, null if the layer is the same on any base. */
  readonly below: Digest | '' | null
  readonly createdMs: number
  readonly name: string
}

interface Layer {
  readonly blob: Digest
  readonly parent: number
  readonly annotations: {
    readonly mediaType: string
    readonly diffID: Digest
    readonly size: number
    readonly createdAt: string
  }
}

interface CacheConfig {
  readonly layers?: readonly Layer[]
  readonly records?: readonly { readonly digest: Digest; readonly layers?: readonly { readonly layer: number }[] }[]
  readonly [EXTENSION_KEY]?: { readonly version: 1; readonly steps: readonly Pick<CachedStep, 'below' | 'name'>[] }
}

/**
 * Writes the document in BuildKit's form, so that programs which store or copy its caches accept ours. Each record has
 * one layer.
 */
export function cacheConfig(steps: readonly CachedStep[]): CacheConfig {
  const time = (s: CachedStep): string => new Date(s.createdMs).toISOString()
  return {
    layers: steps.map((s) => ({
      blob: s.blob.digest,
      parent: -1,
      annotations: { mediaType: s.blob.mediaType, diffID: s.diffId, size: s.blob.size, createdAt: time(s) },
    })),
    records: steps.map((s, layer) => ({
      layers: [{ layer, createdAt: time(s) }],
      digest: `sha256:${s.definition}`,
    })),
    [EXTENSION_KEY]: { version: 1, steps: steps.map(({ below, name }) => ({ below, name })) },
  }
}

/**
 * Reads the steps, by their definitions. Null if the document is no cache, or comes from another builder whose keys
 * mean nothing here.
 */
export function readCacheConfig(data: Uint8Array): ReadonlyMap<string, CachedStep> | null {
  let config: CacheConfig
  try {
    config = JSON.parse(Buffer.from(data).toString('utf8')) as CacheConfig
  } catch {
    return null
  }
  const own = config?.[EXTENSION_KEY]
  if (own?.version !== 1 || !Array.isArray(own.steps)) return null
  const steps = new Map<string, CachedStep>()
  for (const { digest, layers } of config.records ?? []) {
    const at = layers?.[0]?.layer ?? -1
    const [layer, step] = [config.layers?.[at], own.steps[at]]
    if (!layer?.annotations || !step || typeof digest !== 'string') continue
    const { mediaType, size, diffID, createdAt } = layer.annotations
    const definition = digest.slice('sha256:'.length)
    steps.set(definition, {
      definition,
      blob: { mediaType, digest: layer.blob, size },
      diffId: diffID,
      below: step.below,
      createdMs: Date.parse(createdAt) || 0,
      name: String(step.name),
    })
  }
  return steps
}
