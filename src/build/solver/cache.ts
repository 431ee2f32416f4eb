import type { Clock } from '../../common/index.js'
import { withoutUrlCredentials } from '../../common/redact.js'
import type { CachedLayers, LayerDraft } from '../../runtime/index.js'
import type { CacheRecordType } from './contract.js'
import { digestOfJson } from './tree.js'

/** The metadata stored with each directory of the cache (docs/formats.md). */
export interface CacheMetadata {
  readonly version: 1
  readonly type: CacheRecordType
  readonly description: string
  /** The cache key; null once a newer record has replaced it. */
  readonly key: string | null
  /**
   * A key from the texts of all steps up to this one (definition-keys.ts). It is known before the results of those steps
   * are.
   */
  readonly definition?: string | null
  /** The cached layers below this one, without which it is of no use. */
  readonly parents: readonly string[]
  readonly createdMs: number
  readonly lastUsedMs: number | null
  readonly usageCount: number
  /** Digests of content that was copied from the tree which ends with this layer, by what was selected. */
  readonly contents?: Readonly<Record<string, string>>
}

const VERSION = 1

/**
 * The index of the build cache: which key belongs to which directory, and who uses it. It is kept in memory. Changes of
 * use are written to the disk after each build.
 */
export class BuildCache {
  /** The cache of admins' builds. It also has the records of pulled images, whoever has pulled them. */
  readonly root: BuildCache
  /** Precedes all keys and definitions. */
  readonly #prefix: string
  readonly #metadata: Map<string, CacheMetadata>
  readonly #byKey: Map<string, string>
  readonly #byDefinition: Map<string, string>
  readonly #refCounts: Map<string, number>
  readonly #dirty: Set<string>

  constructor(
    readonly layers: CachedLayers,
    private readonly clock: Clock,
    namespace?: { readonly root: BuildCache; readonly prefix: string },
  ) {
    const root = namespace?.root
    this.root = root ?? this
    this.#prefix = namespace?.prefix ?? ''
    this.#metadata = root ? root.#metadata : new Map()
    this.#byKey = root ? root.#byKey : new Map()
    this.#byDefinition = root ? root.#byDefinition : new Map()
    this.#refCounts = root ? root.#refCounts : new Map()
    this.#dirty = root ? root.#dirty : new Set()
  }

  /** Returns the cache of a stack. It neither finds nor replaces the records of others. */
  ofStack(stack: string): BuildCache {
    return new BuildCache(this.layers, this.clock, { root: this.root, prefix: `stack:${digestOfJson(stack)}:` })
  }

  /** Loads the metadata. Directories with metadata of another version are removed, as no lookup could find them. */
  async open(): Promise<void> {
    const unknown: string[] = []
    for (const { id, note } of this.layers.all.values())
      if ((note as CacheMetadata | null)?.version === VERSION) this.#put(id, note as CacheMetadata)
      else unknown.push(id)
    if (unknown.length > 0) await this.layers.remove(unknown)
  }

  #put(id: string, note: CacheMetadata): void {
    this.#metadata.set(id, note)
    if (note.key !== null) this.#byKey.set(note.key, id)
    if (note.definition) this.#byDefinition.set(note.definition, id)
  }

  get notes(): ReadonlyMap<string, CacheMetadata> {
    return this.#metadata
  }

  /** Finds a layer by its key. This counts as a use. */
  find(key: string): string | null {
    const id = this.#byKey.get(this.#prefix + key)
    if (id === undefined) return null
    this.touch(id)
    return id
  }

  findByDefinition(definition: string): string | null {
    const id = this.#byDefinition.get(this.#prefix + definition)
    return id !== undefined && this.#metadata.get(id)?.key ? id : null
  }

  /** Sets a layer's definition key, after different steps have produced the same result. */
  define(id: string, given: string): void {
    const definition = this.#prefix + given
    const note = this.#metadata.get(id)
    if (!note || note.definition === definition) return
    if (note.definition && this.#byDefinition.get(note.definition) === id) this.#byDefinition.delete(note.definition)
    this.#update(id, { ...note, definition })
    this.#byDefinition.set(definition, id)
  }

  touch(id: string): void {
    const note = this.#metadata.get(id)
    if (!note) return
    this.#update(id, { ...note, lastUsedMs: this.clock.now(), usageCount: note.usageCount + 1 })
  }

  #update(id: string, note: CacheMetadata): void {
    this.#metadata.set(id, note)
    this.#dirty.add(id)
  }

  /** Commits a complete draft to the cache. It takes over the key from an older layer. */
  async commit(
    draft: LayerDraft,
    what: Pick<CacheMetadata, 'type' | 'description' | 'key' | 'parents' | 'definition'> &
      Partial<Pick<CacheMetadata, 'createdMs'>>,
  ): Promise<string> {
    const now = this.clock.now()
    const key = what.key === null ? null : this.#prefix + what.key
    const keys = { key, ...(what.definition && { definition: this.#prefix + what.definition }) }
    const description = withoutUrlCredentials(what.description)
    const note: CacheMetadata = {
      version: VERSION,
      createdMs: now,
      ...what,
      ...keys,
      description,
      lastUsedMs: now,
      usageCount: 1,
    }
    const before = key === null ? undefined : this.#byKey.get(key)
    await this.layers.keep(draft, note)
    this.#put(draft.id, note)
    if (before !== undefined) this.#update(before, { ...this.#metadata.get(before)!, key: null })
    return draft.id
  }

  contentOf(id: string, what: string): string | null {
    return this.#metadata.get(id)?.contents?.[what] ?? null
  }

  setContent(id: string, what: string, digest: string): void {
    const note = this.#metadata.get(id)
    if (note) this.#update(id, { ...note, contents: { ...note.contents, [what]: digest } })
  }

  /** Protects layers from being removed until `release` is called for them. */
  hold(ids: Iterable<string>): void {
    for (const id of ids) this.#refCounts.set(id, (this.#refCounts.get(id) ?? 0) + 1)
  }

  release(ids: Iterable<string>): void {
    for (const id of ids) {
      const users = (this.#refCounts.get(id) ?? 1) - 1
      if (users > 0) this.#refCounts.set(id, users)
      else this.#refCounts.delete(id)
    }
  }

  isInUse(id: string): boolean {
    return this.#refCounts.has(id)
  }

  async flush(): Promise<void> {
    const changed = [...this.#dirty]
    this.#dirty.clear()
    await this.layers.note(
      new Map(changed.flatMap((id) => (this.#metadata.has(id) ? [[id, this.#metadata.get(id)!]] : []))),
    )
  }

  async remove(ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      const { key, definition } = this.#metadata.get(id) ?? {}
      if (key && this.#byKey.get(key) === id) this.#byKey.delete(key)
      if (definition && this.#byDefinition.get(definition) === id) this.#byDefinition.delete(definition)
      this.#metadata.delete(id)
      this.#dirty.delete(id)
    }
    await this.layers.remove(ids)
  }
}
