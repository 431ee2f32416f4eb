import type { Writable } from 'node:stream'
import type { Codec } from '#proto'
import { invalid } from '../errors.js'

/** gRPC limits the size of a tunnel's frames. */
const PIECE_BYTES = 256 * 1024
const LENGTH_BYTES = 4

/** Writes a message to a tunnel, after its length (4 bytes, big-endian). A tunnel that has closed gets nothing. */
export function writeMessage<T>(stream: Writable, codec: Codec<T>, message: T): void {
  if (!stream.writable) return
  const body = codec.encode(message)
  const bytes = Buffer.concat([Buffer.alloc(LENGTH_BYTES), body])
  bytes.writeUInt32BE(body.length)
  for (let at = 0; at < bytes.length; at += PIECE_BYTES) stream.write(bytes.subarray(at, at + PIECE_BYTES))
}

/** Reads what `writeMessage` writes. A message that is cut off is dropped. @throws invalid `messageTooLarge` */
export async function* readMessages<T>(
  stream: AsyncIterable<Uint8Array>,
  codec: Codec<T>,
  bytesMax: number,
): AsyncGenerator<T> {
  let pieces: Uint8Array[] = []
  let have = 0
  /** The length of the next message; null while that is being read. */
  let length: number | null = null
  for await (const piece of stream) {
    pieces.push(piece)
    have += piece.length
    while (have >= (length ?? LENGTH_BYTES)) {
      const all = Buffer.concat(pieces, have)
      const taken: number = length ?? LENGTH_BYTES
      pieces = [all.subarray(taken)]
      have -= taken
      if (length !== null) yield codec.decode(all.subarray(0, taken))
      length = length === null ? all.readUInt32BE() : null
      if (length !== null && length > bytesMax)
        throw invalid('messageTooLarge', `a message of ${length} bytes is above the limit of ${bytesMax}`)
    }
  }
}
