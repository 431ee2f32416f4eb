import { copyFile, type FileHandle, open } from 'node:fs/promises'
import { notFound, type ShoalError } from '../../common/index.js'

/** The first line of a list file, with the version of its format. */
const MAGIC = Buffer.from('shoal files 1\n')
/** Before each message of the client stand its length (32 bits), the entry's depth (16) and its kind (8). */
const HEAD_BYTES = 7
/** Stands in place of a length after the last record. */
const END = 0xffff_ffff
const CHUNK_BYTES = 256 * 1024

/** What has to be known of an entry that is not decoded. */
export type EntryKind = 'folder' | 'hardLink' | 'other'
const KINDS: readonly EntryKind[] = ['other', 'folder', 'hardLink']

export interface CachedEntry {
  /** The client's message, undecoded. */
  readonly raw: Buffer
  /** The number of directories above the entry. */
  readonly depth: number
  readonly kind: EntryKind
}

/**
 * Reads the list of files that a client sent at the last transfer. Most messages of the next list are the same, byte by
 * byte, so neither they nor the files on disk have to be looked at.
 */
export class CachedList {
  #chunk: Buffer = Buffer.alloc(0)
  #at = 0
  /** The position of `#chunk` in the file. */
  #from = MAGIC.length

  private constructor(private readonly file: FileHandle) {}

  /** @throws notFound `noKeptList` if there is no such file, or if this version cannot read it; later if it is cut off */
  static async open(path: string): Promise<CachedList> {
    const file = await open(path).catch((cause: unknown) => {
      throw noKeptList(path, cause)
    })
    const begin = Buffer.alloc(MAGIC.length)
    await file.read(begin, 0, begin.length, 0)
    if (begin.equals(MAGIC)) return new CachedList(file)
    await file.close()
    throw noKeptList(path)
  }

  /** The position in the file after the last entry that was read. */
  get offset(): number {
    return this.#from + this.#at
  }

  /** Whether the next record or the end mark is in memory. */
  get isReady(): boolean {
    const left = this.#chunk.length - this.#at
    if (left < HEAD_BYTES) return false
    const size = this.#chunk.readUInt32LE(this.#at)
    return size === END || left >= HEAD_BYTES + size
  }

  /** Reads the next part of the file. */
  async fill(): Promise<void> {
    const rest = this.#chunk.subarray(this.#at)
    const piece = Buffer.allocUnsafe(rest.length + CHUNK_BYTES)
    rest.copy(piece)
    const { bytesRead } = await this.file.read(piece, rest.length, CHUNK_BYTES, this.offset + rest.length)
    if (bytesRead === 0) throw noKeptList('its end')
    this.#from = this.offset
    this.#at = 0
    this.#chunk = piece.subarray(0, rest.length + bytesRead)
  }

  /**
   * Skips the next entry and returns it, if the client has sent the same message again; else returns null. Only call it
   * when `isReady`.
   *
   * @param takesHardLinks False if the target of a hard link may have changed: then these are never the same.
   */
  same(message: Buffer, takesHardLinks: boolean): CachedEntry | null {
    const begin = this.#at + HEAD_BYTES
    const size = this.#chunk.readUInt32LE(this.#at)
    if (size !== message.length || message.compare(this.#chunk, begin, begin + size) !== 0) return null
    return takesHardLinks || this.#kind !== 'hardLink' ? this.#take(size) : null
  }

  /** Reads the next entry. Null after the last one. */
  async next(): Promise<CachedEntry | null> {
    while (!this.isReady) await this.fill()
    const size = this.#chunk.readUInt32LE(this.#at)
    return size === END ? null : this.#take(size)
  }

  get #kind(): EntryKind {
    return KINDS[this.#chunk[this.#at + 6]!] ?? 'other'
  }

  #take(size: number): CachedEntry {
    const begin = this.#at + HEAD_BYTES
    const entry = {
      raw: this.#chunk.subarray(begin, begin + size),
      depth: this.#chunk.readUInt16LE(this.#at + 4),
      kind: this.#kind,
    }
    this.#at = begin + size
    return entry
  }

  async close(): Promise<void> {
    await this.file.close()
  }
}

const noKeptList = (what: string, cause?: unknown): ShoalError =>
  notFound('noKeptList', `failed to read the cached file list: ${what}`, {}, { cause })

/** Writes the list file for the next transfer. */
export class CachedListWriter {
  #buffer = Buffer.allocUnsafe(CHUNK_BYTES)
  #used = 0
  readonly #full: Buffer[] = []

  private constructor(
    private readonly file: FileHandle,
    private at: number,
  ) {}

  /** Begins a file. `before`: an earlier one, and how many of its bytes the new one begins with. */
  static async begin(
    path: string,
    before: { readonly path: string; readonly bytes: number } | null,
  ): Promise<CachedListWriter> {
    if (before) await copyFile(before.path, path)
    const file = await open(path, before ? 'r+' : 'wx', 0o600)
    if (before) await file.truncate(before.bytes)
    else await file.write(MAGIC, 0, MAGIC.length, 0)
    return new CachedListWriter(file, before?.bytes ?? MAGIC.length)
  }

  add({ raw, depth, kind }: CachedEntry): void {
    this.#reserve(HEAD_BYTES + raw.length)
    this.#head(raw.length, depth, KINDS.indexOf(kind))
    this.#buffer.set(raw, this.#used)
    this.#used += raw.length
  }

  #head(size: number, depth: number, kind: number): void {
    this.#buffer.writeUInt32LE(size, this.#used)
    this.#buffer.writeUInt16LE(depth, this.#used + 4)
    this.#buffer[this.#used + 6] = kind
    this.#used += HEAD_BYTES
  }

  #reserve(bytes: number): void {
    if (bytes <= this.#buffer.length - this.#used) return
    this.#full.push(this.#buffer.subarray(0, this.#used))
    this.#buffer = Buffer.allocUnsafe(Math.max(CHUNK_BYTES, bytes))
    this.#used = 0
  }

  /** Writes the buffers that are full. */
  async flush(): Promise<void> {
    for (const piece of this.#full.splice(0)) {
      await this.file.write(piece, 0, piece.length, this.at)
      this.at += piece.length
    }
  }

  /** Writes the rest and the end mark. */
  async finish(): Promise<void> {
    this.#reserve(HEAD_BYTES)
    this.#head(END, 0, 0)
    this.#full.push(this.#buffer.subarray(0, this.#used))
    await this.flush()
  }

  async close(): Promise<void> {
    await this.file.close()
  }
}
