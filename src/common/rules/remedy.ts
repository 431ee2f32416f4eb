// Remedies as data: the steps that an operator can take, each with its command and the data that it would discard.
import { shellWord } from '../shell-word.js'

const COMMAND = /^(.*?\bshoal )([^`]+)(.*)$/s
/** The words that stand for a value which only the operator knows. */
const PLACEHOLDER = /\b(ADDRESS|DEST|FILE|ID|KEY|LOCATION|N|NAME|NODE|PATH|PORT|SERVICE|SIZE|SUBNET|VOLUME)\b/

/** A step that an operator can take. */
export interface RemedyStep {
  /** The whole clause, with its command. */
  readonly text: string
  /** The arguments of `shoal`. */
  readonly command?: readonly string[]
  /** Whether the command has a word such as PATH, which the operator has to replace. */
  readonly hasPlaceholder?: true
  /** The host to run the command on. Absent if any client of the cluster can. */
  readonly host?: string
  /** What is lost by it: data, a published port, or a domain of another stack. */
  readonly discards?: string
}

/** A step that loses nothing. */
export type SafeStep = RemedyStep & { readonly discards?: undefined }

/** The fields of a problem that say what to do. */
export interface Remedy {
  /** The steps as one line. */
  readonly remedy: string
  /** The remedy's steps. The field is absent if there is one step without a command. */
  readonly remedySteps?: readonly RemedyStep[] | undefined
}

/**
 * Joins steps to a remedy. A string is a step without a command, and what is false or empty is left out. The first step
 * cannot discard anything.
 */
export function remedy(
  first: SafeStep | string,
  ...others: readonly (RemedyStep | string | false | null | undefined)[]
): Remedy {
  const steps = [first, ...others].flatMap((s) => (!s ? [] : typeof s === 'string' ? { text: s } : s))
  const separator = (i: number): string =>
    /^(and|then)\b/.test(steps[i]!.text) || (/^or /.test(steps[i]!.text) && !/[,:]|^or /.test(steps[i - 1]!.text))
      ? ', '
      : '; '
  return { remedy: steps.map(({ text }, i) => (i > 0 ? separator(i) : '') + text).join(''), remedySteps: steps }
}

/**
 * The tag of a step with one command: step`see shoal service logs ${name}`. The command is in backquotes, or ends the
 * step. In a command, a string is one argument or a part of one, and an array is any number of arguments. A value never
 * begins or ends a command.
 */
export function step(
  literals: TemplateStringsArray,
  ...values: readonly (string | number | readonly string[])[]
): SafeStep {
  const { before, words, after } = parseTemplate(literals)
  const filled = (parts: Parts): string =>
    parts.reduce<string>((text, part) => text + (typeof part === 'string' ? part : String(values[part])), '')
  if (!words) return { text: filled(before) }
  const command = words.flatMap((word) => {
    const value = word.length === 1 && typeof word[0] === 'number' ? values[word[0]] : undefined
    return typeof value === 'object' ? value : filled(word)
  })
  return {
    text: `${filled(before)}${command.map(asArgument).join(' ')}${filled(after)}`,
    command,
    ...(PLACEHOLDER.test(command.join(' ')) && { hasPlaceholder: true }),
  }
}

/** A piece of a template: its texts, and the indexes of its values. */
type Parts = readonly (string | number)[]

/** A step's template. Without a command, `before` is all of it. */
interface Template {
  readonly before: Parts
  readonly words: readonly Parts[] | undefined
  readonly after: Parts
}

/** Managers write the steps of all problems at each evaluation, so a template is parsed only once. */
const templates = new WeakMap<TemplateStringsArray, Template>()

function parseTemplate(literals: TemplateStringsArray): Template {
  if (!templates.has(literals)) {
    const text = literals.map((literal, i) => (i > 0 ? `{${i - 1}}` : '') + literal).join('')
    const [, before = text, words, after = ''] = COMMAND.exec(text) ?? []
    templates.set(literals, { before: partsOf(before), words: words?.split(' ').map(partsOf), after: partsOf(after) })
  }
  return templates.get(literals)!
}

const partsOf = (text: string): Parts =>
  text.split(/\{(\d+)\}/).flatMap((part, i): Parts => (i % 2 === 1 ? [Number(part)] : part === '' ? [] : [part]))

/** A shell gives no meaning to the `=` and `,` of a flag's value. */
const asArgument = (word: string): string => (/^\w[\w./:@=,-]*$/.test(word) ? word : shellWord(word))

/** Returns the steps of a remedy that the store has as text. No argument may have a space, and no command may lose data. */
export function storedRemedy(text: string): Remedy {
  const remedySteps = text.split(/; |, (?=or )/).map((clause): RemedyStep => {
    const words = COMMAND.exec(clause)?.[2]
    if (words === undefined) return { text: clause }
    return { text: clause, command: words.split(' '), ...(PLACEHOLDER.test(words) && { hasPlaceholder: true }) }
  })
  return { remedy: text, remedySteps }
}

/** Marks a step that loses something, and adds that to its text: ", which discards the writes since the backup". */
export function discarding(what: string, action: RemedyStep | string): RemedyStep {
  const base = typeof action === 'string' ? { text: action } : action
  return { ...base, text: `${base.text}, which discards ${what}`, discards: what }
}

/** Marks a step whose command has to run on this host. Its text has to say so itself. */
export const onHost = <T extends RemedyStep>(host: string, action: T): T => ({ ...action, host })
