// Reads enough of a shell script to tell which programs an entrypoint runs. Nothing is executed. Pure.

/** Stands for text that is only known when the script runs. No path or argument can contain it. */
export const UNKNOWN = '\0'

/** A simple command. Its words are not expanded yet. */
export interface ShellCommand {
  readonly words: readonly string[]
  /** The targets of its redirections. */
  readonly files: readonly string[]
  /** Whether it is in a branch, loop, function or subshell, and so may not run. */
  readonly isConditional: boolean
}

const BLANK = /(?:[ \t\r]|\\\n|#[^\n]*)+/y
const REDIRECTION = /\d*(<<<|<<-?|&>>?|>>|[<>][&|]?)[ \t]*/y
const OPERATOR = /\(\)|;;|&&|\|\||[;&|()\n]/y
const OPENERS = new Set(['if', 'while', 'until', 'for', 'case', '{'])
const CLOSERS = new Set(['fi', 'done', 'esac', '}'])
const PREFIXES = /^(then|else|elif|do|!|function|[\w-]+\(\))$/
const TESTS = new Set(['[', '[[', 'test'])

export function parseScript(text: string): ShellCommand[] {
  const commands: ShellCommand[] = []
  let [words, files, hereDocuments]: [string[], string[], string[]] = [[], [], []]
  let [at, depth, subshells, isGuarded] = [0, 0, 0, false]
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = at
    const match = pattern.exec(text)
    if (match) at = pattern.lastIndex
    return match
  }
  const takeWord = (): string => {
    const start = at
    at = endOfWord(text, at)
    return text.slice(start, at)
  }
  const endCommand = (operator: string): void => {
    if (words[0] === 'function') words.splice(0, 2)
    for (; words[0] && (OPENERS.has(words[0]) || CLOSERS.has(words[0]) || PREFIXES.test(words[0])); words.shift()) {
      depth += Number(OPENERS.has(words[0])) - Number(CLOSERS.has(words[0]))
      if (words[0] === 'for' || words[0] === 'case') words.length = 1
    }
    // The name of a function, or a pattern of `case`.
    if (operator === '()' || (operator === ')' && subshells === 0)) words = []
    if (words.length > 0) commands.push({ words, files, isConditional: depth + subshells > 0 || isGuarded })
    if (words.length > 0 || operator !== '\n')
      isGuarded = operator === '||' || (operator === '&&' && (isGuarded || TESTS.has(words[0] ?? '')))
    subshells = Math.max(0, subshells + Number(operator === '(') - Number(operator === ')'))
    ;[words, files] = [[], []]
  }
  while (at < text.length) {
    if (take(BLANK)) continue
    const redirection = take(REDIRECTION)?.[1]
    const operator = redirection ? undefined : take(OPERATOR)?.[0]
    if (redirection === '<<' || redirection === '<<-') hereDocuments.push(takeWord().replace(/['"\\]/g, ''))
    else if (redirection) files.push(takeWord())
    else if (operator) endCommand(operator)
    else words.push(takeWord())
    if (operator !== '\n') continue
    for (const delimiter of hereDocuments.splice(0))
      while (at < text.length && take(/[^\n]*\n?/y)![0].trim() !== delimiter);
  }
  endCommand('\n')
  return commands
}

/** Skips quotes, substitutions, and parentheses that are part of the word. */
function endOfWord(text: string, start: number): number {
  const closers: string[] = []
  let at = start
  for (; at < text.length; at++) {
    const [char, closer] = [text[at]!, closers.at(-1)]
    if (char === closer) closers.pop()
    else if (closer === "'") continue
    else if (char === '\\') at++
    else if (char === '"' || char === '`' || (char === "'" && closer !== '"')) closers.push(char)
    else if (char === '{' && text[at - 1] === '$') closers.push('}')
    else if (char === '(' && (closer !== '"' || text[at - 1] === '$')) closers.push(')')
    else if (closer === undefined && ' \t\r\n;&|)<>'.includes(char)) break
  }
  return at
}

/** What a word is expanded with. */
export interface ShellState {
  readonly variables: Map<string, string>
  /** `$0`, `$1` and so on. */
  argv: readonly string[]
}

/** As PATH_MAX. A script that keeps doubling a variable must not use up the memory. */
export const VALUE_CHARS_MAX = 4096
const ALL_ARGUMENTS = /^"?\$(?:[@*]|\{[@*]\})"?$/
/** A substitution that looks a program up in the PATH. The program's name stands for its result. */
const PATH_LOOKUP = /(?:\$\(|`) *(?:command -v|which|type -[pP]) +["']?([\w.-]+)["']? *[)`]/g
const PART = /\\(.)|\$(\w+)|\$\{(\w+)(?::?[-=]((?:[^{}]|\{[^{}]*\})*)|:?\?[^{}]*)?\}|\$[({@*#?!$].*|`.*|./gs

/** The fields that a word expands to. */
export function expandWord(word: string, state: ShellState): string[] {
  if (ALL_ARGUMENTS.test(word)) return state.argv.slice(1)
  const value = expandValue(word, state)
  return /['"\\]/.test(word) ? [value] : value.split(/\s+/).filter(Boolean)
}

/** Without field splitting, as in an assignment. The rest of a word is unknown from its first command substitution on. */
export function expandValue(written: string, state: ShellState): string {
  const word = written.replace(PATH_LOOKUP, '$1')
  let [value, quote] = ['', '']
  const parts = new RegExp(PART)
  for (let match = parts.exec(word); match; match = parts.exec(word)) {
    const [part, escaped, plain, braced, fallback] = match
    const name = plain ?? braced
    if (part === quote) quote = ''
    else if (quote === "'") {
      value += part[0]
      parts.lastIndex = match.index + 1
    } else if (quote === '' && (part === '"' || part === "'")) quote = part
    else if (name === undefined) value += escaped ?? (part.length > 1 ? UNKNOWN : part)
    else {
      const known = /^\d+$/.test(name) ? state.argv[Number(name)] : state.variables.get(name)
      value += known || expandValue(fallback ?? '', state)
    }
    if (value.length > VALUE_CHARS_MAX) return UNKNOWN
  }
  return value
}
