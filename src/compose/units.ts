import { DURATION_UNITS, parseDuration as parseGoDuration } from '../common/duration.js'
import { parseSize } from '../common/size.js'

/** Reads a size such as "1.5g", "512Mi" or "64" in bytes; null if it is none. */
export const parseBytes = (text: string): number | null => parseSize(text.replace(/i$/i, 'ib'))

const UNITS = { ...DURATION_UNITS, d: 24 * 3600e9, w: 7 * 24 * 3600e9 }

/** Reads a duration such as "1m30s" or "2d" in nanoseconds; null if it is none. */
export const parseDuration = (text: string): number | null => parseGoDuration(text, UNITS)

/** Rounds to single precision, and returns the shortest decimal for that number. */
export function singlePrecision(value: number): number {
  for (let digits = 1; digits < 9; digits++) {
    const short = Number(value.toPrecision(digits))
    if (Math.fround(short) === Math.fround(value)) return short
  }
  return Number(Math.fround(value).toPrecision(9))
}
