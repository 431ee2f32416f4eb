import { goDuration as goDurationText, type Int64 } from '../../common/index.js'
import { dockerfileError } from './errors.js'
import { Flags } from './flags.js'
import { goDuration, goQuote, goQuoteList, goQuoteRune } from './go-text.js'
import { nameAndRest } from './words.js'

const DURATION_NANOS_MIN = 1e6
const RETRIES_MAX = 2 ** 31 - 1
const TIMES = {
  Interval: 'interval',
  Timeout: 'timeout',
  StartPeriod: 'start-period',
  StartInterval: 'start-interval',
} as const
const FLAGS = {
  interval: 'text',
  timeout: 'text',
  'start-period': 'text',
  'start-interval': 'text',
  retries: 'text',
} as const

/** The times of a health check, in nanoseconds. */
type Time = keyof typeof TIMES

/** A health check as images have it. */
type Healthcheck = { Test: string[]; Retries?: Int64 } & { [T in Time]?: Int64 }

/** The flags of HEALTHCHECK, the text after them, and the command if that is a JSON list. */
interface HealthcheckArgs {
  readonly flags: readonly string[]
  readonly rest: string
  readonly list: readonly string[] | null
}

/** Reads HEALTHCHECK. @throws invalid `badDockerfile` */
export function readHealthcheck({ flags, rest, list }: HealthcheckArgs): Healthcheck {
  if (rest === '') throw dockerfileError('HEALTHCHECK requires at least one argument')
  const [type = '', command = ''] = nameAndRest(rest) ?? [rest]
  if (type.toUpperCase() === 'NONE') {
    if (command !== '') throw dockerfileError('HEALTHCHECK NONE takes no arguments')
    return { Test: ['NONE'] }
  }
  const given = Flags.read(flags, FLAGS)
  if (type.toUpperCase() !== 'CMD')
    throw dockerfileError(`Unknown type ${goQuote(type.toUpperCase())} in HEALTHCHECK (try CMD)`)
  const words = list ?? (command === '' ? [] : [command])
  if (words.length === 0) throw dockerfileError('Missing command after HEALTHCHECK CMD')
  const health: Healthcheck = { Test: [list ? 'CMD' : 'CMD-SHELL', ...words] }
  for (const [time, flag] of Object.entries(TIMES) as [Time, string][]) {
    const nanos = readDuration(flag, given.text(flag))
    if (nanos !== 0) health[time] = nanos
  }
  const retries = readRetries(given.text('retries'))
  if (retries !== 0) health.Retries = retries
  return health
}

/** 0 stands for the default, as it does in an image. */
function readDuration(name: string, text: string): Int64 {
  if (text === '') return 0
  const read = goDuration(text)
  if ('error' in read) throw dockerfileError(read.error)
  if (read.nanos !== 0 && read.nanos < DURATION_NANOS_MIN)
    throw dockerfileError(`Interval ${goQuote(name)} cannot be less than 1ms`)
  return read.nanos
}

function readRetries(text: string): number {
  if (text === '') return 0
  if (!/^[-+]?\d+$/.test(text)) throw dockerfileError(`strconv.ParseInt: parsing ${goQuote(text)}: invalid syntax`)
  const retries = Number(text)
  if (retries > RETRIES_MAX) throw dockerfileError(`strconv.ParseInt: parsing ${goQuote(text)}: value out of range`)
  if (retries < 0) throw dockerfileError(`--retries cannot be negative (${retries})`)
  return retries
}

/** A health check as an image's history shows it. */
export function healthcheckText(
  health: { readonly Test?: readonly string[] | null; readonly Retries?: Int64 } & { readonly [T in Time]?: Int64 },
): string {
  const shown = (Object.keys(TIMES) as Time[]).map((time) => goQuote(goDurationText(health[time] ?? 0)))
  return `&{${goQuoteList(health.Test)} ${shown.join(' ')} ${goQuoteRune(Number(health.Retries ?? 0))}}`
}
