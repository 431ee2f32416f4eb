// Runs seeds, and adds up their results.
import { ACTIONS } from './actions.js'
import { COLLEAGUE_COMMANDS, OVERLAP_EVENTS } from './colleague.js'
import { CUTOVER_STATES } from './faults.js'
import { DATA_TWINS, drawPlan, isTwinSeed } from './plan.js'
import { type Result, type RunOptions, runPlan } from './run.js'
import { runTwins } from './twin.js'

/** The states that a long run has to reach, so that a product which refuses everything fails. */
export const REQUIRED_STATES: readonly string[] = [
  ...Object.keys(ACTIONS).map((name) => `action: ${name}`),
  ...CUTOVER_STATES.map((state) => `power failure in state ${state}`),
  ...COLLEAGUE_COMMANDS.map((command) => `colleague: ${command}`),
  ...OVERLAP_EVENTS.map((event) => `overlap: ${event}`),
  ...['daemon crash', 'partition', 'cancel', 'SIGINT', 'SIGKILL'],
  ...['rehearsal: passed', 'rehearsal: failed', 'rehearsal: undone with data'],
  ...['deploy: succeeded', 'deploy: rolled back', 'rollback: succeeded', 'data rollback: succeeded'],
  ...['a database keeps running', 'a worker starts late', 'undo of a Redis that kept running'],
  ...['own code: rehearsed', 'own code: rolling update succeeded', 'own code: rolling update rolled back'],
  ...['failover', 'failover in a cutover', 'takeover', 'refusal', 'restore: succeeded'],
  ...['release', ...Object.keys(DATA_TWINS)].map((action) => `twins compared: ${action}`),
]

export const runSeed = (seed: number, options: RunOptions): Promise<Result> =>
  (isTwinSeed(seed) ? runTwins : runPlan)(drawPlan(seed), options)

/** The totals of a soak. */
export class Totals {
  runCount = 0
  actionCount = 0
  failureCount = 0
  readonly reached = new Set<string>()
  /** The names of the runs that have met each known fault. */
  readonly met = new Map<string, string[]>()

  /** Adds the result of a run, and prints its violation. */
  add(name: string, { violation, met, reached, actionCount }: Result): void {
    this.runCount++
    this.actionCount += actionCount
    for (const state of reached) this.reached.add(state)
    for (const fault of met) this.met.set(fault, [...(this.met.get(fault) ?? []), name])
    if (!violation) return
    this.failureCount++
    console.log(`${name} violates ${violation.replaceAll('\n', ' | ')}`)
  }

  print(): void {
    for (const [fault, runs] of this.met)
      console.log(`known fault ${fault}: ${runs.length} times, first in ${runs.slice(0, 5).join(', ')}`)
    const { user, system } = process.cpuUsage()
    const cpuS = (user + system) / 1e6
    const speed = `${this.actionCount} actions in ${cpuS.toFixed(0)} CPU seconds, ${(this.actionCount / cpuS).toFixed(1)} a second`
    console.log(`${this.failureCount} of ${this.runCount} runs failed: ${speed}`)
  }
}

/** Parses the value of a soak's option. */
export function wholeNumber(option: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`invalid value "${text}" for ${option}: give a whole number above 0`)
  return Number(text)
}
