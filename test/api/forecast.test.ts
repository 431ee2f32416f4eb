import test from 'ava'
import type { Forecast } from '../../src/common/api/forecast.js'
import { serviceBody, Team } from './team.js'

test('node what-if shows a deployer only its own stacks, and refuses unknown nodes', async (t) => {
  t.timeout(240_000)
  const team = await Team.create(1)
  t.teardown(() => team.close())
  for (const name of ['shop_web', 'blog_web']) await team.must('admin', 'POST', '/services/create', serviceBody(name))
  const { Failures } = await team.must<Forecast>('admin', 'GET', '/shoal/forecast')
  t.like(Failures, [{ KeepsQuorum: false, Stacks: [{ Name: 'blog' }, { Name: 'shop' }] }])
  const { status, stdout } = await team.shoal('ci', ['node', 'what-if', Failures[0]!.Nodes[0]!.ID.slice(0, 8)])
  t.is(status, 1)
  t.regex(stdout, /swarm: needs an operator\n.*stack shop: not serving\n +shop_web: no task is ready now\n +remedy: /s)
  t.notRegex(stdout, /blog/)
  t.is((await team.ask('viewer', 'GET', '/shoal/forecast?node=w9')).status, 404)
})
