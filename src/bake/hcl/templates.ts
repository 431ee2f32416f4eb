import { Scanner } from './scanner.js'
import type { Expression, LoopExpression, SourceRange } from './syntax.js'

const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\' }

/** Parses the expressions inside templates. They may contain templates again. */
export interface Grammar {
  expression(s: Scanner): Expression
  loopHead(s: Scanner): Pick<LoopExpression, 'names' | 'of'>
}

/** A part of a template, or the word that ends a directive's text. */
type Part = Expression | { readonly end: string }

/** Reads a template up to `stop`, which is a quote, or null to read the whole text. */
class TemplateReader {
  /** Whether the next text loses its leading blanks. */
  #isTrimmed = false

  constructor(
    private readonly s: Scanner,
    private readonly stop: '"' | '',
    private readonly grammar: Grammar,
  ) {}

  /** Reads to the end, or to one of the given words of a directive, which is returned too. */
  read(ends: readonly string[] = []): { readonly parts: Expression[]; readonly end: string } {
    const parts: Expression[] = []
    for (;;) {
      const text = this.#text()
      if (text) parts.push(text)
      if (this.stop ? this.s.text.startsWith(this.stop, this.s.at) : this.s.isAtEnd) {
        if (ends.length > 0) throw this.s.error(`%{ ${ends.at(-1)} } is missing`)
        return { parts, end: '' }
      }
      const part = this.#part(parts, ends)
      if ('end' in part) return { parts, end: part.end }
      parts.push(part)
    }
  }

  #text(): Expression | null {
    const { s, stop } = this
    const start = s.at
    let value = ''
    for (;;) {
      if (s.isAtEnd) {
        if (stop) throw s.error('unterminated string', start)
        break
      }
      const plain = s.match(stop ? /[^"\\$%\n]+/y : /[^$%]+/y)
      const escaped = plain ? null : s.match(/([$%])\1(?=\{)/y)
      if (plain) value += plain[0]
      else if (escaped) value += escaped[1]
      else if (/[$%]\{/y.test(s.text.slice(s.at, s.at + 2)) || (stop && s.text[s.at] === stop)) break
      else if (stop && s.text[s.at] === '\\') value += this.#escape()
      else if (stop && s.text[s.at] === '\n') throw s.error('a quoted string cannot span lines: use <<EOF')
      else value += s.text[s.at++]
    }
    if (this.#isTrimmed) value = value.trimStart()
    this.#isTrimmed = false
    return value === '' ? null : { kind: 'literal', value, place: s.place(start) }
  }

  #escape(): string {
    const { s } = this
    const code = s.match(/\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))/y)
    const point = code?.[1] ?? code?.[2]
    const value = point
      ? String.fromCodePoint(Math.min(Number.parseInt(point, 16), 0x10ffff))
      : ESCAPES[code?.[3] ?? '']
    if (value === undefined) throw s.error(`invalid escape sequence: ${code?.[0] ?? '\\'}. Write \\\\ for a backslash`)
    return value
  }

  /** Reads `${...}` or `%{...}` at the scanner's position. */
  #part(before: Expression[], ends: readonly string[]): Part {
    const { s } = this
    const start = s.at
    const isDirective = s.text[s.at] === '%'
    s.at += 2
    if (s.match(/~/y)) trimEnd(before)
    return s.bracketed(() => {
      const word = isDirective ? (s.name() ?? '') : ''
      if (!isDirective) {
        const value = this.grammar.expression(s)
        this.#close()
        return value
      }
      if (word === 'if') {
        const test = this.grammar.expression(s)
        this.#close()
        const yes = s.nested(() => this.read(['else', 'endif']))
        const no = yes.end === 'else' ? s.nested(() => this.read(['endif'])).parts : []
        const place = s.place(start)
        return { kind: 'choice', place, test, yes: textOf(yes.parts, place), no: textOf(no, place) }
      }
      if (word === 'for') {
        const head = this.grammar.loopHead(s)
        this.#close()
        const { parts } = s.nested(() => this.read(['endfor']))
        const place = s.place(start)
        const value = textOf(parts, place)
        return { kind: 'for', ...head, value, place, key: null, test: null, isGrouped: false, isText: true }
      }
      if (!ends.includes(word)) throw s.error(`unexpected %{ ${word} }`, start)
      this.#close()
      return { end: word }
    })
  }

  #close(): void {
    this.s.skip()
    if (this.s.match(/~/y)) this.#isTrimmed = true
    this.s.expect('}', 'after an expression in a string')
  }
}

function trimEnd(parts: Expression[]): void {
  const last = parts.pop()
  if (last?.kind === 'literal' && typeof last.value === 'string') parts.push({ ...last, value: last.value.trimEnd() })
  else if (last) parts.push(last)
}

/** A template whose value is always a text, even if it is a single expression. */
const textOf = (parts: readonly Expression[], place: SourceRange): Expression => ({
  kind: 'template',
  parts: [{ kind: 'literal', value: '', place }, ...parts],
  place,
})

const whole = (parts: readonly Expression[], place: SourceRange): Expression =>
  parts.length === 0 ? { kind: 'literal', value: '', place } : { kind: 'template', parts, place }

/** Reads a text in quotes, which may contain expressions. The scanner must be at the first quote. */
export function quoted(s: Scanner, grammar: Grammar): Expression {
  const start = s.at++
  const { parts } = new TemplateReader(s, '"', grammar).read()
  s.at++
  return whole(parts, s.place(start))
}

/** Parses a text that is a template as a whole, such as one from a JSON file. */
export function template(text: string, place: SourceRange, grammar: Grammar): Expression {
  const s = new Scanner({ name: place.file.name, text }, place)
  return whole(new TemplateReader(s, '', grammar).read().parts, place)
}

/** Parses `<<EOF`, its lines and `EOF`. With `<<-EOF` the blanks that all lines begin with are removed. */
export function heredoc(s: Scanner, grammar: Grammar): Expression {
  const start = s.at
  const head = s.match(/<<(-?)([\p{ID_Start}_][\p{ID_Continue}-]*)[ \t\r]*\n/uy)
  if (!head) throw s.error('expected a word and the end of the line after "<<"')
  const [, dash, word = ''] = head
  const from = s.at
  const end = new RegExp(`^[ \\t]*${word}[ \\t\\r]*$`, 'gm')
  end.lastIndex = from
  const found = end.exec(s.text)
  if (!found) throw s.error(`unterminated heredoc: no line contains only ${word}`, start, from)
  let text = s.text.slice(from, found.index).replaceAll('\r\n', '\n')
  if (dash) {
    const indents = text.match(/^[ \t]*(?=[^\s])/gm) ?? ['']
    const least = indents.reduce((min, i) => Math.min(min, i.length), Number.POSITIVE_INFINITY)
    text = text.replace(new RegExp(`^[ \\t]{0,${least}}`, 'gm'), '')
  }
  s.at = found.index + found[0].length
  return template(text, s.place(start), grammar)
}
