// Walks a directory tree and computes the digest of its contents, without native code and without a list of all files.
import { createCipheriv, createHash } from 'node:crypto'
import { closeSync, constants, fstatSync, lstatSync, openSync, read, readlinkSync, readSync, type Stats } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { listDirectory } from './directory-listing.js'

/** The unit in which files are read and hashed. Stored digests depend on it. */
export const CHUNK_BYTES = 1024 * 1024
/** Smaller reads are synchronous, which takes a fraction of the time of a call through the thread pool. */
const SYNC_READ_BYTES_MAX = 64 * 1024
/** How many entries are visited before the event loop runs again. */
const ENTRIES_PER_BATCH = 128
/** A chunk of at least this size enters a digest by its `checksum`. Stored digests depend on it. */
const CHECKSUM_BYTES_MIN = 64 * 1024
const ZEROS = Buffer.alloc(CHUNK_BYTES)

/** A directory, or a single file that counts as a directory with only that file. A missing path is an empty directory. */
export interface Tree {
  /** The last component is not followed if it is a symbolic link. */
  readonly path: string
  /** The name that a single file has in the tree. */
  readonly fileName?: string | null
  /** Relative paths that count as empty directories if they are missing. */
  readonly subdirectories?: readonly string[]
  /** Relative paths that count as empty files if they are missing. */
  readonly placeholderFiles?: readonly string[]
  /** Relative paths that count as empty, whatever is on disk. */
  readonly mountPoints?: readonly MountPoint[]
  /** Relative paths to which the tree is limited, with the directories above them. */
  readonly only?: readonly string[] | undefined
  /** Says which regular files are left out, by their relative paths. */
  readonly excludes?: ((name: string) => boolean) | undefined
  /** Says which files are left out because of their contents. */
  readonly excludesFile?: (path: Buffer, stats: Stats) => boolean
}

/** A place in a tree on which something else will be mounted. */
export interface MountPoint {
  readonly name: string
  readonly isFile: boolean
}

/** An entry of a tree. Names are bytes as latin1 characters, since file names need not be UTF-8. */
export interface TreeEntry {
  /** The path relative to the root, or "" for the root. */
  readonly name: string
  readonly path: Buffer
  readonly type: 'directory' | 'file' | 'symlink' | 'fifo' | 'socket' | 'device'
  /** Null for a missing entry and for a mount point. */
  readonly stats: Stats | null
  /** The target of a symbolic link, otherwise "". */
  readonly target: string
}

/** A range of bytes in a file. */
export interface Extent {
  readonly offset: number
  readonly length: number
}

/** The error for an entry that changed while its tree was read. */
export class TreeChangedError extends Error {
  constructor(readonly path: string) {
    super(`${path} changed while it was read`)
  }
}

/**
 * Visits a tree depth first, in the byte order of names. Symbolic links are not followed.
 *
 * @param namesMax how many names of each directory are read, for a caller that needs no more entries than that
 */
export async function* walkTree(
  tree: Tree,
  signal?: AbortSignal,
  namesMax = Number.POSITIVE_INFINITY,
): AsyncGenerator<TreeEntry> {
  const root = Buffer.from(tree.path)
  if (tree.fileName) {
    yield entryOf('', root, null)
    yield entryOf(encodeName(tree.fileName), root, lstatSync(root))
    return
  }
  const mountPoints = new Map(tree.mountPoints?.map((point) => [encodeName(point.name), point]))
  const placeholders = (tree.placeholderFiles ?? []).map(encodeName)
  const required = [...(tree.subdirectories ?? []).map(encodeName), ...placeholders, ...mountPoints.keys()].map(
    (name) => `${name}/`,
  )
  const only = new Set(tree.only?.map(encodeName) ?? [''])
  const above = new Set([...only].flatMap((name) => [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index))))
  const pending = [{ parent: '', names: [''].values(), isWhole: false }]
  for (let count = 0; pending.length > 0;) {
    const { parent, names, isWhole } = pending.at(-1)!
    const next = names.next()
    if (next.done) {
      pending.pop()
      continue
    }
    if (count++ % ENTRIES_PER_BATCH === 0) await setImmediate()
    signal?.throwIfAborted()
    const name = parent + next.value
    if (name && !isWhole && !only.has(name) && !above.has(name)) continue
    const prefix = name && `${name}/`
    const path = name ? Buffer.concat([root, Buffer.from(`/${name}`, 'latin1')]) : root
    const mountPoint = mountPoints.get(name)
    if (mountPoint) {
      yield { name, path, type: mountPoint.isFile ? 'file' : 'directory', stats: null, target: '' }
      continue
    }
    const requiredBelow = required.filter((other) => other.startsWith(prefix))
    const stats = lstatSync(path, { throwIfNoEntry: false }) ?? null
    const isExcluded = name && requiredBelow.length === 0 && tree.excludes?.(decodeName(name))
    if (isExcluded && (!stats || stats.isFile())) continue
    if (stats?.isFile() && requiredBelow.length === 0 && tree.excludesFile?.(path, stats)) continue
    if (!stats && name && requiredBelow.length === 0) throw new TreeChangedError(path.toString())
    const entry = entryOf(name, path, stats)
    yield !stats && placeholders.includes(name) ? { ...entry, type: 'file' } : entry
    if (entry.type !== 'directory') continue
    const added = requiredBelow.flatMap((other) => (other === prefix ? [] : other.slice(prefix.length).split('/')[0]!))
    const children = stats
      ? await listDirectory(path, { limit: namesMax, required: added })
      : [...new Set(added)].sort()
    pending.push({ parent: prefix, names: children.values(), isWhole: isWhole || only.has(name) })
  }
}

