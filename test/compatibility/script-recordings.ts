// The results of the scripts on the previous release, as test/data/scripts keeps them.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SCRIPTS, type ScriptResult } from './operator-scripts.js'
import { previousVersion } from './previous-release.js'
import { applyAccepted, parseAccepted, stepDifferences, unrecordedSteps } from './step-differences.js'
import type { Step } from './step-results.js'

const DIR = join('test/data/scripts', previousVersion())
const ACCEPTED = join(DIR, 'accepted.txt')

const fileOf = (script: string): string => join(DIR, `${script}.jsonl`)
const readOrEmpty = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8') : '')

export function record({ script, steps }: ScriptResult): void {
  mkdirSync(DIR, { recursive: true })
  writeFileSync(fileOf(script), steps.map((step) => `${JSON.stringify(step)}\n`).join(''))
}

export function recordedSteps(script: string): Step[] {
  const lines = readOrEmpty(fileOf(script)).split('\n')
  return lines.filter(Boolean).map((line) => JSON.parse(line) as Step)
}

export const acceptedDifferences = (): string[] => parseAccepted(readOrEmpty(ACCEPTED))

export const failuresOf = (results: readonly ScriptResult[]): string[] =>
  results.flatMap(({ script, failure }) => (failure === null ? [] : `${script}.sh stopped: ${failure}`))

/** All that is wrong with these results, given the recording and its accepted differences. */
export function compareWithRecording(results: readonly ScriptResult[]): string[] {
  const unrecorded = results.flatMap(({ script, steps }) =>
    unrecordedSteps(recordedSteps(script), steps).map(
      (name) => `${script}/${name} is new or has changed: run npm run soak -- previous-release --record ${script}`,
    ),
  )
  const { unaccepted, obsolete } = applyAccepted(
    results.flatMap(({ script, steps }) => stepDifferences(script, recordedSteps(script), steps)),
    acceptedDifferences(),
    SCRIPTS.filter((script) => !results.some((result) => result.script === script)),
  )
  return [
    ...failuresOf(results),
    ...unrecorded,
    ...unaccepted,
    ...obsolete.map((line) => `no longer applies, so remove it from ${ACCEPTED}: ${line}`),
  ]
}
