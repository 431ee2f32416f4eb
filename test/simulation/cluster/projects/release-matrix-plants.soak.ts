// npm run soak -- release-matrix-plants [BUG...]: whether the release matrix finds each planted bug by the expected check.
// See docs/internals/project-simulation.md.
import { register } from 'node:module'
import { plainPlan } from './matrix/plan.js'
import { MATRIX_PLANTS } from './matrix/plants.js'

register('./matrix/plants.js', import.meta.url)
const { runPlan } = await import('./matrix/run.js')

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(MATRIX_PLANTS)
const unknown = names.find((name) => !MATRIX_PLANTS[name])
if (unknown) throw new Error(`no bug "${unknown}": choose from ${Object.keys(MATRIX_PLANTS).join(', ')}`)

for (const name of names) {
  const { bug, check, cell } = MATRIX_PLANTS[name]!
  const [layout, kind] = cell
  Object.assign(globalThis, { plantedBugs: [name] })
  const [violation = ''] = (await runPlan(plainPlan(layout, [kind]))).split('\n')
  const isFound = violation.startsWith(`${check}:`)
  console.log(isFound ? `${name}: found by ${violation}` : `${name}: not found by ${check}: ${bug}. ${violation}`)
  if (!isFound) process.exitCode = 1
}