const encodeName = (text: string): string => Buffer.from(text).toString('latin1')

/** Converts an entry's name or target to text. */
export const decodeName = (name: string): string => Buffer.from(name, 'latin1').toString()

function entryOf(name: string, path: Buffer, stats: Stats | null): TreeEntry {
  const type = typeOf(stats)
  return { name, path, type, stats, target: type === 'symlink' ? readlinkSync(path, 'latin1') : '' }
}

function typeOf(stats: Stats | null): TreeEntry['type'] {
  if (!stats || stats.isDirectory()) return 'directory'
  if (stats.isFile()) return 'file'
  if (stats.isSymbolicLink()) return 'symlink'
  if (stats.isFIFO()) return 'fifo'
  return stats.isSocket() ? 'socket' : 'device'
}

/** Returns a text that differs after any write to a file. */
export const fileVersion = (stats: Stats): string => `${stats.ino} ${stats.size} ${stats.mtimeMs} ${stats.ctimeMs}`

/**
 * Reads a regular file, or some extents of it, in chunks of `CHUNK_BYTES`. The chunks belong to the caller.
 * @throws TreeChangedError if the file has changed since the walk saw it
 */
export async function* readChunks(
  entry: TreeEntry,
  signal?: AbortSignal,
  extents: readonly Extent[] = [{ offset: 0, length: entry.stats!.size }],
): AsyncGenerator<Buffer> {
  // The flags matter if a link or a FIFO has replaced the file.
  const fd = openSync(entry.path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  try {
    for (const { offset, length } of extents) {
      for (let done = 0; done < length; done += CHUNK_BYTES) {
        signal?.throwIfAborted()
        const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, length - done))
        if (!(await readFully(fd, chunk, offset + done))) throw new TreeChangedError(entry.path.toString())
        yield chunk
      }
    }
    if (fileVersion(fstatSync(fd)) !== fileVersion(entry.stats!)) throw new TreeChangedError(entry.path.toString())
  } finally {
    closeSync(fd)
  }
}

/** Fills a buffer from a file. Returns false if the file ends first. */
async function readFully(fd: number, buffer: Buffer, position: number): Promise<boolean> {
  for (let filled = 0; filled < buffer.length;) {
    const rest = buffer.length - filled
    const count =
      rest <= SYNC_READ_BYTES_MAX
        ? readSync(fd, buffer, filled, rest, position + filled)
        : (await promisify(read)(fd, buffer, filled, rest, position + filled)).bytesRead
    if (count === 0) return false
    filled += count
  }
  return true
}

/** Whether a buffer of at most `CHUNK_BYTES` has only zeros. */
export const isZero = (bytes: Buffer): boolean => bytes.compare(ZEROS, 0, bytes.length) === 0

/**
 * The digest of a tree's contents: names, types, link targets and bytes. It ignores owners, modes, times and special
 * files, which entrypoints change or create at every start.
 */
export class ContentHash {
  readonly #hash = createHash('sha256')

  /** Adds an entry, in the order of `walkTree`. All chunks of a file must follow it. */
  addEntry({ type, name, target, stats }: TreeEntry): void {
    if (type === 'directory' || type === 'file' || type === 'symlink')
      this.#hash.update(`${type}\0${name}\0${type === 'file' ? (stats?.size ?? 0) : target}\0`, 'latin1')
  }

  /** Adds a chunk of `readChunks`. One of zeros is only marked, so the holes of a sparse file are not hashed. */
  addChunk(chunk: Buffer): void {
    if (isZero(chunk)) this.#hash.update('0')
    else this.#hash.update('1').update(chunk.length < CHECKSUM_BYTES_MIN ? chunk : checksum(chunk))
  }

  digest(): string {
    return `sha256:${this.#hash.digest('hex')}`
  }
}

/**
 * A 128-bit checksum: GMAC with a fixed key, the only hash in Node.js that keeps up with a disk on CPUs without SHA
 * extensions. Like rsync's XXH128, it detects changes, and does not resist collisions that are made on purpose.
 */
function checksum(chunk: Buffer): Buffer {
  const gmac = createCipheriv('aes-128-gcm', ZEROS.subarray(0, 16), ZEROS.subarray(0, 12)).setAAD(chunk)
  gmac.final()
  return gmac.getAuthTag()
}

/** Computes the `ContentHash` of a tree. */
export async function treeDigest(tree: Tree, signal?: AbortSignal): Promise<string> {
  const hash = new ContentHash()
  for await (const entry of walkTree(tree, signal)) {
    hash.addEntry(entry)
    if (entry.type === 'file' && entry.stats) for await (const chunk of readChunks(entry, signal)) hash.addChunk(chunk)
  }
  return hash.digest()
}
