import { once } from 'node:events'
import type { handleServerStreamingCall, handleUnaryCall, ServerUnaryCall, ServerWritableStream } from '@grpc/grpc-js'
import { serviceError } from '../build/status.js'

/** Makes an async function the handler of a call. If it rejects, the call gets the error's status and details. */
export function unary<Q, S>(fn: (request: Q, call: ServerUnaryCall<Q, S>) => Promise<S>): handleUnaryCall<Q, S> {
  return (call, callback) => {
    // This also catches what `fn` throws before it returns a promise.
    Promise.resolve()
      .then(() => fn(call.request, call))
      .then(
        (response) => callback(null, response),
        (e) => callback(serviceError(e)),
      )
  }
}

/**
 * The same for server-streaming calls. `write` applies backpressure, and the signal aborts when the client disconnects.
 */
export function serverStream<Q, S>(
  fn: (request: Q, write: (message: S) => Promise<void>, signal: AbortSignal) => Promise<void>,
): handleServerStreamingCall<Q, S> {
  return (call: ServerWritableStream<Q, S>) => {
    const disconnected = new AbortController()
    call.on('cancelled', () => disconnected.abort()).on('error', () => disconnected.abort())
    const write = async (message: S): Promise<void> => {
      if (disconnected.signal.aborted || call.write(message)) return
      await once(call, 'drain', { signal: disconnected.signal }).catch(() => {})
    }
    Promise.resolve()
      .then(() => fn(call.request, write, disconnected.signal))
      .then(
        () => call.end(),
        (e) => call.emit('error', serviceError(e)),
      )
  }
}
