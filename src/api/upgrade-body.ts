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
  const body = await readRequest(request, bytesMax)
  let rest = head
  // If the body had not arrived with the headers, `stream` is a wrapper that holds back what follows it.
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
  return body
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
