import { isKind, ShoalError } from '../../common/index.js'
import {
  chainIds,
  type Digest,
  describeImage,
  diffIdsOf,
  type ImageConfig,
  type ImagePlatform,
  type Lease,
  leaseLayers,
  parseReference,
  type TreeLayer,
} from '../../runtime/index.js'
import type { BuildClient } from '../client.js'
import type { BuildProgress } from '../progress.js'
import { cacheWarning, moveIntoDraft, openCache, type RemoteCache } from './cache-sources.js'
import type { CacheSource } from './contract.js'
import type { SolverDeps } from './deps.js'
import type { CachedStep } from './export/cache-config.js'
import { pull } from './steps/image.js'
import { digestOfJson, onTop, type Tree } from './tree.js'

/**
 * The key of our build cache in an image's configuration. It exists beside BuildKit's, whose keys no other builder can
 * calculate.
 */
export const INLINE_CACHE = 'shoal.build.cache'

/** The value for that key: the definitions of the topmost layers, lowest first. */
export interface InlineCache {
  readonly version: 1
  readonly definitions: readonly string[]
}

interface ImageSource {
  readonly reference: string
  readonly platform: ImagePlatform
  /** Positions of layers in the image, by their definitions. */
  readonly layers: ReadonlyMap<string, number>
  readonly config: ImageConfig
}

type Source = ImageSource | RemoteCache

/**
 * The layers of images and caches that the client names. A layer of a cache is fetched when a step needs it, an image
 * as a whole.
 */
export class ImportedLayers {
  readonly #sources: Promise<readonly Source[]>
  readonly #trees = new Map<ImageSource, Promise<Tree['layers']>>()
  /** The times when layers of images were created, by their chain ids. */
  readonly createdMs = new Map<Digest, number>()

  constructor(
    private readonly parts: SolverDeps,
    private readonly o: {
      readonly from: readonly CacheSource[]
      readonly platforms: readonly ImagePlatform[]
      readonly client: BuildClient
      readonly progress: BuildProgress
      readonly lease: Lease
      readonly signal: AbortSignal
    },
  ) {
    this.#sources = Promise.all(o.from.map((s) => this.#open(s))).then((all) => all.flat())
    this.#sources.catch(() => {}) // callers see the error; a build that ended before has none
  }

  /** Opens a cache source. A missing or foreign cache gives a warning and an empty result. */
  async #open(source: CacheSource): Promise<readonly Source[]> {
    const { progress, signal } = this.o
    const id = `sha256:${digestOfJson(['import', source])}`
    progress.start({ id, name: `importing cache manifest from ${source.from}`, inputs: [] })
    try {
      const isLocal = source.type === 'registry' && (await this.#findLocal(source.from)) !== null
      const cache = isLocal ? null : await openCache(source, { ...this.o, parts: this.parts })
      if (cache) return [cache]
      const images = await Promise.all(this.o.platforms.map((p) => this.#openImage(source.from, p)))
      const found = images.filter((i) => i !== null)
      if (found.length === 0)
        progress.log(id, 'stderr', Buffer.from('WARNING: not used: the image has no compatible inline build cache\n'))
      return found
    } catch (caught) {
      signal.throwIfAborted()
      progress.log(id, 'stderr', Buffer.from(cacheWarning(caught)))
      this.parts.logger.info('failed to import cache from --cache-from', {
        from: source.from,
        error: ShoalError.from(caught).message,
      })
      return []
    } finally {
      progress.end(id, { isCached: false, error: '' })
    }
  }

  /** Returns the ID of this host's image with that name, if the build may use it. */
  async #findLocal(reference: string): Promise<Digest | null> {
    const { store, scope } = this.parts
    return scope && !(await scope.mayUseLocalImage(reference)) ? null : (store.find(reference)?.record.id ?? null)
  }

  async #openImage(reference: string, platform: ImagePlatform): Promise<ImageSource | null> {
    const { store, scope } = this.parts
    const here = await this.#findLocal(reference)
    const auth = here ? null : await this.o.client.credentials(parseReference(reference).domain)
    const { config, reference: pinned } = here
      ? { config: (await store.config(here)).config, reference: here }
      : await describeImage(store, reference, { platform, signal: this.o.signal, ...(auth ? { auth } : {}) })
    const cache = (config as { readonly [INLINE_CACHE]?: InlineCache })[INLINE_CACHE]
    if (cache?.version !== 1 || !Array.isArray(cache.definitions)) return null
    const first = config.rootfs.diff_ids.length - cache.definitions.length
    const layers = new Map(cache.definitions.map((d, i) => [d, first + i]))
    // A pull by name would set a tag, which a deployer may not.
    return { reference: scope ? pinned : reference, platform, config, layers }
  }

