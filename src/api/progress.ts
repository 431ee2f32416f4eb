import type { FastifyReply, FastifyRequest } from 'fastify'
import { ShoalError } from '../common/index.js'
import type { ProgressMessage } from '../runtime/index.js'
import { clientGone, startStream } from './streams.js'

const failed = new WeakSet<FastifyRequest>()

/** Whether the operation has failed although its response has the status 200. */
export const hasFailedInStream = (request: FastifyRequest): boolean => failed.has(request)

/**
 * Runs a long operation, and answers with a stream of JSON objects. An error before the first object is a normal error
 * answer, unless clients look for it only in the stream (`hasStatus` false). Later errors go into the stream, since the
 * status was sent already.
 */
export async function progress(
  request: FastifyRequest,
  reply: FastifyReply,
  run: (onProgress: (p: ProgressMessage) => void, signal: AbortSignal) => Promise<unknown>,
  { hasStatus = true } = {},
): Promise<FastifyReply> {
  let out: ReturnType<typeof startStream> | null = null
  let gathered = ''
  const flush = (): void => {
    if (gathered !== '') out?.write(gathered)
    gathered = ''
  }
  const send = (p: object): void => {
    out ??= startStream(request, reply, 'application/json')
    // Batch writes: an image with many layers emits many messages at once.
    if (gathered === '') setImmediate(flush)
    gathered += `${JSON.stringify(p)}\r\n`
  }
  try {
    await run(send, clientGone(request))
  } catch (e) {
    if (out === null && hasStatus) throw e
    failed.add(request)
    const { message } = request.server.explained(e) as Error
    const code = e instanceof ShoalError && e.code === 'commandFailed' ? { code: e.fields.exitCode } : {}
    send({ errorDetail: { ...code, message }, error: message })
  }
  flush()
  const started = out as ReturnType<typeof startStream> | null
  if (started) started.end()
  else return reply.code(200).type('application/json').send('')
  return reply
}
