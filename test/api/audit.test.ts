import test from 'ava'
import { entryObjects, REQUEST_ENTRIES_MAX } from '../../src/api/audit/entry-objects.js'
import { until } from '../support/until.js'
import { inStack, type Json, serviceBody, Team } from './team.js'

const VALUE = 'hunter2'

let team: Team
test.before(async () => {
  team = await Team.create(2)
})
test.after.always(() => team?.close())

const stored = async (query = ''): Promise<string[]> =>
  (await team.must<Json[]>('admin', 'GET', `/shoal/audit${query}`)).map((e) =>
    [e.User, e.Action, e.Object, e.Stack, e.Result].filter(Boolean).join(' '),
  )

test.serial('changes, execs, copies and downloads are recorded with their result, and without values', async (t) => {
  t.timeout(120_000)
  const worker = await team.lab.worker()
  const body = serviceBody('shop_web', { container: { Env: [`PASSWORD=${VALUE}`] } })
  const { ID } = await team.must('ci', 'POST', '/v1.41/services/create', body)
  team.containers.set('shop_web.1.x', (await until('it has a task', () => worker.running()[0])).id)
  await team.must('ci', 'GET', '/services')
  await team.must('ci', 'POST', '/secrets/create', { name: 'shop_key', labels: inStack('shop'), Data: btoa(VALUE) })
  await team.ask('ci', 'POST', '/secrets/shop_key/update?version=0', {
    Name: 'shop_key',
    Labels: inStack('shop'),
    Data: btoa(VALUE),
  })
  const { Id } = await team.must('ci', 'POST', '/containers/shop_web.1.x/exec', {
    Cmd: ['login', VALUE],
    Env: [`A=${VALUE}`],
  })
  await team.must('ci', 'POST', `/exec/${Id}/start`, { Detach: true })
  await team.ask('ci', 'GET', `/containers/shop_web.1.x/archive?path=/${VALUE}`)
  await team.ask('writer', 'DELETE', `/services/${ID}`)
  await team.ask('ci', 'POST', '/services/create', body)
  await team.ask('admin', 'GET', '/swarm/backup')
  await team.must('local', 'DELETE', `/services/${ID}`)
  const expected = [
    'ci service create shop_web shop ok',
    'ci secret create shop_key shop ok',
    'ci secret compare shop_key shop ok',
    'ci exec create shop_web.1.x shop ok',
    'ci exec start shop_web.1.x shop started',
    'ci container copy-from shop_web.1.x shop ok',
    'writer service remove shop_web shop denied',
    'ci service create shop_web shop failed',
    'admin swarm backup ok',
    '@local service remove shop_web shop ok',
  ]
  t.deepEqual(await stored(), expected)
  const logged = team.logged.map((e) => [e.user, e.action, e.object, e.stack, e.result].filter(Boolean).join(' '))
  t.deepEqual(logged, expected)
  const filter = { user: '', stack: '', sinceMs: 0 }
  const onLeader = await until('the leader has all results', async () => {
    const all = await team.lab.leader()!.manager.features.audit.list(filter)
    return all.length === expected.length && all.every((e) => e.result !== 'unknown') ? all : null
  })
  t.like(onLeader[0], { address: '192.0.2.7', status: 201, nodeId: team.at.identity.nodeId })
  t.notRegex(JSON.stringify([onLeader, team.logged]), new RegExp(`${VALUE}|${btoa(VALUE)}`))
})

test.serial('the command filters by user, stack and time', async (t) => {
  t.timeout(120_000)
  const audit = async (...args: string[]): Promise<string> => (await team.shoal('admin', ['audit', ...args])).stdout
  t.regex(
    await audit('--user', 'writer'),
    /^TIME +USER +ADDRESS +ACTION +OBJECT +RESULT\n\S+Z +writer +192.0.2.7 +service remove +shop_web +denied\n$/,
  )
  t.is(
    await audit('--stack', 'shop', '--user', '@local', '--since', '1d', '--format', '{{.Action}} {{.Status}}'),
    'service remove 200\n',
  )
  t.deepEqual(await stored('?since=2999-01-01'), [])
  t.deepEqual(await stored('?stack=blog'), [])
  t.is((await team.ask('admin', 'GET', '/shoal/audit?since=soon')).status, 400)
})

test.serial("a refused read, and what concerns only this host, are only in the daemon's log", async (t) => {
  const before = await stored()
  team.containers.set('plain', '')
  t.is((await team.ask('ci', 'GET', '/shoal/audit')).status, 403)
  await team.must('local', 'POST', '/containers/plain/exec', { Cmd: ['sh'] })
  t.deepEqual(await stored(), before)
  t.like(team.logged.slice(-2), [
    { user: 'ci', action: 'audit read', result: 'denied' },
    { user: '@local', action: 'exec create', object: 'plain', result: 'ok' },
  ])
})

test.serial('reading the join tokens is recorded once for each user, however often they poll', async (t) => {
  const before = (await stored()).length
  for (const user of ['admin', 'admin', 'local', 'local', 'admin'] as const) await team.ask(user, 'GET', '/v1.41/swarm')
  t.deepEqual((await stored()).slice(before), ['admin swarm read ok', '@local swarm read ok'])
})

