import type { Failure } from './batch.js'
import { isClusterStep, type Sequence, type Step } from './sequence.js'

/** Runs sequences that have the same cluster steps, and returns the failure of each. */
export type RunBatch = (sequences: readonly Sequence[]) => Promise<readonly (Failure | null)[]>

/**
 * Removes steps for as long as the same check fails. A batch takes little longer than one sequence, so all candidates that lack
 * only stack steps run together. Each removal of a cluster step needs a batch of its own.
 */
export async function shrink(failure: Failure, runBatch: RunBatch): Promise<Failure> {
  const { seed, steps } = failure.sequence
  const without = (removed: readonly Step[]): Sequence => ({ seed, steps: steps.filter((s) => !removed.includes(s)) })
  const batches = [
    slices(steps.filter((step) => !isClusterStep(step))).map(without),
    ...steps.filter(isClusterStep).map((step) => [without([step])]),
  ]
  for (const candidates of batches.filter((batch) => batch.length > 0)) {
    const [shortest] = (await runBatch(candidates))
      .flatMap((result) => (result?.check === failure.check ? result : []))
      .sort((a, b) => a.sequence.steps.length - b.sequence.steps.length)
    if (shortest) return shrink(shortest, runBatch)
  }
  return failure
}

/** All steps, their halves, their quarters and so on, down to each single step. */
function slices(steps: readonly Step[]): (readonly Step[])[] {
  if (steps.length <= 1) return steps.map((step) => [step])
  const middle = Math.ceil(steps.length / 2)
  return [steps, ...slices(steps.slice(0, middle)), ...slices(steps.slice(middle))]
}
