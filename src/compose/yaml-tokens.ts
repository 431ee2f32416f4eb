import { CST, Lexer, type LineCounter, Parser } from 'yaml'
import { MAX_DEPTH, MAX_NODES } from './limits.js'

export const TOO_DEEP = `lists or mappings are nested more than ${MAX_DEPTH} deep`
export const TOO_MANY = `more than ${MAX_NODES} values, counting each use of an anchor: the project is refused`

/** A key and its value have at most this many lexemes other than whitespace and comments. */
const LEXEMES_PER_NODE = 10

type Fail = (offset: number, why: string) => never

/**
 * Parses YAML into tokens, and calls `fail` as soon as a limit is exceeded. The library would first spend seconds and a
 * gigabyte. Only syntax counts, not the content of strings and comments. Parsing stops at the first error.
 */
export function parseTokens(text: string, lines: LineCounter, fail: Fail): CST.Token[] {
  // A shorter text cannot have too many values.
  if (text.length > MAX_NODES) checkCounts(text, fail)
  const parser = new Parser(lines.addNewLine)
  const tokens: CST.Token[] = []
  lines.addNewLine(0)
  for (const lexeme of new Lexer().lex(text)) {
    const { offset } = parser
    for (const token of parser.next(lexeme)) {
      tokens.push(token)
      if (token.type === 'error') return tokens
    }
    // The stack begins with the document and its top-level mapping.
    if (CST.isCollection(parser.stack[MAX_DEPTH + 2])) fail(offset, TOO_DEEP)
  }
  return [...tokens, ...parser.end()]
}

/** Counts lexemes without building anything. Each count gives a lower bound of the number of values. */
function checkCounts(text: string, fail: Fail): void {
  let [indicators, commas, scalars, lexemes, offset] = [0, 0, 0, 0, 0]
  let isScalar = false
  for (const lexeme of new Lexer().lex(text)) {
    // The lexer announces plain and block scalars with a marker, which is not part of the text.
    const type: CST.TokenType | null = isScalar ? 'scalar' : CST.tokenType(lexeme)
    isScalar = !isScalar && lexeme === CST.SCALAR
    if (isScalar || type === 'doc-mode' || type === 'flow-error-end') continue
    if (type === 'map-value-ind' || type === 'seq-item-ind' || type === 'doc-start') indicators++
    else if (type === 'comma') commas++
    else if (type === 'scalar' || type === 'single-quoted-scalar' || type === 'double-quoted-scalar') scalars++
    if (type !== 'space' && type !== 'newline' && type !== 'comment') lexemes++
    if (Math.max(indicators, commas, scalars / 2, lexemes / LEXEMES_PER_NODE) > MAX_NODES) fail(offset, TOO_MANY)
    offset += lexeme.length
  }
}
