// The layers of images: tar archives, and the files that they give.
import { createRequire } from 'node:module'
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { extract, type Header } from 'tar-stream'
import type { FileSystem, Inode } from '../file-system.js'

const BLOCK_BYTES = 512
/** The streams of tar-stream are asynchronous, and it does not export this part. */
const encodeHeader: (header: Partial<Header>) => Buffer = createRequire(
  createRequire(import.meta.url).resolve('tar-stream'),
)('./headers.js').encode

export interface TarEntry extends Partial<Header> {
  readonly name: string
  readonly data: Buffer
}

export const uncompressed = (bytes: Buffer): Buffer =>
  bytes[0] === 0x1f && bytes[1] === 0x8b ? gunzipSync(bytes) : bytes

/** The entries of an archive. Their names are absolute. */
export async function readTar(bytes: Buffer): Promise<TarEntry[]> {
  const [reader, entries] = [extract(), [] as TarEntry[]]
  reader.end(uncompressed(bytes))
  for await (const entry of reader)
    entries.push({ ...entry.header, name: posix.resolve('/', entry.header.name), data: await buffer(entry) })
  return entries
}

/** Packs entries whose data is at hand. All times are 0. */
export function writeTar(entries: readonly TarEntry[]): Buffer {
  const blocks = entries.flatMap(({ data, name, type = 'file', mode = 0o644, uid = 0, gid = 0, linkname }) => [
    encodeHeader({ name: name.slice(1) || '.', type, mode, uid, gid, linkname, size: data.length, mtime: new Date(0) }),
    data,
    Buffer.alloc(-data.length & (BLOCK_BYTES - 1)),
  ])
  return Buffer.concat([...blocks, Buffer.alloc(2 * BLOCK_BYTES)])
}

/** A layer with these files, by their absolute paths, and these directories. */
export const tarOfFiles = (files: Readonly<Record<string, string>>, directories: readonly string[]): Buffer =>
  writeTar([
    ...directories.map((name): TarEntry => ({ name, type: 'directory', mode: 0o755, data: Buffer.alloc(0) })),
    ...Object.entries(files).map(([name, text]) => ({ name, data: Buffer.from(text) })),
  ])

/** Writes the entries of a layer below a directory. */
export function applyLayer(files: FileSystem, root: Inode, entries: readonly TarEntry[]): void {
  for (const { name, type, data, linkname, mode = 0o644, uid = 0, gid = 0 } of entries) {
    let inode: Inode
    if (type === 'directory') inode = files.makeDirectory(name, root)
    else if (type === 'symlink') {
      inode = files.makeDirectory(posix.dirname(name), root).create(posix.basename(name), 'symlink')
      inode.data = Buffer.from(linkname!)
    } else inode = files.writeFile(name, type === 'link' ? files.get(linkname!, true, root).data : data, root)
    Object.assign(inode, { mode: mode & 0o7777, uid, gid })
  }
}
