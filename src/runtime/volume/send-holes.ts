// Keeps the holes of sparse files in the output of `btrfs send` (docs/internals/standby.md, "Holes").
// The format is that of the kernel's fs/btrfs/send.h, version 1.

const MAGIC = Buffer.from('btrfs-stream\0\x01\0\0\0', 'latin1')
const HEADER_BYTES = 10
const BLOCK_BYTES = 4096n
/** No command of version 1 is longer. */
const ZEROS = Buffer.alloc(64 * 1024)
const Command = { subvol: 1, snapshot: 2, mkfile: 3, unlink: 11, write: 15, clone: 16, truncate: 17, end: 21 } as const
const Attribute = {
  ...{ uuid: 1, ctransid: 2, ino: 3, size: 4, path: 15, fileOffset: 18, data: 19 },
  ...{ cloneUuid: 20, cloneCtransid: 21, clonePath: 22, cloneOffset: 23, cloneLength: 24 },
} as const
/** A file without data, beside `_data`. It exists only while the stream is received. */
const HOLE_FILE = Buffer.from('shoal-hole')

type Attributes = Partial<Record<keyof typeof Attribute, Buffer | bigint>>

/** Consecutive writes of zeros to one file. */
interface Zeros {
  readonly path: Buffer
  readonly start: bigint
  end: bigint
}

/** Replaces writes of zeros by clones of a hole. Any other version of the format passes unchanged. */
export async function* withHoles(stream: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const rewriter = new HoleRewriter()
  let unread: Buffer = Buffer.alloc(0)
  let isKnown: boolean | null = null
  for await (const chunk of stream) {
    unread = Buffer.concat([unread, chunk])
    const output: Buffer[] = []
    if (isKnown === null) {
      if (unread.length < MAGIC.length) continue
      isKnown = unread.subarray(0, MAGIC.length).equals(MAGIC)
      output.push(unread.subarray(0, MAGIC.length))
      unread = unread.subarray(MAGIC.length)
    }
    for (let bytes = nextBytes(unread, isKnown); bytes > 0; bytes = nextBytes(unread, isKnown)) {
      const next = unread.subarray(0, bytes)
      output.push(...(isKnown ? rewriter.rewrite(next) : [next]))
      unread = unread.subarray(bytes)
    }
    if (output.length > 0) yield output.length === 1 ? output[0]! : Buffer.concat(output)
  }
  // `btrfs receive` reports a stream that is cut off.
  if (unread.length > 0) yield unread
}

/** Returns how many bytes can be handled next: one whole command, or all of an unknown format. */
function nextBytes(unread: Buffer, isKnown: boolean): number {
  if (!isKnown) return unread.length
  const bytes = unread.length < HEADER_BYTES ? Number.POSITIVE_INFINITY : HEADER_BYTES + unread.readUInt32LE(0)
  return bytes <= unread.length ? bytes : 0
}

class HoleRewriter {
  /** Names the subvolume that is being received as the source of a clone. */
  #source: Attributes = {}
  #zeros: Zeros | null = null
  #holeFileBytes = 0n

  /** Returns the commands that replace this one. */
  rewrite(command: Buffer): Buffer[] {
    const type = command.readUInt16LE(4)
    const zeros = type === Command.write ? zerosOf(command) : null
    if (zeros && this.#zeros?.end === zeros.start && this.#zeros.path.equals(zeros.path)) {
      this.#zeros.end = zeros.end
      return []
    }
    const commands = this.#zeros ? this.#encodeZeros(this.#zeros) : []
    this.#zeros = zeros
    if (type === Command.subvol || type === Command.snapshot)
      this.#source = { cloneUuid: attributeOf(command, 'uuid'), cloneCtransid: attributeOf(command, 'ctransid') }
    if (type === Command.end && this.#holeFileBytes > 0n) commands.push(encode('unlink', { path: HOLE_FILE }))
    return zeros ? commands : [...commands, command]
  }

  /** Only whole blocks can be cloned, so the zeros before and after those are written. */
  #encodeZeros({ path, start, end }: Zeros): Buffer[] {
    const write = (from: bigint, to: bigint): Buffer[] =>
      from < to ? [encode('write', { path, fileOffset: from, data: ZEROS.subarray(0, Number(to - from)) })] : []
    const [first, last] = [((start + BLOCK_BYTES - 1n) / BLOCK_BYTES) * BLOCK_BYTES, end - (end % BLOCK_BYTES)]
    if (first >= last) return write(start, end)
    const size = last - first
    const commands = write(start, first)
    if (this.#holeFileBytes === 0n) commands.push(encode('mkfile', { path: HOLE_FILE, ino: 0n }))
    if (this.#holeFileBytes < size) {
      commands.push(encode('truncate', { path: HOLE_FILE, size }))
      this.#holeFileBytes = size
    }
    const source = { ...this.#source, clonePath: HOLE_FILE, cloneOffset: 0n }
    return [
      ...commands,
      encode('clone', { path, fileOffset: first, cloneLength: size, ...source }),
      ...write(last, end),
    ]
  }
}

/** Null if the write has other bytes than zeros. */
function zerosOf(write: Buffer): Zeros | null {
  const data = attributeOf(write, 'data')
  if (!data.equals(ZEROS.subarray(0, data.length))) return null
  const start = attributeOf(write, 'fileOffset').readBigUInt64LE()
  return { path: attributeOf(write, 'path'), start, end: start + BigInt(data.length) }
}

/** @throws RangeError if the command lacks it */
function attributeOf(command: Buffer, name: keyof typeof Attribute): Buffer {
  let at = HEADER_BYTES
  while (command.readUInt16LE(at) !== Attribute[name]) at += 4 + command.readUInt16LE(at + 2)
  return command.subarray(at + 4, at + 4 + command.readUInt16LE(at + 2))
}

function encode(type: keyof typeof Command, attributes: Attributes): Buffer {
  const parts = Object.entries(attributes).map(([name, value]) => {
    const part = Buffer.alloc(4 + (typeof value === 'bigint' ? 8 : value.length))
    part.writeUInt16LE(Attribute[name as keyof typeof Attribute], 0)
    part.writeUInt16LE(part.length - 4, 2)
    if (typeof value === 'bigint') part.writeBigUInt64LE(value, 4)
    else part.set(value, 4)
    return part
  })
  const command = Buffer.concat([Buffer.alloc(HEADER_BYTES), ...parts])
  command.writeUInt32LE(command.length - HEADER_BYTES, 0)
  command.writeUInt16LE(Command[type], 4)
  command.writeUInt32LE(crc32c(command), 6)
  return command
}

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0x82f63b78 : crc >>> 1
  return crc
})

/** Unlike the usual CRC-32C, btrfs's begins with 0 and is not inverted. */
const crc32c = (bytes: Buffer): number =>
  bytes.reduce((crc, byte) => CRC_TABLE[(crc ^ byte) & 0xff]! ^ (crc >>> 8), 0) >>> 0
