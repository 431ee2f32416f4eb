import { invalid } from '../../../common/index.js'
import { nearest } from '../../../common/suggest.js'
import type { BuildWarning, SourceRange } from '../../graph.js'
import { RULES, type Rule, type RuleName, ruleUrl } from './rules.js'

/** The options of a text such as "skip=A,B;experimental=all;error=true". */
interface LintOptions {
  readonly skip: ReadonlySet<string>
  readonly experimental: ReadonlySet<string>
  readonly isError: boolean
}

const NONE: LintOptions = { skip: new Set(), experimental: new Set(), isError: false }
const HINTS_MAX = 100
const COMMENT = /^check\s*=\s*(.+)$/i

/** Parses such a text. @throws invalid `badCheckOption` */
export function readLintOptions(text: string): LintOptions {
  // Text after a blank is a remark, but blanks beside the signs are ignored.
  const plain = text
    .trim()
    .replace(/\s*([=;,])\s*/g, '$1')
    .split(/\s/, 1)[0]!
  const options = { skip: new Set<string>(), experimental: new Set<string>(), isError: false }
  for (const part of plain.split(';')) {
    if (part === '') continue
    const [, key = '', value = ''] = /^([^=]*)=(.*)$/.exec(part) ?? []
    if (key === 'skip' || key === 'experimental') for (const rule of value.split(',')) options[key].add(rule)
    else if (key === 'error' && /^(?:true|false|1|0)$/i.test(value)) options.isError = /^(?:true|1)$/i.test(value)
    else
      throw invalid(
        'badCheckOption',
        `invalid check option "${part}"; use skip=RULE,..., experimental=RULE,... or error=true`,
        { option: part },
      )
  }
  return options
}

/** Collects the findings of build checks in one file. */
export class Linter {
  readonly warnings: BuildWarning[] = []
  /** What was reported. A stage may be checked twice, as itself and as another's base. */
  readonly #reported = new Set<string>()

  constructor(private readonly options: LintOptions = NONE) {}

  get isError(): boolean {
    return this.options.isError && this.warnings.length > 0
  }

  /**
   * Reports a finding. @param place `comments` are those of the instruction: "# check=skip=RULE" above it turns the
   * rule off for it
   */
  warn(rule: RuleName, place: { range: SourceRange; comments?: readonly string[] }, ...words: string[]): void {
    const own = this.#ownOptions(place.comments ?? [])
    const has = (kind: 'skip' | 'experimental'): boolean =>
      [this.options, own].some((o) => o[kind].has('all') || o[kind].has(rule))
    const { description, text, isExperimental = false }: Rule = RULES[rule]
    if (isExperimental ? !has('experimental') : has('skip')) return
    const { start, end } = place.range
    const message = text(...words)
    const key = `${start} ${message}`
    if (this.#reported.has(key)) return
    this.#reported.add(key)
    this.warnings.push({ rule, text: message, description, url: ruleUrl(rule), ranges: [{ start, end }] })
  }

  #ownOptions(comments: readonly string[]): LintOptions {
    for (const comment of comments) {
      const text = COMMENT.exec(comment)?.[1]
      if (text === undefined) continue
      try {
        return readLintOptions(text)
      } catch {
        return NONE // a normal comment
      }
    }
    return NONE
  }

  /**
   * A hint at the name that was probably meant. Their number is limited, since nobody reads the hundredth and each
   * compares all names.
   */
  hint(word: string, known: Iterable<string>): string {
    return this.warnings.length < HINTS_MAX ? nearest(word, known) : ''
  }

  /** Ends the checks. @throws invalid `checksFailed` if something was found and the file has "error=true" */
  finish(): void {
    if (!this.isError) return
    const rules = [...new Set(this.warnings.map((w) => w.rule))]
    throw invalid('checksFailed', `lint violation found for rules: ${rules.join(', ')}`, { rules })
  }
}
