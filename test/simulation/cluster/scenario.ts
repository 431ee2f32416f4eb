import { intBetween, seededRng } from '../../../src/common/index.js'
import { pick, ROUND_S, roundsOf, shuffled } from '../../integration/operations/generator.js'
import type { Action, Scenario, Step } from './contract.js'
import { WORKLOADS } from './workloads/index.js'

const ROUNDS = 6
/** For how long steps begin, in seconds. There is no pause between the rounds. */
export const STEPS_S = ROUNDS * ROUND_S

/**
 * The scenario of a seed. It has only some of the workloads and faults, so that those meet often.
 * @param required actions and faults that it has in any case
 */
export function generate(seed: number, required: readonly string[] = []): Scenario {
  const rng = seededRng(seed)
  const all = WORKLOADS.flatMap((workload) => workload.actions)
  const unknown = required.find((name) => !all.some((action) => action.name === name))
  if (unknown) throw new Error(`no workload has the action "${unknown}"`)
  const some = <T>(items: readonly T[], max: number): T[] => shuffled(rng, items).slice(0, intBetween(rng, 1, max))
  const groups = WORKLOADS.map((w) => w.actions.filter((a) => !a.isFault)).filter((group) => group.length > 0)
  const chosen = [
    ...some(groups, 6).flatMap((group) => some(group, 2 * group.length)),
    ...some(
      all.filter((a) => a.isFault),
      8,
    ),
    ...all.filter((a) => required.includes(a.name)),
  ]
  return scenarioOf(seed, chosen)
}

/** @param actions with at least one fault, and one that is none */
export function scenarioOf(seed: number, actions: readonly Action[], roundCount = ROUNDS): Scenario {
  const rng = seededRng(~seed)
  const names = (isFault: boolean): string[] => actions.filter((a) => !!a.isFault === isFault).map((a) => a.name)
  const rounds = roundsOf(rng, names(false), names(true))
  const steps: Step[] = []
  for (let round = 0; round < roundCount; round++)
    for (const step of rounds.next().value) {
      // Races take milliseconds, so some steps follow the one before them closely.
      const closeS = (steps.at(-1)?.atS ?? 0) + intBetween(rng, 0, pick(rng, [20, 2000])) / 1000
      steps.push({ ...step, atS: rng.random() < 0.25 ? Number(closeS.toFixed(3)) : round * ROUND_S + step.atS })
    }
  return { seed, steps }
}

/** The seed, then a line for each step: its time, name, duration, victim and seed. */
export const formatScenario = ({ seed, steps }: Scenario): string =>
  [`seed ${seed}`, ...steps.map((s) => `${s.atS}s ${s.name}, ${s.durationS}s, ${s.victim}, ${s.seed}`)].join('\n')

/** Lines that begin with # are comments. */
export function parseScenario(text: string): Scenario {
  const [first = '', ...lines] = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /^[^#]/.test(line))
  if (!/^seed \d+$/.test(first)) throw new Error(`a scenario begins with "seed N", not with "${first}"`)
  const steps = lines.map((line): Step => {
    const [, at, name, duration, victim, seed] =
      /^([\d.]+)s (.+), (\d+)s, (leader|db|files|any), (\d+)$/.exec(line) ?? []
    if (!name) throw new Error(`invalid step "${line}": write it as "12s power-off, 30s, leader, 1"`)
    return { name, atS: Number(at), durationS: Number(duration), victim: victim as Step['victim'], seed: Number(seed) }
  })
  return { seed: Number(first.slice(5)), steps }
}
