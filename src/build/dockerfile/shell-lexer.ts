import { dockerfileError } from './errors.js'
import { isSpace } from './lines.js'

/** Parameters of a shell whose names are not letters. */
const SPECIAL = '@*#?-$!'
const DIGIT = /^\p{Nd}$/u
const NAME_PART = /^[\p{L}\p{Nd}_]$/u

/** How a text is expanded. */
export interface ExpandOptions {
  /** Whether quotes stay in the text, for a shell that still needs them. */
  readonly keepsQuotes?: boolean
  /** Whether variables that nobody has set stay as they are written. */
  readonly keepsUnset?: boolean
  /** Whether quotes are normal characters, as in the text of a heredoc. */
  readonly hasPlainQuotes?: boolean
  /** Whether blanks outside of quotes separate words. */
  readonly asWords?: boolean
}

/**
 * Replaces variables and removes quotes and escapes in one text, as a shell does. The modifiers, which may follow the name
 * in ${NAME...}, are in `expand.ts`.
 */
export abstract class ShellLexer {
  readonly #text: readonly string[]
  readonly #words: string[] = []
  #word = ''
  #at = 0
  #depth = 0

  constructor(
    text: string,
    private readonly env: ReadonlyMap<string, string>,
    private readonly escapeWith: string,
    protected readonly options: ExpandOptions,
  ) {
    this.#text = [...text]
  }

  /**
   * The value of ${NAME...}, read from after the name up to the closing brace. `value` is undefined if the variable is
   * not set.
   */
  protected abstract modified(name: string, value: string | undefined): string

  protected valueOf(name: string): string | undefined {
    return this.env.get(name)
  }

  protected get next(): string | undefined {
    return this.#text[this.#at]
  }

  protected take(): string | undefined {
    return this.#text[this.#at++]
  }

  /** How many variables the current position is nested in. */
  protected get depth(): number {
    return this.#depth
  }

  /** The words of what was read so far. Empty without the option `asWords`. */
  words(): string[] {
    this.#endWord()
    return this.#words
  }

  #endWord(): void {
    if (this.#word !== '') this.#words.push(this.#word)
    this.#word = ''
  }

  /** Adds to the words. In quoted text, blanks do not end a word. */
  #collect(text: string, isQuoted: boolean): void {
    if (!this.options.asWords || this.#depth > 0) return
    if (isQuoted) this.#word += text
    else
      for (const c of text) {
        if (isSpace(c)) this.#endWord()
        else this.#word += c
      }
  }

  /** Expands up to `stop`, which is skipped, or up to the end if it is null. In a pattern, escapes stay. */
  until(stop: string | null, isPattern = false): string {
    let text = ''
    for (let c = this.next; c !== undefined; c = this.next) {
      if (c === stop) {
        this.#at++
        return text
      }
      let more: string
      let isQuoted = true
      if (!this.options.hasPlainQuotes && (c === "'" || c === '"'))
        more = c === "'" ? this.#singleQuoted() : this.#doubleQuoted(isPattern)
      else if (c === this.escapeWith) {
        more = (isPattern ? '\\' : '') + (this.#text[this.#at + 1] ?? '')
        this.#at += 2
      } else {
        isQuoted = false
        if (c === '$') more = this.variable()
        else {
          more = c
          this.#at++
        }
      }
      this.#collect(more, isQuoted)
      text += more
    }
    if (stop !== null) throw dockerfileError(`syntax error: missing '${stop}'`)
    return text
  }

  #singleQuoted(): string {
    const end = this.#text.indexOf("'", this.#at + 1)
    if (end < 0) throw dockerfileError('unexpected end of statement while looking for matching single-quote')
    const inside = this.#text.slice(this.#at + 1, end).join('')
    this.#at = end + 1
    return this.options.keepsQuotes ? `'${inside}'` : inside
  }

  #doubleQuoted(isPattern: boolean): string {
    const quote = this.options.keepsQuotes ? '"' : ''
    let text = quote
    this.#at++
    for (let c = this.next; c !== undefined; c = this.next) {
      if (c === '"') {
        this.#at++
        return text + quote
      }
      if (c === '$') {
        text += this.variable()
        continue
      }
      const after = this.#text[this.#at + 1]
      const isEscaping = c === this.escapeWith && (after === '"' || after === '$' || after === this.escapeWith)
      if (isEscaping) text += (isPattern ? '\\' : '') + after
      else if (c !== this.escapeWith || after !== undefined) text += c
      this.#at += isEscaping ? 2 : 1
    }
    throw dockerfileError('unexpected end of statement while looking for matching double-quote')
  }

  /** Reads $NAME or ${NAME...} at the current position. */
  protected variable(): string {
    const begin = this.#at++
    this.#depth++
    const value = this.next === '{' ? this.#braced(begin) : this.#bare()
    this.#depth--
    return value
  }

  #bare(): string {
    const name = this.#name()
    if (name === '') return '$'
    return this.valueOf(name) ?? (this.options.keepsUnset ? `$${name}` : '')
  }

  #braced(begin: number): string {
    this.#at++
    if (this.next === undefined) throw dockerfileError("syntax error: missing '}'")
    if ('{}:'.includes(this.next)) throw dockerfileError('syntax error: bad substitution')
    const name = this.#name()
    const value = this.valueOf(name)
    const text = this.modified(name, value)
    return value === undefined && this.options.keepsUnset ? this.#text.slice(begin, this.#at).join('') : text
  }

  /** A name consists of letters, digits and underscores, of digits only, or of one special character. */
  #name(): string {
    const from = this.#at
    const first = this.next ?? ''
    const rest = DIGIT.test(first) ? DIGIT : NAME_PART
    if (first !== '' && SPECIAL.includes(first)) this.#at++
    else while (rest.test(this.next ?? '')) this.#at++
    return this.#text.slice(from, this.#at).join('')
  }
}
