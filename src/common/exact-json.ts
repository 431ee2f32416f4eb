// JSON with exact 64-bit integers (`Int64`). Node.js 20 has neither JSON.rawJSON nor the source text in revivers, so large
// integers pass through the built-in functions as strings with a random prefix. Documents without any skip that step.
import { toInt64 } from './int64.js'

/** Matches every document with an integer beyond 2^53, and few others. V8 searches faster without a leading quantifier. */
const MAY_HAVE_LARGE_INTEGER = new RegExp(`${'\\d'.repeat(16)}(?<![\\w".]\\d{16})`)
const ESCAPE_QUOTE_OR_NUMBER = /\\.|"|-?\d[\d.eE+-]*/g
const LARGE_INTEGER = /^-?\d{16,20}$/

/** `JSON.parse`, except that an integer of up to 20 digits becomes an `Int64`. @throws the errors of JSON.parse */
export function parseJson(text: string): unknown {
  const rounded: unknown = JSON.parse(text)
  if (!MAY_HAVE_LARGE_INTEGER.test(text)) return rounded
  let prefix = ''
  let isInString = false
  const quoted = text.replace(ESCAPE_QUOTE_OR_NUMBER, (token) => {
    if (token === '"') isInString = !isInString
    if (isInString || !LARGE_INTEGER.test(token) || Number.isSafeInteger(Number(token))) return token
    prefix ||= crypto.randomUUID()
    return `"${prefix}${token}"`
  })
  if (prefix === '') return rounded
  return JSON.parse(quoted, (_key, value: unknown) =>
    typeof value === 'string' && value.startsWith(prefix) ? toInt64(value.slice(prefix.length)) : value,
  )
}

/** `JSON.stringify`, except that a bigint is written as a number. `replacer` may be called twice for a value. */
export function stringifyJson(
  value: unknown,
  replacer?: ((key: string, value: unknown) => unknown) | null,
  indent?: number | string,
): string {
  try {
    return JSON.stringify(value, replacer ?? undefined, indent)
  } catch (e) {
    // A TypeError with another cause than a bigint is thrown again below.
    if (!(e instanceof TypeError)) throw e
  }
  const prefix = crypto.randomUUID()
  const quote = (key: string, given: unknown): unknown => {
    const replaced = replacer ? replacer(key, given) : given
    return typeof replaced === 'bigint' ? `${prefix}${replaced}` : replaced
  }
  return JSON.stringify(value, quote, indent).replace(new RegExp(`"${prefix}(-?\\d+)"`, 'g'), '$1')
}
