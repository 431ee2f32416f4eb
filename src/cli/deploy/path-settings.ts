// The lists of paths in x-shoal (docs/reference/protect.md). Pure.
import { resolve } from 'node:path'
import { BACKUP_EXCLUDE } from '../../common/rules/backup-exclusions.js'
import { isSystemMount, overlap } from '../../common/rules/mount-paths.js'
import { isMapping, type Project } from '../../compose/index.js'
import { Exit } from '../command.js'

export const EXTENSION = 'x-shoal'
/** The keys of the local paths that follow the checkout, of those that do not, and of the absolute paths that become volumes. */
export const FOLLOW_PATHS = 'follow_paths'
export const KEEP_PATHS = 'keep_paths'
export const IMPORT_PATHS = 'import_paths'
export type PathListKey = typeof FOLLOW_PATHS | typeof KEEP_PATHS | typeof IMPORT_PATHS | typeof BACKUP_EXCLUDE

/** Reads one of the lists. @throws Exit with the line of a mistake */
export function listedPaths(project: Project, key: PathListKey): string[] {
  const settings = project.extensions[EXTENSION]
  const given = (isMapping(settings) ? settings[key] : null) ?? []
  if (Array.isArray(given) && given.every((path) => typeof path === 'string' && path !== '')) return given as string[]
  const example = key === IMPORT_PATHS ? '/srv/db' : './data/app.ini'
  throw new Exit(1, project.withLocation([EXTENSION, key], `must be a list of paths, such as [${example}]`))
}

/** Says why a path cannot be imported beside the others; null if it can. */
export function importObstacle(path: string, others: readonly string[]): string | null {
  if (!path.startsWith('/')) return 'give an absolute path of a node'
  if (isSystemMount(resolve(path))) return "it is each node's own path, and has no data of the project"
  const other = others.find((known) => known !== resolve(path) && overlap(known, resolve(path)))
  return other ? `it overlaps ${other}: import only the outer one` : null
}

/** The absolute paths that become volumes, normalized. @throws Exit with the line of a mistake */
export function importedPaths(project: Project): string[] {
  const paths: string[] = []
  for (const [index, path] of listedPaths(project, IMPORT_PATHS).entries()) {
    const obstacle = importObstacle(path, paths)
    if (obstacle) throw new Exit(1, project.withLocation([EXTENSION, IMPORT_PATHS, index], `${path}: ${obstacle}`))
    paths.push(resolve(path))
  }
  return [...new Set(paths)]
}

/** The absolute paths and external volumes that need no backup. @throws Exit with the line of a mistake */
export const excludedSources = (project: Project): string[] => listedPaths(project, BACKUP_EXCLUDE)
