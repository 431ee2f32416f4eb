import test from 'ava'
import { until } from '../../support/until.js'
import { has, Lab, voters, write } from './lab.js'

for (const isOlder of [true, false])
  test(`${isOlder ? 'an older' : 'a current'} member that joins gets task changes by ${isOlder ? 'a snapshot' : 'the log'}`, async (t) => {
    const lab = await Lab.create()
    t.teardown(() => lab.close())
    const leader = (await lab.cluster(1))[0]!
    await write(leader, 'change')
    const index = leader.node.status().applied
    Object.assign(leader.machine, { lastTaskChangeIndex: () => index })
    await write(leader, 'later')

    const member = await lab.manager()
    member.isOlder = isOlder
    await member.joinAt(leader.address)
    await until('it is a voter', () => voters(leader).includes(member.nodeId) && has(member, ['change', 'later']))
    const { log } = (member.node as unknown as { inspect(): { log: { firstIndex(): number } } }).inspect()
    t.is(log.firstIndex() > index, isOlder)
  })

test('a leader and a follower raise their format when their state requires it', async (t) => {
  const lab = await Lab.create()
  t.teardown(() => lab.close())
  const members = await lab.cluster(2)
  const formats = (): number[] =>
    members.map(({ node }) => (node as unknown as { inspect(): { log: { format: number } } }).inspect().log.format)
  t.deepEqual(formats(), [1, 1])
  for (const { machine } of members) Object.assign(machine, { requiredFormat: () => 2 })
  await write(members[0]!, 'change')
  await until('both have format 2', () => formats().every((format) => format === 2))
})
