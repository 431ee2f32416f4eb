import { RecordDatabase } from '../../common/index.js'
import type { Descriptor, Digest } from '../contract.js'

/** An unpacked layer on disk, under its chain id (image-spec config.md, Layer ChainID). */
export interface LayerRecord {
  readonly chainId: Digest
  readonly diffId: Digest
  readonly parent: Digest | null
  readonly sizeBytes: number
  /** The cached layer in whose directory the files are. */
  readonly cached?: string
  /**
   * The layer was unpacked in this boot of the host, and not flushed since. After a power failure it is unpacked
   * again from its blob.
   */
  readonly boot?: string
}

/** A directory of files that a builder keeps, whether an image uses them or not. */
export interface CachedLayerRecord {
  readonly id: string
  /**
   * The disk space of its files, in bytes; of files that it shares with other layers, only its share. Null if it was
   * not measured yet.
   */
  readonly sizeBytes: number | null
  /** The layer packed as a tar; null if nobody has needed that yet. */
  readonly packed: {
    readonly diffId: Digest
    readonly tarBytes: number
    readonly sizeBytes: number
    readonly hasHoles: boolean
  } | null
  /**
   * The layer was written in this boot of the host and not flushed since, so a power failure may damage it. Null if
   * it is on the disk.
   */
  readonly boot: string | null
  /** Data of the builder. */
  readonly note: unknown
}

/** An image. */
export interface ImageRecord {
  readonly id: Digest
  /** The platform's manifest, never an index. */
  readonly manifest: Descriptor
  /** The chain ids of its layers, the lowest first. */
  readonly layers: readonly Digest[]
  /** The packed layers as the manifest lists them, the lowest first. */
  readonly blobs: readonly Descriptor[]
  readonly parent: Digest | null
  readonly lastTaggedMs: number
  /** When the image was last pulled, loaded or built; absent in older records. */
  readonly arrivedMs?: number
  /**
   * Whether a build or commit of this host made the image. Only such images are results that later builds may continue
   * from.
   */
  readonly isMadeHere?: boolean
  /** Whether only a build has pulled the image. It is in no list as long as it has no name. */
  readonly isUnlisted?: boolean
}

/** `name` is canonical: "docker.io/library/busybox:latest" or "...@sha256:...". */
export interface ReferenceRecord {
  readonly name: string
  readonly image: Digest
  /** What the registry has under the name, which may be an index; null for names that were given here. */
  readonly manifest: Descriptor | null
  /**
   * All blobs that `manifest` references, if it was built here for several platforms. A push sends all of them. Absent
   * for a single image.
   */
  readonly parts?: readonly Digest[]
  /** For a digest that was loaded from an archive: the blobs that other nodes need to fetch the image by it. */
  readonly blobs?: readonly Digest[]
  /** When a build, commit, import or `tag` last gave the name; absent after a pull or load, and in older records. */
  readonly taggedMs?: number
}

/** A container's writable layer. */
export interface SnapshotRecord {
  readonly container: string
  readonly image: Digest | null
  readonly layers: readonly Digest[]
  readonly isBare?: boolean
}

/** The repositories that were seen to have a blob, the newest first, for mounting it from one in another. */
export interface SourceRecord {
  readonly digest: Digest
  readonly repositories: readonly string[]
}

/** A layer that was packed again here, and the digests under which registries have it. */
export interface LayerAliasRecord {
  readonly diffId: Digest
  readonly digests: readonly Digest[]
}

/** The type of the records in each table. */
export interface Tables {
  image: ImageRecord
  reference: ReferenceRecord
  layer: LayerRecord
  snapshot: SnapshotRecord
  source: SourceRecord
  twin: LayerAliasRecord
  cached: CachedLayerRecord
}
type Table = keyof Tables

/** A change of one record. */
export type Change =
  | { [T in Table]: { readonly put: T; readonly record: Tables[T] } }[Table]
  | { readonly delete: Table; readonly key: string }

const keyOf = (put: Table, record: Tables[Table]): string => {
  switch (put) {
    case 'image':
      return (record as ImageRecord).id
    case 'reference':
      return (record as ReferenceRecord).name
    case 'layer':
      return (record as LayerRecord).chainId
    case 'snapshot':
      return (record as SnapshotRecord).container
    case 'source':
      return (record as SourceRecord).digest
    case 'twin':
      return (record as LayerAliasRecord).diffId
    case 'cached':
      return (record as CachedLayerRecord).id
  }
}

/**
 * All records in memory. Each change is on disk before it can be seen. A batch is one atomic, synced write: what
 * `commit` has resolved for survives a crash, and half of it is never seen.
 */
export class ImageDatabase {
  readonly images = new Map<Digest, ImageRecord>()
  readonly references = new Map<string, ReferenceRecord>()
  readonly layers = new Map<Digest, LayerRecord>()
  readonly snapshots = new Map<string, SnapshotRecord>()
  readonly sources = new Map<Digest, SourceRecord>()
  readonly aliases = new Map<Digest, LayerAliasRecord>()
  readonly cached = new Map<string, CachedLayerRecord>()
  readonly #database: RecordDatabase<unknown>

  constructor(options: { readonly path: string; readonly scratchDir: string }) {
    this.#database = new RecordDatabase(options)
  }

  async open(): Promise<void> {
    for (const [key, record] of await this.#database.open()) {
      const at = key.indexOf('!')
      this.#map(key.slice(0, at) as Table)?.set(key.slice(at + 1), record)
    }
  }

  async close(): Promise<void> {
    await this.#database.close()
  }

  /** With `isSynced` false, the change survives the end of this process, but perhaps no power failure. */
  async commit(changes: readonly Change[], isSynced = true): Promise<void> {
    if (changes.length === 0) return
    await this.#database.write(
      changes.map((c) =>
        'put' in c ? { key: `${c.put}!${keyOf(c.put, c.record)}`, value: c.record } : { key: `${c.delete}!${c.key}` },
      ),
      isSynced,
    )
    for (const c of changes) {
      if ('put' in c) this.#map(c.put)?.set(keyOf(c.put, c.record), c.record)
      else this.#map(c.delete)?.delete(c.key)
    }
  }

  #map(table: Table): Map<string, unknown> | undefined {
    switch (table) {
      case 'image':
        return this.images
      case 'reference':
        return this.references
      case 'layer':
        return this.layers
      case 'snapshot':
        return this.snapshots
      case 'source':
        return this.sources
      case 'twin':
        return this.aliases
      case 'cached':
        return this.cached
      default:
        return undefined
    }
  }
}
