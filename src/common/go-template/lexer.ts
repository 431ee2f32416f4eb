import { type Int64, toInt64 } from '../int64.js'
import { TemplateError } from './error.js'

/** A token of an action. `isAdjacent`: no white space precedes it, which is how fields are chained. */
export type Token = { readonly text: string; readonly isAdjacent: boolean } & (
  | { readonly kind: 'literal'; readonly value: unknown }
  | { readonly kind: 'fields' | 'variable' | 'identifier' | 'punctuation' }
)

/** Text that is copied, or the tokens between `{{` and `}}`. */
export type Item = string | { readonly tokens: readonly Token[]; readonly line: number }

const SPACE = ' \t\r\n'
const NAME = String.raw`[\p{L}\p{Nd}_]`
const NUMBER = String.raw`[-+]?(?:0[xX][\da-fA-F_]+|0[oO][0-7_]+|0[bB][01_]+|(?:\d[\d_]*(?:\.[\d_]*)?|\.\d[\d_]*)(?:[eE][-+]?\d+)?)`
const TOKEN = new RegExp(
  String.raw`(${NUMBER})(?!${NAME})|((?:\.${NAME}+)+|\.)|(\$${NAME}*)|([\p{L}_]${NAME}*)|:=|[=,|()]`,
  'uy',
)
const CONSTANTS: Readonly<Record<string, unknown>> = { true: true, false: false, nil: null }

/** Splits a template into text and actions. It applies trim markers and drops comments. */
export function lex(source: string): Item[] {
  const items: Item[] = []
  let at = 0
  let line = 1
  const isSpace = (i: number): boolean => i < source.length && SPACE.includes(source[i]!)
  const advance = (to: number): void => {
    for (; at < to; at++) if (source[at] === '\n') line++
  }
  const skipSpace = (): void => {
    while (isSpace(at)) advance(at + 1)
  }
  /** Consumes the end of an action, if that comes next. */
  const closes = (): boolean => {
    const trims = isSpace(at - 1) && source.startsWith('-}}', at)
    if (!trims && !source.startsWith('}}', at)) return false
    advance(at + (trims ? 3 : 2))
    if (trims) skipSpace()
    return true
  }
  const action = (): void => {
    skipSpace()
    if (source.startsWith('/*', at)) {
      const end = source.indexOf('*/', at + 2)
      if (end < 0) throw new TemplateError('a comment is not closed with "*/"')
      advance(end + 2)
      skipSpace()
      if (!closes()) throw new TemplateError('a comment must end directly before "}}"')
      return
    }
    const item = { tokens: [] as Token[], line }
    for (; !closes(); skipSpace()) {
      if (at >= source.length)
        throw Object.assign(new TemplateError('an action is not closed with "}}"'), { line: item.line })
      const token = readToken(source, at, !isSpace(at - 1))
      item.tokens.push(token)
      advance(at + token.text.length)
    }
    items.push(item)
  }

  try {
    for (let open = source.indexOf('{{'); open >= 0; open = source.indexOf('{{', at)) {
      const trims = source[open + 2] === '-' && isSpace(open + 3)
      let end = open
      while (trims && end > at && isSpace(end - 1)) end--
      if (end > at) items.push(source.slice(at, end))
      advance(open + (trims ? 3 : 2))
      action()
    }
  } catch (e) {
    if (e instanceof TemplateError) e.line ||= line
    throw e
  }
  if (at < source.length) items.push(source.slice(at))
  return items
}

function readToken(source: string, at: number, isAdjacent: boolean): Token {
  if ('"\'`'.includes(source[at]!)) {
    const text = source.slice(at, endOfQuoted(source, at))
    return { kind: 'literal', text, isAdjacent, value: unquote(text) }
  }
  TOKEN.lastIndex = at
  const [text, number, fields, variable, identifier] = TOKEN.exec(source) ?? []
  if (text === undefined) throw new TemplateError(`unexpected ${JSON.stringify(source[at])} in an action`)
  if (number) return { kind: 'literal', text, isAdjacent, value: parseNumber(number) }
  if (Object.hasOwn(CONSTANTS, text)) return { kind: 'literal', text, isAdjacent, value: CONSTANTS[text] }
  return {
    kind: fields ? 'fields' : variable ? 'variable' : identifier ? 'identifier' : 'punctuation',
    text,
    isAdjacent,
  }
}

function parseNumber(text: string): Int64 {
  const digits = text.replace(/^[-+]/, '').replaceAll('_', '')
  const value = /^[1-9]\d{15,19}$/.test(digits)
    ? toInt64(digits)
    : Number(/^0\d+$/.test(digits) ? `0o${digits}` : digits)
  if (!Number.isFinite(Number(value))) throw new TemplateError(`illegal number syntax: "${text}"`)
  return text.startsWith('-') ? -value : value
}

function endOfQuoted(source: string, open: number): number {
  const quote = source[open]
  for (let i = open + 1; i < source.length; i++) {
    if (source[i] === quote) return i + 1
    if (quote === '`') continue
    if (source[i] === '\n') break
    if (source[i] === '\\') i++
  }
  throw new TemplateError('unterminated quoted string')
}

const ESCAPE = /(?:\\x[\da-fA-F]{2}|\\[0-3][0-7]{2})+|\\u[\da-fA-F]{4}|\\U00(?:0[\da-fA-F]|10)[\da-fA-F]{4}|\\./gs
const ESCAPED: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '/': '/',
  '"': '"',
  "'": "'",
}

/** The value of a string, or the code point of a character constant. */
function unquote(text: string): string | number {
  const body = text.slice(1, -1)
  if (text[0] === '`') return body.replaceAll('\r', '')
  const value = body.replace(ESCAPE, (sequence) => {
    if (sequence.length === 2) {
      if (!Object.hasOwn(ESCAPED, sequence[1]!))
        throw new TemplateError(`unknown escape sequence ${sequence} in a string`)
      return ESCAPED[sequence[1]!]!
    }
    if (/^\\[uU]/.test(sequence)) return String.fromCodePoint(Number.parseInt(sequence.slice(2), 16))
    const codes = sequence.split('\\').slice(1)
    const bytes = codes.map((c) => (c[0] === 'x' ? Number.parseInt(c.slice(1), 16) : Number.parseInt(c, 8)))
    return Buffer.from(bytes).toString(text[0] === '"' ? 'utf8' : 'latin1')
  })
  if (text[0] === '"') return value
  if ([...value].length !== 1) throw new TemplateError('malformed character constant')
  return value.codePointAt(0)!
}
