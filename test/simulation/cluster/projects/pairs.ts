// Counts how often each action has run in each lasting state of a project.
import { hasCopy } from './actions/copies.js'
import { hasOneOff } from './actions/habits.js'
import type { Team } from './actions/team.js'
import { JobRuns } from './migrations.js'
import { hasStandby } from './project.js'

const hangsIn = ({ cluster, name }: Team): string | null => cluster.operator.sim.state(JobRuns).hangsIn(name)

/** The states that last from one action to the next, and whether a team's project is in them. */
const STATES = {
  'hanging deploy': (team) => hangsIn(team) === 'production',
  'hanging rehearsal': (team) => hangsIn(team) === 'rehearsal',
  'one-off container': hasOneOff,
  'stopped service': ({ stack }) => stack.stopped.size + stack.unstarted.size > 0,
  copy: hasCopy,
  'changed group': ({ stack }) => stack.hasLeftGroup || stack.hasNewMember,
  standby: ({ stack }) => stack.current.some(({ protection }) => hasStandby(protection)),
  'isolated node': ({ isolatedHost }) => isolatedHost !== null,
  'scheduled updates': ({ stack }) => stack.hasSchedule === 'yes',
  'rollback without data': ({ stack }) => stack.schemaPromise === 'job with data',
} satisfies Record<string, (team: Team) => boolean>

export type State = keyof typeof STATES
const NAMES = Object.keys(STATES) as State[]

export const statesOf = (team: Team): State[] => NAMES.filter((state) => STATES[state](team))

export class Pairs {
  /** How often each action has run in each state. An action that could have been drawn there has at least a 0. */
  readonly #counts = new Map(NAMES.map((state) => [state, new Map<string, number>()]))

  /** `actions` has the names of all actions. */
  constructor(private readonly actions: readonly string[]) {}

  /** Notes that these actions have something to act on in the states. */
  offer(actions: readonly string[], states: readonly State[]): void {
    for (const counts of states.map((state) => this.#counts.get(state)!))
      for (const action of actions) counts.set(action, counts.get(action) ?? 0)
  }

  add(action: string, states: readonly State[]): void {
    for (const counts of states.map((state) => this.#counts.get(state)!))
      counts.set(action, (counts.get(action) ?? 0) + 1)
  }

  /** The number of the states in which the action has not run yet. */
  missing(action: string, states: readonly State[]): number {
    return states.filter((state) => !this.#counts.get(state)!.get(action)).length
  }

  /** The share of a state's possible pairs that are missing; 1 for a state that no project has been in. */
  missingShare(state: State): number {
    const counts = [...this.#counts.get(state)!.values()]
    return counts.length === 0 ? 1 : counts.filter((count) => count === 0).length / counts.length
  }

  /** Returns the lines of the report: the totals, and each state's missing pairs. */
  lines(): string[] {
    const rows = [...this.#counts].map(([state, counts]) => ({
      state,
      missing: this.actions.filter((action) => counts.get(action) === 0),
      impossible: this.actions.filter((action) => !counts.has(action)),
    }))
    const sum = (key: 'missing' | 'impossible'): number => rows.reduce((total, row) => total + row[key].length, 0)
    const all = this.actions.length * rows.length
    return [
      ...rows.flatMap(({ state, missing, impossible }) => {
        if (impossible.length === this.actions.length) return `state "${state}" was never reached`
        return [
          ...(missing.length > 0 ? [`in state "${state}", not drawn: ${missing.join(', ')}`] : []),
          ...(impossible.length > 0 ? [`in state "${state}", never possible: ${impossible.join(', ')}`] : []),
        ]
      }),
      `${all - sum('missing') - sum('impossible')} of ${all} pairs of action and state have run; ${sum('missing')} were not drawn, and ${sum('impossible')} were never possible`,
    ]
  }
}
