import type { Exit } from '../../common/exit.js'
import { errorAt, type SourceFile, type SourceRange } from './syntax.js'

const NAME = /[\p{ID_Start}_][\p{ID_Continue}-]*/uy
const BLANK = /(?:[ \t\r]|#[^\n]*|\/\/[^\n]*|\/\*[\s\S]*?\*\/)+/y
const BLANK_OR_LINE = /(?:\s|#[^\n]*|\/\/[^\n]*|\/\*[\s\S]*?\*\/)+/y

/** Reads a text from the beginning to the end. */
export class Scanner {
  at = 0
  /** Whether the position is inside brackets, where a line end counts as a blank. */
  isBracketed = false

  constructor(
    readonly file: SourceFile,
    /** The place in the outer text, if this text is a part of one. Errors refer to it. */
    private readonly within: SourceRange | null = null,
  ) {}

  get text(): string {
    return this.file.text
  }

  get isAtEnd(): boolean {
    return this.at >= this.text.length
  }

  place(start: number, end = this.at): SourceRange {
    return this.within ?? { file: this.file, start, end }
  }

  error(message: string, start = this.at, end = start): Exit {
    return errorAt(this.place(start, end), message)
  }

  /** Skips blanks and comments. */
  skip(isAcrossLines = this.isBracketed): void {
    this.match(isAcrossLines ? BLANK_OR_LINE : BLANK)
  }

  match(expression: RegExp): RegExpExecArray | null {
    expression.lastIndex = this.at
    const found = expression.exec(this.text)
    if (found) this.at += found[0].length
    return found
  }

  isNext(symbol: string): boolean {
    this.skip()
    return this.text.startsWith(symbol, this.at)
  }

  take(symbol: string): boolean {
    const isNext = this.isNext(symbol)
    if (isNext) this.at += symbol.length
    return isNext
  }

  expect(symbol: string, after: string): void {
    if (this.take(symbol)) return
    const found = this.isAtEnd ? 'the end' : JSON.stringify(/\n|[\w-]+|./u.exec(this.text.slice(this.at))![0])
    throw this.error(`expected ${symbol === '\n' ? 'the end of the line' : `"${symbol}"`} ${after}, found ${found}`)
  }

  name(): string | null {
    this.skip()
    return this.match(NAME)?.[0] ?? null
  }

  /** Runs `fn` as inside brackets, and restores the state afterwards. */
  bracketed<T>(fn: () => T, isBracketed = true): T {
    const before = this.isBracketed
    this.isBracketed = isBracketed
    try {
      return fn()
    } finally {
      this.isBracketed = before
    }
  }
}
