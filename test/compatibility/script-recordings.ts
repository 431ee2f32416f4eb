// The results of the scripts on earlier releases, as test/data/scripts keeps them.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SCRIPTS, type ScriptResult } from './operator-scripts.js'
import { applyAccepted, parseAccepted, stepDifferences, unrecordedSteps } from './step-differences.js'
import type { Step } from './step-results.js'

const DIR = 'test/data/scripts'
/** The versions that have a recording. */
export const RELEASES = readdirSync(DIR)

const fileOf = (version: string, script: string): string => join(DIR, version, `${script}.jsonl`)
const acceptedFileOf = (version: string): string => join(DIR, version, 'accepted.txt')
const readOrEmpty = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8') : '')

/** Records a script's results, unless the release has skipped it as a whole. */
export function record(version: string, { script, steps }: ScriptResult): void {
  if (steps.length === 0) return
  mkdirSync(join(DIR, version), { recursive: true })
  writeFileSync(fileOf(version, script), steps.map((step) => `${JSON.stringify(step)}\n`).join(''))
}

export function recordedSteps(version: string, script: string): Step[] {
  const lines = readOrEmpty(fileOf(version, script)).split('\n')
  return lines.filter(Boolean).map((line) => JSON.parse(line) as Step)
}

export const acceptedDifferences = (version: string): string[] => parseAccepted(readOrEmpty(acceptedFileOf(version)))

export const failuresOf = (results: readonly ScriptResult[]): string[] =>
  results.flatMap(({ script, failure }) => (failure === null ? [] : `${script}.sh stopped: ${failure}`))

/** Returns all that is wrong with these results, given the recordings and their accepted differences. */
export function compareWithRecordings(results: readonly ScriptResult[]): string[] {
  const unrecorded = results.flatMap(({ script, steps }) =>
    unrecordedSteps(recordedSteps(RELEASES.at(-1)!, script), steps).map(
      (name) => `${script}/${name} is new or has changed: run npm run soak -- previous-release --record ${script}`,
    ),
  )
  return [...failuresOf(results), ...unrecorded, ...RELEASES.flatMap((version) => differencesFrom(version, results))]
}

function differencesFrom(version: string, results: readonly ScriptResult[]): string[] {
  const { unaccepted, obsolete } = applyAccepted(
    results.flatMap(({ script, steps }) => stepDifferences(script, recordedSteps(version, script), steps)),
    acceptedDifferences(version),
    SCRIPTS.filter((script) => !results.some((result) => result.script === script)),
  )
  return [
    ...(unaccepted.length > 0 ? [`Differences from ${version}:`, ...unaccepted] : []),
    ...obsolete.map((line) => `no longer applies, so remove it from ${acceptedFileOf(version)}: ${line}`),
  ]
}
