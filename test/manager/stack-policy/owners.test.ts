import test, { type ExecutionContext } from 'ava'
import {
  BackupJob,
  BackupRun,
  BackupTarget,
  CopyState,
  Domain,
  ImageTag,
  NodeRole,
  QuotaLimits,
  RestoreSource,
  StackQuota,
  VolumeCopy,
} from '#proto'
import { payloadUsers, problems } from '../../../src/api/access/filters.js'
import { withAdminNotes } from '../../../src/api/access/remedies.js'
import { Scope } from '../../../src/api/access/scope.js'
import { STACK_LABEL } from '../../../src/common/index.js'
import { conversionStep } from '../../../src/common/rules/conversion-remedy.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { GRANT_KINDS, parseGrant } from '../../../src/manager/stack-policy/grants.js'
import {
  authorizeAdoption,
  authorizeConversion,
  authorizeCopyRead,
  StackScope,
  stackPolicy,
} from '../../../src/manager/stack-policy/index.js'
import { GRANT_OWNERS, OBJECT_OWNERS, otherOwners } from '../../../src/manager/stack-policy/owners.js'
import { KINDS } from '../../../src/manager/store/tables.js'
import { TestCluster } from '../support/cluster.js'
import { allow, deployerOf, type Parts, put, specOf } from './teams.js'

/** A manager n1 with these copies and no stored owners, as after an upgrade, and a worker n2. */
async function setUp(
  t: ExecutionContext,
  copies: Partial<VolumeCopy>[] = [],
  features = FEATURES,
): Promise<TestCluster> {
  const c = new TestCluster()
  t.teardown(() => c.stop())
  c.features.splice(0, c.features.length, stackPolicy)
  await c.init(0)
  for (const id of ['n1', 'n2']) await c.addNode(id, { features: [...FEATURES] })
  await report(c, copies, features)
  c.start()
  await c.clock.advance(1000)
  return c
}

async function report(c: TestCluster, copies: Partial<VolumeCopy>[], features = FEATURES): Promise<void> {
  await c.store.update((tx) => {
    const node = tx.get('node', 'n1')!
    const volumes = copies.map((copy) => VolumeCopy.create(copy))
    tx.update('node', {
      ...node,
      role: NodeRole.MANAGER,
      description: { ...node.description!, volumes, features: [...features] },
    })
  })
  await c.clock.advance(1000)
}

const storedOwners = (c: TestCluster): string[] =>
  c.store
    .view()
    .list('volumeOwner')
    .map(({ id, stack }) => `${id} ${stack}`)
    .sort()

const mounting = (Source: string, stack: string, Labels: object = { [STACK_LABEL]: stack }): Parts => ({
  replicas: 0,
  labels: { [STACK_LABEL]: stack },
  container: { Mounts: [{ Type: 'volume', Source, Target: '/d', VolumeOptions: { Labels } }] },
})

test('every table and every kind of grant has a rule for its owner', (t) => {
  const remedy = 'add it to src/manager/stack-policy/owners.ts'
  t.deepEqual(Object.keys(OBJECT_OWNERS).sort(), [...KINDS].sort(), remedy)
  t.deepEqual(Object.keys(GRANT_OWNERS).sort(), [...GRANT_KINDS].sort(), remedy)
})

test("an older version's volume has the owner in its label, stored from the upgrade until its removal", async (t) => {
  const copies = [{ name: 'shop_eu_db', stack: 'shop' }]
  const c = await setUp(t, copies)
  const spec = specOf('shop_eu_db', mounting('shop_eu_db', 'shop_eu'))
  await t.throwsAsync(put(c, spec), { message: /volume shop_eu_db belongs to another stack/ })
  t.deepEqual(storedOwners(c), ['shop_eu_db shop'])
  await report(c, [])
  await put(c, spec)
  t.deepEqual(storedOwners(c), ['shop_eu_db shop_eu'])
})

test("an admin's deploy takes over a restored volume, but only warns of one with its owner's label", async (t) => {
  const c = await setUp(t, [{ name: 'shop_eu_db', stack: 'shop' }, { name: 'shop_eu_old' }])
  const runs = [BackupRun.create({ restore: RestoreSource.create({ volume: 'shop_eu_db' }) })]
  await c.store.update((tx) => tx.create('backupJob', BackupJob.create({ id: 'volume/shop_eu_old', runs })))
  await c.clock.advance(1000)
  t.regex(
    (await put(c, specOf('shop_eu_db', mounting('shop_eu_db', 'shop_eu')), null)).join(),
    /belongs to stack shop,/,
  )
  t.deepEqual(storedOwners(c), ['shop_eu_db shop', 'shop_eu_old shop'])
  await put(c, specOf('shop_eu_old', mounting('shop_eu_old', 'shop_eu')), null)
  t.deepEqual(storedOwners(c), ['shop_eu_db shop', 'shop_eu_old shop_eu'])
})

