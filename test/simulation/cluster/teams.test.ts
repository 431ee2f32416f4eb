import test from 'ava'
import { runStep, simulate } from './run.js'
import { tasks } from './workloads/tasks.js'
import { teams } from './workloads/teams.js'

test.serial("one team's random changes leave another team's tasks, names and rights as they are", async (t) => {
  t.timeout(240_000)
  await simulate({ workloads: [tasks, teams] }, async (sim) => {
    for (let seed = 1; seed <= 12; seed++) {
      t.true(await runStep(sim, { name: 'change services of a team', seed }))
      await sim.clock.sleep(30_000)
    }
  })
})
