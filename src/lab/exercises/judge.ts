// Compares a lab's state with the checks of an exercise.
import type { Check } from './file.js'
import type { LabState } from './state.js'

export interface CheckResult {
  readonly check: Check
  /** Empty if the goal is reached. */
  readonly missing: readonly string[]
}

/** `remembered` has the goals that an earlier call has seen reached. */
export async function judge(
  checks: readonly Check[],
  state: LabState,
  remembered: readonly string[],
): Promise<CheckResult[]> {
  const results: CheckResult[] = []
  for (const check of checks) {
    const isDone = check.isRemembered && remembered.includes(check.goal)
    const problems = isDone ? [] : await Promise.all(check.conditions.map(async (condition) => condition(state)))
    results.push({ check, missing: [...new Set(problems.filter((problem) => problem !== false))] })
  }
  return results
}

export const resultLines = (results: readonly CheckResult[]): string[] =>
  results.flatMap(({ check: { goal, hint }, missing }) =>
    missing.length === 0
      ? `done     ${goal}`
      : [`missing  ${goal}`, ...[...missing, ...(hint ? [`Hint: ${hint}`] : [])].map((line) => `           ${line}`)],
  )
