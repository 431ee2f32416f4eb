// The formats of etcd's write-ahead log and snapshots (etcd: server/storage/wal/doc.go, snap/snappb).
import { crc32c } from '../../../common/crc32c.js'
import { Message } from './message.js'

const RECORD = { type: 1, crc: 2, data: 3 } as const
const [ENTRY_RECORD, CRC_RECORD] = [2, 4]
const ENTRY = { type: 1, index: 3, data: 4 } as const
const NORMAL_ENTRY = 0
const FRAME_BYTES = 8
const ZEROS = Buffer.alloc(64 * 1024)

/** A log entry or a snapshot. Its data is still encrypted. */
export interface Indexed {
  readonly index: number
  readonly data: Buffer
}

/**
 * The normal entries of one log file. Each record has the checksum of all data so far; `previousCrc` is the last one of
 * the file before, or null.
 *
 * @throws Error, with the offset of the damage
 */
export function readWal(file: Buffer, previousCrc: number | null): { entries: Indexed[]; crc: number } {
  const entries: Indexed[] = []
  let crc = previousCrc
  let at = 0
  try {
    while (at + FRAME_BYTES <= file.length && file.readBigUInt64LE(at) !== 0n) {
      const top = file[at + 7]!
      const end = at + FRAME_BYTES + file.readUIntLE(at, 6)
      if (end > file.length || file[at + 6] !== 0) throw new Error('a record ends beyond the file')
      const record = new Message(file.subarray(at + FRAME_BYTES, end))
      const type = record.number(RECORD.type)
      crc = type === CRC_RECORD ? (crc ?? record.number(RECORD.crc)) : crc32c(record.bytes(RECORD.data), crc ?? 0)
      if (crc !== record.number(RECORD.crc)) throw new Error('checksum mismatch')
      const entry = type === ENTRY_RECORD ? record.message(RECORD.data) : null
      if (entry?.number(ENTRY.type) === NORMAL_ENTRY)
        entries.push({ index: entry.number(ENTRY.index), data: entry.bytes(ENTRY.data) })
      at = end + (top & 0x80 ? top & 7 : 0)
    }
    // Files are preallocated with zeros.
    if (at === 0 || !isZero(file.subarray(at))) throw new Error('records are missing')
  } catch (caught) {
    throw new Error(`${(caught as Error).message} at byte ${at}`)
  }
  return { entries, crc: crc ?? 0 }
}

function isZero(data: Buffer): boolean {
  for (let at = 0; at < data.length; at += ZEROS.length) {
    const part = data.subarray(at, at + ZEROS.length)
    if (!part.equals(ZEROS.subarray(0, part.length))) return false
  }
  return true
}

const SNAP_FILE = { crc: 1, snapshot: 2 } as const
const SNAPSHOT = { data: 1, metadata: 2 } as const
const METADATA_INDEX = 2

/** @throws Error if the file is damaged */
export function readSnapshot(file: Buffer): Indexed {
  const outer = new Message(file)
  const data = outer.bytes(SNAP_FILE.snapshot)
  if (data.length === 0 || crc32c(data) !== outer.number(SNAP_FILE.crc)) throw new Error('checksum mismatch')
  const snapshot = new Message(data)
  return { index: snapshot.message(SNAPSHOT.metadata).number(METADATA_INDEX), data: snapshot.bytes(SNAPSHOT.data) }
}
