import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import {
  GATEWAY_LOG_SEARCH_PATH,
  LOG_PATTERN_LENGTH_MAX,
  LOG_SEARCH_PATH,
  LOG_TAIL_MAX,
  type LogDeletionJson,
  type LogSearchItemJson,
} from '../../common/api/log-search.js'
import { invalid, rfc3339, ShoalError } from '../../common/index.js'
import { isLoggedStack, stackLinePattern } from '../../common/rules/access-log.js'
import type { LogTarget } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { bool, list, type Query, text, timestamp } from '../query.js'
import { clientGone, startStream, writeChunk } from '../streams.js'

/** The search in logs, and the deletion of kept lines (docs/reference/logs.md). */
export function registerLogSearch(app: FastifyInstance, m: ApiModules): void {
  app.get(LOG_SEARCH_PATH, async (request, reply) => {
    const references = list(request.query as Query, 'service').filter(Boolean)
    const stack = text(request.query as Query, 'stack')
    if (references.length === 0 && stack === '')
      throw invalid('badParameter', 'a search needs the parameter service or stack; stack=* searches all services')
    const visibleStacks = request.scope?.caller.stacks ?? ['*']
    return sendSearch(m, request, reply, { references, stack, gatewayNodes: null, visibleStacks })
  })

  app.get(GATEWAY_LOG_SEARCH_PATH, async (request, reply) => {
    const gatewayNodes = list(request.query as Query, 'node')
    return sendSearch(m, request, reply, { references: [], stack: '', gatewayNodes, visibleStacks: [] })
  })

  app.get<{ Params: { name: string } }>('/shoal/stacks/:name/access-log', async (request, reply) => {
    const { name } = request.params
    if (!isLoggedStack(name)) throw invalid('badParameter', `${JSON.stringify(name)} is not a stack's name`)
    const target = { references: [], stack: '', gatewayNodes: list(request.query as Query, 'node'), visibleStacks: [] }
    return sendSearch(m, request, reply, target, stackLinePattern(name))
  })

  app.delete<{ Params: { id: string } }>('/shoal/services/:id/logs', async (request): Promise<LogDeletionJson> => {
    const { id } = request.params
    if (!/^[\w.-]{1,255}$/.test(id)) throw invalid('badParameter', `${JSON.stringify(id)} is not a service's name`)
    return m.cluster.features().logRetention.delete(id)
  })
}

/** Streams the result of a search. `visibleLines` matches the start of the only lines that the user may see. */
async function sendSearch(
  m: ApiModules,
  request: FastifyRequest,
  reply: FastifyReply,
  target: LogTarget,
  visibleLines = '',
): Promise<FastifyReply> {
  const q = request.query as Query
  const gone = clientGone(request)
  const sinceMs = timestamp(q, 'since', m.clock.now()) ?? 0
  const untilMs = timestamp(q, 'until', m.clock.now()) ?? Number.POSITIVE_INFINITY
  if (sinceMs > untilMs)
    throw invalid('badParameter', `since (${rfc3339(sinceMs)}) is after until (${rfc3339(untilMs)}): swap them`)
  const grep = text(q, 'grep')
  if (grep.length > LOG_PATTERN_LENGTH_MAX)
    throw invalid('badPattern', `the pattern has ${grep.length} characters: use at most ${LOG_PATTERN_LENGTH_MAX}`)
  if (grep !== '') await m.checkLogPattern?.(grep)
  // The user's pattern runs only on visible lines, since its time would tell about the others. \E ends an open \Q.
  const pattern = visibleLines === '' ? grep : `^(?=${visibleLines}).*?(?:${grep}\\E)`
  const visible = new RegExp(visibleLines)
  const isVisible = (item: LogSearchItemJson): boolean => item.Type !== 'line' || visible.test(item.Text)
  const options = { tail: parseTail(text(q, 'tail')), follow: bool(q, 'follow'), withAttributes: bool(q, 'details') }
  const batches = m.cluster.features().logRetention.search({ ...target, ...options, pattern, sinceMs, untilMs }, gone)
  // An error before the first batch becomes the response's status.
  let next = await batches.next()
  const out = startStream(request, reply, 'application/x-ndjson')
  const send = async (items: readonly LogSearchItemJson[]): Promise<boolean> =>
    items.length === 0 || writeChunk(out, items.map((item) => `${JSON.stringify(item)}\n`).join(''))
  try {
    while (!next.done && (await send(next.value.filter(isVisible)))) next = await batches.next()
  } catch (caught) {
    if (!gone.aborted) await send([{ Type: 'error', Message: ShoalError.from(caught).message }])
  } finally {
    await batches.return(undefined)
  }
  out.end()
  return reply
}

function parseTail(value: string): number | null {
  if (value === '' || value === 'all') return null
  if (/^\d+$/.test(value) && Number(value) <= LOG_TAIL_MAX) return Number(value)
  throw invalid('badParameter', `invalid tail ${JSON.stringify(value)}: a search takes 0 to ${LOG_TAIL_MAX}, or "all"`)
}
