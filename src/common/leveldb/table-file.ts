// The format of LevelDB's tables (leveldb, doc/table_format.md): data blocks, a filter block, a metaindex block, an
// index block, and a footer that locates the last two. A block ends with its compression (1 byte) and checksum (4).
import { correctBitBySearch, crc32c } from '../crc32c.js'
import { ByteReader, correctChecksummed, type Entry, snappyDecompress, storedChecksum } from './encoding.js'

const FOOTER_BYTES = 48
const MAGIC = Buffer.from('57fb808b247547db', 'hex')
const TRAILER_BYTES = 5
const SNAPPY = 1

/** An invalid part of a table. */
export interface TableError {
  readonly offset: number
  readonly isCorrected: boolean
}

interface BlockHandle {
  readonly offset: number
  readonly size: number
}

/** Verifies every block, and passes the entries of the valid ones on. Single-bit errors are corrected in `bytes`. */
export function readTableFile(bytes: Buffer, onEntry?: (entry: Entry) => void): TableError[] {
  const errors: TableError[] = []
  const verify = (block: BlockHandle): boolean => {
    if (isBlock(bytes, block)) return true
    const end = block.offset + block.size + 1
    const isCorrected =
      fits(bytes, block) && correctChecksummed(bytes.subarray(block.offset, end), bytes.subarray(end, end + 4))
    errors.push({ offset: block.offset, isCorrected })
    return isCorrected
  }
  const handlesIn = (block: BlockHandle): BlockHandle[] =>
    [...pairsOf(bytes, block)].map(([, value]) => readHandle(new ByteReader(value)))

  const footerOffset = Math.max(0, bytes.length - FOOTER_BYTES)
  const isFooterValid = (): boolean => readFooter(bytes)?.every((block) => isBlock(bytes, block)) === true
  if (!isFooterValid() && correctBitBySearch(bytes.subarray(footerOffset), isFooterValid))
    errors.push({ offset: footerOffset, isCorrected: true })
  const [metaindex, index] = readFooter(bytes) ?? []
  if (!index) errors.push({ offset: footerOffset, isCorrected: false })
  // Filters contain no data, but a wrong one hides entries.
  if (metaindex && verify(metaindex)) for (const filter of handlesIn(metaindex)) verify(filter)
  if (index && verify(index)) {
    for (const block of handlesIn(index)) if (verify(block) && onEntry) entriesOf(bytes, block).forEach(onEntry)
  } else if (onEntry) scanDataBlocks(bytes, onEntry)
  return errors
}

/** The metaindex block and the index block; null if the footer is malformed. */
function readFooter(bytes: Buffer): readonly BlockHandle[] | null {
  if (bytes.length < FOOTER_BYTES || !bytes.subarray(-MAGIC.length).equals(MAGIC)) return null
  try {
    const r = new ByteReader(bytes.subarray(-FOOTER_BYTES, -MAGIC.length))
    const handles = [readHandle(r), readHandle(r)]
    return r.rest().every((b) => b === 0) ? handles : null
  } catch {
    return null
  }
}

const readHandle = (r: ByteReader): BlockHandle => ({ offset: r.varint(), size: r.varint() })

const fits = (bytes: Buffer, { offset, size }: BlockHandle): boolean => offset + size + TRAILER_BYTES <= bytes.length

function isBlock(bytes: Buffer, block: BlockHandle): boolean {
  const end = block.offset + block.size + 1
  return fits(bytes, block) && crc32c(bytes.subarray(block.offset, end)) === storedChecksum(bytes, end)
}

/** Keys and values of a block. A key is stored without the prefix that it shares with the one before. */
function* pairsOf(bytes: Buffer, { offset, size }: BlockHandle): Generator<readonly [Buffer, Buffer]> {
  const stored = bytes.subarray(offset, offset + size)
  const block = bytes[offset + size] === SNAPPY ? snappyDecompress(stored) : stored
  const end = block.length - 4 * (block.readUInt32LE(block.length - 4) + 1)
  const r = new ByteReader(block.subarray(0, Math.max(0, end)))
  let key = Buffer.alloc(0)
  while (!r.isDone) {
    const [shared, own, length] = [r.varint(), r.varint(), r.varint()]
    key = Buffer.concat([key.subarray(0, shared), r.take(own)])
    yield [key, r.take(length)]
  }
}

/** A key of a data block ends with its type (1 byte) and sequence number (7). @throws RangeError for other blocks */
const entriesOf = (bytes: Buffer, block: BlockHandle): Entry[] =>
  [...pairsOf(bytes, block)].map(([key, value]) => {
    const type = key.readUInt8(key.length - 8)
    if (type > 1) throw new RangeError('not a data block')
    return { key: key.subarray(0, -8), sequence: key.readUIntLE(key.length - 7, 6), value: type === 1 ? value : null }
  })

/** Finds data blocks without the index: they follow each other, and each ends where its checksum matches. */
function scanDataBlocks(bytes: Buffer, onEntry: (entry: Entry) => void): void {
  let [offset, checksum] = [0, 0]
  for (let at = 0; at + TRAILER_BYTES <= bytes.length; at++) {
    checksum = crc32c(bytes.subarray(at, at + 1), checksum)
    if (checksum !== storedChecksum(bytes, at + 1)) continue
    try {
      const entries = entriesOf(bytes, { offset, size: at - offset })
      if (entries.length === 0) return
      entries.forEach(onEntry)
    } catch {
      return // the filter block, which follows the last data block
    }
    at += TRAILER_BYTES - 1
    offset = at + 1
    checksum = 0
  }
}
