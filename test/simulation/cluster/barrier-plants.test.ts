// The simulation finds a gateway that releases a streamed or a late response too early.
import { register } from 'node:module'
import test from 'ava'
import { PLANTS } from './plants.js'

register('./plants.js', import.meta.url)
const { execute } = await import('./run.js')
const { BARRIER_FAULTS, barriers } = await import('./workloads/barriers.js')
const { failover, pairOf } = await import('./workloads/failover.js')
const { gateway } = await import('./workloads/gateway.js')

for (const name of ['earlyStreamEnd', 'lateResponse', 'lateUnattendedResponse']) {
  const { bug, check, steps } = PLANTS[name]!
  // barriers.test.ts runs the same faults without the bugs.
  test.serial(`the simulation finds that ${bug}`, async (t) => {
    Object.assign(globalThis, { plantedBugs: [name] })
    const workloads = [{ ...barriers, needs: [{ ...failover, checks: [] }, gateway] }]
    const hosts = ['m1', 'm2', 'm3', 'm4', 'm5']
    const { violations } = await execute({ hosts, workloads }, async (sim) => {
      await sim.clock.sleep(5000)
      await BARRIER_FAULTS[steps.at(-1)!]!(pairOf(sim), 300)
    })
    t.is(violations[0]?.check, check)
  })
}