test.serial('upgrades and reboots are named as their commands, and dry runs are not recorded', async (t) => {
  const before = team.logged.length
  for (const [method, path, body] of [
    ['POST', '/shoal/swarm/upgrade', { Version: 'none', DryRun: true }],
    ['POST', '/shoal/swarm/reboot', { dryrun: true }],
    ['POST', '/shoal/rebalance', { DryRun: true }],
    ['POST', '/shoal/volumes/absent/move?node=absent&dryRun=1'],
    ['POST', '/shoal/backups/restore?volume=absent&dryRun=1'],
    ['GET', '/shoal/swarm/maintenance'],
    ['POST', '/shoal/swarm/upgrade?dryRun=1', { Version: 'none' }],
    ['POST', '/shoal/swarm/upgrade', { Rollback: true, NoRollback: true }],
    ['POST', '/shoal/swarm/upgrade/finalize'],
    ['DELETE', '/shoal/swarm/upgrade'],
    ['POST', '/shoal/swarm/reboot', { Nodes: ['absent', 'gone'], DryRun: false }],
    ['DELETE', '/shoal/swarm/reboot'],
  ] as const)
    await team.ask('admin', method, path, body)
  t.deepEqual(
    team.logged.slice(before).map((e) => [e.action, e.object].filter(Boolean).join(' ')),
    [
      'swarm upgrade',
      'swarm upgrade rollback',
      'swarm upgrade finalize',
      'swarm upgrade cancel',
      'swarm reboot absent,gone',
      'swarm reboot cancel',
    ],
  )
})

test.serial('an update of the swarm is recorded with what it changes', async (t) => {
  const { status, stderr } = await team.shoal('admin', ['swarm', 'update', '--task-history-limit', '3'])
  t.is(status, 0, stderr)
  t.like(team.logged.at(-1), { action: 'swarm update', details: '--task-history-limit 3', result: 'ok' })
})

test.serial('an entry names the volumes of one stack, and the flags that destroy data', async (t) => {
  for (const stack of ['shop', 'blog']) {
    const Mounts = ['a', 'b'].map((name) => ({
      Type: 'volume',
      Source: `${stack}_${name}`,
      Target: `/${name}`,
      VolumeOptions: { Labels: inStack(stack) },
    }))
    await team.must('local', 'POST', '/services/create', serviceBody(`${stack}_db`, { container: { Mounts } }))
  }
  const before = (await stored()).length
  for (const path of [
    'backups/run?volume=shop_a&volume=blog_a&volume=shop_b&force=0',
    'backups/restore?volume=shop_a&as=blog_b&replace=1&force=true',
    'backups/restore?volume=shop_a&as=shop_new',
    'backups/repair?volume=shop_a&removeDamaged=1',
    'volumes/prune-retired?name=blog_a',
  ])
    await team.ask('local', 'POST', `/shoal/${path}`)
  await team.ask('local', 'POST', '/shoal/gateway/enable', { DNSCredentials: 'dns', ACMEEABHMACKey: VALUE, Invalid: 1 })
  const entries = (await team.must<Json[]>('admin', 'GET', '/shoal/audit')).slice(before)
  t.deepEqual(
    entries.map((e) => [e.Action, e.Object, e.Stack, e.Details]),
    [
      ['backup run', 'shop_a,shop_b', 'shop', ''],
      ['backup run', 'blog_a', 'blog', ''],
      ['backup restore', 'blog_b', 'blog', '--force --into blog_b shop_a'],
      ['backup restore', 'shop_new', 'shop', '--as shop_new shop_a'],
      ['backup repair', 'shop_a', 'shop', '--remove-damaged'],
      ['volume prune-retired', 'blog_a', 'blog', ''],
      ['gateway enable', '', '', '--dns-credentials dns'],
    ],
  )
})

test('names that do not fit into one entry continue in the next, up to a limit', (t) => {
  const objects = Array.from({ length: 5000 }, (_, i) => ({ name: `shop_volume${i}`, stack: 'shop' }))
  const some = objects.slice(0, 100)
  t.deepEqual(
    entryObjects([...some, ...some]).flatMap(({ object }) => object.split(',')),
    some.map(({ name }) => name),
  )
  const entries = entryObjects(objects)
  t.is(entries.length, REQUEST_ENTRIES_MAX)
  t.regex(entries.at(-1)!.object, /^and \d+ more$/)
})

test.serial("without a quorum the local socket works, and a user's request does not run", async (t) => {
  t.timeout(120_000)
  await team.lab.managers.find((m) => m !== team.at)!.manager.stop()
  const exec = (user: 'local' | 'admin') => team.ask(user, 'POST', '/containers/shop_web.1.x/exec', { Cmd: ['sh'] })
  t.is((await exec('local')).status, 201)
  const refused = await exec('admin')
  t.is(refused.status, 503)
  t.regex(refused.text, /audit entry could not be stored/)
  t.like(team.logged.slice(-2), [
    { user: '@local', result: 'ok' },
    { user: 'admin', result: 'failed' },
  ])
})
