import type { Http2Stream } from 'node:http2'
import type { Codec } from '#proto/buildkit'
import { framed, MessageDeframer } from './framing.js'

/** Headers of a call. Names are lower-case, and a list is sent as several headers. */
export type CallMetadata = Readonly<Record<string, string | readonly string[]>>

/**
 * A call with any number of messages both ways, as one side sees it. Iterating gives the messages that arrived
 * together.
 */
export interface DuplexCall<Out, In> extends AsyncIterable<readonly In[]> {
  /**
   * Resolves when the stream can take more. Messages sent after the peer has ended the call are lost; reading reports
   * why.
   */
  send(message: Out): Promise<void>
  end(): void
  cancel(): void
}

/** One drain promise per stream. Otherwise senders that do not wait could add a thousand listeners. */
const drainPromises = new WeakMap<Http2Stream, Promise<void>>()

function waitForDrain(stream: Http2Stream): Promise<void> {
  const known = drainPromises.get(stream)
  if (known) return known
  const drained = new Promise<void>((resolve) => {
    const wake = (): void => {
      stream.off('drain', wake).off('close', wake)
      drainPromises.delete(stream)
      resolve()
    }
    stream.on('drain', wake).on('close', wake)
  })
  drainPromises.set(stream, drained)
  return drained
}

/** Sends a message, with backpressure. */
export async function sendOn<T>(stream: Http2Stream, codec: Codec<T>, message: T): Promise<void> {
  if (!stream.write(framed(codec.encode(message))) && !stream.destroyed) await waitForDrain(stream)
}

/** The messages that arrive. Ends with the other side's last one. */
export async function* receivedOn<T>(stream: Http2Stream, codec: Codec<T>): AsyncGenerator<readonly T[], void> {
  const decoder = new MessageDeframer()
  for await (const piece of stream.iterator({ destroyOnReturn: false })) {
    const messages = decoder.push(piece as Buffer)
    if (messages.length > 0) yield messages.map((m) => codec.decode(m))
  }
}
