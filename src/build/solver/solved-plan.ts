import type { RemoteCache } from './cache-sources.js'
import type { Solved } from './contract.js'
import type { CachedStep } from './export/cache-config.js'
import type { Tree } from './tree.js'

/** What the solver itself knows about a result. */
export interface SolvedPlan extends Solved {
  readonly tree: Tree
  /** The times when the layers were created, in milliseconds; null for those of the base image. */
  readonly createdMs: readonly (number | null)[]
  /** The definitions of its own layers, lowest first. */
  readonly definitions: () => Promise<readonly string[]>
  /**
   * The steps that can be written to a cache: those of the result or, with `isMax`, of all stages that it was built
   * from.
   */
  readonly cacheable: (isMax: boolean) => Promise<readonly CacheableLayer[]>
}

/** A step with its layer. This is either the top layer of a tree on this host, or one that only another cache has. */
export type CacheableLayer = {
  readonly definition: string
  readonly name: string
  /** Whether the layer is the same on any base. */
  readonly isAlone: boolean
} & ({ readonly tree: Tree } | { readonly elsewhere: { readonly step: CachedStep; readonly from: RemoteCache } })
