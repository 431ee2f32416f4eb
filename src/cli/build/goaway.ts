import { Duplex } from 'node:stream'

/** Sizes and the frame type are those of RFC 9113. */
const PREFACE_BYTES = 24
const FRAME_HEADER_BYTES = 9
const GOAWAY = 7
/** The low byte of its error code. A frame this small is written in one piece. */
const ERROR_CODE_AT = FRAME_HEADER_BYTES + 7

/**
 * Wraps the socket of an HTTP/2 client, and closes it when the client sends GOAWAY with an error. For a header above
 * 64 KiB, such as BuildKit's status with a long Dockerfile, Node.js does that and stops reading, but emits no event.
 */
export function closeOnGoaway(socket: Duplex, onGoaway: () => void): Duplex {
  let skip = PREFACE_BYTES
  let header = Buffer.alloc(0)
  const hasGoaway = (chunk: Buffer): boolean => {
    const bytes = header.length > 0 ? Buffer.concat([header, chunk]) : chunk
    let at = skip
    for (; at + FRAME_HEADER_BYTES <= bytes.length; at += FRAME_HEADER_BYTES + bytes.readUIntBE(at, 3))
      if (bytes[at + 3] === GOAWAY && bytes[at + ERROR_CODE_AT]) return true
    header = Buffer.from(bytes.subarray(at))
    skip = Math.max(0, at - bytes.length)
    return false
  }
  const wrapper: Duplex = new Duplex({
    read: () => void socket.resume(),
    write(chunk: Buffer, _encoding, done) {
      if (!hasGoaway(chunk)) return void socket.write(chunk, () => done())
      onGoaway()
      done()
      wrapper.destroy()
    },
    final: (done) => void socket.end(() => done()),
    destroy(error, done) {
      socket.destroy()
      done(error)
    },
  })
  socket.on('data', (chunk: Buffer) => wrapper.push(chunk) || socket.pause())
  socket.on('end', () => wrapper.push(null))
  for (const event of ['error', 'close']) socket.on(event, () => wrapper.destroy())
  return wrapper
}
