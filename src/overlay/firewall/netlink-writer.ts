/** Attributes by their types: numbers of 32 bits, names, bytes, or nested attributes. Undefined ones are left out. */
export interface Attributes {
  readonly [type: number]: number | string | Uint8Array | Attributes | undefined
}

/** From linux/netlink.h. */
const HEADER = 16
const REQUEST = 1
const NESTED = 0x8000

/**
 * Writes netlink messages of netfilter one after another into one buffer. Lengths are in the machine's byte order,
 * which is little-endian on all supported machines.
 */
export class NetlinkWriter {
  /** Filled with zeros, so that the padding of attributes is zero. */
  #buffer = Buffer.alloc(4096)
  #size = 0
  #message = 0

  /** Everything that was written. The last message must have been ended. */
  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#size)
  }

  /** Begins a message. Call `end` after its last attribute. */
  message(type: number, flags: number, number: number, family: number, resource = 0): void {
    this.#message = this.#grow(HEADER + 4)
    const at = this.#message
    this.#buffer.writeUInt16LE(type, at + 4)
    this.#buffer.writeUInt16LE(REQUEST | flags, at + 6)
    this.#buffer.writeUInt32LE(number, at + 8)
    this.#buffer.writeUInt8(family, at + HEADER)
    this.#buffer.writeUInt16BE(resource, at + HEADER + 2)
  }

  end(): void {
    this.#buffer.writeUInt32LE(this.#size - this.#message, this.#message)
  }

  /**
   * Writes an attribute that contains those that `content` writes. Returns false if they exceed its largest size, 64
   * KiB.
   */
  nest(type: number, content: () => void): boolean {
    const at = this.#head(type | NESTED, 0)
    content()
    const size = this.#size - at
    if (size > 0xffff) return false
    this.#buffer.writeUInt16LE(size, at)
    return true
  }

  attributes(all: Attributes): void {
    for (const [key, value] of Object.entries(all) as [string, Attributes[number]][]) {
      const type = Number(key)
      if (typeof value === 'number') this.u32(type, value)
      else if (typeof value === 'string') this.text(type, value)
      else if (value instanceof Uint8Array) this.raw(type, value)
      else if (value) this.nest(type, () => this.attributes(value))
    }
  }

  raw(type: number, content: Uint8Array): void {
    const at = this.#head(type, content.length) + 4
    this.#buffer.set(content, at)
  }

  text(type: number, value: string): void {
    const at = this.#head(type, Buffer.byteLength(value) + 1) + 4
    this.#buffer.write(value, at)
  }

  /** Writes a number in big-endian order, which nf_tables uses for all its numbers. */
  u32(type: number, value: number): void {
    const at = this.#head(type, 4) + 4
    this.#buffer.writeUInt32BE(value >>> 0, at)
  }

  u64(type: number, value: number): void {
    const at = this.#head(type, 8) + 4
    this.#buffer.writeBigUInt64BE(BigInt(value), at)
  }

  #head(type: number, size: number): number {
    const at = this.#grow((4 + size + 3) & ~3)
    this.#buffer.writeUInt16LE(4 + size, at)
    this.#buffer.writeUInt16LE(type, at + 2)
    return at
  }

  #grow(size: number): number {
    const at = this.#size
    this.#size += size
    if (this.#size > this.#buffer.length) {
      const larger = Buffer.alloc(Math.max(this.#size, 2 * this.#buffer.length))
      this.#buffer.copy(larger, 0, 0, at)
      this.#buffer = larger
    }
    return at
  }
}
