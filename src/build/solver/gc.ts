import { statfs } from 'node:fs/promises'
import type { Clock } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { withoutUrlCredentials } from '../../common/redact.js'
import { type ImageStore, isUnlisted, ownLayersBytes, removeUnlisted } from '../../runtime/index.js'
import type { BuildCache, CacheMetadata } from './cache.js'
import type { CacheRecord, PruneOptions } from './contract.js'
import { planPrune, unreachableLayers } from './prune.js'
import { IMAGE_KEY } from './steps/image.js'

/** The id of the image that a record stands for; null if the record has files of its own. */
const pulledImage = (note: CacheMetadata | undefined): string | null =>
  note?.key?.startsWith(IMAGE_KEY) ? note.key.slice(IMAGE_KEY.length) : null

const DAY_MS = 24 * 3600 * 1000
/**
 * Records that a build can easily create again. As in BuildKit, they are removed after two days without use if they
 * take more than this many bytes.
 */
const EPHEMERAL_TYPES = ['source.local', 'exec.cachemount', 'source.git.checkout']
const EPHEMERAL_KEEP_BYTES = 512 * 1024 * 1024
const EPHEMERAL_KEEP_MS = 2 * DAY_MS
/** After this time without use, any record is removed. */
const UNUSED_MS = 60 * DAY_MS
/** How long to wait after the last build, in milliseconds, so that a series of builds is not slowed down. */
const GC_DELAY_MS = 10_000

/** Measures the cache, removes records on request, and keeps the cache below its limits. */
export class GarbageCollector {
  #timer: { cancel(): void } | null = null
  #running: Promise<unknown> = Promise.resolve()

  constructor(
    private readonly deps: {
      readonly cache: BuildCache
      readonly store: ImageStore
      readonly clock: Clock
      readonly logger: Logger
    },
  ) {}

  async usage(): Promise<readonly CacheRecord[]> {
    const { cache, store } = this.deps
    const ids = [...cache.notes.keys()]
    await cache.layers.measure(ids)
    await cache.layers.measure(
      ids.filter((id) => cache.notes.get(id)?.type === 'exec.cachemount'),
      true,
    )
    const ofImages = new Set([...store.db.layers.values()].map((l) => l.cached))
    return ids.flatMap((id): CacheRecord[] => {
      const note = cache.notes.get(id)
      if (!note) return [] // removed meanwhile
      // Releases before 0.10.0 have stored whole URLs.
      const description = withoutUrlCredentials(note.description)
      const { type, parents, createdMs, lastUsedMs, usageCount } = note
      const image = pulledImage(note)
      return [
        {
          id,
          ...{ type, description, parents, createdMs, lastUsedMs, usageCount },
          isInUse: cache.isInUse(id),
          isShared: image ? !isUnlisted(store, image) : ofImages.has(id),
          isMutable: type === 'exec.cachemount',
          sizeBytes: image ? ownLayersBytes(store, image) : (cache.layers.all.get(id)?.sizeBytes ?? 0),
        },
      ]
    })
  }

  /** Removals run one after another, so that no record is reported twice. */
  prune(options: PruneOptions): Promise<readonly CacheRecord[]> {
    const pruned = this.#running.then(() => this.#prune(options))
    this.#running = pruned.catch(() => {})
    return pruned
  }

  async #prune(options: PruneOptions): Promise<readonly CacheRecord[]> {
    const { cache, clock, store } = this.deps
    const { bavail, bsize } = await statfs(store.options.root)
    // Records that came into use after the list was made are kept.
    const removed = planPrune(await this.usage(), options, clock.now(), bavail * bsize).filter(
      (r) => !cache.isInUse(r.id),
    )
    const images = removed.flatMap((r) => pulledImage(cache.notes.get(r.id)) ?? [])
    await cache.remove(removed.map((r) => r.id))
    if (images.length > 0) await removeUnlisted(store, images)
    for (const r of removed) options.onRemoved?.(r)
    return removed
  }

  /** Call it when a build has ended. */
  schedule(): void {
    if (this.deps.store.options.buildCache.isOff) return
    this.#timer?.cancel()
    this.#timer = this.deps.clock.after(GC_DELAY_MS, () => {
      this.collect().catch((caught: unknown) =>
        this.deps.logger.warn('build cache garbage collection failed', { error: String(caught) }),
      )
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#running
  }

  /** Brings the cache below its limits. */
  async collect(): Promise<void> {
    const { cache, store } = this.deps
    const unreachable = unreachableLayers(cache.notes).filter((id) => !cache.isInUse(id))
    if (unreachable.length > 0) await cache.remove(unreachable)
    const { keepBytes: wanted, reservedBytes = 0, minFreeBytes, policies } = store.options.buildCache
    const { blocks, bsize } = await statfs(store.options.root)
    const keepBytes = wanted ?? Math.floor((blocks * bsize) / 10)
    for (const policy of policies)
      await this.prune({
        ...policy,
        maxUsedBytes: policy.keepBytes ?? (policy.reservedBytes || policy.minFreeBytes ? 0 : keepBytes),
        keepBytes: policy.reservedBytes ?? 0,
      })
    if (policies.length > 0) return
    const all = { filters: {}, all: true, keepMs: 0, keepBytes: 0 }
    await this.prune({
      ...all,
      filters: { type: EPHEMERAL_TYPES },
      keepMs: EPHEMERAL_KEEP_MS,
      keepBytes: EPHEMERAL_KEEP_BYTES,
    })
    await this.prune({ ...all, keepMs: UNUSED_MS })
    const usedBytes = (await this.usage()).reduce((sum, r) => sum + r.sizeBytes, 0)
    if (usedBytes <= keepBytes && !minFreeBytes) return
    // Newer layers may share files with these, so that their sizes have changed.
    await cache.layers.measure([...cache.notes.keys()], true)
    await this.prune({ ...all, keepBytes: reservedBytes, maxUsedBytes: keepBytes, minFreeBytes })
  }
}
