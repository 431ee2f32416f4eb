import type { Duplex } from 'node:stream'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { invalid, isKind } from '../../common/index.js'
import type { Attachment, ContainerView } from '../../engine/index.js'
import type { ApiModules } from '../contract.js'
import { legacyStats } from '../convert/legacy-responses.js'
import { statsJson } from '../convert/stats.js'
import { errorBody, httpStatus } from '../errors.js'
import { decorated, logQuery } from '../log-lines.js'
import { bool, type Query, text } from '../query.js'
import {
  acceptWebSocket,
  atLeast,
  clientGone,
  frame,
  hijack,
  pump,
  startStream,
  streamType,
  WriteCoalescer,
  writeChunk,
} from '../streams.js'

type Params = { id: string }

/** The calls that stream: logs, stats, attach and wait. */
export function registerContainerStreams(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine

  app.get<{ Params: Params }>('/containers/:id/logs', { preValidation: refuseLogFormat }, async (request, reply) => {
    const q = request.query as Query
    const query = logQuery(q, m.clock.now())
    const c = containers.get(request.params.id)
    const entries = containers.logs(c.id, query, clientGone(request))
    const tty = c.config.Tty === true
    const decorate = { timestamps: bool(q, 'timestamps'), details: bool(q, 'details') }
    const iterator = entries[Symbol.asyncIterator]()
    // The first line is read before the status is sent, so that an unreadable log gives an error and not an empty
    // answer with status 200.
    let next = query.follow ? null : await iterator.next()
    const out = new WriteCoalescer(startStream(request, reply, streamType(request.apiVersion, tty)))
    for (;;) {
      next ??= await iterator.next()
      if (next.done) break
      const e = next.value
      next = null
      const data = decorated(e, decorate)
      if (!(await out.write(tty ? data : frame({ stream: e.stream, data })))) break
    }
    await iterator.return?.()
    out.end()
  })

  app.get<{ Params: Params }>('/containers/:id/stats', async (request, reply) => {
    const q = request.query as Query
    const stream = bool(q, 'stream', true)
    const id = containers.get(request.params.id).id
    const shown = (...args: Parameters<typeof statsJson>) => legacyStats(statsJson(...args), request.apiVersion)
    const sample = async () => (containers.get(id).state.pid > 0 ? await containers.stats(id) : null)
    if (!stream) {
      let before = null
      if (!bool(q, 'one-shot')) {
        before = await sample()
        if (before) await m.clock.sleep(1000)
      }
      return shown(containers.get(id), await sample(), before)
    }
    const gone = clientGone(request)
    const out = startStream(request, reply, 'application/json')
    let before = null
    while (!gone.aborted) {
      let c: ContainerView
      try {
        c = containers.get(id)
      } catch {
        break // the container was removed meanwhile, and the stream just ends
      }
      const now = await sample()
      if (!(await writeChunk(out, `${JSON.stringify(shown(c, now, before))}\n`))) break
      before = now
      await m.clock.sleep(1000, gone).catch(() => {})
    }
    out.end()
    return reply
  })

  const attach = (request: FastifyRequest<{ Params: Params }>): Promise<Attachment> => {
    const q = request.query as Query
    return containers.attach(request.params.id, {
      stdin: bool(q, 'stdin'),
      stdout: bool(q, 'stdout'),
      stderr: bool(q, 'stderr'),
      logs: bool(q, 'logs'),
      stream: bool(q, 'stream'),
      detachKeys: text(q, 'detachKeys'),
    })
  }
  app.post<{ Params: Params }>('/containers/:id/attach', async (request, reply) => {
    let attachment: Attachment
    try {
      attachment = await attach(request)
    } catch (e) {
      // The error has the form of the stream, as with dockerd, although the connection was not upgraded.
      return reply
        .code(httpStatus(e))
        .header('connection', 'close')
        .type('application/vnd.docker.raw-stream')
        .send(Buffer.from(`${errorBody(e).message}\r\n`))
    }
    await pump(m, hijack(request, reply, streamType(request.apiVersion, attachment.tty)), attachment)
  })
  // The same by a websocket, where output and errors are never separated.
  app.get<{ Params: Params }>('/containers/:id/attach/ws', async (request, reply) => {
    const attachment = await attach(request)
    let socket: Duplex
    try {
      socket = acceptWebSocket(request, reply)
    } catch (e) {
      attachment.close()
      throw e
    }
    await pump(m, socket, attachment, false)
  })

  app.post<{ Params: Params }>('/containers/:id/wait', async (request, reply) => {
    const condition = text(request.query as Query, 'condition') || 'not-running'
    if (condition !== 'not-running' && condition !== 'next-exit' && condition !== 'removed')
      throw invalid('badCondition', `invalid condition: "${condition}"`)
    const id = containers.get(request.params.id).id
    const waiting = containers.wait(id, condition, clientGone(request))
    const out = startStream(request, reply, 'application/json')
    try {
      // The start itself reports why it failed. If the error were here too, clients would print it twice.
      const { exitCode } = await waiting
      out.end(`${JSON.stringify({ StatusCode: exitCode })}\n`)
    } catch (e) {
      out.end(
        isKind(e, 'cancelled')
          ? ''
          : `${JSON.stringify({ StatusCode: -1, Error: { Message: (e as Error).message } })}\n`,
      )
    }
  })
}

/** dockerd has the experimental `format=json` from API 1.54 on. This runs before a request is forwarded to another node. */
async function refuseLogFormat({ query, apiVersion, hasVersionInPath }: FastifyRequest): Promise<void> {
  const format = text(query as Query, 'format')
  if (format && hasVersionInPath && atLeast(apiVersion, '1.54'))
    throw invalid('badParameter', `unsupported log format ${JSON.stringify(format)}: leave the parameter out`)
}
