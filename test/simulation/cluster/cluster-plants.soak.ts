// npm run soak -- cluster-plants [SEEDS] [FIRST] [BUG...]: how long the simulation takes to find each planted bug.
// A bug is found when a scenario fails with it alone, and passes without it. One search of the usual scenarios serves all
// bugs. Each that is left then gets scenarios with only the steps that lead to it.
import { register } from 'node:module'
import { soakSeed } from '../../support/seed.js'
import type { Scenario } from './contract.js'
import { PLANTS } from './plants.js'

register('./plants.js', import.meta.url)
const { runScenario } = await import('./run.js')
const { generate, scenarioOf } = await import('./scenario.js')
const { WORKLOADS } = await import('./workloads/index.js')

const DIRECTED_SEEDS = 20
const [count = 300, first = soakSeed()] = process.argv.slice(2, 4).map(Number)
const left = new Set(process.argv.length > 4 ? process.argv.slice(4) : Object.keys(PLANTS))
for (const name of left) if (!PLANTS[name]) throw new Error(`no bug "${name}": ${Object.keys(PLANTS).join(', ')}`)

function run(scenario: Scenario, plantedBugs: readonly string[]): ReturnType<typeof runScenario> {
  Object.assign(globalThis, { plantedBugs })
  return runScenario(scenario)
}

async function search(bugs: readonly string[], seeds: number, scenarioFor: (seed: number) => Scenario): Promise<void> {
  let [hours, cpuS] = [0, 0]
  for (let i = 0; i < seeds; i++) {
    const active = bugs.filter((name) => left.has(name))
    if (active.length === 0) return
    const [scenario, before] = [scenarioFor(first + i), process.cpuUsage()]
    const {
      violations: [violation],
      simulatedMs,
    } = await run(scenario, active)
    const { user, system } = process.cpuUsage(before)
    hours += simulatedMs / 3_600_000
    cpuS += (user + system) / 1e6
    if (!violation) continue
    const [other] = (await run(scenario, [])).violations
    if (other) {
      console.log(`seed ${scenario.seed} violates ${other.check} without a planted bug: ${other.message}`)
      process.exitCode = 1
      continue
    }
    const isLikely = (name: string): number => Number(PLANTS[name]!.check === violation.check)
    for (const name of active.sort((a, b) => isLikely(b) - isLikely(a))) {
      const found = active.length === 1 ? violation : (await run(scenario, [name])).violations[0]
      if (!found) continue
      left.delete(name)
      console.log(
        `${PLANTS[name]!.bug}: ${i + 1} seeds, ${hours.toFixed(1)} simulated hours, ${cpuS.toFixed(0)} CPU seconds`,
      )
      console.log(`  seed ${scenario.seed} violates ${found.check}: ${found.message}`)
      break
    }
  }
  console.log(
    `not found in ${hours.toFixed(1)} simulated hours, ${cpuS.toFixed(0)} CPU seconds: ${bugs.filter((name) => left.has(name))}`,
  )
}

await search([...left], count, generate)
for (const name of left) {
  const { steps } = PLANTS[name]!
  const actions = WORKLOADS.flatMap((workload) => workload.actions).filter((action) => steps.includes(action.name))
  console.log(`with only ${steps.join(', ')}:`)
  await search([name], DIRECTED_SEEDS, (seed) => scenarioOf(seed, actions))
}
if (left.size > 0) process.exitCode = 1
