// Parsers for values in the form of docker's flags.
import { commaFields, parseSize } from '../../common/index.js'
import { dockerfileError } from './source-error.js'

/** Fields in which every quote that opens one also ends it. */
const FIELDS = /^(?:(?:"(?:[^"]|"")*"|(?!")[^,]*)(?:,|$))+$/

/** Splits a text at its commas. A field in double quotes may contain commas and, doubled, quotes. */
export function csvFields(text: string): string[] {
  if (!FIELDS.test(text)) throw dockerfileError(`${text}: a field in quotes has no end`)
  return commaFields(text)
}

/** Parses Go's words for true and false. */
export function parseBoolean(key: string, text: string): boolean {
  if (/^(?:1|t|true)$/i.test(text)) return true
  if (/^(?:0|f|false)$/i.test(text)) return false
  throw dockerfileError(`invalid value for ${key}: ${text}`)
}

/** Parses "64m", "1.5GiB" or "1024" in units of 1024. */
export function parseBytes(key: string, text: string): number {
  const bytes = parseSize(text)
  if (bytes === null || !Number.isSafeInteger(bytes)) throw dockerfileError(`invalid value for ${key}: ${text}`)
  return bytes
}
