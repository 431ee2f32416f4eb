// Patterns, grants, backups and SSH names of real users, and what the audit log says of them.
import { resolve } from 'node:path'
import test from 'ava'
import { ManagerLab } from '../../manager/lab.js'
import { run } from '../../support/run.js'
import { until } from '../../support/until.js'
import { inStack, type Json, serviceBody } from '../team.js'
import { type Client, ManagerApi } from './kit.js'

let lab: ManagerLab
let api: ManagerApi
let ci: Client
test.before(async () => {
  lab = await ManagerLab.create()
  api = await ManagerApi.start(lab.managers[0]!)
  await api.root.ok('POST', '/shoal/access/enable', { SSHOnly: true })
  await api.root.ok('POST', '/shoal/users', { Name: 'ci', Role: 'deployer', Stacks: ['pr-*', 'shop'] })
  ci = api.as('ci')
})
test.after.always(async () => {
  await api?.close()
  await lab.close()
})

const grant = (stack: string, Kind: string, Value: string, field = 'Add') =>
  api.root.call('POST', `/shoal/stacks/${stack}/grants`, { [field]: [{ Kind, Value }] })
/** The message of a refusal; "" if there is none. */
async function refusal(method: string, path: string, body?: object): Promise<string> {
  const { status, json } = await ci.call(method, path, body)
  return status === 403 ? json.message : ''
}
const create = async (...args: Parameters<typeof serviceBody>): Promise<string> =>
  (await ci.call('POST', '/services/create', serviceBody(...args))).json.message ?? ''
const volume = (Source: string, VolumeOptions: Json = {}, more: Json = {}) => ({
  container: { Mounts: [{ Type: 'volume', Source, Target: '/data', VolumeOptions }], ...more },
})
const audit = async (): Promise<string[]> =>
  (await api.root.ok('GET', '/shoal/audit')).map((e: Json) =>
    [e.Action, e.Object, e.Details, e.Result].filter(Boolean).join(' '),
  )

test.serial('a pattern gives a user and its grants to the stacks that match, and to no other', async (t) => {
  const parts = { container: { Sysctls: { 'net.core.somaxconn': '1024' } } }
  await grant('pr-*', 'sysctl', 'net.core.*')
  t.is(await create('pr-1_web', parts), '')
  t.regex(await create('shop_web', parts), /shoal stack allow shop --sysctl net.core.somaxconn$/)
  t.regex(await create('prod_web'), /not a deployer of stack prod/)
  await api.root.ok('POST', '/services/create', serviceBody('prod_web'))
  t.deepEqual(
    (await ci.ok('GET', '/services')).map((s: { Spec: Json }) => s.Spec.Name),
    ['pr-1_web'],
  )
  t.deepEqual(await ci.ok('GET', '/shoal/stacks/pr-1/grants'), [
    { Kind: 'sysctl', Value: 'net.core.*', Pattern: 'pr-*' },
  ])
  t.regex((await grant('pr-1', 'sysctl', 'net.core.*', 'Remove')).text, /shoal stack revoke 'pr-\*'/)
  await api.root.ok('POST', '/networks/create', { Name: 'proxy', Driver: 'overlay' })
  t.not(await refusal('GET', '/networks/proxy'), '')
  await grant('pr-*', 'network', 'proxy')
  await ci.ok('GET', '/networks/proxy')
})

test.serial('invalid grants are refused', async (t) => {
  for (const text of [
    '*-pr port 80',
    'shop sysctl vm.swappiness',
    'shop sysctl net.core.somaxconn=1',
    'shop cap-add ALL',
    'shop cap-add IPC_LOK',
    'shop volume-driver local:ext4',
  ])
    t.is((await grant(...(text.split(' ') as [string, string, string]))).status, 400, text)
})

test.serial("a driver's grant gives no path of the host, and no volume of another stack", async (t) => {
  await grant('shop', 'volume-driver', 'local:nfs')
  await grant('shop', 'log-driver', 'syslog')
  const nfs = (o: string) => ({ DriverConfig: { Options: { type: 'nfs', o, device: '/export' } } })
  const syslog = (address: string) => ({
    task: { LogDriver: { Name: 'syslog', Options: { 'syslog-address': address } } },
  })
  t.is(await create('shop_nfs', { ...volume('shop_nfs', nfs('addr=192.0.2.1')), ...syslog('udp://192.0.2.1:514') }), '')
  t.regex(await create('shop_a', volume('shop_a', nfs('ro,bind'))), /amounts to root.*--volume-driver local$/s)
  t.regex(await create('shop_a', volume('bank_db', nfs('addr=192.0.2.1'))), /does not begin with shop_/)
  t.regex(await create('shop_a', syslog('unix:///srv/log')), /--bind \/srv\/log:ro$/)
  await api.root.ok('POST', '/services/create', serviceBody('shop_host', volume('shop_host', nfs('bind'))))
  t.regex(await create('shop_a', volume('shop_host', nfs('addr=192.0.2.1'))), /exists with a plugin or driver options/)
})

