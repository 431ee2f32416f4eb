// Large, cancelled and audited deploys, by a deployer and through a follower. No task starts.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { until } from '../support/until.js'
import { type Json, Team, type User } from './team.js'

let team: Team
test.before(async () => {
  team = await Team.create(2)
})
test.after.always(() => team?.close())

const DEPLOY = ['stack', 'deploy', '-q', '--resolve-image', 'never', '-c', '-']
const idle = (version: number, more = ''): string =>
  `{image: 'registry.invalid/a:${version}', deploy: {replicas: 0, endpoint_mode: dnsrr}, ${more}}`

async function shoal(user: User, args: string[], input = ''): Promise<string> {
  const { status, stdout, stderr } = await team.shoal(user, args, input)
  if (status !== 0 || stderr !== '') throw new Error(`status ${status}: ${stderr.slice(0, 1000)}`)
  return stdout
}

const states = async (stack: string): Promise<unknown[]> =>
  (await team.must<Json[]>('local', 'GET', `/shoal/stacks/${stack}/deployments`)).map((d) => d.State)

const audited = async (stack: string): Promise<string[]> =>
  (await team.must<Json[]>('local', 'GET', `/shoal/audit?stack=${stack}`)).map(
    (e) => `${e.User} ${e.Address || '-'} ${e.Action} ${e.Object}`,
  )

test.serial('the audit log has a deploy, and each object that it has changed', async (t) => {
  t.timeout(240_000)
  await shoal('writer', [...DEPLOY, 'blog'], `services: {a: ${idle(1)}, b: ${idle(1)}, c: ${idle(1)}}`)
  await shoal('local', [...DEPLOY, '--prune', 'blog'], `services: {a: ${idle(2)}, b: ${idle(1)}}`)
  t.deepEqual((await audited('blog')).sort(), [
    '@local - service remove blog_c',
    '@local - service update blog_a',
    '@local - stack deploy blog',
    'writer 192.0.2.7 network create blog_default',
    ...[...'abc'].map((name) => `writer 192.0.2.7 service create blog_${name}`),
    'writer 192.0.2.7 stack deploy blog',
  ])
})

test.serial('only a request with the parameter after has a version, and waits for the next one', async (t) => {
  const path = '/shoal/stacks/blog/deployments/current'
  const plain = await team.must<Json>('writer', 'GET', path)
  const { Version, WaitedMs, ...rest } = await team.must<Json>('writer', 'GET', `${path}?after=0`)
  t.deepEqual([rest, WaitedMs, typeof Version], [plain, 0, 'number'])
  const next = await team.must<Json>('writer', 'GET', `${path}?after=${Version}`)
  t.true(next.Version !== Version || Number(next.WaitedMs) > 900, JSON.stringify(next))
  const refused = await team.ask('writer', 'GET', `${path}?after=latest`)
  t.is(refused.status, 400)
  t.regex(refused.text, /parameter after: .*latest.* is not a whole number/)
})

/** Returns the signal that has ended a deploy whose service web waits. */
async function interrupted(signal: NodeJS.Signals, flags: string[]): Promise<unknown> {
  const env = { PATH: process.env.PATH, SHOAL_HOST: `unix://${team.socket('ci')}`, DOCKER_CONFIG: team.lab.dir }
  const child = spawn('bin/shoal', [...DEPLOY, ...flags, 'shop'], { env })
  const exited = once(child, 'exit')
  child.stdin.end(`services: {db: {image: 'registry.invalid/a:${signal}'}, web: ${idle(1, 'depends_on: [db]')}}`)
  try {
    await until('db is written', async () =>
      (await team.ask('local', 'GET', '/services/shop_db')).text.includes(signal),
    )
  } finally {
    child.stderr.destroy()
    child.kill(signal)
  }
  return (await exited)[1]
}

test.serial(
  'with --cancel-on-interrupt, a deploy ends with its command, even if nothing reads its output',
  async (t) => {
    t.timeout(240_000)
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
      t.is(await interrupted(signal, ['--cancel-on-interrupt']), signal)
    t.deepEqual(await states('shop'), ['cancelled', 'cancelled', 'cancelled'])
    t.is((await audited('shop')).at(-1), 'ci 192.0.2.7 stack deploy cancel shop')
  },
)

test.serial("without it, a deploy continues until one of the stack's deployers cancels it", async (t) => {
  t.timeout(240_000)
  await interrupted('SIGINT', [])
  for (const user of ['viewer', 'writer'] as const)
    t.is((await team.ask(user, 'POST', '/shoal/stacks/shop/deployments/x/cancel')).status, 403)
  t.is(
    await shoal('ci', ['stack', 'cancel', 'shop']),
    'Cancelled the deploy of stack shop\nAlready changed, and not rolled back: shop_db\nNot changed: shop_web\n',
  )
  t.like(await team.shoal('ci', ['stack', 'cancel', 'shop']), {
    status: 0,
    stderr: 'No deploy of stack shop is in progress\n',
  })
  t.like(await team.shoal('admin', ['stack', 'cancel', 'shpo']), {
    status: 1,
    stderr: 'Nothing found in stack: shpo\n',
  })
})

test.serial('the leader deploys, updates and rolls back 13 configs of the largest size', async (t) => {
  t.timeout(240_000)
  const path = join(team.lab.dir, 'value')
  const keys = [...'abcdefghijklm']
  const file = `services: {a: ${idle(1, `configs: [${keys}]`)}}\nconfigs: {${keys.map((k) => `${k}: {file: ${path}}`)}}`
  for (const value of 'xy') {
    writeFileSync(path, value.repeat(1000 * 1024 - 1))
    await shoal('admin', [...DEPLOY, 'files'], file)
  }
  await shoal('admin', ['stack', 'rollback', '-q', 'files'])
  t.deepEqual(await states('files'), ['succeeded', 'succeeded', 'succeeded'])
  const configs = await team.must<{ Spec: { Name: string; Data: string } }[]>('local', 'GET', '/configs')
  t.deepEqual(
    configs.map(({ Spec }) => `${Spec.Name} ${atob(Spec.Data.slice(0, 4))}`).sort(),
    keys.map((key) => `files_${key} xxx`),
  )
})

test.serial('the leader deploys 1,001 services', async (t) => {
  t.timeout(240_000)
  const services = Array.from({ length: 1001 }, (_, i) => `  s${i}: ${idle(1)}`)
  await shoal('admin', [...DEPLOY, 'many'], `services:\n${services.join('\n')}`)
  t.deepEqual(await states('many'), ['succeeded'])
  const [revision] = await team.must<{ Services: Json[] }[]>('local', 'GET', '/shoal/stacks/many/revisions')
  t.is(revision!.Services.length, 1001)
})
