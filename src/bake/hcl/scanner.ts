import type { Exit } from '../../common/exit.js'
import { errorAt, type SourceFile, type SourceRange } from './syntax.js'

const NAME = /[\p{ID_Start}_][\p{ID_Continue}-]*/uy
const BLANK = /(?:[ \t\r]|#[^\n]*|\/\/[^\n]*|\/\*[\s\S]*?\*\/)+/y
const BLANK_OR_LINE = /(?:\s|#[^\n]*|\/\/[^\n]*|\/\*[\s\S]*?\*\/)+/y

/** Each level takes stack. */
const DEPTH_MAX = 200
const NODES_MAX = 200_000

/** The size of each file's syntax tree so far. Heredocs and JSON strings have scanners of their own. */
const sizes = new WeakMap<SourceFile, { nodes: number; depth: number }>()

/** Reads a text from the beginning to the end. */
export class Scanner {
  at = 0
  /** Whether the position is inside brackets, where a line end counts as a blank. */
  isBracketed = false
  readonly #size: { nodes: number; depth: number }

  constructor(
    readonly file: SourceFile,
    /** The place in the outer text, if this text is a part of one. Errors refer to it. */
    private readonly within: SourceRange | null = null,
  ) {
    const whole = within?.file ?? file
    this.#size = sizes.get(whole) ?? { nodes: 0, depth: 0 }
    sizes.set(whole, this.#size)
  }

  get text(): string {
    return this.file.text
  }

  get isAtEnd(): boolean {
    return this.at >= this.text.length
  }

  /** The place of a new node of the syntax tree. @throws Exit if there are too many */
  place(start: number, end = this.at): SourceRange {
    if (++this.#size.nodes > NODES_MAX) throw this.error(`more than ${NODES_MAX} expressions and blocks`)
    return this.within ?? { file: this.file, start, end }
  }

  error(message: string, start = this.at, end = start): Exit {
    return errorAt(this.within ?? { file: this.file, start, end }, message)
  }

  /** Runs a parser that may call itself. @throws Exit if it is nested too deeply */
  nested<T>(parse: () => T): T {
    if (++this.#size.depth > DEPTH_MAX + 1)
      throw this.error(`expressions or blocks are nested more than ${DEPTH_MAX} deep`)
    const result = parse()
    this.#size.depth--
    return result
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
