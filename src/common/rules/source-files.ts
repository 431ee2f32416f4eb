// Single files and subdirectories of a volume's source (docs/internals/project-data.md, "Parts").
import { createHash, type Hash } from 'node:crypto'
import { decodeName, readChunks, type Tree, type TreeEntry, walkTree } from '../directory-tree.js'
import { SMALL_SOURCE_BYTES } from './volume-source.js'
/** How many files a list may have, and how many bytes may be read for it. */
export const LISTED_FILES_MAX = 10_000
const LISTED_BYTES_MAX = 10 * SMALL_SOURCE_BYTES

/** What a volume has at a relative path. */
export interface PartState {
  /**
   * The kind of entry. `text` is a small file without a zero byte, and `blocked` means that a parent is a symbolic link
   * or a file.
   */
  readonly Type: 'missing' | 'blocked' | 'directory' | 'text' | 'other'
  /** The `fileDigest` of a file or link; otherwise "". */
  readonly Digest: string
  /** The `contentDigest` of a file, if it was asked for. */
  readonly ContentDigest?: string
  readonly SizeBytes: number
}

/** Whether a relative path is normalized, and stays below its directory. */
export const isPartName = (name: string): boolean =>
  !name.includes('\0') && name.split('/').every((component) => !['', '.', '..'].includes(component))

/** The directories above a relative path, the outermost first. */
export const parentsOf = (name: string): string[] => [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index))

/** The name of SQLite's write-ahead log for a file. It may have all changes of the database. */
export const walOf = (name: string): string => `${name}-wal`

/** Identifies a file or link: its size, its contents, and "x" if it is executable. Of a large file, the time counts. */
export async function fileDigest(entry: TreeEntry): Promise<string> {
  const hash = createHash('sha256').update(entry.target, 'latin1')
  const { size = 0, mode = 0, mtimeMs = 0 } = (entry.type === 'file' && entry.stats) || {}
  if (size > SMALL_SOURCE_BYTES) hash.update(String(Math.floor(mtimeMs / 1000)))
  else if (size > 0) for await (const chunk of readChunks(entry)) hash.update(chunk)
  return digestText(hash, { size, mode })
}

/** Identifies a large file by its contents, so it is the same in each clone. It begins with the size, as a `fileDigest` does. */
export async function contentDigest(entry: TreeEntry, signal?: AbortSignal): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of readChunks(entry, signal)) hash.update(chunk)
  return digestText(hash, entry.stats!).replace('-', '-sha256-')
}

export const isContentDigest = (digest: string): boolean => digest.includes('-sha256-')

/** Formats a `fileDigest`. */
export const digestText = (hash: Hash, { size, mode }: { readonly size: number; readonly mode: number }): string =>
  `${digestOfHex(hash.digest('hex'), size)}${size > 0 && mode & 0o100 ? 'x' : ''}`

/** Formats the `fileDigest` of a file that is not executable, from the SHA-256 of its contents. */
export const digestOfHex = (sha256: string, size: number): string => `${size}-${sha256.slice(0, 24)}`

export const sizeOfDigest = (digest: string): number => Number.parseInt(digest, 10) || 0

/** Compares two digests without the permission to execute, which entrypoints change. */
export const hasSameBytes = (a: string, b: string): boolean => a.replace(/x$/, '') === b.replace(/x$/, '')

/** Whether a volume's file is the one that has this digest, of either kind. */
export const hasBytes = ({ Digest, ContentDigest = Digest }: PartState, digest: string): boolean =>
  hasSameBytes(isContentDigest(digest) ? ContentDigest : Digest, digest)

/** Whether a checkout's file is known to differ from the one that was sent. The time of a large file differs in each clone. */
export function hasOtherBytes(digest: string, sent: string): boolean {
  const size = sizeOfDigest(digest)
  return size > SMALL_SOURCE_BYTES ? size !== sizeOfDigest(sent) : !hasSameBytes(digest, sent)
}

/** Returns the digests of a tree's files and links by their relative paths; null if it is above the limits. */
export async function listFiles(tree: Tree, signal?: AbortSignal): Promise<Map<string, string> | null> {
  const entries: TreeEntry[] = []
  let bytes = 0
  for await (const entry of walkTree(tree, signal, LISTED_FILES_MAX + 1)) {
    if (entry.name === '' || entry.type === 'directory') continue
    const size = entry.stats?.size ?? 0
    if (size <= SMALL_SOURCE_BYTES) bytes += size
    if (entries.push(entry) > LISTED_FILES_MAX || bytes > LISTED_BYTES_MAX) return null
  }
  const files = new Map<string, string>()
  for (const entry of entries)
    if (entry.type === 'file' || entry.type === 'symlink') files.set(decodeName(entry.name), await fileDigest(entry))
  return files
}
