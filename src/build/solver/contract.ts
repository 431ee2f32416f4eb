import type { BuildLimits } from '../../engine/index.js'
import type { Digest, Image, ImagePlatform } from '../../runtime/index.js'
import type { BuildClient } from '../client.js'
import type { Plan } from '../graph.js'
import type { BuildProgress } from '../progress.js'
import type { Outputs } from './export/contract.js'

/** The options of one build. */
export interface SolveOptions {
  readonly client: BuildClient
  readonly progress: BuildProgress
  /** Stops the build when it aborts. The promise rejects after all of its processes have ended. */
  readonly signal: AbortSignal
  /** Caches that may be used in addition to this host's (`--cache-from`). */
  readonly cacheFrom: readonly CacheSource[]
  /** Whether the result becomes an image of this engine, whose layers have to be on the disk. */
  readonly isForImage?: boolean
  /** Set in a deployer's build. */
  readonly scope?: BuildScope | undefined
}

/** What confines a deployer's build to its stack. Each stack has a build cache of its own. */
export interface BuildScope extends BuildLimits {
  /** How much the build may write. */
  readonly diskBytes: number
  /** Whether the build may use what this host has under a reference. @throws forbidden if it may not name it at all */
  mayUseLocalImage(reference: string): Promise<boolean>
}

/** A cache that the client names. */
export interface CacheSource {
  readonly type: 'registry' | 'local'
  /** An image reference, or a directory of the client. */
  readonly from: string
  /** For a directory, the digest of the manifest to read. */
  readonly digest?: Digest
}

/** The result of a plan. Its layers are kept until it is released. */
export interface Solved {
  readonly plan: Plan
  /** The diff ids of all layers including those of the base image, lowest first. */
  readonly diffIds: readonly Digest[]
  /** Calls `fn` with a read-only directory that has the merged files. */
  withFiles<T>(fn: (root: string) => Promise<T>): Promise<T>
  release(): void
}

/** How an image is written to the store. */
export interface ImageExport {
  /** The names that the image gets, in any form that docker accepts. */
  readonly names: readonly string[]
  /** SOURCE_DATE_EPOCH in seconds; null for the present time. */
  readonly epoch: number | null
  /** Whether the keys of the steps are written into the image (`--cache-to type=inline`). */
  readonly hasInlineCache: boolean
}

/** The kinds of cache records, with BuildKit's names. */
export type CacheRecordType =
  'regular' | 'internal' | 'frontend' | 'source.local' | 'source.git.checkout' | 'exec.cachemount'

/** One entry of the build cache, as `docker buildx du` lists it. */
export interface CacheRecord {
  readonly id: string
  readonly parents: readonly string[]
  readonly type: CacheRecordType
  readonly description: string
  readonly isInUse: boolean
  /** Whether an image uses the same files, so that removing the record frees no space. */
  readonly isShared: boolean
  readonly isMutable: boolean
  readonly sizeBytes: number
  readonly createdMs: number
  readonly lastUsedMs: number | null
  readonly usageCount: number
}

/** What `prune` removes. */
export interface PruneOptions {
  /** Docker's filters: id, parent, type, description, inuse, shared, private, until, unused-for, label. */
  readonly filters: Readonly<Record<string, readonly string[]>>
  /** Whether records of the types `internal` and `frontend`, and shared ones, are removed too. */
  readonly all: boolean
  /** Records that were used within this time are kept, in milliseconds. */
  readonly keepMs: number
  /** Removal stops once the cache has no more than this many bytes, whatever the two below say. 0 means no such limit. */
  readonly keepBytes: number
  /** With one of these, records are removed only while the cache is larger, or while less of the disk is free. */
  readonly maxUsedBytes?: number | undefined
  readonly minFreeBytes?: number | undefined
  readonly onRemoved?: (record: CacheRecord) => void
}

/** Executes build plans, and manages the build cache. */
export interface Solver {
  /** Cleans up after a killed daemon. Call after the engine's start, before the first build. */
  start(): Promise<void>
  stop(): Promise<void>
  /**
   * Executes a plan. Independent steps run at the same time, and a step that several builds need runs once.
   *
   * @throws errors with a field `source` (SourceError) for the step; `commandFailed` with `exitCode` if a command fails
   */
  solve(plan: Plan, options: SolveOptions): Promise<Solved>
  /** Builds the same target for several platforms. Steps that they have in common run once. */
  solveAll(plans: readonly Plan[], options: SolveOptions): Promise<readonly Solved[]>
  /**
   * Writes the result as an image into the store and names it. The progress belongs to one vertex, "exporting to
   * image".
   */
  exportImage(solved: Solved, image: ImageExport, progress: BuildProgress): Promise<Image>
  readonly outputs: Outputs
  usage(): Promise<readonly CacheRecord[]>
  /** Removes records, and resolves with those that were removed. */
  prune(options: PruneOptions): Promise<readonly CacheRecord[]>
  /** The platforms whose programs can run here, this host's first (binfmt). */
  platforms(): Promise<readonly ImagePlatform[]>
}
