import { invalid } from '../../common/index.js'
import { isSpace, trim, trimStart } from './lines.js'

const BLANKS = /[\t\v\f\r ]+/

/** Splits a line into its command word in lower case, its `--flags` and the rest. */
export function splitCommand(line: string, escapeWith = '\\'): { command: string; flags: string[]; rest: string } {
  const text = trim(line)
  const gap = BLANKS.exec(text)
  if (!gap) return { command: text.toLowerCase(), flags: [], rest: '' }
  const { flags, rest } = takeFlags(text.slice(gap.index + gap[0].length), escapeWith)
  return { command: text.slice(0, gap.index).toLowerCase(), flags, rest: trim(rest) }
}

/** Reads unquoted words that begin with `--`, up to the first other word or a bare `--`. */
function takeFlags(line: string, escapeWith: string): { flags: string[]; rest: string } {
  const flags: string[] = []
  let at = 0
  while (at < line.length) {
    while (at < line.length && isSpace(line[at]!)) at++
    if (!line.startsWith('--', at)) return { flags, rest: line.slice(at) }
    let word = ''
    let quote = ''
    for (; at < line.length && (quote !== '' || !isSpace(line[at]!)); at++) {
      const c = line[at]!
      if (c === escapeWith) word += line[++at] ?? ''
      else if (quote !== '') {
        if (c === quote) quote = ''
        else word += c
      } else if (c === "'" || c === '"') quote = c
      else word += c
    }
    if (word === '--') return { flags, rest: line.slice(at) }
    flags.push(word)
  }
  return { flags, rest: '' }
}

/** Splits a text at its blanks. Quotes and escapes keep a word together, and stay in it. */
export function quotedWords(text: string, escapeWith: string): string[] {
  const words: string[] = []
  let word: string | null = null
  let quote = ''
  const characters = [...text]
  for (let i = 0; i < characters.length; i++) {
    const c = characters[i]!
    if (quote === '' && isSpace(c)) {
      if (word) words.push(word)
      word = null
      continue
    }
    word ??= ''
    // Nothing can be escaped between single quotes, or at the very end.
    if (c === escapeWith && quote !== "'") {
      if (i + 1 < characters.length) word += c + characters[++i]!
      continue
    }
    if (c === quote) quote = ''
    else if (quote === '' && (c === "'" || c === '"')) quote = c
    word += c
  }
  if (word) words.push(word)
  return words
}

/** Splits a text at its blanks, whatever the quotes. */
export const splitOnWhitespace = (text: string): string[] => (text === '' ? [] : text.split(BLANKS))

/** A name and the text that follows it after blanks; null if nothing follows. */
export function nameAndRest(text: string): [string, string] | null {
  const gap = BLANKS.exec(text)
  return gap ? [text.slice(0, gap.index), text.slice(gap.index + gap[0].length)] : null
}

/** The end of the JSON list that the text begins with; 0 if it has none. */
function listEnd(text: string): number {
  let depth = 0
  let isQuoted = false
  for (let i = 0; i < text.length; i++) {
    const c = text[i]!
    if (isQuoted) {
      if (c === '\\') i++
      else if (c === '"') isQuoted = false
    } else if (c === '"') isQuoted = true
    else if (c === '[' || c === '{') depth++
    else if ((c === ']' || c === '}') && --depth === 0) return i + 1
  }
  return 0
}

/**
 * The strings of a JSON list; null if the text is not JSON.
 *
 * @throws invalid `badDockerfile` if it has anything but strings
 */
export function jsonStrings(text: string): string[] | null {
  let list: unknown
  try {
    list = JSON.parse(text)
  } catch {
    return null
  }
  if (!(list as unknown[]).every((x) => typeof x === 'string'))
    throw invalid('badDockerfile', 'when using JSON array syntax, arrays must be comprised of strings only')
  return list as string[]
}

/**
 * The JSON list that the text begins with; null if there is none, so that the text is words or a shell's command. As in
 * dockerd, anything after the list is ignored.
 *
 * @throws invalid `badDockerfile` for a list with anything but strings
 */
export function jsonList(text: string): string[] | null {
  const from = trimStart(text)
  return from.startsWith('[') ? jsonStrings(from.slice(0, listEnd(from))) : null
}
