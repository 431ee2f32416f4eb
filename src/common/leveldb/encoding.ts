// What the file formats of LevelDB have in common.
import { correctBitByCrc, correctBitBySearch, crc32c } from '../crc32c.js'

/** One version of a key. The one with the highest sequence number counts. */
export interface Entry {
  readonly key: Buffer
  readonly sequence: number
  /** Null for a deletion. */
  readonly value: Buffer | null
}

/** Reads the fields of a structure in order. @throws RangeError beyond the end */
export class ByteReader {
  #at = 0

  constructor(private readonly bytes: Buffer) {}

  get isDone(): boolean {
    return this.#at >= this.bytes.length
  }

  byte(): number {
    return this.bytes.readUInt8(this.#at++)
  }

  varint(): number {
    let value = 0
    for (let scale = 1; ; scale *= 128) {
      const b = this.byte()
      if (b === 0 && scale > 1) throw new RangeError('invalid varint')
      value += (b & 127) * scale
      if (b < 128) return value
    }
  }

  take(length: number): Buffer {
    if (!(this.#at + length <= this.bytes.length)) throw new RangeError('truncated')
    this.#at += length
    return this.bytes.subarray(this.#at - length, this.#at)
  }

  /** Bytes with their length in front. */
  slice(): Buffer {
    return this.take(this.varint())
  }

  rest(): Buffer {
    return this.take(this.bytes.length - this.#at)
  }
}

/** Reads a stored checksum. LevelDB rotates it and adds a constant, as a checksum of data that contain checksums is weak. */
export function storedChecksum(bytes: Buffer, at: number): number {
  const rotated = (bytes.readUInt32LE(at) - 0xa282ead8) >>> 0
  return ((rotated >>> 17) | (rotated << 15)) >>> 0
}

/** Corrects a single-bit error in `content` or in its stored checksum, in place. Returns whether there was one. */
export function correctChecksummed(content: Buffer, checksum: Buffer): boolean {
  const actual = crc32c(content)
  return (
    correctBitBySearch(checksum, () => storedChecksum(checksum, 0) === actual) ||
    correctBitByCrc(content, storedChecksum(checksum, 0))
  )
}

/** Decompresses a block in Snappy's raw format (google/snappy, format_description.txt). @throws RangeError */
export function snappyDecompress(input: Buffer): Buffer {
  const r = new ByteReader(input)
  const out = Buffer.alloc(r.varint())
  const number = (bytes: number): number => r.take(bytes).readUIntLE(0, bytes)
  let at = 0
  while (!r.isDone) {
    const tag = r.byte()
    const [kind, upper] = [tag & 3, tag >> 2]
    if (kind === 0) {
      at += r.take((upper < 60 ? upper : number(upper - 59)) + 1).copy(out, at)
      continue
    }
    const end = at + (kind === 1 ? (upper & 7) + 4 : upper + 1)
    const distance = kind === 1 ? ((upper >> 3) << 8) | r.byte() : number(kind === 2 ? 2 : 4)
    if (distance === 0 || distance > at || end > out.length) throw new RangeError('invalid copy')
    for (; at < end; at++) out[at] = out[at - distance]! // source and destination may overlap
  }
  if (at !== out.length) throw new RangeError('truncated')
  return out
}
