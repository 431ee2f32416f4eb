import type { Plan, StepIndex, Tree as Target } from '../graph.js'
import type { BuildCache } from './cache.js'
import type { ImportedLayers } from './cache-import.js'
import { makesLayer } from './definition-keys.js'
import type { CacheableLayer } from './solved-plan.js'
import { EMPTY, onTop, type Tree } from './tree.js'
import { basesOf } from './vertices.js'

/** The cached layer below a new one on this tree, without which the new one is of no use. Empty if there is none. */
export const cachedTop = (tree: Tree): string[] =>
  tree.layers.slice(-1).flatMap((l) => ('cached' in l ? [l.cached] : []))

/**
 * The steps of a finished plan with their layers, to be written to a cache. They include steps that were not needed, if
 * this host's cache or one of `--cache-from` has their layers.
 */
export async function cacheableLayers(o: {
  readonly plan: Plan
  readonly target: Target
  readonly isMax: boolean
  readonly done: ReadonlyMap<StepIndex, Tree>
  readonly definition: (index: StepIndex) => Promise<string>
  readonly cache: BuildCache
  readonly imported: ImportedLayers
}): Promise<readonly CacheableLayer[]> {
  const { plan, done, cache } = o
  const wanted = new Set(o.isMax ? plan.steps.keys() : basesOf({ ...plan, target: o.target }))
  const found: CacheableLayer[] = []
  const trees = new Map<StepIndex, Tree>(done)
  for (const [i, step] of plan.steps.entries()) {
    if (!makesLayer(step) || !wanted.has(i)) continue
    // A file that the step reads may be missing, which was no problem as the step was not needed.
    const definition = await o.definition(i).catch(() => null)
    if (definition === null) continue
    const base = step.base === null ? EMPTY : trees.get(step.base)
    const isAlone = step.kind === 'copy' && step.isLink
    const id = done.has(i) || !base || base.isSource ? null : cache.findByDefinition(definition)
    if (id !== null && (isAlone || cache.notes.get(id)?.parents[0] === cachedTop(base!)[0]))
      trees.set(i, onTop(base!, { cached: id }))
    const tree = trees.get(i)
    const common = { definition, name: step.name, isAlone }
    if (tree) found.push({ ...common, tree })
    else {
      const elsewhere = await o.imported.step(definition)
      if (elsewhere) found.push({ ...common, elsewhere })
    }
  }
  return found
}
