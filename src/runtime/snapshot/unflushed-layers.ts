import { type Clock, isOutOfSpace, type Logger, type Timer } from '../../common/index.js'
import type { BlobStore } from '../content/blob-store.js'
import type { Change, ImageDatabase, ImageRecord, LayerRecord } from '../content/database.js'
import type { Digest } from '../contract.js'
import { bootId } from './boot-id.js'
import { LayerBatch } from './layer-batch.js'
import type { LayerStore } from './layer-store.js'
import { unpackBlob } from './unpack-blob.js'

/** After this time, in ms, the kernel has written nearly everything by itself (proc/sys/vm, dirty_expire_centisecs). */
const FLUSH_AFTER_MS = 35_000

interface Modules {
  readonly blobs: BlobStore
  readonly layers: LayerStore
  readonly db: ImageDatabase
  readonly clock: Clock
  readonly logger: Logger
  readonly exclusive: <T>(fn: () => Promise<T>) => Promise<T>
}

/**
 * Unpacked layers that are not fsynced yet, while their blobs are. A pull thus waits neither for twice the bytes nor
 * for other programs' writes. Their records carry the boot id; after a reboot they are unpacked again.
 */
export class UnflushedLayers {
  readonly #boot = bootId()
  #timer: Timer | null = null

  constructor(private readonly deps: Modules) {}

  /** The record of a layer that is not flushed. */
  marked(record: LayerRecord): LayerRecord {
    this.#timer ??= this.deps.clock.after(FLUSH_AFTER_MS, () => {
      this.#timer = null
      void this.settle()
    })
    return { ...record, boot: this.#boot }
  }

  /** Resolves when everything is on the disk. If it is not by the end, the next start knows. */
  async settle(): Promise<void> {
    const before = this.#records()
    if (before.length === 0) return
    try {
      await this.deps.layers.sync()
      await this.deps.exclusive(() => this.deps.db.commit(this.#flushed(before), false))
    } catch (error) {
      this.deps.logger.warn('failed to flush layers', { error: String(error) })
    }
  }

  /**
   * Flushes layers whose blob is about to be removed, since they could not be unpacked again. Returns the records to
   * commit.
   */
  async flush(chainIds: ReadonlySet<Digest>): Promise<Change[]> {
    const doomed = this.#records().filter((r) => chainIds.has(r.chainId))
    if (doomed.length > 0) await this.deps.layers.sync()
    return this.#flushed(doomed)
  }

  /**
   * To be called at the start. Unpacks layers again that a power failure may have damaged, and removes those whose blob
   * is gone.
   */
  async restore(): Promise<void> {
    const { db, layers, blobs } = this.deps
    const lost = new Map([...db.layers].filter(([, r]) => r.boot !== undefined && r.boot !== this.#boot))
    const all = [...lost.values()]
    const batch = new LayerBatch(layers.tool)
    for (const image of db.images.values())
      for (const [index, chainId] of image.layers.entries()) {
        const record = lost.get(chainId)
        if (!record || !(await blobs.has(image.blobs[index]!.digest))) continue
        lost.delete(chainId)
        await this.#unpack(record, image, index, batch)
      }
    await batch.end()
    for (const chainId of lost.keys()) await layers.remove(chainId)
    if (all.length > 0) await layers.sync()
    await db.commit(this.#flushed(all))
    // An earlier daemon has unpacked these.
    for (const record of this.#records()) this.marked(record)
  }

  async #unpack({ chainId, diffId }: LayerRecord, image: ImageRecord, index: number, batch: LayerBatch): Promise<void> {
    const { layers, logger } = this.deps
    logger.warn('layer was not flushed before the host went down; unpacking it again', { chainId })
    try {
      const { directory, result } = await unpackBlob(this.deps, image.blobs[index]!, { batch })
      await layers.remove(chainId)
      if (result.diffId === diffId) await layers.place([{ directory, index, result }], image.layers, batch)
      else await layers.discard(directory)
    } catch (error) {
      if (isOutOfSpace(error)) throw error
      logger.error('failed to unpack layer again', { chainId, error: String(error) })
      await layers.remove(chainId)
    }
  }

  #records(): LayerRecord[] {
    return [...this.deps.db.layers.values()].filter((r) => r.boot === this.#boot)
  }

  /** Marks as flushed those records that have not changed meanwhile. */
  #flushed(records: readonly LayerRecord[]): Change[] {
    return records
      .filter((r) => this.deps.db.layers.get(r.chainId) === r)
      .map(({ boot: _, ...record }) => ({ put: 'layer', record }))
  }
}
