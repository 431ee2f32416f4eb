import { readBounded } from './bounded-read.js'
import { invalid } from './errors.js'
import { positionAt, strictFileText, TEXT_FILE_BYTES_MAX } from './file-text.js'

const DEPTH_MAX = 200
const VALUES_MAX = 100_000

const SPACE = /[ \t\r\n]*/y
const LITERAL = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y
// biome-ignore lint/suspicious/noControlCharactersInRegex: JSON forbids exactly these in strings.
const PLAIN = /[^"\\\0-\x1f]*/y
const ESCAPE = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y

const HINTS: readonly (readonly [string, string])[] = [
  ['/#', 'JSON has no comments'],
  ["'\u2018\u2019\u201c\u201d", 'strings need plain double quotes'],
  ['\u00a0', 'found a no-break space (U+00A0)'],
]

/** A syntax error, or the position at which a limit is exceeded. */
export interface JsonProblem {
  readonly offset: number
  readonly why: string
}

/**
 * Validates JSON without building it; null if it is valid and within the limits. JSON.parse has no limits, and some of
 * its messages have no position and quote the text, which may contain passwords.
 */
export function findJsonProblem(text: string): JsonProblem | null {
  let at = 0
  const take = (pattern: RegExp): boolean => {
    pattern.lastIndex = at
    if (!pattern.test(text)) return false
    at = pattern.lastIndex
    return true
  }
  const next = (): string | undefined => {
    take(SPACE)
    return text[at]
  }
  const problem = (why: string): JsonProblem => ({ offset: at, why })
  const expected = (what: string): JsonProblem => {
    const hint = at < text.length ? HINTS.find(([first]) => first.includes(text[at]!))?.[1] : 'the file ends here'
    return problem(`expected ${what}${hint ? `: ${hint}` : ''}`)
  }
  const string = (): JsonProblem | null => {
    at++
    while (take(PLAIN) && take(ESCAPE));
    if (text[at] === '\\') return problem('invalid escape sequence: write \\\\ for a backslash')
    if (text[at] !== '"') return problem('unterminated string, or a control character in it')
    at++
    return null
  }
  let values = 0
  const value = (depth: number): JsonProblem | null => {
    const first = next()
    if (++values > VALUES_MAX) return problem(`more than ${VALUES_MAX} values`)
    if (first === '"') return string()
    if (first !== '[' && first !== '{') return take(LITERAL) ? null : expected('a value')
    if (depth === DEPTH_MAX) return problem(`arrays or objects are nested more than ${DEPTH_MAX} deep`)
    const end = first === '[' ? ']' : '}'
    at++
    for (let isFirst = true; next() !== end; isFirst = false) {
      if (!isFirst) {
        if (text[at] !== ',') return expected(`"," or "${end}"`)
        const comma = at++
        if (next() === end) return { offset: comma, why: `remove the comma before "${end}"` }
      }
      const found = (first === '{' ? key() : null) ?? value(depth + 1)
      if (found) return found
    }
    at++
    return null
  }
  const key = (): JsonProblem | null => {
    const found = next() === '"' ? string() : expected('a key in double quotes')
    if (found) return found
    if (next() !== ':') return expected('":"')
    at++
    return null
  }
  return value(0) ?? (next() === undefined ? null : expected('the end of the file'))
}

/** Parses JSON that a person wrote. @throws invalid `badJson`, with a message that begins with FILE:LINE:COLUMN */
export function parseJsonText(text: string, file: string, parse: (text: string) => unknown = JSON.parse): unknown {
  const found = findJsonProblem(text)
  if (!found) return parse(text)
  const { line, column } = positionAt(text, found.offset)
  throw invalid('badJson', `${file}:${line}:${column}: ${found.why}`, { line, column, why: found.why })
}

/**
 * Reads a JSON file. A blank file gives `blank`, or is an error without it.
 *
 * @throws invalid `fileTooLarge`, `badEncoding`, `badJson`, and the errors of open(2)
 */
export function readJsonFile(path: string, blank?: unknown, parse?: (text: string) => unknown): unknown {
  const text = strictFileText(readBounded(path, TEXT_FILE_BYTES_MAX), path)
  return blank !== undefined && text.trim() === '' ? blank : parseJsonText(text, path, parse)
}
