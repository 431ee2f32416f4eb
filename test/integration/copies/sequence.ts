// Sequences of steps: their text form, and how they follow from a seed.
import { intBetween, type Rng, seededRng } from '../../../src/common/index.js'
import { pick } from '../operations/generator.js'
import { CLUSTER_ACTIONS } from './cluster-actions.js'
import { STACK_ACTIONS } from './stack-actions.js'

export interface Step {
  readonly action: string
  /** For the step's own choices, which therefore stay when other steps are removed. */
  readonly seed: number
}

export interface Sequence {
  /** For the stack file that is deployed before the first step. */
  readonly seed: number
  readonly steps: readonly Step[]
}

/** How many actions are drawn. One number of each list is chosen at random. */
interface Length {
  readonly clusterActions: number
  /** The stack actions before the first cluster step, between two, and after the last. */
  readonly before: readonly number[]
  readonly between: readonly number[]
  readonly after: readonly number[]
}

const LONG: Length = { clusterActions: 2, before: [1, 2, 3], between: [1, 2], after: [1, 2] }
const SHORT: Length = { clusterActions: 1, before: [1, 2, 2], between: [1], after: [0, 1, 1] }

export const isClusterStep = ({ action }: Step): boolean => Object.hasOwn(CLUSTER_ACTIONS, action)

/** Sequences that have the same cluster steps, so that they can share a cluster. */
export function generateBatch(seed: number, size: number, { isShort = false } = {}): Sequence[] {
  const length = isShort ? SHORT : LONG
  const rng = seededRng(seed)
  const shared: Step[] = []
  for (let i = 0; i < length.clusterActions; i++) {
    const unused = Object.entries(CLUSTER_ACTIONS).filter(([name]) => !shared.some(({ action }) => action === name))
    const step = draw(rng, unused)
    const { precededBy } = CLUSTER_ACTIONS[step.action]!
    if (precededBy) shared.splice(intBetween(rng, 0, shared.length), 0, { action: precededBy, seed: 0 })
    shared.push(step)
  }
  return Array.from({ length: size }, () => generateSequence(rng, shared, length))
}

function generateSequence(rng: Rng, shared: readonly Step[], length: Length): Sequence {
  const steps: Step[] = []
  const addStackSteps = (count: number): void => {
    for (let i = 0; i < count; i++) {
      const possible = Object.entries(STACK_ACTIONS).filter(
        ([, { after }]) => !after || steps.some(({ action }) => after.includes(action)),
      )
      steps.push(draw(rng, possible))
    }
  }
  addStackSteps(pick(rng, length.before))
  for (const step of shared) {
    steps.push(step)
    addStackSteps(pick(rng, step === shared.at(-1) ? length.after : length.between))
  }
  return { seed: newSeed(rng), steps }
}

function draw(rng: Rng, actions: readonly (readonly [string, { readonly weight: number }])[]): Step {
  const names = actions.flatMap(([name, { weight }]) => Array<string>(weight).fill(name))
  return { action: pick(rng, names), seed: newSeed(rng) }
}

const newSeed = (rng: Rng): number => intBetween(rng, 1, 99_999)

/** A sequence as `--sequence` takes it: "7, move 12, new swarm 3". */
export const sequenceText = ({ seed, steps }: Sequence): string =>
  [seed, ...steps.map((step) => `${step.action} ${step.seed}`)].join(', ')

/** The inverse of `sequenceText`. @throws if the text is no sequence */
export function parseSequence(text: string): Sequence {
  const [seed = '', ...parts] = text.split(',').map((part) => part.trim())
  if (!/^\d+$/.test(seed)) throw new Error(`invalid sequence "${text}": begin it with a seed, as in "7, move 12"`)
  const actions = Object.keys({ ...STACK_ACTIONS, ...CLUSTER_ACTIONS })
  const steps = parts.map((part): Step => {
    const [, action = '', stepSeed] = /^(.+) (\d+)$/.exec(part) ?? []
    if (!actions.includes(action))
      throw new Error(`invalid step "${part}": give one of ${actions.join(', ')}, and then a seed`)
    return { action, seed: Number(stepSeed) }
  })
  return { seed: Number(seed), steps }
}
