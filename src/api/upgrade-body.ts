import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'

/**
 * Reads the body of an upgrade request, such as that of `docker exec`. What the client sent after it stays in the
 * request's socket. `stream` and `head` are the arguments of the server's `upgrade` event.
 */
export async function readUpgradeBody(
  request: IncomingMessage,
  { stream, head, bytesMax }: { readonly stream: Duplex; readonly head: Buffer; readonly bytesMax: number },
): Promise<Buffer> {
  const { socket } = request
  const length = Number(request.headers['content-length'] ?? 0)
  if (!Number.isInteger(length) || length < 0 || length > bytesMax) throw new Error('bad content-length')
  // Node.js 26 parses the body. If that has not arrived yet, `stream` is a wrapper that holds back what follows it.
  const isParsed = stream !== socket || request.readableLength > 0
  const body = isParsed ? await readRequest(request, bytesMax) : await readSocket(socket, head, length)
  let rest = isParsed ? head : body.subarray(length)
  if (stream !== socket) {
    // The routes need the socket itself.
    socket.removeAllListeners('data')
    if (stream.readableLength > 0) rest = stream.read(stream.readableLength) as Buffer
    // Reading from the wrapper resumes the socket.
    socket.pause()
  }
  // This is done at once: a socket with nothing to read ends as soon as the client has closed its half, and accepts
  // nothing back then.
  if (rest.length > 0) socket.unshift(rest)
  return isParsed ? body : body.subarray(0, length)
}

async function readRequest(request: IncomingMessage, bytesMax: number): Promise<Buffer> {
  const parts: Buffer[] = []
  let size = 0
  for await (const part of request as AsyncIterable<Buffer>) {
    size += part.length
    if (size > bytesMax) throw new Error('body too large')
    parts.push(part)
  }
  return Buffer.concat(parts)
}

/** Reads until there are at least `length` bytes. */
async function readSocket(socket: Duplex, head: Buffer, length: number): Promise<Buffer> {
  let have = head
  while (have.length < length) {
    const more = await new Promise<Buffer>((resolve, reject) => {
      const onData = (b: Buffer): void => {
        socket.off('close', onClose)
        socket.off('end', onClose)
        socket.pause()
        resolve(b)
      }
      const onClose = (): void => reject(new Error('closed'))
      socket.once('data', onData)
      socket.once('close', onClose)
      // The client has closed its half before the body was complete, so no more can come.
      socket.once('end', onClose)
      socket.resume()
    })
    have = Buffer.concat([have, more])
  }
  return have
}
