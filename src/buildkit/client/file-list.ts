import { type FileStat, Packet } from '#proto/buildkit'
import { invalid, type ShoalError } from '../../common/index.js'
import type { FileProperties } from '../../common/tar-writer.js'
import { type FileKind, kindOf, permissionsOf } from '../wire/file-mode.js'
import type { CachedEntry } from './cached-list.js'

/** An entry of the client's list. Names are bytes, each as one character. */
export interface ListedEntry extends FileProperties {
  /** The entry's position in the list, by which its contents are requested. -1 for an entry of an earlier list. */
  readonly id: number
  readonly path: string
  readonly kind: FileKind
  /** Changes with the file's contents. Empty if the client does not send it. */
  readonly version: string
}

/** An ancestor directory of the last entry. */
export interface ListedDirectory {
  readonly entry: ListedEntry
  /** Whether the directory's own entry was written already, so that later changes in it do not change its mtime. */
  isWritten: boolean
}

/** An ancestor directory of the last entry. Its message is only decoded when something changes in it. */
interface Ancestor {
  readonly depth: number
  readonly raw: Buffer | null
  folder: ListedDirectory | null
}

/** Linux has no longer paths and names (PATH_MAX, NAME_MAX). */
const PATH_BYTES_MAX = 4096
/** The most entries that a list may have. A larger context is a mistake, and an endless list would be an attack. */
const ENTRIES_MAX = 10_000_000

/** Matches a path with an empty part, "." or "..", or with a NUL, which no name can have. */
const UNSAFE_PATH = /(?:^|\/)\.{0,2}(?:\/|$)|\0/

const SLASH = '/'.charCodeAt(0)

/** Compares two paths in list order: a directory, its contents, and then its siblings; names by their bytes. */
export function comparePaths(a: string, b: string): number {
  const length = Math.min(a.length, b.length)
  for (let i = 0; i < length; i++) {
    const [x, y] = [a.charCodeAt(i), b.charCodeAt(i)]
    if (x === y) continue
    return x === SLASH || (y !== SLASH && x < y) ? -1 : 1
  }
  return a.length - b.length
}

const entryOf = (stat: FileStat, id: number): ListedEntry => ({
  id,
  path: rawName(stat.path),
  kind: kindOf(stat.mode),
  mode: permissionsOf(stat.mode),
  size: stat.size,
  version: stat.version,
  modified: stat.modified,
  target: rawName(stat.link),
  device: { major: stat.deviceMajor, minor: stat.deviceMinor },
  attributes: stat.attributes,
})

/** The entry that a message of an earlier list describes. */
export const decodeEntry = (raw: Uint8Array): ListedEntry => entryOf(Packet.decode(raw).stat!, -1)

/** An entry as the next transfer has to know it. */
export const toCachedEntry = ({ path, kind, target }: ListedEntry, raw: Buffer): CachedEntry => ({
  raw,
  depth: path.split('/').length - 1,
  kind: kind === 'folder' ? 'folder' : kind === 'file' && target !== '' ? 'hardLink' : 'other',
})

/**
 * Validates the client's file list as it arrives. The list is sorted, and every entry is in a directory that was listed
 * before it. So no path escapes, none comes twice, and only the ancestors of the last entry have to be remembered.
 */
export class FileList {
  /** The ancestors of the last entry, the outermost first. */
  readonly #ancestors: Ancestor[] = []
  /** The path of the last entry, or its message. */
  #last: string | Buffer = ''
  #count = 0

  /** The directory that the last entry is, or is in; null at the top. */
  get folder(): ListedDirectory | null {
    const above = this.#ancestors.at(-1)
    if (!above) return null
    above.folder ??= { entry: decodeEntry(above.raw!), isWritten: false }
    return above.folder
  }

  #nextId(): number {
    if (this.#count >= ENTRIES_MAX)
      throw bad(`it has more than ${ENTRIES_MAX} files: name what is not needed in .dockerignore`)
    return this.#count++
  }

  /** Checks the next entry. @throws invalid `badFileList` */
  add(stat: FileStat): ListedEntry {
    const entry = entryOf(stat, this.#nextId())
    const { id, path, kind, target } = entry
    if (path.length > PATH_BYTES_MAX)
      throw bad(`the name "${displayPath(path.slice(0, 100))}..." is ${path.length} bytes long`)
    if (UNSAFE_PATH.test(path)) throw bad(`"${displayPath(path)}" is not a path inside the directory`)
    const last = typeof this.#last === 'string' ? this.#last : decodeEntry(this.#last).path
    const order = id === 0 ? 1 : comparePaths(path, last)
    if (order <= 0) throw bad(`"${displayPath(path)}" came ${order === 0 ? 'twice' : `after "${displayPath(last)}"`}`)
    this.#last = path
    const parent = path.slice(0, Math.max(0, path.lastIndexOf('/')))
    while (this.folder && this.folder.entry.path !== parent && !parent.startsWith(`${this.folder.entry.path}/`))
      this.#ancestors.pop()
    if ((this.folder?.entry.path ?? '') !== parent)
      throw bad(`"${displayPath(path)}" was sent without its parent directory "${displayPath(parent)}"`)
    if (kind === 'file' && target !== '' && (UNSAFE_PATH.test(target) || comparePaths(target, path) >= 0))
      throw bad(`"${displayPath(path)}" is a hard link to "${displayPath(target)}", which was not sent`)
    return entry
  }

  /** Records a directory that may contain the next entries. */
  enter(folder: ListedDirectory): void {
    this.#ancestors.push({ depth: folder.entry.path.split('/').length - 1, raw: null, folder })
  }

  /** Notes an entry that is just as in an earlier list. It was checked then. */
  pass({ raw, depth, kind }: CachedEntry): void {
    this.#nextId()
    while ((this.#ancestors.at(-1)?.depth ?? -1) >= depth) this.#ancestors.pop()
    if (kind === 'folder') this.#ancestors.push({ depth, raw, folder: null })
    this.#last = raw
  }
}

/** A name's bytes, each as one character. */
export const rawName = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')

/** A path to show people: its bytes as UTF-8, which most names are. */
export const displayPath = (path: string): string => Buffer.from(path, 'latin1').toString('utf8')

const bad = (why: string): ShoalError => invalid('badFileList', `the client sent an invalid file list: ${why}`)
