import { readFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { makeDurableDirectory, replaceFile } from './durable-file.js'

/** Replaces a file, and makes its directory if that is missing. See `replaceFile`. */
export async function writeDurable(path: string, data: string | Uint8Array, mode = 0o600): Promise<void> {
  await makeDurableDirectory(dirname(path))
  await replaceFile(path, data, { mode })
}

/** The file's text; null if it does not exist. */
export async function readIfPresent(path: string): Promise<string | null> {
  try {
    return await readFile(path, 'utf8')
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw e
  }
}
