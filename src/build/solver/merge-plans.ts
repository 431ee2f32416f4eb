import { withTrees } from '../frontend/step-list.js'
import type { Plan, Step, StepIndex, Tree } from '../graph.js'
import { digestOfJson } from './tree.js'

/**
 * Merges the plans of one build file for several platforms into one. Steps that are the same in several plans, such as
 * the client's files and stages for the build platform, occur once. `targets` are in the order of the plans.
 */
export function mergePlans(plans: readonly Plan[]): { readonly plan: Plan; readonly targets: readonly Tree[] } {
  const [first] = plans
  if (plans.length === 1) return { plan: first!, targets: [first!.target] }
  const steps: Step[] = []
  const known = new Map<string, StepIndex>()
  const targets = plans.map((plan) => {
    const places: StepIndex[] = []
    const place = (tree: Tree): Tree => (tree === null ? null : places[tree]!)
    for (const old of plan.steps) {
      const step = withTrees(old, place)
      const key = digestOfJson({ ...step, name: '' })
      const at = known.getOrInsertComputed(key, () => steps.push(step) - 1)
      places.push(at)
    }
    return place(plan.target)
  })
  return { plan: { ...first!, steps, target: targets[0]! }, targets }
}
