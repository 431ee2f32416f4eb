// The search in logs. Its parameters are part of the page's address, so that a link can open it.
import { useEffect, useState } from 'preact/hooks'
import { LOG_SOURCES_MAX, type LogSearchResult } from '../../protocol.js'
import { openSocket } from './api.js'
import { href } from './route.js'

export const DEFAULT_SINCE = '1h'
/** How far before and after the start of an incident its link searches, in ms. */
const INCIDENT_MARGIN_MS = 5 * 60_000
const NO_ANSWER = 'the dashboard server has closed the connection: search again'

export type LogFilters = Partial<Record<'grep' | 'since' | 'until' | 'around', string>>

/** Returns the address of a search. Without sources, it covers all services. */
export function logSearchHref(sources: readonly string[], filters: LogFilters = { since: DEFAULT_SINCE }): string {
  const query = new URLSearchParams(filters)
  for (const source of sources) query.append('source', source)
  return href('logs', 'search', query.toString())
}

/** Returns the address of the lines that these services wrote around the start of an incident. */
export function incidentLogsHref(services: readonly string[], startMs: number): string {
  const timeAt = (offsetMs: number): string => new Date(startMs + offsetMs).toISOString().replace(/\.\d+/, '')
  const sources = [...new Set(services)].slice(0, LOG_SOURCES_MAX).map((name) => `service/${name}`)
  return logSearchHref(sources, {
    since: timeAt(-INCIDENT_MARGIN_MS),
    until: timeAt(INCIDENT_MARGIN_MS),
    around: timeAt(0),
  })
}

/** Runs a search, and returns its result; null until there is one. */
export function useLogSearch(query: string): LogSearchResult | null {
  const [result, setResult] = useState<LogSearchResult | null>(null)
  useEffect(() => {
    setResult(null)
    const socket = openSocket(`/log-search?${query}`)
    socket.onmessage = ({ data }: MessageEvent<string>) => setResult(JSON.parse(data) as LogSearchResult)
    socket.onclose = () =>
      setResult((last) => last ?? { lines: [], isTruncated: false, warnings: [], errors: [NO_ANSWER] })
    return () => {
      socket.onclose = null
      socket.close()
    }
  }, [query])
  return result
}
