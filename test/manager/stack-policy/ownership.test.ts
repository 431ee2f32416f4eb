import test, { type ExecutionContext } from 'ava'
import { Annotations, UpdateRequest } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { NetworkState } from '../../../src/manager/dispatcher/network-state.js'
import { authorizeService } from '../../../src/manager/stack-policy/index.js'
import { NameTableBuilder } from '../../../src/overlay/dns/name-table.js'
import { addNames } from '../../../src/overlay/swarm/network-state.js'
import { startCluster, type TestCluster } from '../support/cluster.js'
import { allow, controlOf, deployerOf, type Parts, put, serviceNamed, specOf } from './teams.js'

async function setUp(t: ExecutionContext): Promise<TestCluster> {
  const c = await startCluster(1)
  t.teardown(() => c.stop())
  await c.addNetwork('', { annotations: Annotations.create({ name: 'shop_net', labels: { [STACK_LABEL]: 'shop' } }) })
  for (const stack of ['shop', 'blog', 'wiki', 'green']) {
    await allow(c, stack, 'network', 'shop_net')
    await allow(c, stack, 'domain', '*.internal')
  }
  return c
}

const on = (...Aliases: string[]): Parts => ({ task: { Networks: [{ Target: 'shop_net', Aliases }] } })
const domain = (name: string): Parts => ({ labels: { 'shoal.domain': name } })
const volume = (Labels = {}): Parts => ({
  container: { Mounts: [{ Type: 'volume', Source: 'shop_data', Target: '/d', VolumeOptions: { Labels } }] },
})

/** The services in a node's DNS answer. */
function resolve(c: TestCluster, name: string): string[] {
  const state = new NetworkState()
  state.reset(c.store.view(), 1)
  const { network, services, endpoints } = state.full(c.store.view().byName('network', 'shop_net')!.id)!
  const table = new NameTableBuilder('shop_net')
  addNames(
    {
      network: network!,
      version: 1,
      services: Object.fromEntries(services.map((s) => [s.serviceId, s])),
      endpoints: Object.fromEntries(endpoints.map((e) => [e.id, e])),
    },
    table,
  )
  const ownerOf = (address: string) =>
    services.find((s) => s.virtualIp === address) ?? endpoints.find((e) => e.address === address)!
  return (table.build().addresses.get(name) ?? [])
    .map((a) => c.service(ownerOf(a).serviceId).spec!.annotations!.name)
    .sort()
}

test('a short name stays with the stack that had it first, also while that is deployed again', async (t) => {
  const c = await setUp(t)
  await put(c, specOf('blog_cache'))
  await put(c, specOf('infra_cache', on('cache')), null)
  const later = specOf('blog_cache', { ...on('Cache'), container: { Hostname: 'cache' } })
  t.regex((await put(c, later)).join(), /only stack blog reaches this service by it, and others by blog_cache/)
  for (const name of ['cache', 'tasks.cache']) t.deepEqual(resolve(c, name), ['infra_cache'])
  for (const name of ['cache@blog', 'tasks.cache@blog', 'blog_cache']) t.deepEqual(resolve(c, name), ['blog_cache'])
  await controlOf(c).remove(serviceNamed(c, 'infra_cache').id)
  await put(c, later)
  t.deepEqual(resolve(c, 'cache'), [])
  await put(c, specOf('infra_cache', on('cache')), null)
  t.deepEqual(resolve(c, 'cache'), ['infra_cache'])
})

test("admins share aliases, but their short names do not join a deployer's", async (t) => {
  const c = await setUp(t)
  for (const name of ['blue_api', 'green_api']) await put(c, specOf(name, on('api', 'backend')), null)
  t.deepEqual(resolve(c, 'api'), ['blue_api', 'green_api'])
  await put(c, specOf('green_api', on('api', 'backend')))
  t.deepEqual(resolve(c, 'backend'), ['blue_api', 'green_api'])
  t.deepEqual(resolve(c, 'api'), ['blue_api'])
  await put(c, specOf('shop_db', on('db')))
  await put(c, specOf('infra_db', on('db')), null)
  t.deepEqual(resolve(c, 'db'), ['shop_db'])
})

test("a service cannot attach to a network where its name is another stack's alias", async (t) => {
  const c = await setUp(t)
  await put(c, specOf('shop_db', on('blog_db')))
  await t.throwsAsync(put(c, specOf('blog_db', on())), { message: /the name blog_db belongs to another stack/ })
})

test("a redirect's source needs a grant and has one owner, and its target needs none", async (t) => {
  const c = await setUp(t)
  const redirect = (name: string, entry: string): Parts => ({
    labels: { 'shoal.domain': name, 'shoal.domain.redirect': entry },
  })
  await put(c, specOf('shop_web', redirect('shop.internal', 'old.internal=https://example.com/a')))
  const refused = (entry: string, message: RegExp) =>
    t.throwsAsync(put(c, specOf('blog_web', redirect('blog.internal', entry))), { message })
  await refused('example.com=https://blog.internal', /domain example\.com is not granted/)
  await refused('shop.internal/cart=https://blog.internal', /belongs to another stack/)
  await refused('old.internal/x=https://blog.internal', /belongs to another stack/)
})

test('a wildcard grant leaves out the narrower wildcards that other stacks serve or were granted', async (t) => {
  const c = await setUp(t)
  await allow(c, 'shop', 'domain', '*.shop.internal')
  await put(c, specOf('wiki_web', domain('*.wiki.internal')))
  for (const name of ['EU.shop.internal', '*.eu.shop.internal', 'a.wiki.internal/api'])
    await t.throwsAsync(put(c, specOf('blog_web', domain(name))), { message: /belongs to another stack/ })
  await put(c, specOf('blog_web', domain('workshop.internal')))
  await put(c, specOf('shop_web', domain('eu.shop.internal')))
})

const attach = (c: TestCluster) => put(c, specOf('blog_web', on()))
const mount = (c: TestCluster) => put(c, specOf('infra_export', volume()), null)
const CHANGES: Record<string, [Parts, (c: TestCluster) => Promise<unknown>]> = {
  'a host name template': [{ ...on(), container: { Hostname: '{{.Node.Hostname}}' } }, attach],
  'an alias with dots': [on('api.example.com'), attach],
  'an alias': [on('store'), (c) => put(c, specOf('infra_web', on('store')), null)],
  'a domain': [domain('a.internal'), (c) => allow(c, 'blog', 'domain', 'a.internal')],
  'a placement label': [{ labels: { 'shoal.placement.avoid': 'infra_export' } }, mount],
  'a volume': [volume(), mount],
  'a backup command': [volume({ 'shoal.backup': '@daily', 'shoal.backup.command': 'dump' }), mount],
}
for (const [what, [parts, change]] of Object.entries(CHANGES))
  test(`after another stack's change, a deployer keeps a service with ${what}`, async (t) => {
    const c = await setUp(t)
    const caller = deployerOf('shop')
    await allow(c, 'shop', 'backup-target', 'default')
    await put(c, specOf('shop_db', parts))
    await change(c)
    await put(c, specOf('shop_db', { ...parts, replicas: 0 }))
    const { id, meta, spec } = serviceNamed(c, 'shop_db')
    authorizeService(c.store.view(), caller, spec!, 'enter')
    await controlOf(c).update(UpdateRequest.create({ id, version: meta!.version, rollback: true }), caller)
    await c.clock.advance(6000)
    await put(c, specOf('shop_db'))
    await t.throwsAsync(put(c, specOf('shop_db', parts)), { code: 'forbiddenSetting' }, 'it cannot be added again')
  })
