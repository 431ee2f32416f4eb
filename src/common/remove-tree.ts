import { lstat, readdir, rmdir, unlink } from 'node:fs/promises'

/** How many files are unlinked at a time. */
export const UNLINKS_MAX = 16
const SLASH = Buffer.from('/')

function ignoreMissing(e: NodeJS.ErrnoException): undefined {
  if (e.code !== 'ENOENT') throw e
}

/**
 * Removes a file or directory with all that is in it, and follows no symbolic link. Nothing happens if it does not exist.
 *
 * `fs.rm` queues a job for every file at once in libuv's thread pool, and the writes of Raft's log wait behind all of them.
 * This queues only a few at a time.
 */
export async function removeTree(path: string | Buffer): Promise<void> {
  const stats = await lstat(path).catch(ignoreMissing)
  if (stats?.isDirectory()) await removeDirectory(Buffer.from(path))
  else if (stats) await unlink(path).catch(ignoreMissing)
}

async function removeDirectory(path: Buffer): Promise<void> {
  // Names need not be UTF-8.
  const entries = await readdir(path, { encoding: 'buffer', withFileTypes: true }).catch(ignoreMissing)
  const files: Buffer[] = []
  for (const entry of entries ?? []) {
    const child = Buffer.concat([path, SLASH, entry.name])
    if (entry.isDirectory()) await removeDirectory(child)
    else files.push(child)
  }
  for (let at = 0; at < files.length; at += UNLINKS_MAX)
    await Promise.all(files.slice(at, at + UNLINKS_MAX).map((file) => unlink(file).catch(ignoreMissing)))
  await rmdir(path).catch(ignoreMissing)
}
