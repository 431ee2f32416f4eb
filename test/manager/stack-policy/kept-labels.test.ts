// A deployer without grants, in a stack to which an admin has given a domain and backups.
import test, { type ExecutionContext } from 'ava'
import { authorizeService, authorizeSpec } from '../../../src/manager/stack-policy/index.js'
import { startCluster, type TestCluster } from '../support/cluster.js'
import { allow, deployerOf, put, serviceNamed, specOf } from './teams.js'

const DOMAIN = { 'shoal.domain': 'shop.internal', 'shoal.domain.allow': '192.0.2.0/24' }
const BACKUP = { 'shoal.backup': '@daily', 'shoal.backup.keep': 'daily=7' }

const service = (name: string, labels: object, Labels: object, Source = 'shop_data') =>
  specOf(name, {
    replicas: 0,
    labels,
    container: { Image: 'nginx:2', Mounts: [{ Type: 'volume', Source, Target: '/d', VolumeOptions: { Labels } }] },
  })

async function setUp(t: ExecutionContext): Promise<TestCluster> {
  const c = await startCluster(1)
  t.teardown(() => c.stop())
  await put(c, service('shop_web', DOMAIN, BACKUP), null)
  return c
}

test('it updates and enters the service, and mounts the volume in a new one, with the labels as they are', async (t) => {
  const c = await setUp(t)
  await t.notThrowsAsync(put(c, service('shop_web', { ...DOMAIN, release: '2' }, BACKUP)))
  t.notThrows(() => authorizeService(c.store.view(), deployerOf('shop'), serviceNamed(c, 'shop_web').spec!, 'enter'))
  await t.notThrowsAsync(put(c, service('shop_worker', {}, BACKUP)))
})

test('adding, changing or removing a domain label needs the grant', async (t) => {
  const c = await setUp(t)
  const message = /stack allow shop --domain shop.internal$/
  const changes = [{ 'shoal.domain': 'shop.internal' }, { ...DOMAIN, 'shoal.domain': 'shop.internal/a' }, {}]
  for (const labels of changes) await t.throwsAsync(put(c, service('shop_web', labels, BACKUP)), { message })
  await t.throwsAsync(put(c, service('shop_other', DOMAIN, BACKUP)), { message })
  await allow(c, 'shop', 'domain', 'new.internal')
  await t.throwsAsync(put(c, service('shop_web', { 'shoal.domain': 'new.internal' }, BACKUP)), { message })
  await allow(c, 'shop', 'domain', 'shop.internal')
  for (const labels of changes) await t.notThrowsAsync(put(c, service('shop_web', labels, BACKUP)))
})

test('adding, changing or removing a backup label needs the grant', async (t) => {
  const c = await setUp(t)
  const message = /stack allow shop --backup-target default$/
  const changes = [{ ...BACKUP, 'shoal.backup.keep': 'daily=1' }, { 'shoal.backup': '@daily' }, {}]
  await put(c, service('shop_reader', {}, {}))
  for (const labels of changes) await t.throwsAsync(put(c, service('shop_web', DOMAIN, labels)), { message })
  await t.throwsAsync(put(c, service('shop_new', {}, changes[0]!)), { message })
  await t.throwsAsync(put(c, service('shop_new', {}, BACKUP, 'shop_more')), { message })
  await allow(c, 'shop', 'backup-target', 'default')
  for (const labels of changes) await t.notThrowsAsync(put(c, service('shop_web', DOMAIN, labels)))
})

test('headers, redirects and the other options of a route need the grants of all domains of the service', async (t) => {
  const c = await setUp(t)
  const two = { 'shoal.domain': 'a.internal,b.internal' }
  await put(c, service('shop_two', two, {}, 'shop_other'), null)
  const update = (key: string, value: string) => () => {
    const spec = service('shop_two', { ...two, [key]: value }, {}, 'shop_other')
    authorizeSpec(c.store.view(), deployerOf('shop'), { kind: 'service', spec }, serviceNamed(c, 'shop_two').spec)
  }
  const updates = [
    update('shoal.domain.headers', 'Strict-Transport-Security: max-age=600'),
    update('shoal.domain.redirect', 'a.internal/old=https://elsewhere.internal'),
    update('shoal.domain.rate-limit', '1/m'),
    update('shoal.domain.compress', 'none'),
  ]
  await allow(c, 'shop', 'domain', 'a.internal')
  for (const check of updates) t.throws(check, { message: /stack allow shop --domain b.internal$/ })
  await allow(c, 'shop', 'domain', 'b.internal')
  for (const check of updates) t.notThrows(check)
})

test("a kept label does not allow another stack's secret", async (t) => {
  const c = await setUp(t)
  const spec = service('shop_web', { ...DOMAIN, 'shoal.domain.auth': 'secret:users' }, BACKUP)
  await c.store.update((tx) => tx.update('service', { ...serviceNamed(c, 'shop_web'), spec }))
  t.throws(() => authorizeService(c.store.view(), deployerOf('shop'), spec, 'update'), {
    message: /stack allow shop --secret users$/,
  })
})
