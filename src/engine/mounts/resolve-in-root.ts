import { lstat, readlink } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { invalid } from '../../common/index.js'

/** How many links may be followed. The kernel has the same limit for one look-up (path_resolution(7)). */
const MAX_LINKS = 40

/**
 * Resolves `path` as if `root` were "/". Symlinks never escape the root. Components that do not exist are taken
 * literally. With `followLast` false, a final symlink is not followed.
 *
 * @throws invalid `tooManyLinks`, `nameTooLong`.
 */
export const resolveInRoot = async (root: string, path: string, followLast = true): Promise<string> =>
  join(root, await resolveLinks(root, path, followLast))

/** The same, but returns the absolute path inside the root. */
export async function resolveLinks(root: string, path: string, followLast = true): Promise<string> {
  const todo = posix.normalize(`/${path}`).split('/').filter(Boolean)
  let at: string[] = []
  let links = 0
  while (todo.length > 0) {
    const name = todo.shift()!
    if (name === '..') {
      at.pop()
      continue
    }
    if (name === '.') continue
    const here = join(root, ...at, name)
    let target: string | null = null
    if (todo.length > 0 || followLast)
      try {
        if ((await lstat(here)).isSymbolicLink()) target = await readlink(here)
      } catch (caught) {
        const { code = '' } = caught as NodeJS.ErrnoException
        if (code === 'ENAMETOOLONG')
          throw invalid('nameTooLong', `${path}: file name too long`, { path }, { cause: caught })
        if (!['ENOENT', 'ENOTDIR'].includes(code)) throw caught
      }
    if (target === null) {
      at.push(name)
      continue
    }
    if (++links > MAX_LINKS) throw invalid('tooManyLinks', `${path}: more than ${MAX_LINKS} symbolic links`, { path })
    if (target.startsWith('/')) at = []
    todo.unshift(...target.split('/').filter(Boolean))
  }
  return posix.join('/', ...at)
}
