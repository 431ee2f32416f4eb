import test from 'ava'
import { Cluster, type Place } from './cluster.js'

for (const [members, writes, how] of [
  [3, 5, 'entries'],
  [2, 5, 'entries'],
  [3, 1600, 'a snapshot'],
] as const)
  test(`one of ${members} members that starts from an older copy of its disk gets ${how}, and counts again`, async (t) => {
    for (let seed = 1; seed <= (writes > 5 ? 1 : 10); seed++) {
      const c = await Cluster.of(members, seed)
      const [leader, restored, third] = c.places as [Place, Place, Place?]
      const restore = restored.disk.copy()
      for (let i = 0; i < writes; i++) await c.untilWritten([leader])
      await c.pass(500)
      const { term, commit } = leader.member.status()
      restored.kill()
      restore()
      restored.start(null)
      // Nothing is written meanwhile, so only heartbeats can show the loss.
      await c.pass(3000)
      t.like(restored.member.status(), { term, leader: leader.id, applied: commit }, `seed ${seed}`)
      third?.kill()
      t.true((await c.untilWritten([leader])) < 1000)
    }
  })
