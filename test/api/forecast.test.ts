import test from 'ava'
import type { ChecklistJson } from '../../src/common/api/checklist.js'
import type { Forecast } from '../../src/common/api/forecast.js'
import { serviceBody, Team } from './team.js'

test('node what-if and check show a deployer only its own stacks, and refuse unknown names', async (t) => {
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

  const all = await team.must<ChecklistJson>('admin', 'GET', '/shoal/check')
  t.regex(JSON.stringify(all), /"Passed":false.*there is no backup target.*service blog_web has no memory limit/)
  t.notRegex(JSON.stringify(await team.must('admin', 'GET', '/shoal/check?stack=shop')), /blog/)
  const checked = await team.shoal('ci', ['check'])
  t.is(checked.status, 1)
  t.regex(checked.stdout, /^FAILED +three managers\n +the swarm has one manager.*\n +remedy: .*ask an admin/)
  t.regex(checked.stdout, /unknown +an alert receiver\n +only an admin can see this.*service shop_web has no memory/s)
  t.notRegex(checked.stdout, /blog/)
  t.like(await team.shoal('ci', ['check', 'blog']), { status: 1, stdout: '' })
  t.regex((await team.shoal('ci', ['check', 'shoq'])).stderr, /stack shoq not found/)
})
