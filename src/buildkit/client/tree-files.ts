import { createReadStream } from 'node:fs'
import { lstat, readlink } from 'node:fs/promises'
import type { FileStat } from '#proto/buildkit'
import { listDirectory } from '../../common/directory-listing.js'
import { fileStat, rawPath } from '../wire/file-stat.js'
import type { SentFiles } from '../wire/send-files.js'

const CHUNK_BYTES = 256 * 1024

/** Lists everything below `root` in the order that receivers require: depth first, with names sorted by their bytes. */
async function* entriesOf(root: string, folder = '', seen = new Map<string, string>()): AsyncGenerator<FileStat> {
  for (const name of await listDirectory(folder === '' ? root : rawPath(root, folder))) {
    const path = (folder === '' ? '' : `${folder}/`) + name
    const raw = rawPath(root, path)
    const s = await lstat(raw, { bigint: true })
    const inode = `${s.dev}:${s.ino}`
    const original = s.isFile() && s.nlink > 1n ? seen.get(inode) : undefined
    if (s.isFile() && s.nlink > 1n && !original) seen.set(inode, path)
    const link = s.isSymbolicLink() ? await readlink(raw, 'buffer') : Buffer.from(original ?? '', 'latin1')
    yield fileStat(path, s, link)
    if (s.isDirectory()) yield* entriesOf(root, path, seen)
  }
}

async function* withTime(entries: AsyncIterable<FileStat>, modified: number): AsyncGenerator<FileStat> {
  for await (const entry of entries) yield { ...entry, modified }
}

/**
 * A tree of this host to send to a client. `modified`: one time for everything, in nanoseconds since 1970; null keeps
 * the times.
 */
export const treeFiles = (root: string, modified: number | null = null): SentFiles => ({
  entries: modified === null ? entriesOf(root) : withTime(entriesOf(root), modified),
  read: (path) => createReadStream(rawPath(root, path), { highWaterMark: CHUNK_BYTES }),
})
