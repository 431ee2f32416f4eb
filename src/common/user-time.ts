import { millisOf, nanosOf } from './clock.js'
import { parseNonNegativeDuration } from './duration.js'

/** A point in time since 1970. */
export interface UserTime {
  readonly seconds: number
  readonly nanos: number
}

const DAY_MS = 24 * 3_600_000
const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec']

const CLOCK = String.raw`(?<hour>\d\d?)(?::(?<minute>\d\d)(?::(?<second>\d\d)(?<fraction>\.\d+)?)?)?`
/** A name such as CET is ambiguous. It is accepted only after an offset, where Go and the docker command print it. */
const ZONE = String.raw`(?: ?(?<zone>Z|UTC|GMT)| ?(?:UTC|GMT)?(?<offset>[+-]\d\d(?::?\d\d)?)(?: [A-Z]{2,5}| \(.*\))?)?`
const WEEKDAY = '(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?'
const MONTH = '(?<month>[a-z]{3})[a-z]*'
const FORMS = [
  String.raw`(?<year>\d{4})[-/](?<month>\d\d?)[-/](?<day>\d\d?)(?:[T _]${CLOCK})?${ZONE}`,
  // As in file names. As seconds since 1970, 8 such digits would be in 1970, and 12 or 14 after the year 7000.
  String.raw`(?<year>(?:19|20)\d\d)(?<month>\d\d)(?<day>\d\d)(?:[T _-]?(?<hour>\d\d)(?<minute>\d\d)(?<second>\d\d)?)?${ZONE}`,
  // As in HTTP, JavaScript and `date`.
  String.raw`${WEEKDAY}(?<day>\d\d?) ${MONTH} (?<year>\d{4})(?: ${CLOCK})?${ZONE}`,
  String.raw`${WEEKDAY}${MONTH} (?<day>\d\d?),? (?<year>\d{4})(?: ${CLOCK})?${ZONE}`,
  String.raw`${WEEKDAY}${MONTH} (?<day>\d\d?) ${CLOCK}${ZONE} (?<year>\d{4})`,
].map((form) => new RegExp(`^${form}$`, 'i'))

/**
 * Reads the time of a flag or filter: a date with an optional time and zone, seconds since 1970, or a duration before
 * `nowMs`. Without a zone it is local time. Null if it is none of these, or does not exist.
 */
export function parseUserTime(given: string, nowMs: number): UserTime | null {
  const text = given.trim().replace(/\s+/g, ' ')
  const fields = FORMS.map((form) => form.exec(text)?.groups).find(Boolean)
  if (fields) return calendarTime(fields)
  const [, seconds, fraction = ''] = /^(\d+)(\.\d+)?$/.exec(text) ?? []
  if (seconds) return { seconds: Number(seconds), nanos: nanosOf(fraction) }
  const agoNanos = parseNonNegativeDuration(text)
  if (agoNanos === null) return null
  const ms = nowMs - agoNanos / 1e6
  const whole = Math.floor(ms / 1000)
  return { seconds: whole, nanos: Math.floor((ms - whole * 1000) * 1e6) }
}

/** The same in ms since 1970, with fractions. */
export function parseUserTimeMs(text: string, nowMs: number): number | null {
  const time = parseUserTime(text, nowMs)
  return time && millisOf(time.seconds, time.nanos)
}

/**
 * Reads what `Date.parse` understands beyond `parseUserTime`, such as "12/28/2026", "2026-12" and the zones of the United
 * States, in ms since 1970. Null without a year, since `Date.parse` finds a date in any text with a number.
 */
export function parseLenientTimeMs(text: string): number | null {
  if (!/\d{4}|\w[/ -]\w+,?[/ -]\d\d/.test(text)) return null
  // `parseUserTime` has decided on its own forms. With dots, the day usually comes first.
  if (/^\d+\.\d+\./.test(text) || FORMS.some((form) => form.test(text))) return null
  const ms = Date.parse(text)
  return Number.isNaN(ms) ? null : ms
}

/** Examples of accepted times, for the message that refuses another. They have today's local date, so they can be copied. */
export function timeExamples(nowMs: number): string {
  const date = new Date(nowMs - new Date(nowMs).getTimezoneOffset() * 60_000).toISOString().slice(0, 10)
  return `a duration such as 90m or 2d, a local time such as "${date} 03:10", or one with a zone such as ${date}T03:10:00Z`
}

/** Whether the text looks like milliseconds since 1970. As seconds, it would be after the year 30000. */
export const isMilliseconds = (text: string): boolean => /^1\d{12}$/.test(text)

/** Whether a time that should be in the past is more than a time zone's difference ahead. */
export const isFarInFuture = (ms: number, nowMs: number): boolean => ms > nowMs + DAY_MS

/** Whether "2026-02-28" is a day. `Date.parse` reads 30 February as a day in March. */
export function isCalendarDate(date: string): boolean {
  const ms = Date.parse(`${date}T00:00:00Z`)
  return !Number.isNaN(ms) && new Date(ms).toISOString().startsWith(date)
}

function calendarTime(fields: Readonly<Record<string, string | undefined>>): UserTime | null {
  const { year, month = '', day, hour, minute, second, fraction = '', zone, offset } = fields
  // "2026-01-02_03-04" is meant as 03:04, not as 03:00 with the offset -04.
  if (minute === undefined && /^-\d+$/.test(offset ?? '')) return null
  const pad = (digits: string | number = 0): string => String(digits).padStart(2, '0')
  const date = `${year}-${pad(Number(month) || MONTHS.indexOf(month.toLowerCase()) + 1)}-${pad(day)}`
  const suffix = offset ? `${offset.slice(0, 3)}:${pad(offset.slice(3).replace(':', ''))}` : zone ? 'Z' : ''
  const ms = Date.parse(`${date}T${pad(hour)}:${pad(minute)}:${pad(second)}${suffix}`)
  return isCalendarDate(date) && !Number.isNaN(ms) ? { seconds: ms / 1000, nanos: nanosOf(fraction) } : null
}
