import test from 'ava'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { clock, docker, lab, nodes, ok, swarm, until } from './support.js'

test.serial('a write that has failed in a partition is not applied when the partition ends', async (t) => {
  t.timeout(400_000)
  const l = await lab('ilw', '10.92.200', 3, 0)
  try {
    await swarm(l, DEFAULT_TIMEOUTS)
    const { hosts } = l.plan
    const leader = l.host((await nodes(hosts[0]!)).find((n) => n.ManagerStatus?.Leader)!.Description.Hostname)
    const follower = hosts.find((h) => h.name !== leader.name)!
    const create = (name: string) => docker(follower, ['config', 'create', name, 'package.json'])
    // On a busy machine the follower may miss its leader before the write is sent.
    await until('a write is sent, and gets no answer', 200, async () => {
      await until('the follower has a leader', 60, async () => (await docker(follower, ['config', 'ls'])).status === 0)
      await l.partition(follower, leader)
      const { stderr } = await create('late')
      await l.heal()
      return /may or may not have happened/.test(stderr)
    })

    // Longer than TCP's next retransmission.
    await clock.sleep(15_000)
    t.is((await create('next')).status, 0)
    t.is((await ok(leader, 'config', 'ls', '--format', '{{.Name}}')).trim(), 'next')
  } finally {
    await l.down()
  }
})
