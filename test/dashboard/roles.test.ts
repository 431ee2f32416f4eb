// The dashboard's server with each role, in front of the API of a real manager.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import test, { type ExecutionContext } from 'ava'
import { Api } from '../../src/cli/api.js'
import { bindUser } from '../../src/cli/system/bind-user.js'
import type { Action } from '../../src/dashboard/protocol.js'
import { startDashboard } from '../../src/dashboard/server/index.js'
import { ManagerApi } from '../api/access/kit.js'
import { serviceBody } from '../api/team.js'
import { ManagerLab } from '../manager/lab.js'
import { until } from '../support/until.js'
import { DashboardClient, type PageState } from './client.js'

let lab: ManagerLab
let api: ManagerApi
let nodeId: string
const ids: Record<string, string> = {}

test.before(async () => {
  lab = await ManagerLab.create()
  api = await ManagerApi.start(lab.managers[0]!)
  nodeId = lab.managers[0]!.identity.nodeId
  await api.root.ok('POST', '/shoal/access/enable', { SSHOnly: true })
  for (const body of [serviceBody('shop_web'), serviceBody('bank_db'), { ...serviceBody('plain'), Labels: {} }])
    ids[body.Name] = (await api.root.ok('POST', '/services/create', body)).ID
})
test.after.always(async () => {
  await api?.close()
  await lab.close()
})

/** Creates a user, and starts a dashboard whose connections are bound to it, as by `dial-stdio --as`. */
async function serveAs(
  t: ExecutionContext,
  user: { Name: string; Role: string; Stacks?: string[] },
): Promise<{ client: DashboardClient; page: PageState }> {
  await api.root.ok('POST', '/shoal/users', user)
  const path = join(lab.dir, `${user.Name}.sock`)
  const proxy = createServer((incoming) => {
    const outgoing = connect(api.socket)
    bindUser(outgoing, user.Name).then(
      () => pipeline(incoming, outgoing, incoming, () => {}), // either side may close
      () => incoming.destroy(),
    )
  })
  t.teardown(() => proxy.close())
  await once(proxy.listen(path), 'listening')
  const dashboard = await startDashboard(
    { port: 0, isReadOnly: false, engineName: 'lab', pageDir: 'build/dashboard' },
    { engine: new Api({ host: `unix://${path}`, tls: null }) },
  )
  t.teardown(() => dashboard.close())
  t.is(dashboard.userName, user.Name)
  const client = new DashboardClient(dashboard.url)
  const page = await client.follow()
  await until('the tasks have arrived', () => page.services.length > 0 && page.tasks.length >= page.services.length)
  return { client, page }
}

const names = (page: PageState): string[] => page.services.map((service) => service.name).sort()
const scale = (name: string, replicas = 1): Action => ({ type: 'scale', serviceId: ids[name]!, replicas })
const terminalOf = (page: PageState, name: string): string =>
  `/api/terminal?task=${page.tasks.find((task) => task.serviceId === ids[name])!.id}`
const read = (client: DashboardClient, path: string) => client.request(`/api/engine${path}`)

test.serial('a viewer reads all that its pages show, and the server refuses the rest', async (t) => {
  const { client, page } = await serveAs(t, { Name: 'ann', Role: 'viewer', Stacks: ['shop'] })
  t.deepEqual(page.latest('user'), { name: 'ann', role: 'viewer', stacks: ['shop'] })
  t.deepEqual([names(page), page.nodes.length], [['shop_web'], 1])
  for (const path of [
    `/shoal/services/${ids.shop_web}/explain`,
    `/shoal/usage?service=${ids.shop_web}`,
    '/networks',
    '/shoal/domains',
    '/shoal/volumes',
    '/shoal/backups/runs',
    '/shoal/stacks/shop/revisions',
  ]) {
    const { status, body } = await read(client, path)
    t.is(status, 200, `${path}: ${body}`)
  }
  t.regex((await read(client, '/shoal/audit')).body, /the audit log needs the role admin, and user ann is a viewer/)
  t.regex((await read(client, `/shoal/usage?node=${nodeId}`)).body, /includes other stacks than those of user ann/)
  await t.throwsAsync(client.act(scale('shop_web')), { message: /^403 the action scale needs the role deployer/ })
  await t.throwsAsync(client.open(terminalOf(page, 'shop_web')), { message: /403/ })
})

