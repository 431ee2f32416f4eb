// Runs the last fault of each planted bug in the arguments, and prints the check that has found it.
import { register } from 'node:module'
import { PLANTS } from './plants.js'

register('./plants.js', import.meta.url)
const { execute } = await import('./run.js')
const { BARRIER_FAULTS, barriers } = await import('./workloads/barriers.js')
const { failover, pairOf } = await import('./workloads/failover.js')
const { gateway } = await import('./workloads/gateway.js')

for (const name of process.argv.slice(2)) {
  Object.assign(globalThis, { plantedBugs: [name] })
  const workloads = [{ ...barriers, needs: [{ ...failover, checks: [] }, gateway] }]
  const { violations } = await execute({ hosts: ['m1', 'm2', 'm3', 'm4', 'm5'], workloads }, async (sim) => {
    await sim.clock.sleep(5000)
    await BARRIER_FAULTS[PLANTS[name]!.steps.at(-1)!]!(pairOf(sim), 300)
  })
  console.log(`${name}: ${violations[0]?.check}`)
}
