import test from 'ava'
import type { Store } from '../../../src/manager/store/index.js'
import { createService } from './commands.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { failStart, hangLoop, leaderLoops, managersOf, reelect } from './workloads/leader-loops.js'

const NEVER = new Promise<void>(() => {})
const workloads = [leaderLoops]

async function runsService(sim: Simulation, name: string): Promise<boolean> {
  // A write that is in flight during the election would fail.
  await sim.clock.sleep(100)
  await createService(sim, name)
  await sim.clock.sleep(20_000)
  return sim.containers(name).length > 0
}

async function hangAll(sim: Simulation): Promise<void> {
  for (const manager of managersOf(sim)) hangLoop(manager, NEVER)
  reelect(sim)
  await sim.clock.sleep(1000)
}

test.serial('a leader whose last term does not end names the loop, and steps down', (t) => {
  const lines: string[] = []
  return simulate({ workloads, trace: (line) => lines.push(line) }, async (sim) => {
    await hangAll(sim)
    const first = sim.leader()!.name
    reelect(sim)
    await sim.clock.sleep(6000)
    t.not(sim.leader()!.name, first)
    t.true(lines.some((line) => line.endsWith('stepping down {"loops":["backups"]}')))
    t.true(await runsService(sim, 'web'))
  })
})

for (const hosts of [['m1'], ['m1', 'm2', 'm3']]) {
  test.serial(`if loops hang on all of ${hosts.length} managers, one leads anyway`, (t) =>
    simulate({ hosts, workloads }, async (sim) => {
      await hangAll(sim)
      for (let i = 0; i < 6; i++) {
        if (!(await runStep(sim, { name: 'election' }))) reelect(sim)
        t.true(await runsService(sim, `web${i}`))
      }
    }),
  )

  test.serial(`if loops fail to start on all of ${hosts.length} managers, they are started again`, (t) =>
    simulate({ hosts, workloads }, async (sim) => {
      managersOf(sim).forEach(failStart)
      reelect(sim)
      t.true(await runsService(sim, 'web'))
    }),
  )
}

test.serial('a loop of an earlier term cannot write, although its manager leads again', (t) =>
  simulate({ hosts: ['m1'], workloads }, async (sim) => {
    const stores: Store[] = []
    managersOf(sim)[0]!.features.backups.startCoordinators = (store) => {
      stores.push(store!)
      return { stop: () => NEVER }
    }
    for (const count of [1, 2]) {
      reelect(sim)
      await sim.until('the term has begun', () => stores.length === count)
    }
    await t.throwsAsync(
      stores[0]!.update((tx) => tx.update('cluster', tx.cluster()!)),
      { code: 'notLeader' },
    )
    t.like(await stores[0]!.batch([() => {}]), [{ code: 'notLeader' }])
    await t.notThrowsAsync(stores[1]!.update((tx) => tx.update('cluster', tx.cluster()!)))
  }),
)
