import type { FastifyInstance, FastifyRequest } from 'fastify'
import { invalid } from '../../common/index.js'
import { isEventVisible, redactEvent } from '../access/index.js'
import type { ApiModules } from '../contract.js'
import { eventJson, eventMatches } from '../convert/event.js'
import { Filters, type Query, text, timestamp } from '../query.js'
import { atLeast, clientGone, startStream, writeChunk } from '../streams.js'

const EVENT_FILTERS = [
  'config',
  'container',
  'daemon',
  'event',
  'image',
  'label',
  'network',
  'node',
  'plugin',
  'scope',
  'secret',
  'service',
  'type',
  'volume',
]

/** RFC 7464: each document begins with the separator. */
const JSON_SEQUENCE = 'application/json-seq'
const RECORD_SEPARATOR = '\x1e'
const JSON_LINES = 'application/x-ndjson'

/** From API 1.52 on, the client chooses by `Accept`: the first of the types with the highest weight. */
function streamTypeOf({ headers, apiVersion, hasVersionInPath }: FastifyRequest): string {
  const offered = [JSON_SEQUENCE, JSON_LINES, ...(atLeast(apiVersion, '1.53') ? ['application/jsonl'] : [])]
  const accepted = (atLeast(apiVersion, '1.52') ? (headers.accept ?? '').toLowerCase().split(',') : [])
    .map((entry) => ({ type: entry.split(';')[0]!.trim(), weight: Number(/;\s*q=([\d.]+)/.exec(entry)?.[1] ?? 1) }))
    .filter(({ type, weight }) => offered.includes(type) && weight > 0)
    .sort((a, b) => b.weight - a.weight)
  return accepted[0]?.type ?? (hasVersionInPath && atLeast(apiVersion, '1.52') ? JSON_LINES : 'application/json')
}

/** The stream of events. */
export function registerEvents(app: FastifyInstance, m: ApiModules): void {
  app.get('/events', async (request, reply) => {
    const q = request.query as Query
    const filters = Filters.parse(q, EVENT_FILTERS)
    const now = m.clock.now()
    const gone = clientGone(request)
    // "0" is the beginning of time here. For logs it means that there is no limit.
    const [sinceMs, untilMs] = (['since', 'until'] as const).map((name) =>
      text(q, name) === '0' ? 0 : timestamp(q, name, now),
    ) as [number | null, number | null]
    if (sinceMs !== null && untilMs !== null && sinceMs > untilMs)
      throw invalid(
        'badParameter',
        `\`since\` time (${text(q, 'since')}) cannot be after \`until\` time (${text(q, 'until')})`,
      )
    const events = m.engine.events.subscribe({ sinceMs, untilMs, signal: gone })
    const type = streamTypeOf(request)
    const prefix = type === JSON_SEQUENCE ? RECORD_SEPARATOR : ''
    const out = startStream(request, reply, type)
    for await (const event of events) {
      // Before the filters, which could otherwise test for a command.
      const e = redactEvent(request, event)
      if (!isEventVisible(request, e) || !eventMatches(filters, e)) continue
      if (!(await writeChunk(out, `${prefix}${JSON.stringify(eventJson(e))}\n`))) break
    }
    out.end()
  })
}
