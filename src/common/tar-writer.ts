import { type TarHeaderFields, type TarOwner, writeTarHeader } from './tar-header.js'

const BLOCK = 512
const GATHER_BYTES = 256 * 1024
const NAME_BYTES_MAX = 100
const SIZE_MAX = 8 ** 11
const ID_MAX = 8 ** 7

export type TarType = 'file' | 'hardLink' | 'link' | 'character' | 'block' | 'folder' | 'pipe'

const FLAGS: Record<TarType, string> = {
  file: '0',
  hardLink: '1',
  link: '2',
  character: '3',
  block: '4',
  folder: '5',
  pipe: '6',
}

/** What a client tells about a file, and a tar about an entry, beside its name and type. */
export interface FileProperties {
  /** The permissions as chmod(2) takes them. */
  readonly mode: number
  /** Nanoseconds since 1970. */
  readonly modified: number
  /** The size of a plain file in bytes. */
  readonly size: number
  /** The target of a link; for a plain file the entry that it is a hard link to. */
  readonly target: string
  readonly device: { readonly major: number; readonly minor: number }
  readonly attributes: Readonly<Record<string, Uint8Array>>
}

/** A tar entry. Names are bytes as latin1 characters, since file names need not be UTF-8. */
export interface TarEntry extends FileProperties {
  readonly type: TarType
  readonly name: string
  /** Root if absent. */
  readonly owner?: TarOwner
  /** Further pax records. */
  readonly records?: Readonly<Record<string, string | number>>
}

/** Writes a tar of very many small files, in large pieces (POSIX.1-2001 pax). */
export class TarWriter {
  #room = Buffer.allocUnsafe(GATHER_BYTES)
  #used = 0
  readonly #full: Uint8Array[] = []

  /** Begins an entry. For a plain file call `add` with its bytes next, and then `pad`. */
  begin(e: TarEntry): void {
    const records = recordsOf(e)
    if (records !== '') {
      this.#header({ type: 'x', name: 'pax', size: records.length, mode: 0o644, seconds: 0 })
      this.add(Buffer.from(records, 'latin1'))
      this.pad(records.length)
    }
    const seconds = Math.floor(e.modified / 1e9)
    this.#header({
      type: FLAGS[e.type],
      name: e.name,
      size: e.size,
      mode: e.mode,
      seconds: seconds >= 0 && seconds < SIZE_MAX ? seconds : 0,
      target: e.target,
      owner: e.owner,
      device: e.type === 'character' || e.type === 'block' ? e.device : undefined,
    })
  }

  add(bytes: Uint8Array): void {
    if (bytes.length > this.#room.length - this.#used) this.#turn()
    if (bytes.length > this.#room.length) {
      this.#full.push(bytes)
      return
    }
    this.#room.set(bytes, this.#used)
    this.#used += bytes.length
  }

  /** Fills the last block of an entry of `size` bytes. */
  pad(size: number): void {
    const over = size % BLOCK
    if (over > 0) this.#zeros(BLOCK - over)
  }

  /** Ends the tar. Call it after the last entry. */
  end(): void {
    this.#zeros(2 * BLOCK)
    this.#turn()
  }

  /** The pieces that are full, in order. They belong to the caller from now on. */
  take(): readonly Uint8Array[] {
    return this.#full.splice(0)
  }

  #zeros(count: number): number {
    if (count > this.#room.length - this.#used) this.#turn()
    const at = this.#used
    this.#used += count
    this.#room.fill(0, at, this.#used)
    return at
  }

  /** Begins a new buffer, since the reader of the last one may still be using it. */
  #turn(): void {
    if (this.#used === 0) return
    this.#full.push(this.#room.subarray(0, this.#used))
    this.#room = Buffer.allocUnsafe(GATHER_BYTES)
    this.#used = 0
  }

  #header(fields: TarHeaderFields): void {
    const at = this.#zeros(BLOCK)
    writeTarHeader(this.#room, at, fields)
  }
}

/**
 * The pax records for what a header has no room for. Times are exact to the nanosecond, since a later transfer compares
 * them.
 */
function recordsOf({ name, target, size, modified, attributes, owner, records }: TarEntry): string {
  const seconds = Math.floor(modified / 1e9)
  const nanos = modified - seconds * 1e9
  let text = ''
  if (nanos !== 0 || seconds < 0 || seconds >= SIZE_MAX)
    text = record(`mtime=${seconds}.${String(nanos).padStart(9, '0')}\n`)
  if (size >= SIZE_MAX) text += record(`size=${size}\n`)
  for (const [key, value] of Object.entries(attributes))
    text += record(`SCHILY.xattr.${Buffer.from(key).toString('latin1')}=${Buffer.from(value).toString('latin1')}\n`)
  if (owner && Math.max(owner.uid, owner.gid) >= ID_MAX)
    text += record(`uid=${owner.uid}\n`) + record(`gid=${owner.gid}\n`)
  for (const [key, value] of Object.entries(records ?? {})) text += record(`${key}=${value}\n`)
  let paths = ''
  if (name.length > NAME_BYTES_MAX) paths = record(`path=${name}\n`)
  if (target.length > NAME_BYTES_MAX) paths += record(`linkpath=${target}\n`)
  // Readers take names as UTF-8 unless this record is there.
  return text + (/[\x80-\xff]/.test(paths) ? record('hdrcharset=BINARY\n') : '') + paths
}

/** A pax record: "LENGTH TEXT", where the length includes its own digits. */
function record(text: string): string {
  let length = text.length + 2
  while (String(length).length + 1 + text.length !== length) length++
  return `${length} ${text}`
}
