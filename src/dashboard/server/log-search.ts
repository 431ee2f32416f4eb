// Searches the logs of several services or stacks for the page. The engine filters the lines, and applies the user's role.
import { addAbortSignal } from 'node:stream'
import type { WebSocket } from 'ws'
import { type EngineClient, jsonObjects } from '../../common/api/engine-client.js'
import {
  GATEWAY_LOG_SEARCH_PATH,
  LOG_SEARCH_PATH,
  type LogGapJson,
  type LogLineJson,
  type LogSearchItemJson,
  type LogSearchQuery,
} from '../../common/api/log-search.js'
import { type FoundLine, GATEWAY_LOG_SOURCE, LOG_SOURCES_MAX, type LogSearchResult } from '../protocol.js'
import { messageOf } from './engine-calls.js'
import { LIMITS } from './options.js'
import { timeMs } from './views.js'

/** A time range, with the end of it from which lines are kept. */
interface Range extends Pick<LogSearchQuery, 'since' | 'until'> {
  readonly keep: 'first' | 'last'
  readonly limit: number
}

/** Runs a search, sends its result, and closes the socket. Never rejects. */
export async function sendLogSearch(socket: WebSocket, query: URLSearchParams, engine: EngineClient): Promise<void> {
  const closed = new AbortController()
  socket.once('close', () => closed.abort())
  const result = await new LogSearch(engine, query, closed.signal)
    .run()
    .catch((e: unknown): LogSearchResult => ({ lines: [], isTruncated: false, warnings: [], errors: [messageOf(e)] }))
  socket.send(JSON.stringify(result), () => socket.close(1000))
}

/** One search. A source that fails does not hide the lines of the others. */
class LogSearch {
  readonly #warnings = new Set<string>()
  readonly #errors = new Set<string>()
  #isTruncated = false

  constructor(
    private readonly engine: EngineClient,
    private readonly query: URLSearchParams,
    private readonly signal: AbortSignal,
  ) {}

  async run(): Promise<LogSearchResult> {
    const sources = new Set(this.query.getAll('source'))
    if (sources.size > LOG_SOURCES_MAX)
      throw new Error(`a search covers at most ${LOG_SOURCES_MAX} stacks and services: choose one`)
    const lines: FoundLine[] = []
    for (const range of rangesOf(this.query)) {
      let kept: FoundLine[] = []
      for (const source of sources) {
        this.signal.throwIfAborted()
        const merged = [...kept, ...(await this.#read(source, range))].sort((a, b) => a.timeMs - b.timeMs)
        this.#isTruncated ||= merged.length > range.limit
        kept = range.keep === 'first' ? merged.slice(0, range.limit) : merged.slice(-range.limit)
      }
      lines.push(...kept)
    }
    return { lines, isTruncated: this.#isTruncated, warnings: [...this.#warnings], errors: [...this.#errors] }
  }

  /** Returns the matches of one source. Without a pattern, it skips all but the first piece of a long line. */
  async #read(source: string, { since, until, keep, limit }: Range): Promise<FoundLine[]> {
    const query: LogSearchQuery = {
      ...selectorOf(source),
      grep: this.query.get('grep') || undefined,
      since,
      until,
      tail: keep === 'last' ? limit + 1 : undefined,
    }
    const path = source === GATEWAY_LOG_SOURCE ? GATEWAY_LOG_SEARCH_PATH : LOG_SEARCH_PATH
    const lines: FoundLine[] = []
    const unfinished = new Set<string>()
    let count = 0
    try {
      const stream = addAbortSignal(this.signal, await this.engine.stream('GET', path, { query }))
      for await (const object of jsonObjects(stream)) {
        const item = object as unknown as LogSearchItemJson
        if (item.Type === 'line' && keep === 'last' && ++count > limit) this.#isTruncated = true
        if (item.Type === 'line' && !query.grep && continuesLine(item, unfinished)) continue
        if (item.Type === 'line' || item.Type === 'gap') lines.push(foundLine(item))
        else if (item.Type === 'error') this.#errors.add(item.Message)
        else this.#warnings.add(item.Message)
        if (keep === 'first' && lines.length > limit) break
      }
    } catch (e) {
      this.#errors.add(messageOf(e))
    }
    return lines
  }
}

/** Splits a search at the time `around`, so that a flood of lines on one side does not displace the other side. */
function rangesOf(query: URLSearchParams): Range[] {
  const since = query.get('since') || undefined
  const until = query.get('until') || undefined
  const around = query.get('around')
  if (!around) return [{ since, until, keep: 'last', limit: LIMITS.searchLines }]
  const aroundMs = Date.parse(around)
  if (Number.isNaN(aroundMs)) throw new Error(`invalid time ${JSON.stringify(around)}: use RFC 3339`)
  const nanosecondBefore = new Date(aroundMs - 1).toISOString().replace('Z', '999999Z')
  const limit = LIMITS.searchLines / 2
  return [
    { since, until: nanosecondBefore, keep: 'last', limit },
    { since: new Date(aroundMs).toISOString(), until, keep: 'first', limit },
  ]
}

function selectorOf(source: string): Pick<LogSearchQuery, 'service' | 'stack'> {
  if (source === GATEWAY_LOG_SOURCE) return {}
  const [, type, name] = /^(service|stack)\/(.+)$/.exec(source) ?? []
  if (!type)
    throw new Error(`invalid source ${JSON.stringify(source)}: use service/NAME, stack/NAME or ${GATEWAY_LOG_SOURCE}`)
  return { [type]: name }
}

/** Whether this is a later piece of a long line. Updates `unfinished`, the streams whose last line has not ended. */
function continuesLine(line: LogLineJson, unfinished: Set<string>): boolean {
  const stream = `${line.NodeID} ${line.TaskID} ${line.Stream}`
  const isContinuation = unfinished.delete(stream)
  if (line.Partial) unfinished.add(stream)
  return isContinuation
}

function foundLine(item: LogLineJson | LogGapJson): FoundLine {
  if (item.Type === 'gap')
    return { timeMs: timeMs(item.Time), taskId: '', source: 'gap', stream: 'stderr', text: item.Message }
  return {
    timeMs: timeMs(item.Time),
    taskId: item.TaskID,
    source: [item.TaskName, item.Hostname].filter(Boolean).join('@'),
    stream: item.Stream,
    text: item.Text.slice(0, LIMITS.logLineLength),
  }
}
