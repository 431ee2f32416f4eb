import { randomBytes } from 'node:crypto'
import { open, readFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { crc32c } from './crc32c.js'
import { syncDirectory } from './durable-file.js'
import { unavailable } from './errors.js'
import { createOverwritable } from './overwritable-file.js'

const SECTOR_BYTES = 512
const SALT_BYTES = 8
/** The salt, the checksum and the length. */
const HEADER_BYTES = SALT_BYTES + 8

const paddedLength = (record: Uint8Array): number =>
  Math.ceil((HEADER_BYTES + record.length) / SECTOR_BYTES) * SECTOR_BYTES

/**
 * A journal in a file of a fixed size that is overwritten in place, so that it can be written on a full disk. Deleting a
 * file to make space is not enough: the process that has filled the disk takes that space too.
 *
 * The first sector has a random salt. Each record begins at a sector, and counts only with that salt, so one atomic write
 * empties the journal. Calls must not overlap.
 */
export class PreallocatedJournal {
  #salt = Buffer.alloc(0)
  #sizeBytes = 0
  #offset = SECTOR_BYTES

  constructor(readonly path: string) {}

  get isAllocated(): boolean {
    return this.#sizeBytes > SECTOR_BYTES
  }

  /** Rounded up, so 0 means empty. */
  get usedPercent(): number {
    return this.#offset === SECTOR_BYTES ? 0 : Math.ceil((100 * this.#offset) / this.#sizeBytes)
  }

  /**
   * Reads the records up to the first invalid one, which may be a torn write. `isDamaged`: valid ones follow it. Call it
   * before any other method.
   */
  async read(): Promise<{ readonly records: readonly Buffer[]; readonly isDamaged: boolean }> {
    const bytes = await readFile(this.path).catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'ENOENT') throw e
      return Buffer.alloc(0)
    })
    this.#salt = Buffer.from(bytes.subarray(0, SALT_BYTES))
    this.#sizeBytes = bytes.length
    this.#offset = SECTOR_BYTES
    const records: Buffer[] = []
    for (let record = this.#recordAt(bytes, this.#offset); record; record = this.#recordAt(bytes, this.#offset)) {
      records.push(record)
      this.#offset += paddedLength(record)
    }
    let isDamaged = false
    for (let at = this.#offset; at < bytes.length && !isDamaged; at += SECTOR_BYTES)
      isDamaged = this.#recordAt(bytes, at) !== null
    return { records, isDamaged }
  }

  #recordAt(bytes: Buffer, at: number): Buffer | null {
    if (at + HEADER_BYTES > bytes.length || bytes[at] !== this.#salt[0]) return null
    if (!this.#salt.equals(bytes.subarray(at, at + SALT_BYTES))) return null
    const length = bytes.readUInt32LE(at + SALT_BYTES + 4)
    const checked = bytes.subarray(at + SALT_BYTES + 4, at + HEADER_BYTES + length)
    return crc32c(checked) === bytes.readUInt32LE(at + SALT_BYTES) ? checked.subarray(4) : null
  }

  /** Creates the file, unless it exists. It is synced with its first record. */
  async allocate(sizeBytes: number): Promise<void> {
    if (this.isAllocated) return
    const salt = randomBytes(SALT_BYTES)
    await createOverwritable(this.path, Buffer.concat([salt], sizeBytes))
    this.#salt = salt
    this.#sizeBytes = sizeBytes
  }

  hasSpaceFor(record: Uint8Array): boolean {
    return this.#offset + paddedLength(record) <= this.#sizeBytes
  }

  /** The record is durable once this resolves. @throws unavailable `diskFull` if it does not fit */
  async append(record: Uint8Array): Promise<void> {
    const { path } = this
    if (!this.hasSpaceFor(record))
      throw unavailable('diskFull', `no space left on device, and no reserved space is left in ${path}`, { path })
    const bytes = Buffer.alloc(paddedLength(record))
    bytes.set(this.#salt)
    bytes.writeUInt32LE(record.length, SALT_BYTES + 4)
    bytes.set(record, HEADER_BYTES)
    bytes.writeUInt32LE(crc32c(bytes.subarray(SALT_BYTES + 4, HEADER_BYTES + record.length)), SALT_BYTES)
    if (this.#offset === SECTOR_BYTES) await syncDirectory(dirname(path))
    await this.#write(bytes, this.#offset)
    this.#offset += bytes.length
  }

  /** Durably removes all records. */
  async clear(): Promise<void> {
    if (!this.isAllocated) return
    const salt = randomBytes(SALT_BYTES)
    await this.#write(salt, 0)
    this.#salt = salt
    this.#offset = SECTOR_BYTES
  }

  /** Makes what `read` has found durable. A crash may have left it in the page cache only. */
  async sync(): Promise<void> {
    if (this.isAllocated) await this.#write(Buffer.alloc(0), 0)
  }

  async #write(bytes: Buffer, position: number): Promise<void> {
    const file = await open(this.path, 'r+')
    try {
      for (let done = 0; done < bytes.length;)
        done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten
      await file.datasync()
    } finally {
      await file.close()
    }
  }
}