test.serial('a grant of root says so where it is proposed and given', async (t) => {
  t.timeout(120_000)
  const Mounts = [{ Type: 'bind', Source: '/srv/docker.sock', Target: '/s', ReadOnly: true }]
  const warning = /WARNING: --bind \/srv\/docker.sock:ro amounts to root.*discovery socket/
  t.regex(await create('shop_proxy', { container: { Mounts } }), warning)
  const args = ['stack', 'allow', 'edge', '--bind', '/srv/docker.sock:ro', '--cap-add', 'cap_ipc_lock']
  t.regex((await run(resolve('bin/shoal'), ['-H', `unix://${api.socket}`, ...args])).stderr, warning)
  t.like(await api.root.ok('GET', '/shoal/stacks/edge/grants'), [
    { Kind: 'bind' },
    { Kind: 'cap-add', Value: 'IPC_LOCK' },
  ])
})

test.serial("a stack's image is not for other stacks", async (t) => {
  t.regex(await create('pr-2_web', { container: { Image: 'stack.shoal/shop/web:1' } }), /belongs to stack shop/)
  t.regex(await refusal('GET', '/distribution/stack.shoal/bank/web:1/json'), /does not belong/)
  t.regex(await refusal('GET', '/distribution/sha256:e/json'), /by its ID/)

  await api.root.ok('POST', '/services/create', serviceBody('bank_site'))
  for (const name of ['bank-web', 'e:latest']) api.images.set(name, { project: 'bank' })
  for (const route of ['', '/user', '/volumes', '/migrations']) {
    const read = (image: string) => refusal('GET', `/shoal/stacks/shop/image${route}?reference=${image}`)
    for (const image of ['bank-web', 'stack.shoal/bank/web']) t.regex(await read(image), /belongs to another stack/)
    t.regex(await read('e'), /image e:latest belongs/)
    for (const id of ['sha256:e', 'e'.repeat(64)]) t.regex(await read(id), /image ID/)
  }
})

test.serial('an admin lists and cancels a build', async (t) => {
  const building = api.root.call('POST', '/build?t=stack.shoal/shop/web')
  const listed = await until('the build runs', async () => (await api.root.ok('GET', '/shoal/builds')).Builds[0])
  t.like(listed, { Node: 'm', User: '@local', Stack: 'shop', Images: ['stack.shoal/shop/web'] })
  t.regex(await refusal('GET', '/shoal/builds'), /needs the role admin/)
  const shoal = (...args: string[]) => run(resolve('bin/shoal'), ['-H', `unix://${api.socket}`, 'builder', ...args])
  t.regex((await shoal('ps')).stdout, new RegExp(`${listed.ID} +m +@local +shop +stack.shoal/shop/web`))
  const { stdout, stderr } = await shoal('cancel', listed.ID, 'other')
  t.is(stdout, `${listed.ID}\n`)
  t.regex(stderr, /no such build: other/)
  t.regex((await building).text, /cancelled by an admin \(@local\)/)
  t.deepEqual(await api.root.ok('GET', '/shoal/builds'), { Builds: [], Warnings: [] })
})

test.serial('reading stored variables is in the audit log', async (t) => {
  await ci.ok('GET', '/shoal/stacks/shop/env')
  await until('the entry has its result', async () => (await audit()).includes('stack env read shop ok'))
  t.pass()
})

