import { isSpace } from '../dockerfile/lines.js'
import { dockerfileError } from './source-error.js'

/** The word that announces a heredoc. */
export interface HeredocMarker {
  readonly name: string
  /** Whether variables in the text are replaced, because no part of the name is quoted. */
  readonly expands: boolean
  /** Whether tabs at the beginning of lines are removed (`<<-`). */
  readonly stripsTabs: boolean
}

/** `<<NAME` with the lines that follow the instruction. */
export interface Heredoc extends HeredocMarker {
  readonly content: string
}

const MARK = /^\d*<<(-?)[\t\r ]*((?:[^\s<>|&;()'"\\]|'[^']*'|"[^"]*"|\\.)+)/s

function readMark(text: string): { readonly mark: HeredocMarker; readonly length: number } | null {
  const [all, dash, quoted] = MARK.exec(text) ?? []
  if (all === undefined || quoted === undefined) return null
  const name = quoted.replace(/\\(.)|['"]/gs, '$1')
  return name === ''
    ? null
    : {
        mark: { name, expands: !/['"]/.test(quoted.replace(/\\./gs, '')), stripsTabs: dash === '-' },
        length: all.length,
      }
}

/** The heredoc that a text consists of; null if there is anything else. */
export function wholeMark(text: string): HeredocMarker | null {
  const read = readMark(text)
  return read?.length === text.length ? read.mark : null
}

/**
 * Finds the heredocs that a line announces at the beginning of its words. In quotes, and if `<<` shifts a number, $((1
 * << 2)), there is none. @returns The heredocs, and the rest of the line
 */
export function splitMarks(line: string): { readonly marks: readonly HeredocMarker[]; readonly rest: string } {
  const marks: HeredocMarker[] = []
  let rest = ''
  let from = 0
  let quote = ''
  let isWordStart = true
  let arithmeticDepth = 0
  for (let i = 0; i < line.length; i++) {
    const c = line[i]!
    if (c === '\\' && quote !== "'") i++
    else if (quote !== '') {
      if (c === quote) quote = ''
    } else if (c === "'" || c === '"') quote = c
    else if (line.startsWith('((', i)) arithmeticDepth++
    else if (arithmeticDepth > 0 && line.startsWith('))', i)) arithmeticDepth--
    else if (isWordStart && arithmeticDepth === 0 && /[\d<]/.test(c)) {
      // No name is as long as that, and so no part of the line is read twice.
      const read = readMark(line.slice(i, i + 1024))
      if (read) {
        marks.push(read.mark)
        rest += line.slice(from, i)
        from = i + read.length
        i = from - 1
      }
    }
    isWordStart = quote === '' && isSpace(line[i] ?? '')
  }
  return quote === '' ? { marks, rest: rest + line.slice(from) } : { marks: [], rest: line }
}

/** The name of the file that a heredoc becomes. @throws invalid `badDockerfile` */
export function fileNameOf({ name }: HeredocMarker): string {
  if (name.includes('/') || name === '.' || name === '..')
    throw dockerfileError(
      `"${name}" is not a valid file name; a heredoc's name is the file name, and the destination is its directory`,
    )
  return name
}

/** The text without tabs at the beginning of lines. */
export const withoutTabs = (text: string): string => text.replace(/^\t+/gm, '')
