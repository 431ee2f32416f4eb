// What the seeds of a soak have met: failures, grouped by check and message, and known faults.
import { PROJECT_NAMES } from './project.js'
import type { Violation } from './violation.js'

/** How many seeds a line of the report names. */
const SEEDS_MAX = 5
const STACK_NAME = new RegExp(`(?<![a-z])(${[...PROJECT_NAMES].reverse().join('|')})(?![a-z])`, 'g')
/** A word with a digit: an ID, a host, a time or a count. */
const NUMBER = /[a-z]*\d[a-z\d]*/gi

/** A violation's check and message, without the names and numbers that differ between seeds. */
export const signatureOf = ({ check, message }: Pick<Violation, 'check' | 'message'>): string =>
  `${check}: ${message.split('\n')[0]!.replace(STACK_NAME, 'STACK').replace(NUMBER, 'N').slice(0, 200)}`

/** Counts findings by their text, and keeps the first seeds of each. */
export class Findings {
  total = 0
  readonly #groups = new Map<string, { count: number; readonly seeds: number[] }>()

  add(text: string, seed: number): void {
    const group = this.#groups.get(text) ?? { count: 0, seeds: [] }
    this.#groups.set(text, group)
    this.total++
    group.count++
    if (group.seeds.length < SEEDS_MAX && !group.seeds.includes(seed)) group.seeds.push(seed)
  }

  /** The most frequent comes first. */
  lines(): string[] {
    return [...this.#groups]
      .sort(([, a], [, b]) => b.count - a.count)
      .map(([text, { count, seeds }]) => `${count} times, first with seeds ${seeds.join(' ')}: ${text}`)
  }
}
