import { hash } from 'node:crypto'
import { readlinkSync } from 'node:fs'
import { type FileHandle, open, stat } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { parseEntry, parseTime } from './entry.js'
import { type LinePredicate, LineSplitter, type TailStart, tailBackwards, tailForwards } from './lines.js'

const BLOCK_BYTES = 64 * 1024
/** How much is read at a time to find one line, in bytes. */
const PEEK_BYTES = 4096
const NEWLINE = 10
/** How inexact the times of files are, in ms: they are those of the kernel's last tick. */
const CLOCK_TICK_MS = 1000

/** Identifies a log file, even after compression. The inode number alone is not enough, since it is reused. */
interface Identity {
  readonly ino: bigint
  readonly size: bigint
  /** The time of the last write. */
  readonly mtimeNs: bigint
}

/**
 * One file of a log, held open. It stays the same file whatever its present name is, and can be read after it was
 * removed.
 */
export abstract class LogFile {
  /** Where reading continues, in bytes of lines from the start. */
  at = 0
  /** Describes corruption in the file. Reading stops there. */
  damage: string | null = null

  constructor(
    protected readonly handle: FileHandle,
    readonly dev: bigint,
    readonly ino: bigint,
  ) {}

  /** Null if there is no file of that name. */
  static async open(path: string): Promise<LogFile | null> {
    const handle = await open(path, 'r').catch(nullWhenGone)
    if (!handle) return null
    try {
      const { dev, ino } = await handle.stat({ bigint: true })
      if (!path.endsWith('.gz')) return new PlainFile(handle, dev, ino)
      return new CompressedFile(handle, dev, ino, await sourceOf(handle))
    } catch (caught) {
      await handle.close()
      throw caught
    }
  }

  /**
   * Whether both are the same file, of which one may be compressed and the other not. Both are held open, so neither's
   * inode number can have been given to another file.
   */
  async isSame(other: LogFile): Promise<boolean> {
    if (this.dev === other.dev && this.ino === other.ino) return true
    if (this instanceof PlainFile && other instanceof PlainFile) return false
    const [a, b] = await Promise.all([this.identity(), other.identity()])
    return a !== null && b !== null && a.ino === b.ino && a.size === b.size && a.mtimeNs === b.mtimeNs
  }

  /** Whether the file was last written so long before that none of its lines can be younger. */
  async isBefore(ms: number): Promise<boolean> {
    const identity = await this.identity()
    return identity !== null && Number(identity.mtimeNs / 1_000_000n) + CLOCK_TICK_MS < ms
  }

  /** A path by which a child process can open the file, for as long as it is open here. */
  get procPath(): string {
    return `/proc/${readlinkSync('/proc/self')}/fd/${this.handle.fd}`
  }

  /**
   * A hash of the first line, and its time in whole ms. The line has nanoseconds, so the hash identifies the file through
   * rotation, compression and reboots. Null while there is no complete line.
   */
  async firstLine(): Promise<{ readonly fileId: number; readonly timeMs: number } | null> {
    const splitter = new LineSplitter()
    // A power failure may have left megabytes of zeros, which are not worth buffering.
    for await (const block of this.blocks())
      for (const line of splitter.push(block.subarray(block.lastIndexOf(0, block.indexOf(NEWLINE)) + 1))) {
        const entry = parseEntry(line)
        if (!entry) continue
        const fileId = hash('sha256', line, 'buffer').readUIntBE(0, 6)
        return { fileId, timeMs: Math.floor(parseTime(entry.time)) || 0 }
      }
    return null
  }

  /** Whether `next` existed when this file was deleted. In a log of one file, no other came between them then. */
  async wasReplacedBy(next: LogFile): Promise<boolean> {
    return (await next.handle.stat()).birthtimeMs <= (await this.handle.stat()).ctimeMs
  }

  /** The offset after the last complete line. */
  abstract endOfLines(): Promise<number>

  /** Whether a line starts at an offset where one did before. That is false if the file was truncated. */
  abstract isLineStart(offset: number): Promise<boolean>

  /** The uncompressed content from the start. */
  protected abstract blocks(): AsyncGenerator<Buffer>

  /** Reads from where the last call stopped to the present end, line by line. */
  abstract readToEnd(): AsyncGenerator<Buffer>

  abstract tail(count: number, matches: LinePredicate): Promise<TailStart>

  /** Returns the offset of a line before which all lines are older than `ms`. Some older ones may follow it. */
  abstract offsetBefore(ms: number): Promise<number>

  /**
   * Whether this is the file that is now called `path`. If the file was truncated meanwhile, it is read from its start
   * again.
   */
  abstract isAt(path: string): Promise<boolean>

  /** Null if it is not known. */
  protected abstract identity(): Promise<Identity | null>

  close(): Promise<void> {
    return this.handle.close()
  }
}

