// npm run soak -- late-failure-plants [BUG...]: whether each planted bug fails its scenario of late failures.
// late-failures.test.ts runs the scenarios without the bugs. See docs/internals/project-simulation.md.
import { register } from 'node:module'
import { LATE_FAILURE_PLANTS } from './late-failures/plants.js'
import type { LateFailureScenario } from './late-failures/scenarios.js'

register('./late-failures/plants.js', import.meta.url)
const { execute } = await import('../run.js')
const scenarios: Record<string, LateFailureScenario> = (await import('./late-failures/scenarios.js')).LATE_FAILURES

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(LATE_FAILURE_PLANTS)
const unknown = names.find((name) => !LATE_FAILURE_PLANTS[name])
if (unknown) throw new Error(`no bug "${unknown}": choose from ${Object.keys(LATE_FAILURE_PLANTS).join(', ')}`)

let foundCount = 0
for (const name of names) {
  const { bug, check } = LATE_FAILURE_PLANTS[name]!
  const { hosts = ['m1'], run } = scenarios[check]!
  Object.assign(globalThis, { plantedBugs: [name] })
  const [violation] = (await execute({ hosts }, run)).violations
  console.log(
    violation ? `${name}: found by ${check}: ${violation.message.split('\n')[0]}` : `${name}: not found: ${bug}`,
  )
  if (violation) foundCount++
}
console.log(`${foundCount} of ${names.length} planted bugs were found`)
if (foundCount < names.length) process.exitCode = 1
