import { posix } from 'node:path'
import type { CopyAction, Definition, Operation, SourceOperation } from '#proto/buildkit'
import type { Plan, Step, Tree } from '../../build/index.js'
import { digestOf, type ShoalError, unimplemented } from '../../common/index.js'
import type { ImagePlatform } from '../../runtime/index.js'
import { readOperation } from './definition.js'

/** `bake` sends a handful. The limit bounds the work, as each operation may lead to further ones. */
const OPERATIONS_MAX = 1000
const OWNER = { mode: 0o600, uid: 0, gid: 0 }

/**
 * The plan for an LLB graph that a client created. `bake` sends one when build definitions are in a repository or on a
 * server; such a graph is a source and subdirectories of it.
 *
 * @throws unimplemented `foreignGraph` for anything else
 */
export function planOfGraph({ operations }: Definition, platform: ImagePlatform): Plan {
  if (operations.length > OPERATIONS_MAX) throw unsupportedGraph()
  const byDigest = new Map(operations.map((bytes) => [digestOf(bytes), readOperation(bytes)]))
  const steps: Step[] = []
  const trees = new Map<string, Tree>()
  const add = (step: Step): Tree => steps.push(step) - 1
  const treeOf = (digest: string): Tree => {
    const known = trees.get(digest)
    if (known !== undefined) return known
    const operation = byDigest.get(digest)
    if (!operation) throw unsupportedGraph()
    const tree = make(operation)
    trees.set(digest, tree)
    return tree
  }
  const make = ({ inputs, source, file }: Operation): Tree => {
    if (source) return add(sourceStep(source))
    if (!file) throw unsupportedGraph()
    const known = inputs.map((i) => treeOf(i.digest))
    for (const { input, secondaryInput, copy } of file.actions) {
      const from = known[secondaryInput]
      if (!copy || from === undefined) throw unsupportedGraph()
      known.push(add(copyStep(copy, input < 0 ? null : (known[input] ?? null), from)))
    }
    return known.at(-1) ?? null
  }
  const last = operations.length > 0 ? readOperation(operations.at(-1)!) : null
  // The last operation of every graph only names its result.
  const [result] = last && !last.source && !last.file ? last.inputs : []
  if (!result) throw unsupportedGraph()
  const target = treeOf(result.digest)
  return { steps, target, platform, config: platform, file: { name: '', text: '' } }
}

function sourceStep({ identifier, attributes }: SourceOperation): Step {
  const name = `load ${attributes['git.fullurl'] ?? identifier}`
  const common = { name, range: null, ignoreCache: false }
  const [, scheme = '', place = '', fragment = ''] = /^([a-z]+):\/\/([^#]*)(?:#(.*))?$/s.exec(identifier) ?? []
  if (scheme === 'git') {
    const [ref = '', folder = ''] = fragment.split(':')
    const url = attributes['git.fullurl'] ?? `https://${place}`
    return {
      ...common,
      kind: 'git',
      url,
      ref,
      folder,
      keepsGitDir: attributes['git.keepgitdir'] === 'true',
      checksum: null,
    }
  }
  if (scheme !== 'http' && scheme !== 'https') throw unsupportedGraph()
  const filename = attributes['http.filename'] ?? (posix.basename(place) || 'index')
  return { ...common, kind: 'http', url: identifier, filename, checksum: attributes['http.checksum'] ?? null, ...OWNER }
}

function copyStep({ source, destination, contentsOnly }: CopyAction, base: Tree, from: Tree): Step {
  const path = posix.resolve('/', source).slice(1)
  const item = {
    type: 'path',
    from,
    path,
    hasWildcards: false,
    unpacks: false,
    keepsParents: false,
    exclude: [],
  } as const
  return {
    ...{ name: `copy ${source}`, range: null, ignoreCache: false, kind: 'copy', base, items: [item] },
    destination: contentsOnly || path === '' ? destination : posix.join(destination, posix.basename(path)),
    ...{ chown: null, chmod: null, isLink: false },
  }
}

const unsupportedGraph = (): ShoalError =>
  unimplemented('foreignGraph', 'this engine builds Dockerfiles only: this LLB graph is not supported')
