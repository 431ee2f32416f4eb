import type { Step } from './sequence.js'

/** Removes steps and options until no single one can be removed. The last step, which shows the difference, stays. */
export async function shrink(
  given: readonly Step[],
  stillDiffers: (steps: readonly Step[]) => Promise<boolean>,
): Promise<readonly Step[]> {
  let steps = given
  const attempt = async (smaller: readonly Step[]): Promise<void> => {
    if (await stillDiffers(smaller)) steps = smaller
  }
  for (let before: readonly Step[] = []; before !== steps;) {
    before = steps
    for (let i = steps.length - 2; i >= 0; i--) await attempt(steps.toSpliced(i, 1))
    for (const [i, step] of steps.entries())
      for (const option of step.options)
        await attempt(steps.with(i, { ...step, options: steps[i]!.options.filter((o) => o !== option) }))
  }
  return steps
}
