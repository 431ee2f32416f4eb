import { lstatSync, readdirSync, readlinkSync } from 'node:fs'
import { join, posix } from 'node:path'
import { hasWildcards, matchesPattern } from '../../common/path-patterns.js'

/** A path with more symlinks than this is a loop. */
const LINKS_MAX = 255

const linkAt = (root: string, path: string): string | null => {
  const found = lstatSync(join(root, path), { throwIfNoEntry: false })
  return found?.isSymbolicLink() ? readlinkSync(join(root, path)) : null
}

/** The names in a directory that match a pattern. */
function matchingNames(root: string, directory: string, pattern: string): string[] {
  try {
    return readdirSync(join(root, directory)).filter((name) => matchesPattern(pattern, name))
  } catch {
    return [] // a missing directory matches nothing
  }
}

/**
 * The given paths and the targets of all symlinks in them. All are below `root`: a symlink that escapes it is resolved
 * relative to `root`.
 */
export function followLinks(root: string, paths: readonly string[]): string[] {
  const found = new Set<string>()
  const follow = (path: string, links: number): void => {
    const parts = posix.normalize(`/${path}`).split('/').filter(Boolean)
    for (let i = 0; i < parts.length; i++) {
      const above = parts.slice(0, i).join('/')
      const rest = parts.slice(i + 1).join('/')
      const names = hasWildcards(parts[i]!) ? matchingNames(root, above, parts[i]!) : [parts[i]!]
      let isLink = false
      for (const name of names) {
        const at = posix.join(above, name)
        const target = linkAt(root, at)
        if (target === null) continue
        isLink = true
        found.add(at)
        if (links < LINKS_MAX)
          follow(posix.join(posix.isAbsolute(target) ? target : posix.join('/', above, target), rest), links + 1)
      }
      // Files other than links are found by the pattern itself.
      if (isLink && !hasWildcards(parts[i]!)) return
    }
    found.add(parts.join('/'))
  }
  for (const path of paths) follow(path, 0)
  return [...found]
}