test.serial('a deployer changes only services in stacks, and an admin finds that in log and history', async (t) => {
  const { client, page } = await serveAs(t, { Name: 'ci', Role: 'deployer', Stacks: ['*'] })
  t.like(await client.act(scale('shop_web', 2)), { message: 'Scaled shop_web to 2.' })
  t.is((await read(client, `/shoal/usage?node=${nodeId}`)).status, 200)
  await t.throwsAsync(client.act(scale('plain')), { message: /^403 .* needs a service in the stacks of user ci/ })
  await t.throwsAsync(client.open(terminalOf(page, 'plain')), { message: /403/ })
  t.regex(await (await client.open(terminalOf(page, 'shop_web'))).closed, /^the task is not running/)
  for (const action of [
    { type: 'availability', nodeId, availability: 'drain' },
    { type: 'rebalance', isDryRun: true },
    { type: 'lab-heal' },
  ] as const)
    await t.throwsAsync(client.act(action), { message: /^403 the action \S+ needs the role admin/ })

  const admin = (await serveAs(t, { Name: 'eve', Role: 'admin' })).client
  t.regex((await read(admin, '/shoal/audit')).body, /"User":"ci"[^}]*"Action":"service update","Object":"shop_web"/)
  await api.as('ci').ok('POST', '/shoal/stacks/shop/revisions/end')
  t.deepEqual(JSON.parse((await read(admin, '/shoal/stacks/shop/revisions')).body).at(-1).Authors, ['ci'])
  t.like(await admin.act(scale('plain')), { message: 'Scaled plain to 1.' })
})

test.serial('other rights take effect after the reconnect, and nothing of the former stacks stays', async (t) => {
  const { client, page } = await serveAs(t, { Name: 'bob', Role: 'viewer', Stacks: ['shop'] })
  await api.root.ok('POST', '/shoal/users/bob/update', { Role: 'deployer', Stacks: ['bank'] })
  await until('it has reconnected', () => names(page).join() === 'bank_db' && page.latest('engine')?.isConnected)
  t.deepEqual(page.latest('user'), { name: 'bob', role: 'deployer', stacks: ['bank'] })
  const { messages } = page
  t.notRegex(JSON.stringify(messages.slice(messages.findLastIndex((m) => m.reset))), /\bshop/)
  t.like(await client.act(scale('bank_db')), { message: 'Scaled bank_db to 1.' })
  await t.throwsAsync(client.act(scale('shop_web')), { message: /^403 .* in the stacks of user bob \(bank\)/ })
})

test.serial('an expired or removed user gets the reason in place of the state', async (t) => {
  const { client, page } = await serveAs(t, { Name: 'tom', Role: 'viewer', Stacks: ['shop'] })
  const isRefused = async (reason: RegExp): Promise<void> => {
    await until('it is refused', () => page.latest('engine')?.isRefused)
    t.regex(page.latest('engine')!.error, reason)
    t.deepEqual([page.nodes, page.services, page.tasks], [[], [], []])
    const opened = await client.follow()
    t.notRegex(await until('a new page has the state', () => opened.socket.messages[0]), /shop_web/)
    t.regex((await read(client, '/shoal/domains')).body, reason)
  }
  await api.root.ok('POST', '/shoal/users/tom/update', { ExpiresInSeconds: 1 })
  await isRefused(/user tom expired at 20/)
  await api.root.ok('POST', '/shoal/users/tom/update', { ExpiresInSeconds: 0 })
  await until('it has access again', () => page.latest('engine')?.isConnected)
  t.deepEqual(names(page), ['shop_web'])
  await api.root.ok('DELETE', '/shoal/users/tom')
  await isRefused(/user tom does not exist/)
})
