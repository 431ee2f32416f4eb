// Streams a local directory tree as a pax archive.

import { createHash } from 'node:crypto'
import {
  CHUNK_BYTES,
  ContentHash,
  decodeName,
  type Extent,
  fileVersion,
  isZero,
  readChunks,
  type Tree,
  TreeChangedError,
  type TreeEntry,
  walkTree,
} from '../../common/directory-tree.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import { tarPadding } from '../../common/tar-header.js'
import { type TarEntry, TarWriter } from '../../common/tar-writer.js'

const HOLE_BYTES_MIN = 4096
/** Into how many blocks a sparse file is divided in search of holes, which bounds its list of extents. */
const SPARSE_BLOCKS_MAX = 65_536
const TAR_TYPES = { directory: 'folder', file: 'file', symlink: 'link', fifo: 'pipe' } as const

/** The owner that a part of a tree gets in an archive, in place of its own. */
export interface PathOwner {
  /** Relative to the tree; "" for all of it. */
  readonly subpath: string
  readonly uid: number
  readonly gid: number
}

/** The options of `archiveTree`. */
export interface ArchiveOptions {
  /** The name of the tree's root in the archive; "." by default. */
  readonly rootName?: string
  /** The first that has an entry counts. */
  readonly owners?: readonly PathOwner[] | undefined
  readonly signal?: AbortSignal | undefined
  /** Receives the total size of the files, or their parts, that have been read so far. */
  readonly onProgress?: (readBytes: number) => void
  /** Receives the digest of the contents before the archive ends. If it throws, the archive stays incomplete. */
  readonly onDigest?: (digest: string) => void
}

/**
 * Archives a tree with its modes, numeric owners, times, links and holes. Sockets and devices are left out.
 * @throws TreeChangedError before the end-of-archive marker, if anything in the tree has changed meanwhile
 */
export async function* archiveTree(tree: Tree, options: ArchiveOptions = {}): AsyncGenerator<Uint8Array> {
  const { signal, rootName = '.' } = options
  const tar = new TarWriter()
  const contents = new ContentHash()
  const versions = createHash('sha256')
  const namesByInode = new Map<string, string>()
  let readBytes = 0

  async function* hashedChunks(entry: TreeEntry): AsyncGenerator<Buffer> {
    for await (const chunk of readChunks(entry, signal)) {
      contents.addChunk(chunk)
      readBytes += chunk.length
      options.onProgress?.(readBytes)
      yield chunk
    }
  }

  async function* writeFile(entry: TreeEntry, header: TarEntry): AsyncGenerator<Uint8Array> {
    const { dev, ino, nlink, size, blocks } = entry.stats!
    const inode = `${dev}:${ino}`
    const firstName = namesByInode.get(inode)
    if (firstName !== undefined) {
      // The digest counts each name of a file with its contents.
      for await (const _ of hashedChunks(entry));
      tar.begin({ ...header, type: 'hardLink', target: firstName })
      return
    }
    // A rounded inode number could be that of another file.
    if (nlink > 1 && Number.isSafeInteger(ino)) namesByInode.set(inode, header.name)
    const extents = blocks * 512 + HOLE_BYTES_MIN <= size ? await dataExtents(hashedChunks(entry), size) : null
    if (extents) beginSparseFile(tar, { ...header, size }, extents)
    else tar.begin({ ...header, size })
    for await (const chunk of extents ? readChunks(entry, signal, extents) : hashedChunks(entry)) {
      tar.add(chunk)
      yield* tar.take()
    }
    tar.pad(extents ? totalLength(extents) : size)
  }

  for await (const entry of walkTree(tree, signal)) {
    contents.addEntry(entry)
    versions.update(entryVersion(entry))
    const header = headerOf(entry, rootName, options.owners)
    if (header?.type === 'file' && entry.stats) yield* writeFile(entry, header)
    else if (header) tar.begin(header)
    yield* tar.take()
  }
  await requireUnchanged(tree, versions.digest('hex'), signal)
  options.onDigest?.(contents.digest())
  tar.end()
  yield* tar.take()
}

const entryVersion = ({ name, stats }: TreeEntry): string => `${name}\0${stats ? fileVersion(stats) : ''}\0`

/** Returns an entry's header without its size, or null if the entry is left out. */
function headerOf(entry: TreeEntry, rootName: string, owners: ArchiveOptions['owners']): TarEntry | null {
  const { type, name, target, stats } = entry
  if (type === 'socket' || type === 'device') return null
  return {
    type: TAR_TYPES[type],
    name: `${rootName}/${name}`,
    target,
    size: 0,
    mode: stats ? stats.mode & 0o7777 : 0o755,
    owner: ownerOf(entry, owners),
    modified: Math.floor((stats?.mtimeMs ?? 0) / 1000) * 1e9,
    device: { major: 0, minor: 0 },
    attributes: {},
  }
}

/** The owner of an entry in an archive. A missing entry is root's. */
export function ownerOf(
  { name, stats }: Pick<TreeEntry, 'name' | 'stats'>,
  owners: readonly PathOwner[] = [],
): { readonly uid: number; readonly gid: number } {
  const { uid = 0, gid = 0 } =
    owners.find(({ subpath }) => subpath === '' || isWithin(decodeName(name), subpath)) ?? stats ?? {}
  return { uid, gid }
}

/** Finds the parts of a file that are not zeros. It has to read the file, since Node.js has no SEEK_HOLE. */
async function dataExtents(chunks: AsyncIterable<Buffer>, size: number): Promise<Extent[]> {
  let blockBytes = HOLE_BYTES_MIN
  while (blockBytes < CHUNK_BYTES && size / blockBytes > SPARSE_BLOCKS_MAX) blockBytes *= 2
  const extents: { offset: number; length: number }[] = []
  let offset = 0
  for await (const chunk of chunks) {
    for (let start = 0; start < chunk.length; start += blockBytes) {
      const block = chunk.subarray(start, start + blockBytes)
      const last = extents.at(-1)
      if (!isZero(block)) {
        if (last && last.offset + last.length === offset) last.length += block.length
        else extents.push({ offset, length: block.length })
      }
      offset += block.length
    }
  }
  return extents
}

const totalLength = (extents: readonly Extent[]): number => extents.reduce((sum, { length }) => sum + length, 0)

/** Writes the header and the map of a sparse file (GNU tar manual, "PAX Format, Version 1.0"). */
function beginSparseFile(tar: TarWriter, header: TarEntry, extents: readonly Extent[]): void {
  const listed = [...extents, { offset: header.size, length: 0 }]
  const text = `${listed.length}\n${listed.map(({ offset, length }) => `${offset}\n${length}\n`).join('')}`
  const map = Buffer.concat([Buffer.from(text), tarPadding(text.length)])
  tar.begin({
    ...header,
    size: map.length + totalLength(extents),
    records: { 'GNU.sparse.major': 1, 'GNU.sparse.minor': 0, 'GNU.sparse.realsize': header.size },
  })
  tar.add(map)
}

/** Walks the tree again. If it differs from the first walk, the error names the entry that changed last. */
async function requireUnchanged(tree: Tree, expected: string, signal: AbortSignal | undefined): Promise<void> {
  const versions = createHash('sha256')
  let newest: TreeEntry | undefined
  for await (const entry of walkTree(tree, signal)) {
    versions.update(entryVersion(entry))
    if ((entry.stats?.ctimeMs ?? 0) >= (newest?.stats?.ctimeMs ?? 0)) newest = entry
  }
  if (versions.digest('hex') !== expected) throw new TreeChangedError(newest!.path.toString())
}
