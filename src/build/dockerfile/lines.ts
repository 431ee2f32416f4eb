import { invalid } from '../../common/index.js'

/** One instruction with its continued lines joined. */
export interface LogicalLine {
  readonly text: string
  /** The numbers of its first and last line in the file, from 1. */
  readonly first: number
  readonly last: number
}

/** The instructions of a build file as text. */
export interface Lines {
  readonly lines: readonly LogicalLine[]
  /** The character that escapes others and, at the end of a line, continues it. */
  readonly escapeWith: string
  readonly warnings: readonly string[]
}

/** Unicode white space. Unlike Go, JavaScript's `\s` also matches the byte order mark. */
export const SPACES = '\\t\\n\\v\\f\\r \\u0085\\u00a0\\u1680\\u2000-\\u200a\\u2028\\u2029\\u202f\\u205f\\u3000'
const LEADING = new RegExp(`^[${SPACES}]+`)
const ONE_SPACE = new RegExp(`^[${SPACES}]$`)

/** Removes the leading spaces. */
export const trimStart = (text: string): string => text.replace(LEADING, '')
/** Whether a character is one of those spaces. */
export const isSpace = (character: string): boolean => ONE_SPACE.test(character)

/**
 * Removes spaces at both ends. The loop is much faster than a regular expression, which would try each run of blanks in
 * the line.
 */
export function trim(text: string): string {
  let end = text.length
  while (end > 0 && isSpace(text[end - 1]!)) end--
  return trimStart(text.slice(0, end))
}

/** The longest line that docker accepts. */
export const LINE_BYTES_MAX = 64 * 1024 - 1
const DIRECTIVE = /^#\s*([a-zA-Z][a-zA-Z0-9]*)\s*=(.+)$/
const KNOWN_DIRECTIVES = ['escape', 'syntax']

/** Reads parser directives: comments of the form name=value before everything else, each at most once. */
class Directives {
  escapeWith = '\\'
  #isDone = false
  readonly #seen = new Set<string>()

  read(line: string): void {
    if (this.#isDone) return
    const [, name = '', text = ''] = DIRECTIVE.exec(line) ?? []
    const value = trim(text)
    const key = name.toLowerCase()
    if (!KNOWN_DIRECTIVES.includes(key)) {
      this.#isDone = true
      return
    }
    if (this.#seen.has(key)) throw invalid('badDockerfile', `only one ${key} parser directive can be used`)
    this.#seen.add(key)
    if (key !== 'escape') return
    if (value !== '\\' && value !== '`')
      throw invalid('badDockerfile', `invalid escape token '${value}' does not match \` or \\`)
    this.escapeWith = value
  }
}

/** The lines of a text without their ends. The text after the last line end only counts if it is not empty. */
export function physicalLines(text: string): string[] {
  const lines = text.split('\n')
  if (lines.at(-1) === '') lines.pop()
  return lines.map((line) => line.replace(/\r$/, ''))
}

/**
 * The line without the character that continues it; null if the line is not continued. A doubled character does not
 * continue it.
 */
export function continued(line: string, escapeWith: string): string | null {
  let end = line.length
  while (end > 0 && ' \t'.includes(line[end - 1]!)) end--
  const body = line.slice(0, end)
  if (!body.endsWith(escapeWith)) return null
  const before = body.slice(0, -1)
  return before.endsWith(escapeWith) ? null : before
}

/**
 * Reads a Dockerfile's directives and returns its instructions, without comments and empty lines.
 *
 * @throws invalid `badDockerfile`
 */
export function logicalLines(text: string): Lines {
  const directives = new Directives()
  const lines: LogicalLine[] = []
  const warnings: string[] = []
  const physical = physicalLines(text)
  for (let at = 0; at < physical.length;) {
    if (Buffer.byteLength(physical[at]!) > LINE_BYTES_MAX)
      throw invalid('badDockerfile', `dockerfile line greater than max allowed size of ${LINE_BYTES_MAX}`)
    const line = trimStart(physical[at++]!)
    directives.read(line)
    const first = at
    let joined = line.startsWith('#') ? '' : line
    let open = continued(joined, directives.escapeWith)
    if (open === null && joined === '') continue
    let hasEmpty = false
    while (open !== null && at < physical.length) {
      joined = open
      const next = physical[at++]!
      const bare = trimStart(next)
      if (bare.startsWith('#')) continue
      if (bare === '') {
        hasEmpty = true
        continue
      }
      const more = continued(next, directives.escapeWith)
      joined += more ?? next
      open = more === null ? null : joined
    }
    joined = open ?? joined
    if (hasEmpty) warnings.push(`[WARNING]: Empty continuation line found in: ${joined}`)
    lines.push({ text: joined, first, last: at })
  }
  if (warnings.length > 0) warnings.push('[WARNING]: Empty continuation lines will become errors in a future release.')
  if (lines.length === 0) throw invalid('badDockerfile', 'file with no instructions')
  return { lines, escapeWith: directives.escapeWith, warnings }
}
