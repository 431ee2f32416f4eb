// JSON with exact 64-bit integers (`Int64`). A reviver or replacer is several times slower, so documents without any have none.
import { toInt64 } from './int64.js'

/** Matches every document with an integer beyond 2^53, and few others. V8 searches faster without a leading quantifier. */
const MAY_HAVE_LARGE_INTEGER = new RegExp(`${'\\d'.repeat(16)}(?<![\\w".]\\d{16})`)
const LARGE_INTEGER = /^-?\d{16,20}$/

/** `JSON.parse`, except that an integer of up to 20 digits becomes an `Int64`. @throws the errors of JSON.parse */
export function parseJson(text: string): unknown {
  if (!MAY_HAVE_LARGE_INTEGER.test(text)) return JSON.parse(text)
  return JSON.parse(text, (_key, value: unknown, { source = '' }) =>
    LARGE_INTEGER.test(source) ? toInt64(source) : value,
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
  const exact = (key: string, given: unknown): unknown => {
    const replaced = replacer ? replacer(key, given) : given
    return typeof replaced === 'bigint' ? JSON.rawJSON(String(replaced)) : replaced
  }
  return JSON.stringify(value, exact, indent)
}
