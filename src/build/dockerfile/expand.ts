import { dockerfileError } from './errors.js'
import type { ExpansionBudget } from './expansion-budget.js'
import { goQuote } from './go-text.js'
import { replaced, withoutPrefix, withoutSuffix } from './pattern.js'
import { type ExpandOptions, ShellLexer } from './shell-lexer.js'

/** How deep ${a:-${b:-...}} may be nested. */
const DEPTH_MAX = 100

/** The result of an expansion. */
export interface Expanded {
  readonly text: string
  readonly words: readonly string[]
  /** The variables that the text names: those that are set, and those that are not. */
  readonly set: ReadonlySet<string>
  readonly unset: ReadonlySet<string>
}

type Env = ReadonlyMap<string, string>

/** Replaces variables and removes quotes and escapes, as a shell does, with all modifiers of docker/dockerfile:1. */
export class Expander {
  constructor(
    private readonly escapeWith: string,
    private readonly budget: ExpansionBudget,
  ) {}

  /** @throws invalid `badDockerfile` */
  expand(text: string, env: Env, options: ExpandOptions = {}): Expanded {
    const isPlain = !/[$'"\\`]/.test(text)
    if (isPlain && !options.asWords) return { text, words: [], set: new Set(), unset: new Set() }
    const escapeWith = options.hasPlainQuotes ? '\\' : this.escapeWith
    const run = new VariableLexer(text, env, escapeWith, options, this.budget)
    try {
      const result = run.until(null)
      return { text: result, words: run.words(), set: run.set, unset: run.unset }
    } catch (caught) {
      if ((caught as { code?: string }).code !== 'badDockerfile') throw caught
      throw dockerfileError(`failed to process ${goQuote(text)}: ${(caught as Error).message}`)
    }
  }
}

/** Notes the variables that it finds, and takes the length of their values from the build's budget. */
class VariableLexer extends ShellLexer {
  readonly set = new Set<string>()
  readonly unset = new Set<string>()

  constructor(
    text: string,
    env: Env,
    escapeWith: string,
    options: ExpandOptions,
    private readonly budget: ExpansionBudget,
  ) {
    super(text, env, escapeWith, options)
  }

  protected override variable(): string {
    if (this.depth >= DEPTH_MAX) throw dockerfileError(`variables are nested more than ${DEPTH_MAX} deep`)
    const value = super.variable()
    this.budget.take(value.length)
    return value
  }

  protected override valueOf(name: string): string | undefined {
    const value = super.valueOf(name)
    ;(value === undefined ? this.unset : this.set).add(name)
    return value
  }

  protected modified(name: string, value: string | undefined): string {
    let operator = this.take()
    if (operator === undefined) throw dockerfileError("syntax error: missing '}'")
    if (operator === '}') return value ?? ''
    if (operator === '/') return this.#replaced(value)
    const isEmptyUnset = operator === ':'
    if (isEmptyUnset) operator += this.take() ?? ''
    const kind = operator.at(-1)!
    if (!(isEmptyUnset ? '+-?' : '+-?#%').includes(kind) || operator === ':')
      throw dockerfileError(`unsupported modifier (${operator}) in substitution`)
    if (kind === '#' || kind === '%') {
      const isLongest = this.next === kind
      if (isLongest) this.take()
      const pattern = this.until('}', true)
      if (value === undefined) return ''
      return (kind === '#' ? withoutPrefix : withoutSuffix)(value, pattern, isLongest)
    }
    const word = this.until('}')
    const isSet = value !== undefined && !(isEmptyUnset && value === '')
    if (kind === '-') return isSet ? value : word
    if (kind === '+') return isSet ? word : ''
    if (isSet || this.options.keepsUnset) return value ?? ''
    throw dockerfileError(`${name}: ${word || `is not allowed to be ${value === undefined ? 'unset' : 'empty'}`}`)
  }

  #replaced(value: string | undefined): string {
    const isAll = this.next === '/'
    if (isAll) this.take()
    const pattern = this.until('/', true)
    // Escapes stay here. A shell removes them, but docker does not.
    const by = this.until('}', true)
    return value === undefined ? '' : replaced(value, pattern, by, isAll)
  }
}
