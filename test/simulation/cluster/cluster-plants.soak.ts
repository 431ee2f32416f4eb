// npm run soak -- cluster-plants [SEEDS] [FIRST]: how long the simulation takes to find each planted bug.
// One search serves all bugs that are left. A bug is found when a seed fails with it alone, and passes without it.
import { register } from 'node:module'
import { soakSeed } from '../../support/seed.js'
import { PLANTS } from './plants.js'

register('./plants.js', import.meta.url)
const { runScenario } = await import('./run.js')
const { generate } = await import('./scenario.js')

const [count = 1000, first = soakSeed()] = process.argv.slice(2).map(Number)
const left = new Set(Object.keys(PLANTS))
const search = { simulatedMs: 0, cpuS: 0 }
let hasOtherFailure = false

function run(seed: number, plantedBugs: readonly string[]): ReturnType<typeof runScenario> {
  Object.assign(globalThis, { plantedBugs })
  return runScenario(generate(seed))
}

for (let seed = first; seed < first + count && left.size > 0; seed++) {
  const before = process.cpuUsage()
  const { violations, simulatedMs } = await run(seed, [...left])
  const { user, system } = process.cpuUsage(before)
  search.simulatedMs += simulatedMs
  search.cpuS += (user + system) / 1e6
  if (violations.length === 0) continue
  const [other] = (await run(seed, [])).violations
  if (other) console.log(`seed ${seed} violates ${other.check} without a planted bug: ${other.message}`)
  hasOtherFailure ||= !!other
  for (const name of other ? [] : left) {
    const [found] = (await run(seed, [name])).violations
    if (!found) continue
    left.delete(name)
    const effort = `${seed - first + 1} seeds, ${(search.simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${search.cpuS.toFixed(0)} CPU seconds`
    console.log(`${PLANTS[name]!.bug}: ${effort}\n  seed ${seed} violates ${found.check}: ${found.message}`)
    if (found.message === violations[0]!.message) break
  }
}
for (const name of left) console.log(`${PLANTS[name]!.bug}: not found in ${count} seeds`)
process.exitCode = left.size > 0 || hasOtherFailure ? 1 : 0
