import { copyFile, type FileHandle, open } from 'node:fs/promises'
import { notFound, type ShoalError } from '../../common/index.js'

/** The first line of a list file, with the version of its format. */
const BEGIN = Buffer.from('shoal files 1\n')
/** Before each message of the client stand its length (32 bits), the entry's depth (16) and its kind (8). */
const HEAD_BYTES = 7
/** Stands in place of a length after the last record. */
const END = 0xffff_ffff
const PIECE_BYTES = 256 * 1024

/** What has to be known of an entry that is not decoded. */
export type EntryKind = 'folder' | 'hardLink' | 'other'
const KINDS: readonly EntryKind[] = ['other', 'folder', 'hardLink']

export interface KeptEntry {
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
export class KeptList {
  #piece: Buffer = Buffer.alloc(0)
  #at = 0
  /** The position of `#piece` in the file. */
  #from = BEGIN.length

  private constructor(private readonly file: FileHandle) {}

  /** @throws notFound `noKeptList` if there is no such file, or if this version cannot read it; later if it is cut off */
  static async open(path: string): Promise<KeptList> {
    const file = await open(path).catch((cause: unknown) => {
      throw noKeptList(path, cause)
    })
    const begin = Buffer.alloc(BEGIN.length)
    await file.read(begin, 0, begin.length, 0)
    if (begin.equals(BEGIN)) return new KeptList(file)
    await file.close()
    throw noKeptList(path)
  }

  /** The position in the file after the last entry that was read. */
  get passed(): number {
    return this.#from + this.#at
  }

  /** Whether the next record or the end mark is in memory. */
  get isReady(): boolean {
    const left = this.#piece.length - this.#at
    if (left < HEAD_BYTES) return false
    const size = this.#piece.readUInt32LE(this.#at)
    return size === END || left >= HEAD_BYTES + size
  }

  /** Reads the next part of the file. */
  async fill(): Promise<void> {
    const rest = this.#piece.subarray(this.#at)
    const piece = Buffer.allocUnsafe(rest.length + PIECE_BYTES)
    rest.copy(piece)
    const { bytesRead } = await this.file.read(piece, rest.length, PIECE_BYTES, this.passed + rest.length)
    if (bytesRead === 0) throw noKeptList('its end')
    this.#from = this.passed
    this.#at = 0
    this.#piece = piece.subarray(0, rest.length + bytesRead)
  }

  /**
   * Skips the next entry and returns it, if the client has sent the same message again; else returns null. Only call it
   * when `isReady`.
   *
   * @param takesHardLinks False if the target of a hard link may have changed: then these are never the same.
   */
  same(message: Buffer, takesHardLinks: boolean): KeptEntry | null {
    const begin = this.#at + HEAD_BYTES
    const size = this.#piece.readUInt32LE(this.#at)
    if (size !== message.length || message.compare(this.#piece, begin, begin + size) !== 0) return null
    return takesHardLinks || this.#kind !== 'hardLink' ? this.#take(size) : null
  }

  /** Reads the next entry. Null after the last one. */
  async next(): Promise<KeptEntry | null> {
    while (!this.isReady) await this.fill()
    const size = this.#piece.readUInt32LE(this.#at)
    return size === END ? null : this.#take(size)
  }

  get #kind(): EntryKind {
    return KINDS[this.#piece[this.#at + 6]!] ?? 'other'
  }

  #take(size: number): KeptEntry {
    const begin = this.#at + HEAD_BYTES
    const entry = {
      raw: this.#piece.subarray(begin, begin + size),
      depth: this.#piece.readUInt16LE(this.#at + 4),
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
export class KeptListWriter {
  #room = Buffer.allocUnsafe(PIECE_BYTES)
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
  ): Promise<KeptListWriter> {
    if (before) await copyFile(before.path, path)
    const file = await open(path, before ? 'r+' : 'wx', 0o600)
    if (before) await file.truncate(before.bytes)
    else await file.write(BEGIN, 0, BEGIN.length, 0)
    return new KeptListWriter(file, before?.bytes ?? BEGIN.length)
  }

  add({ raw, depth, kind }: KeptEntry): void {
    this.#reserve(HEAD_BYTES + raw.length)
    this.#head(raw.length, depth, KINDS.indexOf(kind))
    this.#room.set(raw, this.#used)
    this.#used += raw.length
  }

  #head(size: number, depth: number, kind: number): void {
    this.#room.writeUInt32LE(size, this.#used)
    this.#room.writeUInt16LE(depth, this.#used + 4)
    this.#room[this.#used + 6] = kind
    this.#used += HEAD_BYTES
  }

  #reserve(bytes: number): void {
    if (bytes <= this.#room.length - this.#used) return
    this.#full.push(this.#room.subarray(0, this.#used))
    this.#room = Buffer.allocUnsafe(Math.max(PIECE_BYTES, bytes))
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
    this.#full.push(this.#room.subarray(0, this.#used))
    await this.flush()
  }

  async close(): Promise<void> {
    await this.file.close()
  }
}
