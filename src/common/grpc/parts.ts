import { ShoalError } from '../errors.js'

/** The largest gRPC message that is sent or accepted, in bytes. */
export const MESSAGE_BYTES_MAX = 8 * 1024 * 1024
/** The size of one part of a larger message, in bytes. gRPC keeps a copy of the current part for each stream. */
export const PART_BYTES = 256 * 1024
/** The largest message in parts, in bytes. The receiver holds all of it in memory. */
export const JOINED_BYTES_MAX = 1024 * 1024 * 1024

/** Splits bytes into at least one part, without copying them. */
export function splitIntoParts(bytes: Uint8Array): Buffer[] {
  const all = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  const parts = [all.subarray(0, PART_BYTES)]
  for (let at = PART_BYTES; at < all.length; at += PART_BYTES) parts.push(all.subarray(at, at + PART_BYTES))
  return parts
}

/** Collects the parts of one message at a time. */
export class PartBuffer {
  #parts: Uint8Array[] = []
  #bytes = 0

  constructor(private readonly bytesMax = JOINED_BYTES_MAX) {}

  get isEmpty(): boolean {
    return this.#parts.length === 0
  }

  /** @throws `messageTooLarge` */
  add(part: Uint8Array): void {
    this.#bytes += part.length
    if (this.#bytes > this.bytesMax)
      throw new ShoalError('invalid', 'messageTooLarge', `a message is above the limit of ${this.bytesMax} bytes`)
    this.#parts.push(part)
  }

  /** Returns the joined parts, and empties the buffer. */
  take(): Uint8Array {
    const bytes = this.#parts.length === 1 ? this.#parts[0]! : Buffer.concat(this.#parts, this.#bytes)
    this.#parts = []
    this.#bytes = 0
    return bytes
  }
}
