import { type Logger as PinoLogger, pino } from 'pino'
import { colourLine, type LineFormat, textLine } from './log-text.js'
import { redactSecrets } from './redact.js'

/** Writes log lines, each with a constant message and separate data. Each package gets a child of its own. */
export interface Logger {
  debug(message: string, fields?: object): void
  info(message: string, fields?: object): void
  warn(message: string, fields?: object): void
  error(message: string, fields?: object): void
  child(fields: object): Logger
}

/** How important a line is. */
export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal'

const RANK: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3, fatal: 4 }

/** The daemon's logger. Its level, and that of all its children, can be changed while it runs. */
export interface RootLogger extends Logger {
  setLevel(level: LogLevel): void
}

/** The form of the log's lines: JSON, text, or text in colour. */
export type LogFormat = 'json' | 'text' | 'colour'

type Write = (level: LogLevel, message: string, fields?: object) => void

/** Creates a logger that writes to standard error, and hides passwords. */
export function createLogger(level: LogLevel, format: LogFormat = 'json'): RootLogger {
  let least = RANK[level]
  const wrap = (write: Write, child: (fields: object) => Logger): Logger => {
    const at = (l: LogLevel) => (message: string, fields?: object) => {
      if (least <= RANK[l]) write(l, message, fields)
    }
    return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error'), child }
  }
  const stderr = pino.destination({ dest: 2, sync: true })
  const out = { write: (line: string): void => void stderr.write(redactSecrets(line)) }
  const json = (p: PinoLogger): Logger =>
    wrap(
      (l, message, fields) => p[l](fields ?? {}, message),
      (fields) => json(p.child(fields)),
    )
  const text = (line: LineFormat, bound: object): Logger =>
    wrap(
      (l, message, fields) => out.write(line(now(), l, message, { ...bound, ...fields })),
      (fields) => text(line, { ...bound, ...fields }),
    )
  const root =
    format === 'json'
      ? json(pino({ level: 'debug', base: null, timestamp: pino.stdTimeFunctions.isoTime }, out))
      : text(format === 'text' ? textLine : colourLine, {})
  return {
    ...root,
    setLevel: (to) => {
      least = RANK[to]
    },
  }
}

/** The current time. pino only gives it as a member of an object. */
const now = (): string => (JSON.parse(`{${pino.stdTimeFunctions.isoTime().slice(1)}}`) as { time: string }).time

/** A logger that writes nothing. */
export const nullLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  child: () => nullLogger,
}
