// The setting of `shoal protect --exclude`: a project's data that needs no backup.
import { isWithin } from './mount-paths.js'

/** The key in x-shoal. Its list has absolute paths and the names of external volumes. */
export const BACKUP_EXCLUDE = 'backup_exclude'

/** Whether the list names a volume, a path, or a directory above that path. */
export const isExcluded = (source: string, excluded: readonly string[]): boolean =>
  excluded.some((entry) => isWithin(source, entry.replace(/(?<=.)\/+$/, '')))
