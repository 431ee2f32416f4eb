import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'

/**
 * Opens a regular file in a tree that somebody else filled; null if there is none of that name. A link at the end of
 * the path is not followed, and the call neither waits for a pipe's writer nor reads a device, which has no end. The
 * caller closes the file.
 */
export async function openRegularFile(path: string): Promise<FileHandle | null> {
  let file: FileHandle
  try {
    file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW)
  } catch (caught) {
    if (['ENOENT', 'ENOTDIR', 'ENXIO', 'ELOOP'].includes((caught as NodeJS.ErrnoException).code ?? '')) return null
    throw caught
  }
  if ((await file.stat()).isFile()) return file
  await file.close()
  return null
}
