// Docker's clients name a context by its base name alone. So a file with the size and mtime of the cached one may come
// from another directory, and its contents have to be compared.
import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { conflict } from '../../common/index.js'
import { rawPath } from '../wire/file-stat.js'
import { displayPath, type ListedEntry } from './file-list.js'

const READ_BYTES = 1024 ** 2

/** Whether the entry's metadata does not identify its contents. */
export const needsContentCheck = ({ kind, target, size, version }: ListedEntry): boolean =>
  kind === 'file' && target === '' && size > 0 && version === ''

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
    await using file = await open(rawPath(layer, path)).catch((caught: NodeJS.ErrnoException) => {
      if (caught.code !== 'ENOENT' && caught.code !== 'ENAMETOOLONG') throw caught
      return null
    })
    if (!file) continue
    const hash = createHash('sha256')
    const buffer = Buffer.allocUnsafe(Math.min(size + 1, READ_BYTES))
    for (;;) {
      const { bytesRead } = await file.read(buffer, 0, buffer.length)
      hash.update(buffer.subarray(0, bytesRead))
      if (bytesRead < buffer.length) return hash.digest()
    }
  }
  return null
}