test.serial("backups and restores need the grant, and the user's own volumes", async (t) => {
  const backup = (query: string) => refusal('POST', `/shoal/backups/${query}`)
  const own = { Labels: inStack('shop') }
  t.is(await create('shop_db', volume('shop_db', own)), '')
  for (const verb of ['run', 'restore', 'cancel'])
    t.regex(await backup(`${verb}?volume=shop_db`), /shoal stack allow shop --backup-target default$/)
  await grant('shop', 'backup-target', 'default')
  await grant('shop', 'volume', 'common')
  for (const body of [
    serviceBody('bank_report', volume('shop_shared')),
    serviceBody('shop_shared', volume('shop_shared', own)),
    serviceBody('bank_db', volume('shop_taken')),
    serviceBody('shop_root', volume('shop_root', own, { CapabilityAdd: ['ALL'] })),
  ])
    await api.root.ok('POST', '/services/create', body)
  for (const query of [
    'run?volume=shop_db&volume=shop_shared',
    'restore?volume=shop_db',
    'restore?volume=shop_db&as=shop_copy',
  ])
    t.is(await backup(query), '', query)
  for (const [query, message] of Object.entries({
    run: /name them/,
    'run?volume=': /does not belong/,
    'run?volume=shop_db&volume=bank_db': /bank_db does not belong/,
    'run?volume=common': /does not belong/,
    'run?volume=shop_taken': /does not belong/,
    'run?volume=shop_db&target=other': /--backup-target other$/,
    'run?volume=shop_db&removeLocks=1': /may not use --remove-locks/,
    'run?volume=shop_db&allImages=1': /may not use --all-images/,
    'verify?volume=bank_db': /does not belong/,
    'restore?volume=shop_db&node=m1': /may not use --node/,
    'restore?volume=bank_db&as=shop_copy': /bank_db does not belong/,
    'restore?volume=shop_db&as=bank_db&replace=1': /bank_db does not belong/,
    'restore?volume=shop_db&as=pr-1_db&replace=1': /allow pr-1 --backup-target/,
    'restore?volume=shop_db&as=shop_root&replace=1': /CapabilityAdd/,
    'restore?volume=shop_shared': /another stack mounts/,
  }))
    t.regex(await backup(query), message, query)
  t.is(await refusal('GET', '/shoal/backups/archive?volume=shop_db&path=/a&name=b'), '')
  t.regex(await refusal('GET', '/shoal/backups/archive?volume=bank_db&path=/a'), /does not belong/)
  t.regex(await refusal('GET', '/shoal/backups/files?volume=bank_db&path=/a'), /does not belong/)
  const point = (query: string) => refusal('POST', `/shoal/restore-points/restore?volume=shop_db&point=1&${query}`)
  t.regex(await point('as=shop_copy'), /may not use --as with --point/)
  t.regex(await point('node=m1'), /may not use --node/)
  t.is(await refusal('POST', '/shoal/volumes/prune-retired?name=shop_db'), '')
  t.regex(await refusal('POST', '/shoal/volumes/prune-retired?name=bank_db'), /does not belong/)
  t.regex(await refusal('POST', '/shoal/volumes/bank_db/cancel-move'), /does not belong/)
  t.regex(await refusal('POST', '/shoal/volumes/shop_db/move?force=1'), /may not use --force/)
  t.is(await refusal('DELETE', '/shoal/volumes/shop_copy'), '')
  t.regex(await refusal('DELETE', '/shoal/volumes/shop_taken'), /does not belong/)
  t.regex(await refusal('DELETE', '/shoal/stacks/bank/volumes'), /does not belong/)
})

test.serial("a removed user's SSH key does not work for the next user of that name", async (t) => {
  const status = async (name: string): Promise<number> => (await api.as(name).call('GET', '/shoal/whoami')).status
  await api.root.ok('POST', '/shoal/users', { Name: 'ann', Role: 'viewer', Stacks: ['shop'] })
  t.is(await status('ann'), 200)
  await api.root.ok('DELETE', '/shoal/users/ann')
  const { SSHName: second } = await api.root.ok('POST', '/shoal/users', { Name: 'ann', Role: 'admin' })
  t.deepEqual([await status('ann'), await status(second)], [401, 200])
  const { SSHName: third } = await api.root.ok('POST', '/shoal/users/ann/update', { RevokeSSH: true })
  t.deepEqual([await status('ann'), await status(second), await status(third)], [401, 401, 200])
})

test.serial('the audit log names the rights that were given and taken', async (t) => {
  await api.root.ok('POST', '/shoal/users/ann/update', {
    role: 'viewer',
    Stacks: ['a', 'b-*'],
    ExpiresInSeconds: 86_400,
  })
  await grant('ledger', 'bind', '/srv/ledger')
  await grant('ledger', 'bind', '/srv/ledger', 'Remove')
  const entries = await audit()
  for (const entry of [
    'user create ann --role admin ok',
    'user update ann --role viewer --stack a --stack b-* --expires 1d ok',
    'stack allow ledger --bind /srv/ledger ok',
    'stack revoke ledger --bind /srv/ledger ok',
  ])
    t.true(entries.includes(entry), entry)
})

