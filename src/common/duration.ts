import { type Int64, isInRange, parseInt64, toInt64 } from './int64.js'

/** A rough duration in docker's words: "Less than a second", "About a minute", "3 weeks". */
export function humanDuration(ms: number): string {
  const s = Math.floor(ms / 1000)
  if (s < 1) return 'Less than a second'
  if (s === 1) return '1 second'
  if (s < 60) return `${s} seconds`
  const min = Math.floor(s / 60)
  if (min === 1) return 'About a minute'
  if (min < 60) return `${min} minutes`
  const h = Math.round(s / 3600)
  if (h === 1) return 'About an hour'
  if (h < 48) return `${h} hours`
  if (h < 24 * 14) return `${Math.floor(h / 24)} days`
  if (h < 24 * 60) return `${Math.floor(h / 24 / 7)} weeks`
  if (h < 24 * 365 * 2) return `${Math.floor(h / 24 / 30)} months`
  return `${Math.floor(h / 24 / 365)} years`
}

const DAY_NANOS = 24 * 3600e9

/** In nanoseconds: Go's units, and min, d, w and y. Microseconds are written with the micro sign or the Greek letter. */
const UNITS: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  µs: 1e3,
  μs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  min: 60e9,
  h: 3600e9,
  d: DAY_NANOS,
  w: 7 * DAY_NANOS,
  y: 365 * DAY_NANOS,
}

/** Parses "1d2h3.5s" by the grammar of Go's time.ParseDuration. On failure, `unit` is the unknown unit, or "" for a missing one. */
export function scanExactDuration(text: string): { nanos: Int64 } | { unit: string | null } {
  let rest = text.replace(/^[-+]/, '')
  if (rest === '0') return { nanos: 0 }
  let nanos = 0n
  do {
    const [part, whole = '', fraction = '', unit = ''] = /^(\d*)(?:\.(\d*))?([^\d.]*)/.exec(rest)!
    if (whole === '' && fraction === '') return { unit: null }
    if (!Object.hasOwn(UNITS, unit)) return { unit }
    const digits = fraction.slice(0, 18)
    const count = parseInt64(whole || '0', 'uint64')
    if (count === null) return { unit: null }
    nanos += BigInt(count) * BigInt(UNITS[unit]!)
    nanos += BigInt(Math.trunc(Number(digits) * (UNITS[unit]! / 10 ** digits.length)))
    rest = rest.slice(part.length)
  } while (rest !== '')
  if (text.startsWith('-')) nanos = -nanos
  return isInRange(nanos, 'int64') ? { nanos: toInt64(nanos) } : { unit: null }
}

/** The same for calculations: nanoseconds are rounded beyond 104 days. */
export function scanDuration(text: string): { nanos: number } | { unit: string | null } {
  const result = scanExactDuration(text)
  return 'nanos' in result ? { nanos: Number(result.nanos) } : result
}

/** A duration for a field of the Engine API, in nanoseconds; null if it is invalid. */
export function parseExactDuration(text: string): Int64 | null {
  const result = scanExactDuration(text)
  return 'nanos' in result ? result.nanos : null
}

/** A duration in nanoseconds; null if it is invalid. */
export function parseDuration(text: string): number | null {
  const result = scanDuration(text)
  return 'nanos' in result ? result.nanos : null
}

/** A timeout, interval or age in nanoseconds; null if it is invalid or negative. */
export const parseNonNegativeDuration = (text: string): number | null =>
  text.startsWith('-') ? null : parseDuration(text)

/** Returns the remedy for a duration with the unit M, which can mean minutes or months, or "" for any other text. */
export function ambiguousUnitRemedy(text: string): string {
  const [, count] = /([\d.]+)M(?![a-z])/.exec(text.replace(/M(?=S|IN)/g, 'm')) ?? []
  if (!count || parseDuration(text.trim().toLowerCase()) === null) return ''
  return `M can mean minutes or months: write ${count}m for minutes, or days such as ${Math.round(Number(count) * 30)}d`
}

/** Formats nanoseconds as Go's Duration.String does: "1h0m30s", "1.5s", "250ms", "0s". */
export function goDuration(nanos: Int64): string {
  const ns = Number(nanos)
  if (ns === 0) return '0s'
  if (ns < 0) return `-${goDuration(-nanos)}`
  if (ns < 1e3) return `${ns}ns`
  if (ns < 1e6) return `${ns / 1e3}µs`
  if (ns < 1e9) return `${ns / 1e6}ms`
  const rest = typeof nanos === 'bigint' ? Number(nanos % 3_600_000_000_000n) : ns % 3600e9
  const hours = Math.round((ns - rest) / 3600e9)
  const minutes = Math.floor(rest / 60e9)
  const seconds = ((rest % 60e9) / 1e9).toFixed(9).replace(/\.?0+$/, '')
  return `${hours ? `${hours}h` : ''}${hours || minutes ? `${minutes}m` : ''}${seconds}s`
}
