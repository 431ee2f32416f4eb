import test from 'ava'
import { MoveVolumeRequest } from '#proto'
import { testSeed } from '../../support/seed.js'
import { runStep, simulate } from './run.js'
import { backups } from './workloads/backups.js'
import { gateway } from './workloads/gateway.js'
import { chatMessages, incidents } from './workloads/incidents.js'

for (const role of ['leader', 'follower', 'worker'] as const)
  test.serial(`a lost ${role} with a volume and its backups is one incident and one chat message`, async (t) => {
    t.timeout(300_000)
    await simulate({ seed: testSeed(), workloads: [{ ...backups, checks: [] }, gateway, incidents] }, async (sim) => {
      const leader = sim.leader()!
      const { name, nodeId } = {
        leader,
        follower: sim.hosts.find((h) => h.raftId && h !== leader)!,
        worker: sim.host('w1')!,
      }[role]
      const isHome = () => sim.view().byName('volume', 'db')?.home === nodeId
      if (!isHome())
        await sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: 'db', nodeId })))
      await sim.until('the volume has moved', isHome)
      await sim.clock.sleep(60_000)
      const beganMs = sim.clock.now()
      await runStep(sim, { name: 'power-off', victim: 'db', durationS: 330 })
      t.regex(
        chatMessages(sim, beganMs).join(),
        new RegExp(`\\(critical\\)\n.*service shop_db.* down because node ${name} is not responding`),
      )
      const kinds: string[] = sim.problems().map((problem) => problem.kind)
      for (const kind of ['volume_unavailable', 'backup_failed', ...(role === 'worker' ? [] : ['gateway_not_serving'])])
        t.true(kinds.includes(kind), `${kind} in ${kinds}`)
      await sim.until('it is resolved', () => chatMessages(sim, beganMs).join().includes('Resolved'), 300_000)
    })
  })

test.serial('a silence and a refused alert outlast an election', async (t) => {
  t.timeout(300_000)
  await simulate({ seed: testSeed(), workloads: [incidents] }, async (sim) => {
    const steps = ['silence', 'refuse alert'].map((name) => runStep(sim, { name }))
    await sim.clock.sleep(35_000)
    await runStep(sim, { name: 'election' })
    t.deepEqual(await Promise.all(steps), [true, true])
    t.regex(chatMessages(sim).join(), /DROPPED:1/)
  })
})
