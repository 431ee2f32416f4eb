import { stringifyJson } from '../../common/exact-json.js'

/**
 * Frames of the shim's control protocol (docs/internals/shim-protocol.md): 4 bytes big-endian payload length, 1 byte type, payload.
 */
export type FrameType = 'J' | 'i' | 'o' | 'e'

/** One frame. */
export interface Frame {
  readonly type: FrameType
  /** A part of the received chunk. To keep it longer than the call, copy it. */
  readonly payload: Buffer
}

/** Largest payload either side may send, bytes. */
export const MAX_PAYLOAD_BYTES = 1 << 20
/** The length of a frame's header, in bytes. */
export const HEADER_BYTES = 5

const KNOWN: Readonly<Record<number, FrameType>> = { 74: 'J', 105: 'i', 111: 'o', 101: 'e' }

/** Creates the header of a frame. */
export function frameHeader(type: FrameType, payloadBytes: number): Buffer {
  const header = Buffer.allocUnsafe(HEADER_BYTES)
  header.writeUInt32BE(payloadBytes, 0)
  header[4] = type.charCodeAt(0)
  return header
}

/** Creates a whole frame. */
export const encodeFrame = (type: FrameType, payload: Uint8Array): Buffer =>
  Buffer.concat([frameHeader(type, payload.length), payload])

/** Creates a frame with a JSON message. */
export const encodeJson = (message: object): Buffer => encodeFrame('J', Buffer.from(stringifyJson(message)))

/** The bytes do not form frames, with the reason. The connection cannot be used any more. */
export class FrameError extends Error {
  override readonly name = 'FrameError'
}

/** Cuts a byte stream into frames. Whole frames inside one chunk are not copied. */
export class FrameReader {
  #buffered: Buffer[] = []
  #bufferedBytes = 0
  /** How many bytes are needed before the next frame can be returned. */
  #needed = HEADER_BYTES;

  /** Frames completed by this chunk, in order. @throws FrameError on an unknown type or a payload that is too long. */
  *push(chunk: Buffer): Generator<Frame> {
    let bytes = chunk
    if (this.#bufferedBytes > 0) {
      this.#buffered.push(chunk)
      this.#bufferedBytes += chunk.length
      if (this.#bufferedBytes < this.#needed) return
      bytes = Buffer.concat(this.#buffered, this.#bufferedBytes)
      this.#buffered = []
      this.#bufferedBytes = 0
    }
    let at = 0
    this.#needed = HEADER_BYTES
    while (bytes.length - at >= HEADER_BYTES) {
      const length = bytes.readUInt32BE(at)
      const type = KNOWN[bytes[at + 4]!]
      if (!type) throw new FrameError(`frame of unknown type 0x${bytes[at + 4]!.toString(16)}`)
      if (length > MAX_PAYLOAD_BYTES)
        throw new FrameError(`frame of ${length} bytes is longer than ${MAX_PAYLOAD_BYTES}`)
      const end = at + HEADER_BYTES + length
      if (end > bytes.length) {
        this.#needed = HEADER_BYTES + length
        break
      }
      yield { type, payload: bytes.subarray(at + HEADER_BYTES, end) }
      at = end
    }
    if (at < bytes.length) {
      const rest = bytes.subarray(at)
      this.#buffered = [rest]
      this.#bufferedBytes = rest.length
    }
  }
}
