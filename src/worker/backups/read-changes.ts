import { posix } from 'node:path'
import { finished } from 'node:stream/promises'
import type { BackupSnapshot } from '#proto'
import { READ_PATHS_MAX, READ_WHOLE_BYTES_MAX } from './options.js'
import type { Repository } from './repository.js'

/**
 * Reads the files of `added` that differ from those of any expired backup, and rejects if one is damaged. The other files
 * need no check: if one of them is damaged, the expired backups do not restore either.
 */
export async function readChanges(
  repository: Pick<Repository, 'diff' | 'dump'>,
  added: BackupSnapshot,
  expired: readonly BackupSnapshot[],
): Promise<void> {
  if (expired.length === 0) return
  let paths: string[] = []
  if (added.sizeBytes <= READ_WHOLE_BYTES_MAX || expired.length > READ_PATHS_MAX) paths = ['/']
  else
    for (const { id } of expired)
      await repository.diff(id, added.id, (path) => {
        paths = withPath(paths, path)
      })
  for (const path of paths) await repository.dump(added.id, path.slice(1), (stdout) => finished(stdout.resume()))
}

/** Adds a path. Each costs a call of restic, so beyond the limit the deepest are replaced by their directories. Pure. */
export function withPath(paths: readonly string[], added: string): string[] {
  const contains = (dir: string, path: string): boolean => dir === '/' || `${path}/`.startsWith(`${dir}/`)
  if (paths.some((path) => contains(path, added))) return [...paths]
  // restic cannot be given a name that is not UTF-8.
  if (added.includes('\ufffd')) return withPath(paths, posix.dirname(added))
  const all = [...paths.filter((path) => !contains(added, path)), added]
  if (all.length <= READ_PATHS_MAX) return all
  const deepest = all.reduce((a, b) => (b.split('/').length > a.split('/').length ? b : a))
  return withPath(all, posix.dirname(deepest))
}
