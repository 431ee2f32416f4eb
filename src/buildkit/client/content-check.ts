// Docker's clients name a context by its base name alone. So a file with the size and mtime of the cached one may come
// from another directory, and its contents have to be compared.
import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { conflict } from '../../common/index.js'
import { rawPath } from '../wire/file-stat.js'
import { displayPath, type ListedEntry } from './file-list.js'

/** Writing a larger file takes longer than a tick of the clock that file systems use, so the next one has another mtime. */
const CHECKED_BYTES_MAX = 16 * 1024 ** 2
const READ_BYTES = 1024 ** 2

/** Whether the entry's metadata does not identify its contents. An mtime of whole seconds was set by a tool, such as tar. */
export function needsContentCheck({ kind, target, size, modified, version }: ListedEntry): boolean {
  if (kind !== 'file' || target !== '' || size === 0 || version !== '') return false
  return size <= CHECKED_BYTES_MAX || Math.round(modified / 1e3) % 1e6 === 0
}

/**
 * Compares a cached file with the SHA-256 of the client's. `layers`: the directories of the copy, the topmost first.
 *
 * @throws conflict `staleCopy` if they differ
 */
export async function checkContent(layers: readonly string[], entry: ListedEntry, digest: Buffer): Promise<void> {
  if (!(await cachedDigest(layers, entry))?.equals(digest))
    throw conflict('staleCopy', `"${displayPath(entry.path)}" differs from its cached copy`)
}

async function cachedDigest(layers: readonly string[], { path, size }: ListedEntry): Promise<Buffer | null> {
  for (const layer of layers) {
    const file = await open(rawPath(layer, path)).catch((caught: NodeJS.ErrnoException) => {
      if (caught.code !== 'ENOENT' && caught.code !== 'ENAMETOOLONG') throw caught
    })
    if (!file) continue
    try {
      const hash = createHash('sha256')
      const buffer = Buffer.allocUnsafe(Math.min(size + 1, READ_BYTES))
      for (;;) {
        const { bytesRead } = await file.read(buffer, 0, buffer.length)
        hash.update(buffer.subarray(0, bytesRead))
        if (bytesRead < buffer.length) return hash.digest()
      }
    } finally {
      await file.close()
    }
  }
  return null
}
