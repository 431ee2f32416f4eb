// npm run soak -- cluster-simulation [HOURS] [--seed N] [--with STEP]... [--file SCENARIO] [--trace] [--no-shrink]
// See docs/internals/simulation.md.
import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { soakSeed } from '../../support/seed.js'
import { runScenario } from './run.js'
import { formatScenario, generate, parseScenario, STEPS_S } from './scenario.js'
import { shrink } from './shrink.js'

const SEEDS_PER_LINE = 20

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seed: { type: 'string' },
    with: { type: 'string', multiple: true },
    file: { type: 'string' },
    trace: { type: 'boolean' },
    'no-shrink': { type: 'boolean' },
  },
})
const hours = Number(positionals[0] ?? (values.seed || values.file ? 0 : 500))
if (!(hours >= 0)) throw new Error(`invalid number of hours "${positionals[0]}"`)
const given = values.file ? parseScenario(readFileSync(values.file, 'utf8')) : null
const first = soakSeed(values.seed ?? given?.seed)
const count = Math.max(1, Math.ceil((hours * 3600) / STEPS_S))
const totals = { seeds: 0, failures: 0, faultsS: 0, simulatedS: 0 }

for (let seed = first; seed < first + count; seed++) {
  if (totals.seeds > 0 && totals.seeds % SEEDS_PER_LINE === 0) printTotals()
  const scenario = given ? { ...given, seed } : generate(seed, values.with)
  const { violations, simulatedMs } = await runScenario(scenario, { trace: values.trace ? console.log : undefined })
  totals.seeds++
  totals.simulatedS += simulatedMs / 1000
  totals.faultsS += Math.min(simulatedMs / 1000, STEPS_S)
  const [violation] = violations
  if (!violation) continue
  totals.failures++
  console.log(`seed ${seed} violates ${violation.check}: ${violation.message}`)
  if (values['no-shrink'] || values.trace) continue
  const begun = { seed, steps: scenario.steps.filter((step) => step.atS * 1000 <= simulatedMs) }
  const fails = async (s: typeof scenario) => (await runScenario(s)).violations[0]?.check === violation.check
  console.log(formatScenario(await shrink((await fails(begun)) ? begun : scenario, fails)))
  break
}

printTotals()
process.exitCode = totals.failures > 0 ? 1 : 0

function printTotals(): void {
  const { user, system } = process.cpuUsage()
  const inHours = (seconds: number): string => (seconds / 3600).toFixed(1)
  console.log(
    `${totals.failures} of ${totals.seeds} seeds failed: ${inHours(totals.simulatedS)} simulated hours, ${inHours(totals.faultsS)} of them under faults, in ${((user + system) / 1e6).toFixed(1)} CPU seconds`,
  )
}
