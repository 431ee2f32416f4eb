/**
 * Replies of unary calls in parts. On the wire, a unary call is a server stream with one message. A caller that sends the
 * header ACCEPTS_PARTS gets the reply's bytes in any number of messages, and the status OK says that they are complete.
 * Other callers get one message, and servers that do not know the header send one.
 */
import * as grpc from '@grpc/grpc-js'
import { unavailable } from '../errors.js'
import { MESSAGE_BYTES_MAX, PART_BYTES, splitIntoParts } from './parts.js'
import { toServiceError } from './service-error.js'

export const ACCEPTS_PARTS = 'shoal-accepts-parts'

/**
 * A reply that is encoded while it is sent, so that a long one does not block the event loop. Protobuf messages of one
 * type can be concatenated, which concatenates their repeated fields.
 */
export class IncrementalReply {
  constructor(readonly chunks: Iterable<Uint8Array>) {}
}

type Call = grpc.ServerWritableStream<unknown, Buffer>

/** A server whose unary methods reply in parts. */
export class PartsServer extends grpc.Server {
  override register<Q, S>(
    name: string,
    handler: grpc.UntypedHandleCall,
    serialize: grpc.serialize<S>,
    deserialize: grpc.deserialize<Q>,
    type: string,
  ): boolean {
    if (type !== 'unary') return super.register(name, handler, serialize, deserialize, type)
    const unary = handler as unknown as (call: Call, callback: (error: unknown, reply: S) => void) => void
    const streaming = (call: Call): void =>
      unary(call, (error, reply) => {
        if (error) call.emit('error', error)
        else
          sendReply(call, () => (reply instanceof IncrementalReply ? reply.chunks : [serialize(reply)])).catch(
            (e: unknown) => call.emit('error', toServiceError(e)),
          )
      })
    return super.register(name, streaming, (bytes: Buffer) => bytes, deserialize, 'serverStream')
  }
}

async function sendReply(call: Call, encode: () => Iterable<Uint8Array>): Promise<void> {
  const acceptsParts = call.metadata.get(ACCEPTS_PARTS).length > 0
  let pending: Uint8Array[] = []
  let bytes = 0
  for (const chunk of encode()) {
    if (acceptsParts && bytes >= PART_BYTES) {
      if (!(await writeParts(call, concat(pending)))) return
      pending = []
      bytes = 0
    }
    pending.push(chunk)
    bytes += chunk.length
    if (!acceptsParts && bytes > MESSAGE_BYTES_MAX)
      throw unavailable(
        'replyTooLarge',
        `the reply is above ${MESSAGE_BYTES_MAX} bytes, and the caller does not accept it in parts`,
      )
  }
  if (acceptsParts && bytes > PART_BYTES) await writeParts(call, concat(pending))
  else call.write(concat(pending))
  call.end()
}

const concat = (chunks: readonly Uint8Array[]): Buffer =>
  chunks.length === 1 && Buffer.isBuffer(chunks[0]) ? chunks[0] : Buffer.concat(chunks)

/** Waits for each part to be sent. Resolves to false if the caller has cancelled. */
async function writeParts(call: Call, bytes: Uint8Array): Promise<boolean> {
  for (const part of splitIntoParts(bytes)) {
    if (call.cancelled) return false
    await new Promise<void>((resolve) => {
      const done = (): void => {
        call.off('cancelled', done)
        resolve()
      }
      call.once('cancelled', done)
      call.write(part, done)
    })
  }
  return !call.cancelled
}