const isAmong = async (file: LogFile, files: readonly LogFile[]): Promise<boolean> =>
  (await Promise.all(files.map((f) => f.isSame(file)))).includes(true)

class PlainFile extends LogFile {
  #splitter = new LineSplitter()

  async *readToEnd(): AsyncGenerator<Buffer> {
    for (;;) {
      const { bytesRead, buffer } = await this.handle.read(Buffer.allocUnsafe(BLOCK_BYTES), 0, BLOCK_BYTES, this.at)
      if (bytesRead === 0) return
      this.at += bytesRead
      yield* this.#splitter.push(buffer.subarray(0, bytesRead))
    }
  }

  async endOfLines(): Promise<number> {
    for (let end = (await this.handle.stat()).size; end > 0; end -= PEEK_BYTES) {
      const start = Math.max(0, end - PEEK_BYTES)
      const index = (await this.#read(start, end - start)).lastIndexOf(NEWLINE)
      if (index >= 0) return start + index + 1
    }
    return 0
  }

  async isLineStart(offset: number): Promise<boolean> {
    return offset === 0 || (await this.#read(offset - 1, 1))[0] === NEWLINE
  }

  protected async *blocks(): AsyncGenerator<Buffer> {
    for (let at = 0; ;) {
      const block = await this.#read(at, PEEK_BYTES)
      if (block.length === 0) return
      at += block.length
      yield block
    }
  }

  async #read(from: number, length: number): Promise<Buffer> {
    const { buffer, bytesRead } = await this.handle.read(Buffer.allocUnsafe(length), 0, length, from)
    return buffer.subarray(0, bytesRead)
  }

  /** Reads backwards, so that the last lines of a large log cost only its last blocks. */
  async tail(count: number, matches: LinePredicate): Promise<TailStart> {
    const { size } = await this.handle.stat()
    const read = async (from: number, length: number): Promise<Buffer> => {
      const block = Buffer.alloc(length)
      await this.handle.read(block, 0, length, from)
      return block
    }
    return tailBackwards({ size, read, blockBytes: BLOCK_BYTES }, count, matches)
  }

  /** A binary search. Where a block has no valid line, it goes on in the earlier half, so that nothing is skipped. */
  async offsetBefore(ms: number): Promise<number> {
    let low = 0
    let high = (await this.handle.stat()).size
    while (high - low > BLOCK_BYTES) {
      const middle = Math.floor((low + high) / 2)
      const block = await this.#read(middle, BLOCK_BYTES)
      const start = block.indexOf(NEWLINE) + 1
      const end = block.indexOf(NEWLINE, start)
      const entry = end < 0 ? null : parseEntry(block.subarray(start, end))
      if (entry && parseTime(entry.time) < ms) low = middle + start
      else high = middle
    }
    return low
  }

  async isAt(path: string): Promise<boolean> {
    const there = await stat(path, { bigint: true }).catch(nullWhenGone)
    if (!there || there.dev !== this.dev || there.ino !== this.ino) return false
    if (there.size < this.at) {
      this.at = 0
      this.#splitter = new LineSplitter()
    }
    return true
  }

  /**
   * The identity of the file as it is now. It is needed only if the file may have been compressed, and then nobody
   * writes to it any more.
   */
  protected async identity(): Promise<Identity> {
    const { ino, size, mtimeNs } = await this.handle.stat({ bigint: true })
    return { ino, size, mtimeNs }
  }
}

/** A rotated file that shoal-compress has written. Nothing is written to it any more. */
class CompressedFile extends LogFile {
  #isExhausted = false

  constructor(
    handle: FileHandle,
    dev: bigint,
    ino: bigint,
    private readonly source: Identity | null,
  ) {
    super(handle, dev, ino)
  }