test.serial('the audit log tells denials from failures and comparisons from updates', async (t) => {
  const network = (Name: string) =>
    ci.call('POST', '/networks/create', {
      Name,
      Driver: 'overlay',
      Labels: inStack(Name.split('_')[0]!),
      IPAM: { Config: [{ Subnet: '10.77.0.0/24' }] },
    })
  const statuses: number[] = []
  for (const name of ['shop_x1', 'shop_x2', 'bank_x3']) statuses.push((await network(name)).status)
  t.deepEqual(statuses, [201, 403, 403])
  const secret = { Name: 'shop_x4', Labels: inStack('shop'), Data: btoa('a') }
  const { ID } = await ci.ok('POST', '/secrets/create', secret)
  for (const Labels of [secret.Labels, inStack('shop', { a: 'b' })]) {
    const { Version } = await ci.ok('GET', `/secrets/${ID}`)
    await ci.ok('POST', `/secrets/${ID}/update?version=${Version.Index}`, { ...secret, Labels })
  }
  await create('shop_x5', { container: { CapabilityAdd: ['ALL'] } })
  t.deepEqual((await audit()).filter((entry) => /_x\d/.test(entry)).sort(), [
    'network create shop_x1 ok',
    'network create shop_x2 failed',
    'secret compare shop_x4 ok',
    'secret create shop_x4 ok',
    'secret update shop_x4 ok',
    'service create shop_x5 denied',
  ])
})

test.serial('the audit log has the deploys that grants or a quota have refused', async (t) => {
  const check = (stack: string, parts = {}) =>
    refusal('POST', `/shoal/stacks/${stack}/check`, { Services: [serviceBody(`${stack}_web`, parts)], Removes: [] })
  await api.root.ok('POST', '/shoal/stacks/pr-y4/quota', { MemoryBytes: 2 ** 30 })
  t.is(await check('pr-y1'), '')
  t.not(await check('bank-y2'), '')
  t.not(await check('pr-y3', { container: { CapabilityAdd: ['ALL'] } }), '')
  t.regex(await check('pr-y4'), /quota/)
  await create('pr-y4_web')
  t.deepEqual((await audit()).filter((entry) => /(check|create) \w+-y\d/.test(entry)).sort(), [
    'service create pr-y4_web denied',
    'stack check pr-y3 denied',
    'stack check pr-y4 denied',
  ])
})

test("another stack's access log and maintenance mode are refused", async (t) => {
  for (const [method, resource] of [
    ['GET', 'access-log'],
    ['POST', 'maintenance'],
    ['DELETE', 'maintenance'],
  ] as const)
    t.regex(await refusal(method, `/shoal/stacks/bank/${resource}`), /does not belong to the stacks of user ci/)
  t.regex((await ci.call('GET', '/shoal/stacks/pr-*/access-log')).json.message, /is not a stack's name/)
})

test("its own stack's maintenance mode needs no grant for a domain", async (t) => {
  // The gateway is not enabled, which the leader finds after the check of the user.
  t.regex((await ci.call('POST', '/shoal/stacks/shop/maintenance', {})).json.message, /gateway serves no domain/)
  t.is((await ci.call('DELETE', '/shoal/stacks/shop/maintenance')).status, 200)
  t.is(await refusal('GET', '/shoal/stacks/shop/access-log?tail=x'), '')
})

test('a search in logs is refused for another stack, and for bad parameters', async (t) => {
  t.regex(await refusal('GET', '/shoal/logs?stack=bank'), /does not belong to the stacks of user ci/)
  t.is((await ci.call('GET', '/shoal/logs?stack=pr-*&service=removed&tail=10001')).status, 400)
  for (const query of ['', 'stack=shop&since=1m&until=2m', 'stack=shop&tail=x', `stack=shop&grep=${'x'.repeat(5000)}`])
    t.is((await ci.call('GET', `/shoal/logs?${query}`)).status, 400, query.slice(0, 40))
  t.regex((await ci.call('GET', '/shoal/logs?service=removed')).json.message, /^service or task removed not found/)
})
