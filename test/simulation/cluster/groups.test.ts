import test from 'ava'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { runStep, simulate } from './run.js'
import { application } from './workloads/application.js'
import { groups } from './workloads/groups.js'
import { tasks } from './workloads/tasks.js'

test.serial('volumes join, change and leave groups, and a group fails over, while clients write', async (t) => {
  t.timeout(240_000)
  await simulate({ hosts: ['m1', 'w1', 'w2'], workloads: [tasks, application, groups] }, async (sim) => {
    for (const name of ['dissolve group', 'join group', 'add member', 'leave group']) {
      t.true(await runStep(sim, { name }), name)
      await sim.clock.sleep(20_000)
    }
    const safe = () => findVolume(sim.view(), 'tracker_db')!
    await sim.until('the group is armed', () => safe().isArmed, 300_000)
    await runStep(sim, { name: 'group home isolation', durationS: 0 })
    t.like(safe().lastFailover, { isAutomatic: true })
    await sim.until('the former home has stopped its tasks', () => !sim.containers().some((c) => c.isFenced), 60_000)
  })
})