  async *readToEnd(): AsyncGenerator<Buffer> {
    if (this.#isExhausted) return
    const splitter = new LineSplitter()
    let before = this.at
    for await (const block of this.blocks()) {
      const skipped = Math.min(before, block.length)
      before -= skipped
      yield* splitter.push(block.subarray(skipped))
    }
    this.#isExhausted = true
  }

  tail(count: number, matches: LinePredicate): Promise<TailStart> {
    return tailForwards(this.blocks(), count, matches)
  }

  offsetBefore(): Promise<number> {
    return Promise.resolve(0)
  }

  isAt(): Promise<boolean> {
    return Promise.resolve(false)
  }

  protected identity(): Promise<Identity | null> {
    return Promise.resolve(this.source)
  }

  endOfLines(): Promise<number> {
    return Promise.resolve(Number(this.source?.size ?? Number.MAX_SAFE_INTEGER))
  }

  isLineStart(): Promise<boolean> {
    return Promise.resolve(true)
  }

  protected async *blocks(): AsyncGenerator<Buffer> {
    const packed = Readable.from(this.#compressedBlocks())
    const unpacked = createGunzip()
    packed.on('error', (e) => unpacked.destroy(e))
    try {
      for await (const block of packed.pipe(unpacked)) yield block as Buffer
    } catch (caught) {
      if (!(caught as NodeJS.ErrnoException).code?.startsWith('Z_')) throw caught
      this.damage = (caught as Error).message
    } finally {
      packed.destroy()
      unpacked.destroy()
    }
  }

  async *#compressedBlocks(): AsyncGenerator<Buffer> {
    for (let at = 0; ;) {
      const { bytesRead, buffer } = await this.handle.read(Buffer.allocUnsafe(BLOCK_BYTES), 0, BLOCK_BYTES, at)
      if (bytesRead === 0) return
      at += bytesRead
      yield buffer.subarray(0, bytesRead)
    }
  }
}

/** Fixed part of a gzip header with an extra field, and shoal-compress's field (RFC 1952, 2.3.1). */
const HEADER_BYTES = 40
const FIELD_AT = 12

/** The file that a compressed one was made of; null if another program made it. */
async function sourceOf(handle: FileHandle): Promise<Identity | null> {
  const { bytesRead, buffer } = await handle.read(Buffer.alloc(HEADER_BYTES), 0, HEADER_BYTES, 0)
  const hasExtra = bytesRead === HEADER_BYTES && buffer[0] === 0x1f && buffer[1] === 0x8b && (buffer[3]! & 4) !== 0
  if (!hasExtra || buffer.toString('latin1', FIELD_AT, FIELD_AT + 4) !== 'SH\x18\0') return null
  const [ino, size, mtimeNs] = [4, 12, 20].map((at) => buffer.readBigUInt64LE(FIELD_AT + at))
  return { ino: ino!, size: size!, mtimeNs: mtimeNs! }
}

/** Maximum number of scans of a log that keeps rotating during them. */
const MAX_SCANS = 20

/**
 * The files of a log that are newer than `than` (all if null), oldest first. `isFound`: `than` itself still exists. The
 * writer may rotate concurrently, so the scan is repeated if the current file was replaced meanwhile. A file seen only
 * by an earlier scan was removed as the oldest.
 */
export async function openNewer(
  path: string,
  maxFiles: number,
  than: LogFile | null,
): Promise<{ readonly files: LogFile[]; readonly isFound: boolean }> {
  let removed: LogFile[] = []
  for (let scan = 1; ; scan++) {
    const seen = await scanLogFiles(path, maxFiles, than).catch(async (caught) => {
      for (const file of removed) await file.close()
      throw caught
    })
    const unseen: LogFile[] = []
    for (const file of removed)
      if (await isAmong(file, seen.files)) await file.close()
      else unseen.push(file)
    const files = [...unseen, ...seen.files]
    if (seen.isStable || scan === MAX_SCANS) return { files, isFound: seen.isFound }
    removed = files
  }
}

/**
 * Scans from `path` upwards through all suffixes, the plain file before the compressed one. Rotation moves files in
 * that order, oldest first, so this finds each remaining file (some twice), and `than` before any older one. A gap is a
 * rotation in progress, not the end. Only a file created meanwhile can be out of order; then `isStable` is false.
 */
async function scanLogFiles(
  path: string,
  maxFiles: number,
  than: LogFile | null,
): Promise<{ readonly files: LogFile[]; readonly isFound: boolean; readonly isStable: boolean }> {
  const files: LogFile[] = []
  let current: LogFile | null = null
  let isFound = false
  const names = [path]
  for (let n = 1; n < maxFiles; n++) names.push(`${path}.${n}`, `${path}.${n}.gz`)
  try {
    for (const name of names) {
      const file = await LogFile.open(name)
      if (name === path) current = file
      if (!file) continue
      isFound = than !== null && (await than.isSame(file))
      if (isFound || (await isAmong(file, files))) await file.close()
      else files.unshift(file)
      if (isFound) break
    }
    const there = await stat(path, { bigint: true }).catch(nullWhenGone)
    // The file is gone: the rotation is half-way, and there is no new one yet.
    return { files, isFound, isStable: !there || (current?.dev === there.dev && current.ino === there.ino) }
  } catch (caught) {
    for (const file of files) await file.close()
    throw caught
  }
}

const nullWhenGone = (caught: unknown): null => {
  if ((caught as NodeJS.ErrnoException).code === 'ENOENT') return null
  throw caught
}

/** Finds where the last `count` matching lines of a log begin, as file index and offset. */
export async function findTail(
  files: readonly LogFile[],
  count: number,
  matches: LinePredicate,
): Promise<{ readonly file: number; readonly at: number }> {
  let left = count
  for (let index = files.length - 1; index >= 0; index--) {
    const tail = await files[index]!.tail(left, matches)
    if (tail.missing === 0) return { file: index, at: tail.at }
    left = tail.missing
  }
  return { file: 0, at: 0 }
}
