import { useEffect, useState } from 'preact/hooks'
import { printable } from '../../../common/printable.js'
import type { LogLine, LogMessage } from '../../protocol.js'
import { parseAnsi, type Span } from './ansi.js'
import { openSocket } from './api.js'
import { useIsLive } from './connection.js'

export const LOG_LINES_MAX = 5000
const LINE_LENGTH_MAX = 4000
/** Lines that arrive within this time are rendered together. */
const BATCH_MS = 50

/** Its `text` is printable, and has no colour codes. */
export interface NumberedLine extends LogLine {
  readonly number: number
  /** What is displayed, which is less than `text` if the line is long. */
  readonly spans: readonly Span[]
}

export interface Log {
  readonly lines: readonly NumberedLine[]
  readonly state: 'connecting' | 'following' | 'ended'
  readonly error: string
}

/** Follows the log of `query`, "service=ID" or "task=ID". It starts again when the engine is back, or `attempt` changes. */
export function useLog(query: string, attempt: number): Log {
  const [log, setLog] = useState<Log>({ lines: [], state: 'connecting', error: '' })
  const isLive = useIsLive()

  useEffect(() => {
    if (!isLive) {
      setLog((last) => ({ ...last, state: 'ended' }))
      return undefined
    }
    let next: Log = { lines: [], state: 'connecting', error: '' }
    let count = 0
    let timer: number | undefined
    const update = (change: Partial<Log>): void => {
      next = { ...next, ...change }
      timer ??= setTimeout(() => {
        timer = undefined
        setLog(next)
      }, BATCH_MS)
    }
    const socket = openSocket(`/logs?${query}`)
    socket.onopen = () => update({ state: 'following' })
    socket.onclose = () => update({ state: 'ended' })
    socket.onmessage = ({ data }: MessageEvent<string>) => {
      const message = JSON.parse(data) as LogMessage
      if ('error' in message) return update({ error: printable(message.error) })
      const added = message.lines.map((line) => ({ ...line, ...displayed(line.text), number: count++ }))
      // The earlier lines of several tasks arrive task by task.
      update({ lines: [...next.lines, ...added].sort((a, b) => a.timeMs - b.timeMs).slice(-LOG_LINES_MAX) })
    }
    return () => {
      clearTimeout(timer)
      socket.onclose = null
      socket.close()
    }
  }, [query, attempt, isLive])

  return log
}

/** Control characters become escapes, except colours, tabs and the carriage return that a terminal adds to each line. */
export function displayed(line: string): Pick<NumberedLine, 'text' | 'spans'> {
  const spans: Span[] = []
  let text = ''
  for (const span of parseAnsi(line.replace(/\r$/, ''))) {
    const escaped = span.text.replace(/[^\t]+/g, (part) => printable(part))
    const available = LINE_LENGTH_MAX - text.length
    if (available >= 0)
      spans.push({ ...span, text: escaped.length > available ? `${escaped.slice(0, available)}…` : escaped })
    text += escaped
  }
  return { text, spans }
}
