import { chmod, chown, stat } from 'node:fs/promises'
import { resolveInRoot } from '../../../engine/index.js'
import { CACHE_MODE, type RunMount } from '../../graph.js'
import { selectionArgs } from '../content-hash.js'
import type { SolverDeps, StepRun } from '../deps.js'
import { lockAll, withLock } from '../locks.js'
import type { OnWait } from '../step-queue.js'
import { digestOfJson, type Tree } from '../tree.js'
import { withView } from './copy.js'

type CacheMount = Extract<RunMount, { type: 'cache' }>

/** A cache mount that a command uses. */
export interface OpenCacheMount {
  readonly path: string
  readonly close: () => Promise<void>
}

/** Whether the mount has the default owner and mode. */
const hasDefaultOwner = ({ uid, gid, mode }: CacheMount): boolean => uid === 0 && gid === 0 && mode === CACHE_MODE

/**
 * The key of a cache mount. It includes the initial tree, so that changed files there are not missed, and the owner, as
 * a build of another user could not write there. `number` distinguishes private mounts that are in use concurrently.
 */
const keyOf = (mount: CacheMount, first: Tree, number: number): string => {
  const { id, source, uid, gid, mode } = mount
  const from =
    first.layers.length > 0
      ? `:${digestOfJson([first.id, source])}`
      : hasDefaultOwner(mount)
        ? ''
        : `:${uid}:${gid}:${mode.toString(8)}`
  return `cachemount:${id}${from}${number === 0 ? '' : `:${number}`}`
}

/** Waits until no other build uses the `locked` cache mounts of a step. Resolves with a function that releases them. */
export function lockCaches(
  { parts, signal }: StepRun,
  mounts: readonly RunMount[],
  onWait: OnWait,
): Promise<() => void> {
  const ids = mounts.flatMap((m) => (m.type === 'cache' && m.sharing === 'locked' ? m.id : []))
  const endWait = onWait(() => `another command that uses the locked cache mount ${ids.join(' or ')}`)
  const keys = ids.map((id) => `mount ${id}`)
  return lockAll(parts.locks, keys, signal).finally(endWait)
}

/**
 * Opens the directory of a cache mount, which is kept between builds. With the sharing mode `shared`, all builds use
 * the same one at once. With `locked` they use it one after another (`lockCaches`). With `private`, a build gets
 * another directory while the first is in use.
 */
export async function openCacheMount(
  { parts, signal }: StepRun,
  mount: CacheMount,
  first: Tree,
  newCaches: Set<string> | null,
): Promise<OpenCacheMount> {
  const { cache, locks } = parts
  const id = await withLock(locks, `mounts ${mount.id}`, signal, async () => {
    let number = 0
    if (mount.sharing === 'private') while (cache.isInUse(cache.find(keyOf(mount, first, number)) ?? '')) number++
    const key = keyOf(mount, first, number)
    const known = newCaches && !newCaches.has(key) ? null : cache.find(key)
    newCaches?.add(key)
    const found = known ?? (await createCacheMount(parts, mount, first, key))
    cache.hold([found])
    return found
  })
  return { path: cache.layers.path(id), close: async () => cache.release([id]) }
}

async function createCacheMount(parts: SolverDeps, mount: CacheMount, first: Tree, key: string): Promise<string> {
  const draft = await parts.cache.layers.begin()
  let { uid, gid, mode } = mount
  if (first.layers.length > 0) {
    // The files are copied, since changes must not affect the original.
    const from = selectionArgs(parts, first, { hasWildcards: false, exclude: [] })
    await parts.store.tool.run('copy', ['--root', draft.path, '--to', '/', ...from, '--', mount.source || '.'])
    // The mount's uid, gid and mode apply only to a new directory, not to a copied one.
    const found = await withView(parts, first, async (root) => stat(await resolveInRoot(root, mount.source)))
    if (found.isDirectory()) ({ uid, gid, mode } = found)
  }
  await chown(draft.path, uid, gid)
  await chmod(draft.path, mode & 0o7777)
  const description = `cached mount ${mount.target} from exec`
  return parts.cache.commit(draft, { type: 'exec.cachemount', description, key, parents: [] })
}
