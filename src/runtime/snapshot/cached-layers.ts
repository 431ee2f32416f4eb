import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { newObjectId, notFound } from '../../common/index.js'
import type { CachedLayerRecord, Change, ImageDatabase } from '../content/database.js'
import { bootId } from './boot-id.js'
import type { LayerResult, LayerTool } from './layer-tool.js'

/** A layer that is being written: an overlay's upper and work directories. */
export interface LayerDraft {
  readonly id: string
  readonly path: string
  readonly work: string
}

/** How many trees one process measures, so that its arguments and its answer stay short. */
const MEASURED_MAX = 400

/**
 * Directories that a builder keeps: cache/<id>/diff. Each is written first and recorded afterwards. So what a crash
 * leaves without a record is incomplete, and removed at the next start. Layers are not flushed one by one: until
 * somebody flushes, records say in which boot of the host they are safe. The files of a layer that an image uses too
 * stay when its record is removed.
 */
export class CachedLayers {
  readonly #root: string
  readonly #boot = bootId()
  readonly #drafts = new Set<string>()
  readonly #packing = new Map<string, Promise<NonNullable<CachedLayerRecord['packed']>>>()

  constructor(
    root: string,
    private readonly deps: {
      readonly tool: LayerTool
      readonly db: ImageDatabase
      readonly exclusive: <T>(fn: () => Promise<T>) => Promise<T>
    },
  ) {
    this.#root = join(root, 'cache')
  }

  /** Removes layers that a power failure may have damaged, and those without a record. */
  async open(): Promise<void> {
    await mkdir(this.#root, { recursive: true, mode: 0o710 })
    const { db } = this.deps
    const there = new Set(await readdir(this.#root))
    const doomed = [...db.cached.values()].filter((r) => !there.has(r.id) || (r.boot !== null && r.boot !== this.#boot))
    await db.commit(doomed.map((r) => ({ delete: 'cached', key: r.id })))
    await this.sweep()
  }

  get all(): ReadonlyMap<string, CachedLayerRecord> {
    return this.deps.db.cached
  }

  path(id: string): string {
    return join(this.#root, id, 'diff')
  }

  /** The path of a file of the builder's own, which is removed with the layer. */
  beside(id: string, name: string): string {
    return join(this.#root, id, name)
  }

  async begin(): Promise<LayerDraft> {
    const id = newObjectId()
    this.#drafts.add(id)
    const work = join(this.#root, id, 'work')
    await mkdir(this.path(id), { recursive: true, mode: 0o755 })
    await mkdir(work, { mode: 0o700 })
    return { id, path: this.path(id), work }
  }

  /** Records a layer that is complete. It replaces a record with this id. */
  async keep({ id }: { readonly id: string }, note: unknown, changes: readonly Change[] = []): Promise<void> {
    const record: CachedLayerRecord = { id, sizeBytes: null, packed: null, boot: this.#boot, note }
    await this.deps.exclusive(() => this.deps.db.commit([{ put: 'cached', record }, ...changes], false))
    this.#drafts.delete(id)
  }

  async discard({ id }: { readonly id: string }): Promise<void> {
    this.#drafts.delete(id)
    await this.deps.tool.run('remove', ['--root', join(this.#root, id)])
  }

  /** Writes notes on layers that still exist. They are not flushed, so a power failure may lose them. */
  async note(notes: ReadonlyMap<string, unknown>): Promise<void> {
    await this.#update([...notes].map(([id, note]) => [id, { note }]))
  }

  async #update(updates: readonly (readonly [string, Partial<CachedLayerRecord>])[]): Promise<void> {
    const { db, exclusive } = this.deps
    await exclusive(() =>
      db.commit(
        updates.flatMap(([id, update]): Change[] => {
          const record = db.cached.get(id)
          return record ? [{ put: 'cached', record: { ...record, ...update } }] : []
        }),
        false,
      ),
    )
  }

  /**
   * Measures the layers' disk usage. `remeasure`: includes those measured before, since other layers may share their
   * files now.
   */
  async measure(ids: readonly string[], remeasure = false): Promise<void> {
    const wanted = ids.filter((id) => remeasure || this.all.get(id)?.sizeBytes === null)
    for (let at = 0; at < wanted.length; at += MEASURED_MAX) {
      const some = wanted.slice(at, at + MEASURED_MAX)
      const args = ['--', ...some.map((id) => this.path(id))]
      const { bytes } = (await this.deps.tool.run('shares', args)) as { bytes: (number | null)[] }
      await this.#update(some.map((id, i) => [id, { sizeBytes: bytes[i] ?? 0 }]))
    }
  }

  /** Packs the layer as a tar, and describes that. */
  pack(id: string): Promise<NonNullable<CachedLayerRecord['packed']>> {
    return this.#packing.getOrInsertComputed(id, () => this.#pack(id).finally(() => this.#packing.delete(id)))
  }

  async #pack(id: string): Promise<NonNullable<CachedLayerRecord['packed']>> {
    const record = this.all.get(id)
    if (!record) throw notFound('noCachedLayer', `the build cache has no layer ${id} any more: build again`, { id })
    if (record.packed) return record.packed
    const args = ['--root', this.path(id), '--overlay', '--still', '--blob', '/dev/null']
    const result = (await this.deps.tool.run('pack', args)) as unknown as LayerResult & { readonly hasHoles: boolean }
    const { diffId, tarBytes, sizeBytes, hasHoles } = result
    const packed = { diffId, tarBytes, sizeBytes, hasHoles }
    await this.#update([[id, { packed }]])
    return packed
  }

  /**
   * Flushes the file system. The returned function makes the changes that record this for layers that were complete
   * before. It has to be called where the batch is made.
   */
  async flush(): Promise<() => Change[]> {
    const before = [...this.all.values()].filter((r) => r.boot !== null).map((r) => r.id)
    await this.deps.tool.run('sync', ['--root', this.#root])
    return () =>
      before.flatMap((id): Change[] => {
        const record = this.all.get(id)
        return record ? [{ put: 'cached', record: { ...record, boot: null } }] : []
      })
  }

  /** Resolves when everything is on the disk, so that a machine that goes down now loses nothing. */
  async settle(): Promise<void> {
    if (![...this.all.values()].some((r) => r.boot !== null)) return
    const flushed = await this.flush()
    await this.deps.exclusive(() => this.deps.db.commit(flushed()))
  }

  async remove(ids: readonly string[]): Promise<void> {
    await this.deps.exclusive(() =>
      this.deps.db.commit(
        ids.map((id) => ({ delete: 'cached', key: id })),
        false,
      ),
    )
    await this.sweep()
  }

  /** Removes directories that neither a record nor a layer of an image names. */
  async sweep(): Promise<void> {
    const { db, tool } = this.deps
    const named = new Set([...db.layers.values()].map((l) => l.cached))
    for (const id of await readdir(this.#root))
      if (!named.has(id) && !db.cached.has(id) && !this.#drafts.has(id))
        await tool.run('remove', ['--root', join(this.#root, id)])
  }
}
