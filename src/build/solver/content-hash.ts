import { ShoalError } from '../../common/index.js'
import { treePaths } from '../../runtime/index.js'
import type { CopyItemSpec } from '../graph.js'
import type { SolverDeps } from './deps.js'
import { toRegex } from './exclude-patterns.js'
import { digestOfJson, type Tree } from './tree.js'

/** A file or directory that COPY takes from a tree. */
export type PathItem = Extract<CopyItemSpec, { type: 'path' }>
type Selection = Pick<PathItem, 'path' | 'hasWildcards' | 'exclude'> & Partial<Pick<PathItem, 'keepsParents'>>

/** The arguments by which shoal-layer selects the files of an item. */
export const selectionArgs = (parts: SolverDeps, tree: Tree, s: Omit<Selection, 'path'>): string[] => [
  ...treePaths(parts.store, tree.layers).flatMap((path) => ['--from', path]),
  ...(s.hasWildcards ? ['--patterns'] : []),
  ...s.exclude.flatMap((pattern) =>
    pattern.startsWith('!') ? ['--include', toRegex(pattern.slice(1))] : ['--exclude', toRegex(pattern)],
  ),
]

/** The argument for --parents: how many names at the beginning of the path are not kept, which are those before "/./". */
export function parentsArgs({ path, keepsParents }: Selection): string[] {
  if (!keepsParents) return []
  const [above = '', kept] = path.split('/./')
  return ['--parents', String(kept === undefined ? 0 : above.split('/').filter(Boolean).length)]
}

/** The size of the in-memory digest cache for images. Trees whose top layer is cached use that layer's metadata. */
const IMAGE_DIGESTS_MAX = 1000
const imageDigests = new Map<string, string>()

/**
 * The digest of the names, modes, owners and contents that are selected from a tree. A tree never changes, so each
 * digest is only calculated once.
 *
 * @throws invalid `noSource` in BuildKit's words
 */
export async function contentDigest(parts: SolverDeps, tree: Tree, selection: Selection): Promise<string> {
  const { path, hasWildcards, exclude } = selection
  const parents = parentsArgs(selection)
  const what = digestOfJson([tree.id, path, hasWildcards, exclude, ...parents])
  const top = tree.layers.at(-1)
  const layer = top && 'cached' in top ? top.cached : null
  const known = layer === null ? imageDigests.get(what) : parts.cache.contentOf(layer, what)
  if (known) return known
  // Clients send the same directories again and again, so the digests of single files are kept beside the first layer.
  const first = tree.layers[0]
  const knownArgs =
    tree.isSource && first && 'cached' in first
      ? ['--known', parts.cache.layers.beside(first.cached, `known-${digestOfJson([path, exclude]).slice(0, 16)}`)]
      : []
  try {
    const args = [...selectionArgs(parts, tree, selection), ...parents, ...knownArgs, '--', path]
    const { digest } = (await parts.store.tool.run('digest', args)) as { digest: string }
    if (layer !== null) parts.cache.setContent(layer, what, digest)
    else {
      if (imageDigests.size >= IMAGE_DIGESTS_MAX) imageDigests.delete(imageDigests.keys().next().value!)
      imageDigests.set(what, digest)
    }
    return digest
  } catch (caught) {
    throw sourceNotFound(caught, path, layer === null && !tree.isSource)
  }
}

function sourceNotFound(caught: unknown, path: string, isImage: boolean): unknown {
  const { fields, message } = ShoalError.from(caught)
  if (fields.errno !== 'ENOENT') return caught
  const file = `/${path.replace(/^\/+/, '')}`
  if (isImage)
    return new ShoalError(
      'invalid',
      'noSource',
      `lstat ${file}: no such file or directory`,
      { path },
      { cause: caught },
    )
  const why = message.startsWith('no parent')
    ? `failed to walk /${fields.path}: lstat /${fields.path}: no such file or directory`
    : `"${file}": not found`
  return new ShoalError(
    'invalid',
    'noSource',
    `failed to compute cache key: failed to calculate checksum of ref: ${why}`,
    { path },
    { cause: caught },
  )
}