  async has(definition: string): Promise<boolean> {
    return (await this.#sources).some((s) => ('steps' in s ? s.steps : s.layers).has(definition))
  }

  /** A step that one of the caches has; null if none has it. Images do not count. */
  async step(definition: string): Promise<{ readonly step: CachedStep; readonly from: RemoteCache } | null> {
    for (const from of await this.#sources) {
      const step = 'steps' in from ? from.steps.get(definition) : undefined
      if (step) return { step, from: from as RemoteCache }
    }
    return null
  }

  /** Adds the layer of a step to its base. Null if no source has it on the same layers. */
  async find(definition: string, base: Tree): Promise<Tree | null> {
    for (const source of await this.#sources)
      try {
        const step = 'steps' in source ? source.steps.get(definition) : undefined
        const layer =
          'steps' in source
            ? step && (await this.#importLayer(source, step, base))
            : await this.#layerFromImage(source, definition, base)
        if (layer) return onTop(base, layer)
      } catch (caught) {
        this.o.signal.throwIfAborted()
        if (isKind(caught, 'internal')) throw caught
        // The layer existed a moment ago. Without it, the step runs.
        this.parts.logger.info('failed to fetch cached layer', { error: ShoalError.from(caught).message })
      }
    return null
  }

  /** Adds the layer of a cache to this host's own cache. */
  #importLayer(source: RemoteCache, step: CachedStep, base: Tree): Promise<TreeLayer | null> {
    const { store, cache, locks } = this.parts
    const { definition, name: description, createdMs } = step
    return locks.run(`import ${definition}`, async () => {
      const below = step.below === null ? null : (chainIds(await diffIdsOf(store, base.layers)).at(-1) ?? '')
      if (below !== step.below) return null
      const top = base.layers.at(-1)
      const parents = below !== null && top && 'cached' in top ? [top.cached] : []
      // Another build has fetched it in the meantime.
      const known = cache.findByDefinition(definition)
      if (known !== null && cache.notes.get(known)?.parents[0] === parents[0]) return { cached: known }
      const unpacked = await source.unpack(step.blob)
      const draft = await cache.layers.begin()
      await moveIntoDraft(this.parts, unpacked, draft)
      const key = `imported ${digestOfJson([definition, below])}`
      return {
        cached: await cache.commit(draft, { type: 'regular', description, key, definition, parents, createdMs }),
      }
    })
  }

  async #layerFromImage(source: ImageSource, definition: string, base: Tree): Promise<TreeLayer | null> {
    const place = source.layers.get(definition)
    if (place === undefined || place !== base.layers.length) return null
    const layers = await this.#pull(source)
    const [below, layer] = [layers[place - 1], layers[place]]
    const top = base.layers.at(-1)
    const isSame =
      below === undefined ? !top : top && 'chainId' in top && 'chainId' in below && top.chainId === below.chainId
    if (!layer || !('chainId' in layer) || !isSame) return null
    const entry = (source.config.history ?? []).filter((h) => !h.empty_layer)[place]
    if (entry?.created) this.createdMs.set(layer.chainId, Date.parse(entry.created))
    return layer
  }

  #pull(source: ImageSource): Promise<Tree['layers']> {
    const known = this.#trees.get(source)
    if (known) return known
    const { parts, o } = this
    const pulling = (async () => {
      const here = parts.store.find(source.reference)?.record.id
      return leaseLayers(parts.store, o.lease, here ?? (await pull({ parts, ...o }, source)))
    })()
    this.#trees.set(source, pulling)
    return pulling
  }
}
