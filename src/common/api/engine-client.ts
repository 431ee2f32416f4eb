// What code outside the command needs to call the Engine API. `cli/api.ts` has the implementation.
import { once } from 'node:events'
import type { Duplex, Readable } from 'node:stream'
import { Exit } from '../exit.js'
import type { Int64 } from '../int64.js'

/** A value in a query. Objects are sent as JSON. */
export type QueryValue = string | Int64 | boolean | readonly string[] | Readonly<Record<string, unknown>> | undefined

/** What a request may have beside its path. */
export interface CallOptions {
  readonly query?: Readonly<Record<string, QueryValue>>
  readonly body?: object
  readonly headers?: Readonly<Record<string, string>>
  readonly stream?: Readable
}

/** An engine's refusal. Its message is what the user sees. */
export class ApiError extends Error {
  override readonly name = 'ApiError'
  constructor(
    message: string,
    /** The HTTP status; 0 if there was no answer. */
    readonly status: number,
  ) {
    super(message)
  }
}

/** dockerd's 404 for one of Shoal's routes. Its message says so, and no upgrade would help. */
export class ShoalOnlyError extends ApiError {}

/** Whether the daemon lacks the route, as dockerd and older versions do. Only the text tells that from a missing object. */
export const isUnknownRoute = (e: unknown): e is ApiError =>
  e instanceof ApiError && e.status === 404 && e.message.includes('page not found')

/** A client of one engine's API. Calls reject with `ApiError`. */
export interface EngineClient {
  readonly host: string
  get<T>(path: string, query?: CallOptions['query'], headers?: CallOptions['headers']): Promise<T>
  post<T>(path: string, options?: CallOptions): Promise<T>
  put(path: string, options: CallOptions): Promise<unknown>
  delete<T>(path: string, query?: CallOptions['query']): Promise<T>
  stream(method: 'GET' | 'POST' | 'HEAD', path: string, options?: CallOptions): Promise<Readable>
  hijack(path: string, options: CallOptions & { readonly stdin: boolean }): Promise<Duplex>
}

/**
 * Copies a stream without tty to standard output and standard error. Each frame has 8 bytes (kind, three zeros, length
 * in big-endian order) and its contents. Ends when the stream does.
 */
export async function demux(
  from: Readable,
  stdout: NodeJS.WritableStream,
  stderr: NodeJS.WritableStream,
): Promise<void> {
  let header = Buffer.alloc(0)
  let left = 0
  let to = stdout
  for await (const piece of from) {
    let chunk = piece as Buffer
    while (chunk.length > 0) {
      if (left === 0) {
        const wanted = 8 - header.length
        header = Buffer.concat([header, chunk.subarray(0, wanted)])
        chunk = chunk.subarray(wanted)
        if (header.length < 8) break
        if (header[0]! > 3) throw new Exit(1, `Unrecognized input header: ${header[0]}`)
        to = header[0] === 2 || header[0] === 3 ? stderr : stdout
        left = header.readUInt32BE(4)
        header = Buffer.alloc(0)
        continue
      }
      const part = chunk.subarray(0, left)
      left -= part.length
      chunk = chunk.subarray(part.length)
      if (!to.write(part)) await once(to, 'drain')
    }
  }
}

/** Parses a stream of JSON objects. */
export async function* jsonObjects(from: AsyncIterable<Buffer>): AsyncGenerator<Record<string, unknown>> {
  let rest = ''
  const decoder = new TextDecoder()
  for await (const chunk of from) {
    const parts = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = parts.pop()!
    for (const p of parts) if (p.trim() !== '') yield JSON.parse(p) as Record<string, unknown>
  }
  if (rest.trim() !== '') yield JSON.parse(rest) as Record<string, unknown>
}

/** The end of the message for a route that an older shoald lacks. */
export const OLDER_DAEMON = 'is older than this command: upgrade it, or use the command of its version'
