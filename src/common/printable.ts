/** Control characters, line separators, and the marks that change the direction of text. */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu

function escaped(character: string): string {
  if (character === '\t') return ' '
  if (character === '\n') return '\\n'
  const code = character.charCodeAt(0)
  return code > 0xff ? `\\u${code.toString(16).padStart(4, '0')}` : `\\x${code.toString(16).padStart(2, '0')}`
}

/**
 * Makes a program's output safe to show in one line of a terminal: control characters become escapes such as `\x1b`,
 * and the result has at most `lengthMax` characters.
 */
export const printable = (text: string, lengthMax = Number.POSITIVE_INFINITY): string =>
  truncated(text.replace(UNPRINTABLE, escaped), lengthMax)

const CONTROLS = /(?![\n\t]|\r\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu

/**
 * Escapes control characters in text of several lines, except tabs and line ends. JSON keeps its meaning: the only ones
 * that it can contain get JSON's own escapes.
 */
export const withoutControls = (text: string): string =>
  text.replace(CONTROLS, (c) => (c < ' ' ? escaped(c) : `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`))

const PEM = /^-----BEGIN CERTIFICATE-----\r?\n[\w+/=\r\n -]*$/

/** A copy of parsed JSON in which all keys and strings are `printable`. Certificates keep their lines. */
export function printableJson<T>(value: T): T {
  if (typeof value === 'string') return PEM.test(value) ? value : (printable(value) as T)
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(printableJson) as T
  return Object.fromEntries(Object.entries(value).map(([k, v]) => [printable(k), printableJson(v)])) as T
}

/** A longer word, in characters, is cut: it is a hash or an encoded value, or a text without spaces. */
const WORD_LENGTH_MAX = 60

/** Returns the text with at most `lengthMax` characters. If some were cut off, it ends with a whole word and "…". */
export const truncated = (text: string, lengthMax: number): string => withWholeWords(text, clipped(text, lengthMax))

/** As `truncated`, but it may end within a word, as a table's cell does. */
export function clipped(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text
  const characters = [...text]
  return characters.length <= lengthMax ? text : `${characters.slice(0, lengthMax - 1).join('')}…`
}

/** As `truncated`, for a limit on the size in UTF-8. */
export function truncatedToBytes(text: string, bytesMax: number): string {
  const encoder = new TextEncoder()
  if (encoder.encode(text).length <= bytesMax) return text
  const { read } = encoder.encodeInto(text, new Uint8Array(bytesMax - encoder.encode('…').length))
  return withWholeWords(text, `${text.slice(0, read)}…`)
}

/** Removes the part of a word at the end of `cut`, which is `text` or its start with an ellipsis. */
function withWholeWords(text: string, cut: string): string {
  if (cut === text) return text
  const kept = cut.slice(0, -1)
  const space = /\s/.test(text[kept.length]!) ? kept.length : Math.max(kept.lastIndexOf(' '), kept.lastIndexOf('\n'))
  return space > 0 && kept.length - space <= WORD_LENGTH_MAX ? `${kept.slice(0, space).trimEnd()}…` : cut
}
