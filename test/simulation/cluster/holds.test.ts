import test from 'ava'
import { testSeed } from '../../support/seed.js'
import { imageOf, untilAvailable, updateService, withImage } from './commands.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { DB, drainedGateways, holds, LIMIT_MS, storedHold } from './workloads/holds.js'

const untilReleased = (sim: Simulation): Promise<void> =>
  sim.until('the route is released', () => !storedHold(sim) && !drainedGateways(sim).includes(true), 120_000)

test.serial('the route is held from before the database stops until the next one works', async (t) => {
  t.timeout(300_000)
  await simulate({ seed: testSeed(), workloads: [holds] }, async (sim) => {
    for (const name of ['update held database', 'move held database']) {
      const [old] = sim.containers(DB)
      await runStep(sim, { name })
      await sim.until('the database has stopped', () => !old!.isRunning)
      t.deepEqual(drainedGateways(sim), [true, true, true])
      await sim.until('the route is released', () => !storedHold(sim))
      t.true(sim.containers(DB)[0]?.isHealthy)
      await untilAvailable(sim, DB)
    }

    // The next leader continues the same hold.
    if (sim.containers(DB)[0]!.host === sim.leader()) await runStep(sim, { name: 'election' })
    await sim.until('another manager leads', () => sim.leader() && sim.leader() !== sim.containers(DB)[0]!.host)
    await runStep(sim, { name: 'update held database' })
    await sim.until('the route is held', () => storedHold(sim))
    const { id } = storedHold(sim)!
    const ids = new Set([id])
    sim.onCommit(() => void ids.add(storedHold(sim)?.id ?? id))
    await sim.leader()!.powerOff(20_000)
    await untilReleased(sim)
    await untilAvailable(sim, DB)
    t.deepEqual([...ids], [id])
    t.is(sim.containers(DB)[0]?.image, imageOf(sim.service(DB)!.spec))
  })
})

test.serial('a hold expires in the gateway without a leader, and ends if the database never starts', async (t) => {
  t.timeout(300_000)
  await simulate({ seed: testSeed(), workloads: [holds] }, async (sim) => {
    await runStep(sim, { name: 'update held database' })
    await sim.until('all gateways hold the route', () => !drainedGateways(sim).includes(false))
    const leader = sim.leader()!
    const other = sim.hosts.find((host) => host !== leader && sim.view().get('node', host.nodeId)?.managerStatus)!
    const outage = Promise.all([leader, other].map((host) => host.powerOff(2 * LIMIT_MS)))
    await sim.clock.sleep(LIMIT_MS)
    t.false(drainedGateways(sim).includes(true))
    await outage
    await sim.until('there is a leader', () => sim.leader())
    await untilReleased(sim)
    await untilAvailable(sim, DB)

    sim.images.set('forum-db:slow', { startMs: 3 * LIMIT_MS })
    await updateService(sim, DB, (spec) => withImage(spec, 'forum-db:slow'))
    await sim.until('the route is held', () => storedHold(sim))
    await sim.clock.sleep(LIMIT_MS + 1000)
    t.is(storedHold(sim), null)
    await untilAvailable(sim, DB)
  })
})
