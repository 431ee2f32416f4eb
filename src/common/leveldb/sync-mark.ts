import { closeSync, constants, openSync, writeSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32c } from '../crc32c.js'

const FILE = 'SYNCED'
const [SEQUENCE_BYTES, FILE_BYTES] = [6, 10]

/** The sequence number of a database's last synced write; null if the file is missing or invalid. */
export async function readSyncMark(path: string): Promise<number | null> {
  const bytes = await readFile(join(path, FILE)).catch(() => null) // without it, fewer kinds of damage are detected
  if (bytes?.length !== FILE_BYTES) return null
  const isValid = crc32c(bytes.subarray(0, SEQUENCE_BYTES)) === bytes.readUInt32LE(SEQUENCE_BYTES)
  return isValid ? bytes.readUIntLE(0, SEQUENCE_BYTES) : null
}

/**
 * Records the sequence number of the last synced write, in a file of the database's directory that LevelDB ignores. It
 * tells a log that was truncated from one whose last write was torn by a crash. The file itself is not synced: it is
 * written after the sync, so it may be behind the log, but never ahead.
 */
export class SyncMark {
  #fd: number | null = null

  constructor(private readonly path: string) {}

  write(sequence: number): void {
    const bytes = Buffer.alloc(FILE_BYTES)
    bytes.writeUIntLE(sequence, 0, SEQUENCE_BYTES)
    bytes.writeUInt32LE(crc32c(bytes.subarray(0, SEQUENCE_BYTES)), SEQUENCE_BYTES)
    try {
      this.#fd ??= openSync(join(this.path, FILE), constants.O_WRONLY | constants.O_CREAT, 0o600)
      writeSync(this.#fd, bytes, 0, FILE_BYTES, 0)
    } catch {
      // The disk is full, for example. A mark that is behind is still valid.
    }
  }

  close(): void {
    if (this.#fd !== null) closeSync(this.#fd)
    this.#fd = null
  }
}
