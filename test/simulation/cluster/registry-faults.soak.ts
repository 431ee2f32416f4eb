// npm run soak -- registry-faults [FAILURES] [--seed N] [--trace]
// See docs/internals/forecast.md.
import { parseArgs } from 'node:util'
import { soakSeed } from '../../support/seed.js'
import { drawRegistryScenario, runRegistryTrial } from './forecast/registry-trial.js'
import { brokenPromises } from './forecast/trial.js'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seed: { type: 'string' }, trace: { type: 'boolean' } },
})
const count = Number(positionals[0] ?? (values.seed ? 1 : 200))
if (!Number.isInteger(count) || count < 1) throw new Error(`invalid number of failures "${positionals[0]}"`)
const first = soakSeed(values.seed)
let [promisedMore, promisedReturns] = [0, 0]

for (let seed = first; seed < first + count; seed++) {
  const trial = await runRegistryTrial(drawRegistryScenario(seed), values.trace ? console.log : undefined)
  const broken = brokenPromises(trial)
  for (const line of broken) console.log(`seed ${seed}: ${line}`)
  if (broken.length > 0) promisedMore++
  if (trial.forecast.Survives) promisedReturns++
}
console.log(`of ${count} forecasts, ${promisedReturns} promised a return, and ${promisedMore} more than happened`)
process.exitCode = promisedMore > 0 ? 1 : 0
