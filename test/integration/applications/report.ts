// The tables that the soak prints. Pure.
import type { StepName } from './selection.js'

export interface StepResult {
  readonly step: StepName
  /** Whether the step has run only because a later one needs it. */
  readonly isSetup: boolean
  /** How long the step's commands took. */
  readonly seconds: number
  readonly requests: number
  readonly failedRequests: number
  readonly downtimeSeconds: number
  /** Null if the records could not be listed. */
  readonly lostRecords: number | null
  readonly duplicateRecords: number | null
  /** The kinds of the critical alerts. */
  readonly alerts: readonly string[]
  /** Why the step has failed. Empty if it has passed. */
  readonly failures: readonly string[]
  readonly notes: readonly string[]
}

export const hasFailed = ({ failures }: StepResult): boolean => failures.length > 0

const row = (name: string, cells: readonly (string | number)[]): string =>
  name.padEnd(17) + cells.map((cell) => String(cell).padStart(12)).join('')

export const STEP_HEADER = row('', ['seconds', 'requests', 'failed', 'downtime', 'lost', 'duplicates', 'critical'])

/** Returns a step's row, and a line for each failure and note. */
export function stepLines(result: StepResult): string[] {
  const verdict = result.isSetup ? 'setup' : hasFailed(result) ? 'FAIL' : 'ok'
  const { seconds, requests, failedRequests, downtimeSeconds, lostRecords, duplicateRecords, alerts } = result
  const records = [lostRecords ?? '?', duplicateRecords ?? '?']
  const cells = [seconds, requests, failedRequests, `${downtimeSeconds} s`, ...records, alerts.length]
  const details = [
    ...result.failures.map((failure) => `failure: ${failure}`),
    ...(alerts.length > 0 ? [`alerts: ${alerts.join(', ')}`] : []),
    ...result.notes,
  ]
  return [row(`${verdict.padEnd(6)}${result.step}`, cells), ...details.map((line) => `        ${line}`)]
}

/** Returns the downtimes of the same upgrade by `compose up` and by `deploy`, for the applications that had either. */
export function downtimeTable(results: ReadonlyMap<string, readonly StepResult[]>): string[] {
  const rows = [...results].flatMap(([application, steps]) => {
    const upgrades = ['compose', 'update'].map((name) =>
      steps.find(({ step, requests }) => step === name && requests > 0),
    )
    const cells = upgrades.flatMap((r) => (r ? [`${r.downtimeSeconds} s`, r.failedRequests] : ['-', '-']))
    return upgrades.some(Boolean) ? [row(application, cells)] : []
  })
  return rows.length > 0 ? ['', row('upgrade downtime', ['compose up', 'failed', 'deploy', 'failed']), ...rows] : []
}
