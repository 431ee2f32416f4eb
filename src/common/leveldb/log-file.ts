// The format of LevelDB's write-ahead logs and manifests (leveldb, doc/log_format.md): blocks of 32 KiB with fragments
// of records. A fragment's header is its checksum (4 bytes), length (2) and type (1).
import { correctBitBySearch, crc32c } from '../crc32c.js'
import { correctChecksummed, storedChecksum } from './encoding.js'

const BLOCK_BYTES = 32 * 1024
const HEADER_BYTES = 7
const SECTOR_BYTES = 512
const [FULL, FIRST, LAST] = [1, 2, 4]

/** A range of the file that is not a valid fragment. */
export interface LogError {
  readonly offset: number
  /** `unwritten`: it is truncated or has zeroed sectors, as a crash leaves a write that was not synced. */
  readonly kind: 'corrected' | 'unwritten' | 'corrupt'
  /** Whether no valid fragment follows. */
  readonly isAtEnd: boolean
}

/** Yields the records and errors of a file in order. Single-bit errors are corrected in `bytes`. */
export function* readLogFile(bytes: Buffer): Generator<Buffer | LogError> {
  let parts: Buffer[] | null = null
  for (let at = 0; at + HEADER_BYTES <= bytes.length;) {
    const left = BLOCK_BYTES - (at % BLOCK_BYTES)
    if (left < HEADER_BYTES) {
      at += left
      continue
    }
    if (!isFragment(bytes, at)) {
      if (correctFragment(bytes, at)) yield { offset: at, kind: 'corrected', isAtEnd: false }
      else {
        // LevelDB itself would skip the rest of the block.
        let next = at + 1
        while (next < bytes.length && !isFragment(bytes, next)) next++
        const isAtEnd = next === bytes.length
        const isUnwritten = (isAtEnd && endOf(bytes, at) > next) || hasZeroedSector(bytes, at, next)
        yield { offset: at, kind: isUnwritten ? 'unwritten' : 'corrupt', isAtEnd }
        parts = null
        at = next
        continue
      }
    }
    const type = bytes[at + 6]
    if (type === FULL || type === FIRST) parts = []
    parts?.push(bytes.subarray(at + HEADER_BYTES, endOf(bytes, at)))
    if (parts && (type === FULL || type === LAST)) {
      yield parts.length === 1 ? parts[0]! : Buffer.concat(parts)
      parts = null
    }
    at = endOf(bytes, at)
  }
}

const endOf = (bytes: Buffer, at: number): number => at + HEADER_BYTES + bytes.readUInt16LE(at + 4)

/** The bytes that a fragment's checksum covers; null if they would not fit into the block or the file. */
function checksummedPart(bytes: Buffer, at: number): Buffer | null {
  if (at + HEADER_BYTES > bytes.length) return null
  const end = endOf(bytes, at)
  return end <= Math.min(bytes.length, at - (at % BLOCK_BYTES) + BLOCK_BYTES) ? bytes.subarray(at + 6, end) : null
}

function isFragment(bytes: Buffer, at: number): boolean {
  const type = bytes[at + 6] ?? 0
  const part = type >= FULL && type <= LAST ? checksummedPart(bytes, at) : null
  return part !== null && crc32c(part) === storedChecksum(bytes, at)
}

function correctFragment(bytes: Buffer, at: number): boolean {
  if (correctBitBySearch(bytes.subarray(at + 4, at + 6), () => isFragment(bytes, at))) return true
  const part = checksummedPart(bytes, at)
  return part !== null && correctChecksummed(part, bytes.subarray(at, at + 4))
}

function hasZeroedSector(bytes: Buffer, from: number, to: number): boolean {
  for (let at = from; at < to;) {
    const end = Math.min(to, at - (at % SECTOR_BYTES) + SECTOR_BYTES)
    if (bytes.subarray(at, end).every((b) => b === 0)) return true
    at = end
  }
  return false
}
