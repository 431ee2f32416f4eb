// Lists a directory of any size without blocking the event loop.
import { opendirSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'

/** How many names are read, sorted or merged before the event loop runs again. */
const NAMES_PER_BATCH = 4096

/** Which names a listing has, beyond or instead of all that the directory has. */
export interface ListingOptions {
  /** Reading ends after this many names, which are then an arbitrary part of the directory. */
  readonly limit?: number
  /** Names that are listed even if the directory lacks them. */
  readonly required?: readonly string[]
}

/** Returns the names in a directory, as bytes in latin1 characters and in their byte order. */
export async function listDirectory(
  path: string | Buffer,
  { limit = Number.POSITIVE_INFINITY, required = [] }: ListingOptions = {},
): Promise<string[]> {
  const missing = new Set(required)
  const sorted: string[][] = []
  let batch: string[] = []
  const directory = opendirSync(path, { encoding: 'latin1', bufferSize: 256 })
  try {
    for (let count = 0; count < limit; count++) {
      const entry = directory.readSync()
      if (entry === null) break
      missing.delete(entry.name)
      if (batch.push(entry.name) < NAMES_PER_BATCH) continue
      sorted.push(batch.sort())
      batch = []
      await setImmediate()
    }
  } finally {
    directory.closeSync()
  }
  sorted.push([...batch, ...missing].sort())
  while (sorted.length > 1) sorted.push(await merge(sorted.shift()!, sorted.shift()!))
  return sorted[0]!
}

async function merge(a: readonly string[], b: readonly string[]): Promise<string[]> {
  const merged: string[] = []
  for (let [i, j] = [0, 0]; i < a.length || j < b.length;) {
    merged.push(j === b.length || (i < a.length && a[i]! < b[j]!) ? a[i++]! : b[j++]!)
    if (merged.length % NAMES_PER_BATCH === 0) await setImmediate()
  }
  return merged
}
