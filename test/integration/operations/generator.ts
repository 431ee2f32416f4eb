// Draws what happens in a run. Pure: the same seed gives the same steps, though not the same timing in the cluster.
import { intBetween, type Rng, seededRng } from '../../../src/common/index.js'

export const ACTIONS = [
  'deploy',
  'bad deploy',
  'rollback',
  'scale',
  'drain',
  'rebalance',
  'move',
  'cancel move',
  'backup',
  'restore',
  'cancel',
  'prune',
  'prune copies',
  'update secret',
  'update certificate',
  'renew certificate',
  'change users',
  'swap roles',
  'replace host',
  'restart daemon',
] as const
export type ActionName = (typeof ACTIONS)[number]

export const FAULTS = [
  'power-off',
  'daemon crash',
  'freeze',
  'isolation',
  'partition',
  'one-way partition',
  'packet loss',
  'full disk',
  'full target',
  'clock jump',
  'dead registry',
  'dead CA',
  'dead receiver',
  'killed command',
] as const
/** These are not drawn: each has its place in the rounds. */
export const STORAGE_FAULTS = ['lost data file', 'truncated data file', 'full managers'] as const
export type FaultName = (typeof FAULTS | typeof STORAGE_FAULTS)[number]

/** The host that a step is about: the leader, the one that runs the task of a volume, or any. */
export type Victim = 'leader' | 'db' | 'files' | 'any'

export interface Step<Name extends string = ActionName | FaultName> {
  readonly name: Name
  /** From the start of its round. */
  readonly atS: number
  /** How long a fault lasts. */
  readonly durationS: number
  readonly victim: Victim
  /** For its other choices, so that these do not depend on the order in which steps run. */
  readonly seed: number
}

/** Steps begin in this part of a round. Then the faults end, and the cluster is checked. */
export const ROUND_S = 150
/** The faults that cause most outages are drawn more often. */
const FREQUENT_FAULTS = ['power-off', 'power-off', 'daemon crash', 'isolation', 'full disk', 'killed command'] as const

export const pick = <T>(rng: Rng, all: readonly T[]): T => all[intBetween(rng, 0, all.length - 1)]!

export function shuffled<T>(rng: Rng, all: readonly T[]): T[] {
  const rest = [...all]
  return all.map(() => rest.splice(intBetween(rng, 0, rest.length - 1), 1)[0]!)
}

/** The steps of each round, by their time. Actions and faults are drawn independently, so they overlap in any way. */
export function* rounds(seed: number): Generator<Step[], never> {
  const drawn = roundsOf<Step['name']>(seededRng(seed), ACTIONS, [...FAULTS, ...FREQUENT_FAULTS])
  const rng = seededRng(seed + 1)
  const damaged = endlessly<Victim>(rng, ['files', 'db', 'any'])
  const step = (name: FaultName, victim: Victim, atS: number): Step => ({
    name,
    victim,
    atS,
    durationS: 0,
    seed: intBetween(rng, 0, 2 ** 31 - 1),
  })
  for (let i = 0; ; i++) {
    // In a round of its own, where no other fault excuses a command that fails.
    if (i % 2 === 0) yield [step('full managers', i % 6 === 2 ? 'leader' : 'any', 0)]
    const name = i % 2 === 0 ? 'lost data file' : 'truncated data file'
    const damage = step(name, damaged.next().value, intBetween(rng, 0, ROUND_S / 2))
    yield [...drawn.next().value, damage].sort((a, b) => a.atS - b.atS)
  }
}

/** The same for other steps. Neither list may be empty. */
export function* roundsOf<Name extends string>(
  rng: Rng,
  actionNames: readonly Name[],
  faultNames: readonly Name[],
): Generator<Step<Name>[], never> {
  const actions = endlessly(rng, actionNames)
  const faults = endlessly(rng, faultNames)
  const draw = (names: Iterator<Name, never>, gapMaxS: number): Step<Name>[] => {
    const steps: Step<Name>[] = []
    for (let atS = intBetween(rng, 0, 10); atS < ROUND_S; atS += intBetween(rng, 1, gapMaxS))
      steps.push({
        name: names.next().value,
        atS,
        // Shorter than a node takes to be down, longer than that, or long enough for an outage that needs an alert.
        durationS: pick(rng, [intBetween(rng, 1, 8), intBetween(rng, 10, 35), intBetween(rng, 65, 90)]),
        victim: pick(rng, ['leader', 'leader', 'db', 'files', 'any', 'any']),
        seed: intBetween(rng, 0, 2 ** 31 - 1),
      })
    return steps
  }
  for (;;) yield [...draw(actions, 24), ...draw(faults, 45)].sort((a, b) => a.atS - b.atS)
}

/** Every item comes once before any comes again. */
function* endlessly<T>(rng: Rng, all: readonly T[]): Generator<T, never> {
  for (;;) yield* shuffled(rng, all)
}
