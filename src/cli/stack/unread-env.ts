import { join } from 'node:path'
import { parseEnvFile } from '../../compose/dotenv.js'
import { disk } from '../../compose/host-files.js'
import { nameList } from '../polling.js'

/**
 * The warning about a .env that `stack deploy` has not read, although it has variables that the files use and that are
 * `unset`. It is "" if there is none.
 */
export function unreadEnvWarning(directory: string, unset: ReadonlySet<string>): string {
  const path = join(directory, '.env')
  const names = variablesIn(path).filter((name) => unset.has(name))
  if (names.length === 0) return ''
  return `${path} sets ${nameList(names)}, but is not read for a stack: add "--env-file ${path}", or use "shoal deploy"`
}

function variablesIn(path: string): string[] {
  try {
    const bytes = disk.read(path)
    return bytes
      ? [
          ...parseEnvFile(
            bytes,
            path,
            (name) => process.env[name],
            () => {},
          ).keys(),
        ]
      : []
  } catch {
    // A file that the deploy does not use must not make it fail.
    return []
  }
}
