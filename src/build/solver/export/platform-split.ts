import { selectionArgs } from '../content-hash.js'
import type { SolverDeps } from '../deps.js'
import type { SolvedPlan } from '../solved-plan.js'

/** Calls `fn` with a directory that has each result in a subdirectory of its name, as hard links. */
export async function withDirectories<T>(
  parts: SolverDeps,
  results: Readonly<Record<string, SolvedPlan>>,
  fn: (root: string) => Promise<T>,
): Promise<T> {
  const { layers } = parts.cache
  const draft = await layers.begin()
  try {
    for (const [name, { tree }] of Object.entries(results)) {
      const from = selectionArgs(parts, tree, { hasWildcards: false, exclude: [] })
      await parts.store.tool.run('copy', ['--root', draft.path, '--to', `/${name}/`, '--links', ...from, '--', '.'])
    }
    return await fn(draft.path)
  } finally {
    await layers.discard(draft)
  }
}
