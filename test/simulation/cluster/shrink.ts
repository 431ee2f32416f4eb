import type { Scenario, Step } from './contract.js'

/** Removes ever smaller groups of steps, and then idle time, for as long as the scenario still fails. */
export async function shrink(scenario: Scenario, fails: (scenario: Scenario) => Promise<boolean>): Promise<Scenario> {
  let { steps } = scenario
  const attempt = async (fewer: readonly Step[]): Promise<boolean> => {
    const isKept = await fails({ ...scenario, steps: fewer })
    if (isKept) steps = fewer
    return isKept
  }
  for (const name of new Set(steps.map((step) => step.name))) await attempt(steps.filter((step) => step.name !== name))
  for (let size = Math.ceil(steps.length / 2); size > 0;) {
    const before = steps.length
    for (let end = steps.length; end > 0; end -= size) await attempt(steps.filter((_, i) => i < end - size || i >= end))
    if (size > 1 || steps.length === before) size = Math.floor(size / 2)
  }
  for (let i = 0; i < steps.length; i++) {
    const idleS = Math.floor(steps[i]!.atS - (i === 0 ? 0 : steps[i - 1]!.atS + 30))
    if (idleS > 0) await attempt(steps.map((s, k) => (k < i ? s : { ...s, atS: Number((s.atS - idleS).toFixed(3)) })))
  }
  return { ...scenario, steps }
}
