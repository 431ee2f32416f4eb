import { invalid } from '../../common/errors.js'

/** The largest message in either direction. Clients have the same limit. */
export const MESSAGE_BYTES_MAX = 16 * 1024 * 1024

const HEAD_BYTES = 5

/** A message as gRPC sends it: a byte for "not compressed", the length, and the bytes (grpc/doc/PROTOCOL-HTTP2.md). */
export function framed(message: Uint8Array): Buffer {
  const out = Buffer.allocUnsafe(HEAD_BYTES + message.length)
  out[0] = 0
  out.writeUInt32BE(message.length, 1)
  out.set(message, HEAD_BYTES)
  return out
}

/** Splits a stream, which arrives in chunks of any size, into messages. */
export class MessageDeframer {
  #chunks: Buffer[] = []
  #bytes = 0
  /** How many bytes are needed to continue: the head's until it is complete, then those of the whole message. */
  #wanted = HEAD_BYTES

  /**
   * Adds a chunk and returns the messages that are complete now. They share the memory of `chunk`, which must not
   * change.
   *
   * @throws invalid `badMessage`
   */
  push(chunk: Buffer): Buffer[] {
    this.#chunks.push(chunk)
    this.#bytes += chunk.length
    const messages: Buffer[] = []
    if (this.#bytes < this.#wanted) return messages
    const all = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks, this.#bytes)
    let at = 0
    this.#wanted = HEAD_BYTES
    while (all.length - at >= HEAD_BYTES) {
      const size = all.readUInt32BE(at + 1)
      if (all[at] !== 0)
        throw invalid('badMessage', 'received a compressed message, but compression was not negotiated')
      if (size > MESSAGE_BYTES_MAX)
        throw invalid('badMessage', `received a message of ${size} bytes; the limit is ${MESSAGE_BYTES_MAX}`)
      this.#wanted = HEAD_BYTES + size
      if (all.length - at < this.#wanted) break
      messages.push(all.subarray(at + HEAD_BYTES, at + this.#wanted))
      at += this.#wanted
      this.#wanted = HEAD_BYTES
    }
    this.#chunks = at < all.length ? [all.subarray(at)] : []
    this.#bytes = all.length - at
    return messages
  }
}
