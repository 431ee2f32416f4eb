// The file of a segment: a header, then the blocks that native/logs writes (docs/internals/log-retention.md).
import { type FileHandle, open } from 'node:fs/promises'
import { crc32 } from 'node:zlib'
import { type LogPosition, LogSegmentHeader } from '#proto'

/** Magic numbers of skippable zstd frames. */
const HEADER_MAGIC = 0x184d2a50
const BLOCK_MAGIC = Buffer.from([0x51, 0x2a, 0x4d, 0x18])
/** Both start with magic number, length and checksum. The length counts from the checksum. */
const LENGTH_AT = 4
const CRC_AT = 8
const CONTENT_AT = 12
/** The other fields of `struct block_header`, and its size. */
const BLOCK = { textBytes: 12, firstNs: 16, lastNs: 24, fileId: 32, startOffset: 40, endOffset: 48, size: 56 }
/** How much of each end of a file is read at first, in bytes. */
const WINDOW_BYTES = 4096

/** Compressed lines of one container, in the order of their times. */
export interface Segment {
  readonly id: string
  readonly header: LogSegmentHeader
  readonly headerBytes: number
  bytes: number
  firstMs: number
  lastMs: number
  /** Where its lines were in the container's log. Null if that is not known. */
  start: LogPosition | null
  end: LogPosition | null
}

/** Nanoseconds as whole milliseconds, rounded down. */
export const wholeMs = (ns: bigint): number => Number(ns / 1_000_000n)

export function encodeHeader(header: LogSegmentHeader): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(CONTENT_AT), LogSegmentHeader.encode(header)])
  bytes.writeUInt32LE(HEADER_MAGIC)
  bytes.writeUInt32LE(bytes.length - CRC_AT, LENGTH_AT)
  bytes.writeUInt32LE(crc32(bytes.subarray(CONTENT_AT)), CRC_AT)
  return bytes
}

/** Returns a segment without lines from the start of its file; null if that has no intact header. */
export function decodeHeader(id: string, bytes: Buffer): Segment | null {
  if (bytes.length < CONTENT_AT || bytes.readUInt32LE() !== HEADER_MAGIC) return null
  const headerBytes = CRC_AT + bytes.readUInt32LE(LENGTH_AT)
  if (!isIntact(bytes, headerBytes)) return null
  const header = LogSegmentHeader.decode(bytes.subarray(CONTENT_AT, headerBytes))
  if (!header.origin?.service || !/^[0-9a-f]{64}$/.test(header.origin.containerId)) return null
  return { id, header, headerBytes, bytes: headerBytes, firstMs: 0, lastMs: 0, start: null, end: null }
}

const isIntact = (bytes: Buffer, length: number): boolean =>
  length <= bytes.length && crc32(bytes.subarray(CONTENT_AT, length)) === bytes.readUInt32LE(CRC_AT)

/** Reads both ends of a segment's file, and truncates it after the last intact block. Null if it has none, or no header. */
export async function recoverSegment(id: string, path: string): Promise<Segment | null> {
  const file = await open(path, 'r+')
  try {
    const { size } = await file.stat()
    for (let window = WINDOW_BYTES; ; window *= 8) {
      const head = await readRange(file, 0, Math.min(size, window))
      const tailOffset = size - head.length
      const segment = decodeHeader(id, head)
      const first = blocksIn(head).at(0)?.block
      const last = first && blocksIn(await readRange(file, tailOffset, head.length)).at(-1)
      if (!segment || !first || !last) {
        if (window >= size) return null
        continue
      }
      const bytes = tailOffset + last.end
      if (bytes < size) await file.truncate(bytes)
      return {
        ...segment,
        bytes,
        firstMs: wholeMs(first.readBigInt64LE(BLOCK.firstNs)),
        lastMs: wholeMs(last.block.readBigInt64LE(BLOCK.lastNs)),
        start: positionAt(first, BLOCK.startOffset),
        end: positionAt(last.block, BLOCK.endOffset),
      }
    }
  } finally {
    await file.close()
  }
}

export async function readRange(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, offset)
  return buffer.subarray(0, bytesRead)
}

/** The intact blocks in a part of a file. */
function blocksIn(bytes: Buffer): { readonly block: Buffer; readonly end: number }[] {
  const blocks = []
  for (let at = bytes.indexOf(BLOCK_MAGIC); at >= 0 && at + BLOCK.size <= bytes.length;) {
    const block = bytes.subarray(at)
    const length = CRC_AT + block.readUInt32LE(LENGTH_AT) + block.readUInt32LE(BLOCK.textBytes)
    const isBlock = length >= BLOCK.size && isIntact(block, length)
    if (isBlock) blocks.push({ block, end: at + length })
    at = bytes.indexOf(BLOCK_MAGIC, at + (isBlock ? length : 1))
  }
  return blocks
}

const positionAt = (block: Buffer, field: number): LogPosition => ({
  fileId: Number(block.readBigUInt64LE(BLOCK.fileId)),
  offset: Number(block.readBigInt64LE(field)),
})
