// The recorded times of the test files, which `npm test -- --all --record-times` writes.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'

/** What a test file took in a run of all tests, with its child processes. */
export interface FileTime {
  readonly cpuS: number
  readonly elapsedS: number
}

const PATH = 'test/runner/times.tsv'
/** A file without a record counts as quick, so that the short run includes a new file. */
const UNRECORDED: FileTime = { cpuS: 1, elapsedS: 1 }

let recorded: ReadonlyMap<string, FileTime> | undefined

/** Returns the short name of a compiled test file: "api/body" for build/test/api/body.test.js. */
export const testName = (file: string): string => file.replace(/^.*build\/test\//, '').replace(/\.test\.js$/, '')

export function recordedTime(file: string): FileTime {
  recorded ??= readTimes()
  return recorded.get(testName(file)) ?? UNRECORDED
}

function readTimes(): Map<string, FileTime> {
  const lines = existsSync(PATH) ? readFileSync(PATH, 'utf8').trim().split('\n').slice(1) : []
  const rows = lines.map((line) => line.split('\t'))
  return new Map(rows.map(([name, cpu, elapsed]) => [name!, { cpuS: Number(cpu), elapsedS: Number(elapsed) }]))
}

/** Replaces the record. `times` is keyed by the files' short names. */
export function writeTimes(times: ReadonlyMap<string, FileTime>): void {
  const lines = [...times].map(([name, { cpuS, elapsedS }]) => `${name}\t${cpuS.toFixed(1)}\t${elapsedS.toFixed(1)}\n`)
  writeFileSync(PATH, `file\tcpu_s\telapsed_s\n${lines.sort().join('')}`)
}
