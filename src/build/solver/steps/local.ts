import { rename } from 'node:fs/promises'
import { ShoalError } from '../../../common/index.js'
import { type LayerDraft, type LayerProcess, openDetachedMount, treePaths } from '../../../runtime/index.js'
import type { CachedCopy } from '../../client.js'
import type { LocalStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import { withLock } from '../locks.js'
import { digestOfJson, EMPTY, type Tree } from '../tree.js'

/** The most layers with changes on a copy. After that they are merged, because each one slows down every look-up. */
const CHANGES_MAX = 16

/**
 * Receives files of the client. The last copy of each directory is cached, so that only changes are written. They become
 * a layer on top of the copy, which is immutable, so other builds can continue to use it.
 */
export async function receive(o: StepRun, step: LocalStep, onBytes: (bytes: number) => void): Promise<Tree> {
  const { folder, followPaths, excludePatterns } = step
  const key = `local:${digestOfJson([o.client.sharedKey, folder, followPaths, excludePatterns])}`
  return withLock(o.parts.locks, key, o.signal, async () => {
    const before = lastCopy(o, key)
    try {
      return await update(o, { step, key, before, onBytes })
    } catch (caught) {
      // The copy comes from an earlier version, or from another directory with the same key. All files are sent again.
      if (!['noKeptList', 'staleCopy'].includes(ShoalError.from(caught).code)) throw caught
      return update(o, { step, key, before: EMPTY_SOURCE, onBytes })
    }
  })
}

const EMPTY_SOURCE: Tree = { ...EMPTY, isSource: true }
/** The name of the file beside each copy that lists its contents, for the next transfer. */
const LIST = 'files'

interface Copy {
  readonly step: LocalStep
  readonly key: string
  readonly before: Tree
  readonly onBytes: (bytes: number) => void
}

/** Brings the copy up to date. If nothing has changed, nothing is written. */
async function update(o: StepRun, { step, key, before, onBytes }: Copy): Promise<Tree> {
  const { cache } = o.parts
  const { folder, followPaths, excludePatterns } = step
  const top = topOf(before)
  const opened: { draft: LayerDraft | null; tree: LayerProcess | null } = { draft: null, tree: null }
  const layers = top ? treePaths(o.parts.store, before.layers) : []
  const copy: CachedCopy = {
    layers,
    before: top && cache.layers.beside(top, LIST),
    open: async () => {
      const draft = await cache.layers.begin()
      opened.draft = draft
      const list = cache.layers.beside(draft.id, LIST)
      if (!top) return { into: draft.path, list }
      const lower = layers.flatMap((path) => ['--lower', path])
      const { process, root } = await openDetachedMount(o.parts.store.tool, [
        ...lower,
        ...['--upper', draft.path, '--work', draft.work],
      ])
      opened.tree = process
      return { into: root, list }
    },
  }
  try {
    const options = { folder, followPaths, includePatterns: [], excludePatterns, onBytes, signal: o.signal }
    await o.client.update(copy, options).finally(() => opened.tree?.finish())
  } catch (caught) {
    if (opened.draft) await cache.layers.discard(opened.draft)
    throw caught
  }
  const { draft } = opened
  if (!draft) return before
  const parents = before.layers.flatMap((l) => ('cached' in l ? [l.cached] : []))
  if (parents.length >= CHANGES_MAX) return flatten(o, { key, folder, draft, before })
  const id = await cache.commit(draft, { type: 'source.local', description: describe(folder), key, parents })
  return treeOf([...parents, id])
}

const topOf = ({ layers }: Tree): string | null => {
  const top = layers.at(-1)
  return top && 'cached' in top ? top.cached : null
}

const describe = (folder: string): string => `local source for ${folder}`

const treeOf = (ids: readonly string[]): Tree => ({
  id: digestOfJson(ids),
  layers: ids.map((cached) => ({ cached })),
  isSource: true,
})

function lastCopy({ parts: { cache } }: StepRun, key: string): Tree {
  const id = cache.find(key)
  const parents = id === null ? [] : cache.notes.get(id)!.parents
  if (id === null || !parents.every((p) => cache.notes.has(p))) return EMPTY_SOURCE
  for (const p of parents) cache.touch(p)
  return treeOf([...parents, id])
}

/** Merges a copy and its changes into one directory. */
async function flatten(
  o: StepRun,
  {
    key,
    folder,
    draft,
    before,
  }: { readonly key: string; readonly folder: string; readonly draft: LayerDraft; readonly before: Tree },
): Promise<Tree> {
  const { cache, store } = o.parts
  const all = await cache.layers.begin()
  try {
    const from = [draft.path, ...treePaths(store, before.layers)].flatMap((path) => ['--from', path])
    await store.tool.run('copy', ['--root', all.path, '--to', '/', '--links', ...from, '--', '.'])
    await rename(cache.layers.beside(draft.id, LIST), cache.layers.beside(all.id, LIST))
  } catch (caught) {
    await cache.layers.discard(all)
    throw caught
  } finally {
    await cache.layers.discard(draft)
  }
  const id = await cache.commit(all, { type: 'source.local', description: describe(folder), key, parents: [] })
  return treeOf([id])
}
