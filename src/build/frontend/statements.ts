import { type Pair, readPairs } from '../dockerfile/common-instructions.js'
import { continued, LINE_BYTES_MAX, physicalLines, trim, trimStart } from '../dockerfile/lines.js'
import { jsonStrings, nameAndRest, splitCommand, splitOnWhitespace } from '../dockerfile/words.js'
import type { BuildFile, SourceRange } from '../graph.js'
import { type Heredoc, splitMarks } from './heredoc.js'
import { dockerfileError, withLocation } from './source-error.js'

/** The text of one instruction, with what belongs to it. */
export interface Statement {
  /** The command word in lower case. */
  readonly command: string
  /** The command word as it is written. */
  readonly written: string
  readonly flags: readonly string[]
  readonly rest: string
  /** `rest` as a list, if it is a JSON list and the instruction takes one. */
  readonly list: readonly string[] | null
  /** The pairs of ENV and LABEL. */
  readonly pairs: readonly Pair[]
  /** The whole instruction in one line, without heredocs. */
  readonly code: string
  readonly heredocs: readonly Heredoc[]
  readonly range: SourceRange
  /** The comments directly above it, without their #. */
  readonly comments: readonly string[]
}

/** The contents of a build file. */
export interface Statements {
  readonly all: readonly Statement[]
  readonly escapeWith: string
  /** The parser directives by name. */
  readonly directives: ReadonlyMap<string, string>
  /** Lines of instructions that are continued over an empty line. */
  readonly emptyContinuations: readonly SourceRange[]
}

const DIRECTIVE = /^#\s*([a-zA-Z][a-zA-Z0-9]*)\s*=\s*(.+?)\s*$/
const DIRECTIVES = ['escape', 'syntax', 'check']
const TAKES_LIST = ['add', 'cmd', 'copy', 'entrypoint', 'run', 'shell', 'volume']
const TAKES_HEREDOC = ['add', 'copy', 'run']

/** How many instructions a build file may have. Each takes time and memory, and usual files have some dozens. */
const INSTRUCTIONS_MAX = 10_000
/** How many lines it may have, including those of heredocs. */
const LINES_MAX = 500_000
/** The message about the character NUL, which no program accepts in arguments or paths. */
const HAS_NUL = 'line contains a NUL character; save the file as UTF-8, without it'

/**
 * Reads comments of the form name=value before everything else, each at most once. A first line for a shell (`#!`) may
 * stand before them.
 */
function readDirectives(file: BuildFile, lines: readonly string[]): Map<string, string> {
  const found = new Map<string, string>()
  for (const [i, line] of lines.entries()) {
    if (i === 0 && line.startsWith('#!')) continue
    const [, name = '', value = ''] = DIRECTIVE.exec(trimStart(line)) ?? []
    const key = name.toLowerCase()
    if (!DIRECTIVES.includes(key)) break
    const range = { start: i + 1, end: i + 1 }
    if (found.has(key)) throw withLocation(dockerfileError(`only one ${key} parser directive can be used`), file, range)
    if (key === 'escape' && value !== '\\' && value !== '`')
      throw withLocation(dockerfileError(`invalid escape token '${value}' does not match \` or \\`), file, range)
    found.set(key, value)
  }
  return found
}

/**
 * The strings of a text that is a JSON list; null if it is words or a shell's command.
 *
 * @throws invalid `badDockerfile` for a list with anything but strings
 */
function jsonList(text: string): readonly string[] | null {
  const list = text.startsWith('[') ? jsonStrings(text) : null
  if (list?.some((x) => x.includes('\0'))) throw dockerfileError(HAS_NUL)
  return list
}

class Reader {
  readonly #lines: readonly string[]
  #next = 0