test('refusals and grants find the other stack that has a port, domain, volume or image', async (t) => {
  const c = await setUp(t, [{ name: 'blog_db', stack: 'blog' }])
  await allow(c, 'blog', 'port', '8000-8010')
  await allow(c, 'blog', 'domain', '*.blog.internal')
  await c.store.update((tx) =>
    tx.create('imageTag', ImageTag.create({ id: 'docker.io/library/web:1', project: 'blog' })),
  )
  const owners = (stack: string, grant: string): string[] => {
    const [kind = '', value = ''] = grant.split(' ')
    return otherOwners(c.store.view(), stack, parseGrant({ kind, value }))
  }
  for (const grant of ['port 8010-8020', 'domain A.blog.internal', 'volume blog_db', 'image web:1'])
    t.deepEqual([owners('shop', grant), owners('blog', grant)], [['blog'], []], grant)
  for (const grant of ['port 8011', 'port 8000/udp', 'port auto', 'domain myblog.internal', 'image web:2'])
    t.deepEqual(owners('shop', grant), [], grant)
  const spec = specOf('shop_web', { container: { Image: 'web:1' } })
  await t.throwsAsync(put(c, spec), { message: /WARNING: image \S+ belongs to another stack/ })
  await allow(c, 'shop', 'image', 'web:1')
  await put(c, spec)
})

test("a grant does not allow a new mount of a backup target's credentials", async (t) => {
  const c = await setUp(t)
  await allow(c, 'shop', 'secret', 's3')
  await c.store.update((tx) => tx.create('backupTarget', BackupTarget.create({ id: 'main', credentialsSecret: 's3' })))
  t.like(new StackScope(c.store.view(), 'shop').checkReference('secret', '', 's3'), [{ conflict: 'secret s3' }])
})

test("a deployer reads, adopts and converts only what has no other stack's data or services", async (t) => {
  const retired = { state: CopyState.COPY_RETIRED, stack: 'shop' }
  const c = await setUp(t, [
    { name: 'shop_db', stack: 'shop' },
    { ...retired, id: 'own', name: 'shop_db' },
    { ...retired, id: 'foreign', name: 'shop_db', stack: 'blog' },
    { ...retired, id: 'mixed', name: 'shop_data.group', members: ['shop_db', 'common'] },
  ])
  const caller = deployerOf('shop')
  const read = (copyId: string, name = 'shop_db') => authorizeCopyRead(c.store.view(), caller, { name, copyId })
  const adopt = (copyId: string, name = 'shop_db') =>
    authorizeAdoption(c.store.view(), caller, { name, node: 'n1', copyId })
  const convert = (node: string) => authorizeConversion(c.store.view(), caller, { name: 'shop_db', node })
  for (const action of [read, adopt]) {
    action('own')
    t.throws(() => action('foreign'), { code: 'otherStack' })
    t.throws(() => action('mixed', 'shop_data.group'), { code: 'otherStack' })
    t.throws(() => action('', 'blog_db'), { code: 'otherStack' })
  }
  convert('n1')
  for (const node of ['n2', '']) t.throws(() => convert(node), { code: 'adminRequired' })
  await put(c, specOf('blog_export', mounting('shop_db', 'blog', {})), null)
  for (const action of [() => convert('n1'), () => adopt('own')]) t.throws(action, { message: /another stack mounts/ })
  const limits = QuotaLimits.create({ volumeBytes: 1 })
  await c.store.update((tx) => tx.create('stackQuota', StackQuota.create({ id: 'shop', limits })))
  t.throws(() => adopt('own'), { message: /has no size limit/ })
})

test('a remedy says which of its commands need an admin', (t) => {
  const noted = (Remedy: string): string => withAdminNotes({ Problems: [{ Remedy }] }).Problems[0]!.Remedy
  for (const own of [conversionStep('shop_db', 'w1').text, 'shoal volume adopt --retired shop_db w1'])
    t.is(noted(own), own)
  t.regex(
    noted('`shoal volume restore a`, or `shoal volume failover a`'),
    /\(ask an admin for `shoal volume failover`\)$/,
  )
  t.regex(noted('run "shoal compose create" there'), /\(ask an admin for `shoal compose create`\)$/)
  const warning = 'run `shoal volume abandon a`'
  const withNote = `${warning} (ask an admin for \`shoal volume abandon\`)`
  t.deepEqual(withAdminNotes({ Warnings: [warning], Plan: { Warnings: [{ Code: 'service', Message: warning }] } }), {
    Warnings: [withNote],
    Plan: { Warnings: [{ Code: 'service', Message: withNote }] },
  })
})

test("a deployer sees the failure of its domain's wildcard certificate, and no paused service of another stack", async (t) => {
  const c = await setUp(t)
  await put(c, specOf('shop_web', { labels: { 'shoal.domain': 'shop.a.internal' } }), null)
  await c.store.update((tx) => tx.create('domain', Domain.create({ id: 'shop.a.internal', wildcard: '*.a.internal' })))
  const scope = new Scope(deployerOf('shop'), () => c.store.view())
  const failures = ['*.a.internal', '*.b.internal'].map((Name) => ({
    Kind: 'certificate_failed',
    Subject: { Type: 'domain', Name },
  }))
  t.deepEqual(problems(failures, scope), failures.slice(0, 1))
  t.deepEqual(payloadUsers({ Services: [], PausedServices: ['shop_web', 'blog_web'] }, scope), {
    Services: [],
    PausedServices: ['shop_web'],
  })
})
