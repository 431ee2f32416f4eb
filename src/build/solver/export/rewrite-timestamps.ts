import type { TreeLayer } from '../../../runtime/index.js'
import { diffIdsOf, treePaths } from '../../../runtime/index.js'
import { makesLayer } from '../definition-keys.js'
import type { SolverDeps } from '../deps.js'
import type { SolvedPlan } from '../solved-plan.js'
import { withView } from '../steps/copy.js'
import { EMPTY, onTop, type Tree } from '../tree.js'
import { basesOf } from '../vertices.js'

/** Copies a layer with mtimes clamped to the epoch. Returns the layer itself if none is newer. */
async function clampLayer(parts: SolverDeps, layer: TreeLayer, epoch: number, below: Tree): Promise<TreeLayer> {
  const { cache, store } = parts
  const key = `clamped ${'cached' in layer ? layer.cached : layer.chainId} ${epoch}`
  return parts.locks.run(key, async () => {
    const known = cache.find(key)
    if (known !== null) return { cached: known }
    const [directory] = treePaths(store, [layer])
    const pack = ['--root', directory!, '--overlay', '--still', '--newest', String(epoch)]
    const { diffId } = await store.tool.run('pack', [...pack, '--blob', '/dev/null'])
    if (diffId === (await diffIdsOf(store, [layer]))[0]) return layer
    const draft = await cache.layers.begin()
    const packer = store.tool.start('pack', pack)
    packer.stdin.end()
    try {
      await Promise.all([store.tool.apply({ root: draft.path }).consume(packer.stdout), packer.done])
      const top = below.layers.at(-1)
      const description = `${'cached' in layer ? cache.notes.get(layer.cached)?.description : layer.chainId}, times up to ${epoch}`
      const parents = top && 'cached' in top ? [top.cached] : []
      return { cached: await cache.commit(draft, { type: 'regular', description, key, parents }) }
    } catch (caught) {
      await packer.kill()
      await cache.layers.discard(draft)
      throw caught
    }
  })
}

/** Implements `Outputs.clamp`. The layers of a base image are not changed. */
export async function clampTimes(
  parts: SolverDeps,
  solved: SolvedPlan,
  epoch: number,
  isAll: boolean,
): Promise<SolvedPlan> {
  const { plan, tree: before } = solved
  const { layers } = before
  const kinds = basesOf(plan)
    .map((i) => plan.steps[i]!)
    .filter(makesLayer)
    .reverse()
    .map((s) => s.kind)
  const own = layers.length - kinds.length
  const isWanted = (i: number): boolean => (isAll ? i >= own || 'cached' in layers[i]! : kinds[i - own] === 'workdir')
  if (!layers.some((_, i) => isWanted(i))) return { ...solved, plan: { ...plan, epoch }, release: () => {} }
  const held: string[] = []
  let tree = EMPTY
  for (const [i, layer] of layers.entries()) {
    const clamped = isWanted(i) ? await clampLayer(parts, layer, epoch, tree) : layer
    if ('cached' in clamped) {
      parts.cache.hold([clamped.cached])
      held.push(clamped.cached)
    }
    tree = onTop(tree, clamped)
  }
  return {
    ...solved,
    plan: { ...plan, epoch },
    tree,
    diffIds: await diffIdsOf(parts.store, tree.layers),
    withFiles: (fn) => withView(parts, tree, fn),
    release: () => parts.cache.release(held.splice(0)),
  }
}
