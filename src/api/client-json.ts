import { parseJson } from '../common/exact-json.js'

/**
 * Parses JSON of a client. Half of a surrogate pair, which no text in UTF-8 can have, becomes U+FFFD, as in Go's
 * encoding/json. @throws the errors of JSON.parse
 */
export function parseClientJson(text: string): unknown {
  const parsed: unknown = parseJson(text)
  // Only escapes can cause that.
  return /\\u[dD][89a-fA-F]/.test(text) ? withWholeCharacters(parsed) : parsed
}

const whole = (text: string): string => text.replace(/\p{Surrogate}/gu, '\ufffd')

function withWholeCharacters(value: unknown): unknown {
  if (typeof value === 'string') return whole(value)
  if (Array.isArray(value)) return value.map(withWholeCharacters)
  if (value === null || typeof value !== 'object') return value
  return Object.fromEntries(Object.entries(value).map(([key, v]) => [whole(key), withWholeCharacters(v)]))
}
