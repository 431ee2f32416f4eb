// Compares what a script gave on two releases, and applies the list of accepted differences.
import { isDeepStrictEqual } from 'node:util'
import { type Json, type Step, typeOf } from './step-results.js'

/** One line for each, "SCRIPT/STEP: what". Steps that the old release has skipped are not compared. */
export function stepDifferences(script: string, before: readonly Step[], after: readonly Step[]): string[] {
  return before.flatMap((old) => {
    const current = after.find(({ name }) => name === old.name)
    return differencesOf(old, current).map((what) => `${script}/${old.name}: ${what}`)
  })
}

function differencesOf(old: Step, current: Step | undefined): string[] {
  if (!current) return ['did not run']
  // The output of a command that now fails, or no longer does, would only repeat that.
  if (old.status !== current.status) return [change('exit status', old.status, current.status)]
  if (old.kind === 'table') return tableDifferences(old.output as string[][], current.output as string[][])
  if (old.kind === 'text' || old.kind === 'error')
    return lineDifferences(old.output as string[], current.output as string[])
  return valueDifferences(old.output, current.output, old.kind === 'fields' ? 'type of ' : 'output')
}

const change = (what: string, before: Json, after: Json | undefined): string =>
  `${what} was ${JSON.stringify(before)}, is ${after === undefined ? 'missing' : JSON.stringify(after)}`

/** Shows the lines from the first that differs to the last. */
function lineDifferences(before: readonly string[], after: readonly string[]): string[] {
  if (isDeepStrictEqual(before, after)) return []
  const shorter = Math.min(before.length, after.length)
  let [head, tail] = [0, 0]
  while (head < shorter && before[head] === after[head]) head++
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++
  const middle = (lines: readonly string[]): string[] => lines.slice(head, lines.length - tail)
  return [change(`output from line ${head + 1}`, middle(before), middle(after))]
}

/** An object may gain fields. An array may not gain items. */
function valueDifferences(before: Json, after: Json | undefined, path: string): string[] {
  if (before === after) return []
  if (
    after === undefined ||
    typeof before !== 'object' ||
    typeOf(before) !== typeOf(after) ||
    (Array.isArray(before) && before.length !== (after as Json[]).length)
  )
    return [change(path, before, after)]
  const pathTo = (key: string): string =>
    Array.isArray(before) ? `${path}[${key}]` : path.endsWith(' ') ? `${path}${key}` : `${path}.${key}`
  return Object.entries(before!).flatMap(([key, value]) =>
    valueDifferences(value, (after as Record<string, Json>)[key], pathTo(key)),
  )
}

/** A table may gain columns. Those that it had keep their order. */
function tableDifferences([titles = [], ...rows]: string[][], [newTitles = [], ...newRows]: string[][]): string[] {
  const kept = newTitles.filter((title) => titles.includes(title))
  if (!isDeepStrictEqual(titles, kept)) return [change('header', titles, newTitles)]
  if (rows.length !== newRows.length) return [change('number of rows', rows.length, newRows.length)]
  return titles.flatMap((title, column) => {
    const cells = rows.map((row) => row[column]!)
    const newCells = newRows.map((row) => row[newTitles.indexOf(title)]!)
    return isDeepStrictEqual(cells, newCells) ? [] : [change(`column ${title}`, cells, newCells)]
  })
}

/** The names of the steps that a recording lacks, or has with another command. */
export function unrecordedSteps(recorded: readonly Step[], steps: readonly Step[]): string[] {
  const isRecorded = ({ name, kind, command }: Step): boolean =>
    recorded.some((old) => old.name === name && old.kind === kind && old.command === command)
  return steps.filter((step) => !isRecorded(step)).map(({ name }) => name)
}

/** The differences that a list accepts. Each of its lines is a difference as reported, " # ", and the reason. */
export function parseAccepted(text: string): string[] {
  const lines = text.split('\n').map((line) => line.trim())
  return lines
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => {
      const difference = /^(\S+\/\S+: .+) # \S/.exec(line)?.[1]
      if (!difference)
        throw new Error(`expected "SCRIPT/STEP: DIFFERENCE # why the old result was wrong", found "${line}"`)
      return difference
    })
}

/** `notRun` are the scripts that were left out: their lines may still apply. */
export function applyAccepted(
  differences: readonly string[],
  accepted: readonly string[],
  notRun: readonly string[],
): { unaccepted: string[]; obsolete: string[] } {
  return {
    unaccepted: differences.filter((difference) => !accepted.includes(difference)),
    obsolete: accepted.filter((line) => !differences.includes(line) && !notRun.includes(line.split('/')[0]!)),
  }
}
