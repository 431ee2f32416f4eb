// Messages on a byte stream, each after its length in four bytes.
import type { Writable } from 'node:stream'
import { invalid } from './errors.js'

const LENGTH_BYTES = 4

/** Writes a message. Those of one tick share a write. */
export function writeDelimited(stream: Writable, message: Uint8Array): void {
  if (!stream.writable) return
  const length = Buffer.alloc(LENGTH_BYTES)
  length.writeUInt32BE(message.length)
  stream.cork()
  stream.write(length)
  stream.write(message)
  process.nextTick(() => stream.uncork())
}

/** Reads messages until the stream ends. @throws invalid `messageTooLarge` */
export async function* readDelimited(stream: AsyncIterable<Buffer>, bytesMax: number): AsyncGenerator<Buffer> {
  let chunks: Buffer[] = []
  let buffered = 0
  let needed = LENGTH_BYTES
  for await (const chunk of stream) {
    chunks.push(chunk)
    buffered += chunk.length
    if (buffered < needed) continue
    let rest = Buffer.concat(chunks)
    for (;;) {
      needed = LENGTH_BYTES + (rest.length < LENGTH_BYTES ? 0 : rest.readUInt32BE())
      if (needed > bytesMax) throw invalid('messageTooLarge', `a message has ${needed} bytes, more than ${bytesMax}`)
      if (rest.length < needed) break
      yield rest.subarray(LENGTH_BYTES, needed)
      rest = rest.subarray(needed)
    }
    chunks = [rest]
    buffered = rest.length
  }
}
