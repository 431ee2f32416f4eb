// A deployer without grants, in a stack to which an admin has given a domain and backups.
import test, { type ExecutionContext } from 'ava'
import { authorizeService } from '../../../src/manager/stack-policy/index.js'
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
