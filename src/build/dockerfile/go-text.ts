/** Formats values as Go does. The results are in the histories of images, which clients compare. */

import { type Int64, scanExactDuration } from '../../common/index.js'

const NAMED: Readonly<Record<string, string>> = {
  '\x07': '\\a',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\v': '\\v',
  '\\': '\\\\',
}

function escaped(character: string, quote: string): string {
  if (character === quote) return `\\${quote}`
  const named = NAMED[character]
  if (named) return named
  const code = character.codePointAt(0)!
  if (code === 0x20 || /^[\p{L}\p{M}\p{N}\p{P}\p{S}]$/u.test(character)) return character
  const hex = code.toString(16)
  if (code < 0x80) return `\\x${hex.padStart(2, '0')}`
  return code < 0x10000 ? `\\u${hex.padStart(4, '0')}` : `\\U${hex.padStart(8, '0')}`
}

/** A string as %q formats it. */
export const goQuote = (text: string): string => `"${[...text].map((c) => escaped(c, '"')).join('')}"`

/** A list of strings as %q formats it. A missing list counts as empty. */
export const goQuoteList = (list: readonly string[] | null | undefined): string =>
  `[${(list ?? []).map(goQuote).join(' ')}]`

/** A number as %q formats it: the character with that code. */
export const goQuoteRune = (code: number): string => `'${escaped(String.fromCodePoint(code), "'")}'`

/** A list of strings as %v formats it. */
export const goList = (list: readonly string[]): string => `[${list.join(' ')}]`

/** The nanoseconds of a duration such as "1h2m3.5s", or Go's error. */
export function goDuration(text: string): { readonly nanos: Int64 } | { readonly error: string } {
  const result = scanExactDuration(text)
  if ('nanos' in result) return result
  if (result.unit === null) return { error: `time: invalid duration ${goQuote(text)}` }
  if (result.unit === '') return { error: `time: missing unit in duration ${goQuote(text)}` }
  return { error: `time: unknown unit ${goQuote(result.unit)} in duration ${goQuote(text)}` }
}