  constructor(private readonly file: BuildFile) {
    this.#lines = physicalLines(file.text)
    const end = LINES_MAX + 1
    if (this.#lines.length > LINES_MAX)
      throw withLocation(dockerfileError(`more than ${LINES_MAX} lines`), file, { start: end, end })
  }

  get lines(): readonly string[] {
    return this.#lines
  }

  /** The number of the last line that was read. */
  get line(): number {
    return this.#next
  }

  take(): string | undefined {
    const line = this.#lines[this.#next]
    if (line === undefined) return undefined
    this.#next++
    const isTooLong = line.length > LINE_BYTES_MAX / 4 && Buffer.byteLength(line) > LINE_BYTES_MAX
    const message = isTooLong ? `dockerfile line greater than max allowed size of ${LINE_BYTES_MAX}` : HAS_NUL
    if (isTooLong || line.includes('\0'))
      throw withLocation(dockerfileError(message), this.file, { start: this.#next, end: this.#next })
    return line
  }
}

/** Joins an instruction with the lines that continue it. */
function joinLines(reader: Reader, begin: string, escapeWith: string): { text: string; hasEmpty: boolean } {
  const parts: string[] = []
  let hasEmpty = false
  let open = continued(begin, escapeWith)
  if (open === null) return { text: begin, hasEmpty }
  while (open !== null) {
    parts.push(open)
    let next = reader.take()
    while (next !== undefined && /^(?:#|$)/.test(trimStart(next))) {
      if (trimStart(next) === '') hasEmpty = true
      next = reader.take()
    }
    if (next === undefined) break
    open = continued(next, escapeWith)
    if (open === null) parts.push(next)
  }
  return { text: parts.join(''), hasEmpty }
}

function readHeredocs(reader: Reader, line: string): Heredoc[] {
  return splitMarks(line).marks.map((mark) => {
    const content: string[] = []
    for (;;) {
      const next = reader.take()
      if (next === undefined) throw dockerfileError('unterminated heredoc')
      if ((mark.stripsTabs ? next.replace(/^\t+/, '') : next) === mark.name)
        return { ...mark, content: content.map((l) => `${l}\n`).join('') }
      content.push(next)
    }
  })
}

type Split = Pick<Statement, 'command' | 'written' | 'flags' | 'rest' | 'list' | 'pairs' | 'code'> & {
  readonly mayHaveHeredoc: boolean
}

/** Splits a line by the rules that apply to every instruction. Mistakes that are found here are reported first. */
function splitStatement(code: string, escapeWith: string, isTrigger = false): Split {
  const split = splitCommand(code, escapeWith)
  const { command, rest } = split
  const list =
    command === 'healthcheck'
      ? jsonList(nameAndRest(rest)?.[1] ?? '')
      : TAKES_LIST.includes(command)
        ? jsonList(rest)
        : null
  const pairs = command === 'env' || command === 'label' ? readPairs(rest, command.toUpperCase(), escapeWith) : []
  const inner = command === 'onbuild' && rest !== '' && !isTrigger ? splitStatement(rest, escapeWith, true) : null
  const mayHaveHeredoc = inner?.mayHaveHeredoc ?? (TAKES_HEREDOC.includes(command) && list === null)
  return { ...split, written: splitOnWhitespace(code)[0]!, list, pairs, code, mayHaveHeredoc }
}

/**
 * Splits a build file into statements, one for each instruction.
 *
 * @throws invalid `badDockerfile` with field `source`
 */
export function readStatements(file: BuildFile): Statements {
  const reader = new Reader(file)
  const directives = readDirectives(file, reader.lines)
  const escapeWith = directives.get('escape') ?? '\\'
  const all: Statement[] = []
  const emptyContinuations: SourceRange[] = []
  const directivesEnd = directives.size + (reader.lines[0]?.startsWith('#!') ? 1 : 0)
  let comments: string[] = []
  for (let line = reader.take(); line !== undefined; line = reader.take()) {
    const start = reader.line
    const bare = trimStart(line)
    if (bare.startsWith('#')) {
      const comment = trim(bare.slice(1))
      if (comment === '') comments = []
      else if (start > directivesEnd) comments.push(comment)
      continue
    }
    if (bare === '') {
      comments = []
      continue
    }
    try {
      const { text, hasEmpty } = joinLines(reader, bare, escapeWith)
      if (hasEmpty) emptyContinuations.push({ start: reader.line, end: reader.line })
      const code = trim(text)
      if (code === '') continue
      if (all.length === INSTRUCTIONS_MAX) throw dockerfileError(`more than ${INSTRUCTIONS_MAX} instructions`)
      const { mayHaveHeredoc, ...split } = splitStatement(code, escapeWith)
      const heredocs = mayHaveHeredoc && code.includes('<<') ? readHeredocs(reader, code) : []
      all.push({ ...split, comments, heredocs, range: { start, end: reader.line } })
    } catch (caught) {
      throw withLocation(caught, file, { start, end: reader.line })
    }
    comments = []
  }
  const end = Math.max(1, reader.line)
  if (all.length === 0) {
    const what = file.text === '' ? 'the Dockerfile cannot be empty' : 'file with no instructions'
    throw withLocation(dockerfileError(what), file, { start: end, end })
  }
  return { all, escapeWith, directives, emptyContinuations }
}
