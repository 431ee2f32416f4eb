// The list of the previous release's documented names. Its file in test/data/interface is named after that release.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const LISTS_DIR = 'test/data/interface'
const LINE_WIDTH = 120

/** One name of the public interface, as "KIND SUBJECT: NAME". Neither part has ": ", and the name has no space. */
export type Entry = string

export const entry = (subject: string, name: string): Entry => `${subject}: ${name}`
export const kindOf = (e: Entry): string => /^\w+/.exec(e)![0]
const split = (e: Entry): [subject: string, name: string] => e.split(': ') as [string, string]

/** One paragraph for each subject, with indented continuation lines. */
export function formatList(entries: Iterable<Entry>): string {
  const lines: string[] = []
  let previous = ''
  for (const [subject, name] of [...new Set(entries)].sort().map(split)) {
    if (subject !== previous) lines.push(`${subject}: ${name}`)
    else if (lines.at(-1)!.length + name.length >= LINE_WIDTH) lines.push(`  ${name}`)
    else lines.push(`${lines.pop()} ${name}`)
    previous = subject
  }
  return lines.map((line) => `${line}\n`).join('')
}

export function parseList(text: string): Entry[] {
  const paragraphs = text.replaceAll(/\r?\n +/g, ' ').split(/\r?\n/)
  return paragraphs
    .filter((line) => line !== '')
    .flatMap((line) => {
      const [subject, names] = split(line)
      if (!names) throw new Error(`expected "SUBJECT: NAME...", found "${line}"`)
      return names.split(' ').map((name) => entry(subject, name))
    })
}

/** The release whose names are listed. */
export const recordedVersion = (): string => readdirSync(LISTS_DIR)[0]!.replace(/\.txt$/, '')

/** Whether users may rely on an entry. The routes between nodes count only if docs/api.md has them. */
export function isDocumented(e: Entry, apiReference: string): boolean {
  const path = split(e)[1]
  return kindOf(e) !== 'routes' || !path.startsWith('/shoal/node/') || apiReference.includes(path.split('/{}')[0]!)
}

export const listFile = (version: string): string => join(LISTS_DIR, `${version}.txt`)

export const recordedEntries = (): Entry[] => parseList(readFileSync(listFile(recordedVersion()), 'utf8'))

/** The recorded entries that a build does not have. A route that ends with `*` serves all paths below it. */
export function missingEntries(recorded: readonly Entry[], present: Iterable<Entry>): Entry[] {
  const known = new Set(present)
  const wildcards = [...known].filter((e) => kindOf(e) === 'routes' && e.endsWith('/*')).map((e) => e.slice(0, -1))
  const tables = [...known].filter((e) => kindOf(e) === 'columns')
  return recorded.filter(
    (e) =>
      !known.has(e) &&
      !wildcards.some((prefix) => e.startsWith(prefix)) &&
      !tables.some((table) => hasColumns(table, e)),
  )
}

/** Whether a table has the recorded columns in their order. It may have further ones. */
function hasColumns(table: Entry, recorded: Entry): boolean {
  const [[command, header], [recordedCommand, recordedHeader]] = [split(table), split(recorded)]
  const wanted = recordedHeader.split(',')
  return (
    command === recordedCommand &&
    header
      .split(',')
      .filter((name) => wanted.includes(name))
      .join() === recordedHeader
  )
}

export const describeMissing = (missing: readonly Entry[]): string =>
  `the previous release has these, and this build does not (${LISTS_DIR}):\n${formatList(missing)}`
