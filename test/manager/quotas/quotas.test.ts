import test, { type ExecutionContext } from 'ava'
import { CopyState, NodeRole, QuotaLimits, UpdateQuotaRequest, UpdateRequest, VolumeCopy, VolumeSize } from '#proto'
import { FEATURES } from '../../../src/common/rules/features.js'
import { checkCopyQuota } from '../../../src/manager/quotas/copy-check.js'
import { checkQuotas, quotas } from '../../../src/manager/quotas/index.js'
import { removeQuota, updateQuota } from '../../../src/manager/quotas/update.js'
import { controlOf, deployerOf, type Parts, put, serviceNamed, specOf } from '../stack-policy/teams.js'
import { TestCluster } from '../support/cluster.js'

const GIB = 2 ** 30
const WORKERS = { constraints: ['node.role==worker'] }

async function setUp(t: ExecutionContext): Promise<TestCluster> {
  const c = new TestCluster()
  c.features.push(quotas)
  await c.init(0)
  for (const id of ['m1', 'w1', 'w2']) await c.addNode(id, { features: FEATURES.filter((f) => f !== 'volume-homes') })
  await promote(c, 'm1')
  c.start()
  t.teardown(() => c.stop())
  return c
}

const promote = (c: TestCluster, id: string) =>
  c.store.update((tx) => tx.update('node', { ...tx.get('node', id)!, role: NodeRole.MANAGER }))

async function set(
  c: TestCluster,
  stack: string,
  limits: Partial<QuotaLimits>,
  more: Partial<UpdateQuotaRequest> = {},
) {
  const warnings = await c.store.update((tx) =>
    updateQuota(tx, UpdateQuotaRequest.create({ stack, limits: QuotaLimits.create(limits), ...more })),
  )
  await c.clock.advance(6000)
  return warnings
}

const refused = (t: ExecutionContext, change: Promise<unknown>, message: RegExp) =>
  t.throwsAsync(change, { code: 'quotaExceeded', message })
const nodesOf = (c: TestCluster, name: string) =>
  c
    .running(serviceNamed(c, name).id)
    .map((task) => task.nodeId)
    .sort()
const on = (constraint: string): Parts => ({ task: { Placement: { Constraints: [constraint] } } })
const volume = (Source: string, size?: string): Parts => ({
  container: {
    Mounts: [{ Type: 'volume', Source, Target: '/d', VolumeOptions: { Labels: size ? { 'shoal.size': size } : {} } }],
  },
})

test('every mode counts with the most tasks that it can have, also for an admin', async (t) => {
  const c = await setUp(t)
  await set(c, 'shop', { replicas: 4 })
  await put(c, specOf('shop_web', { replicas: 2 }))
  for (const parts of [
    { replicas: 3 },
    { mode: { Global: {} } },
    { mode: { ReplicatedJob: { MaxConcurrent: 3, TotalCompletions: 9 } } },
    { labels: { 'shoal.autoscale': 'min=1,max=3,cpu=50' }, task: { Resources: { Reservations: { NanoCPUs: 1e8 } } } },
  ])
    await refused(
      t,
      put(c, specOf('shop_more', parts), null),
      /replicas: the limit is 4, the usage is 2 and would be 5/,
    )
  t.is(c.store.view().list('service').length, 1)
  await put(c, specOf('shop_web', { replicas: 4 }))
  await put(c, specOf('shopping_web', { replicas: 5 }))
})

test('a stack above its quota can be updated and can shrink, but cannot grow by a rollback', async (t) => {
  const c = await setUp(t)
  await put(c, specOf('shop_web', { replicas: 4 }))
  t.regex(
    (await set(c, 'shop', { replicas: 0, memoryBytes: GIB })).join(),
    /is 4, above the limit of 0.*shop_web has no limit/,
  )
  await put(c, specOf('shop_web', { replicas: 4, container: { Env: ['A=1'] } }))
  await put(c, specOf('shop_web', { replicas: 3 }))
  const { id, meta } = serviceNamed(c, 'shop_web')
  await refused(
    t,
    controlOf(c).update(UpdateRequest.create({ id, version: meta!.version, rollback: true })),
    /would be 4/,
  )
})

test('a quota of memory or CPU counts the limits, and requires them', async (t) => {
  const c = await setUp(t)
  await set(c, 'shop', { memoryBytes: 2 * GIB })
  await set(c, 'shop', { nanoCpus: 1e9 })
  const task = { Resources: { Limits: { MemoryBytes: GIB, NanoCPUs: 5e8 } } }
  await put(c, specOf('shop_web', { task, replicas: 2 }))
  await refused(t, put(c, specOf('shop_web', { task, replicas: 3 })), /would be 3GiB\n.*would be 1.5\n/)
  await refused(t, put(c, specOf('shop_web')), /--limit-memory\n.*--limit-cpu\n/)
})

test('volumes count once for each name, and also without a service', async (t) => {
  const c = await setUp(t)
  await c.addNode('w3', {
    features: [...FEATURES],
    volumes: ['shop_old', 'blog_old'].map((name) => VolumeCopy.create({ name, labels: { 'shoal.size': '2G' } })),
  })
  await set(c, 'shop', { volumeBytes: 4 * GIB })
  const check = async (...all: Parts[]) =>
    checkQuotas(
      c.store.view(),
      all.map((parts, i) => ({ from: null, to: specOf(`shop_s${i}`, parts) })),
    )
  await check(volume('shop_a', '2G'), volume('shop_a', '2G'), volume('shop_old'), volume('granted'))
  await refused(
    t,
    check(volume('shop_a', '3G')),
    /the limit is 4GiB, the usage is 2GiB and would be 5GiB.*rm --cluster`: shop_old\n/,
  )
  await refused(t, check({ ...volume('shop_{{.Task.Slot}}', '1G'), replicas: 9 }), /would be 11GiB/)
  await check({ ...volume('shop_a', '1G'), replicas: 9 })
  for (const parts of [volume('shop_a'), volume(''), volume('shop_old', 'none')])
    await refused(t, check(parts), /has no size/)
})

test('volumes count as their nodes report them, with retired copies and for their owner', async (t) => {
  const c = await setUp(t)
  const labels = { 'shoal.size': '1G' }
  const retired = { name: 'shop_db', state: CopyState.COPY_RETIRED, labels }
  const volumes = [
    { id: 'grown', name: 'shop_db', labels, size: VolumeSize.create({ sizeBytes: 2 * GIB }) },
    { id: 'measured', ...retired, allocatedBytes: GIB / 2 },
    { id: 'from an older node', ...retired },
    { id: 'directory', name: 'shop_old', labels, allocatedBytes: GIB / 4 },
    { id: 'foreign', ...retired, name: 'shop_eu_db', stack: 'shop_eu' },
  ].map((copy) => VolumeCopy.create(copy))
  await c.addNode('w3', { features: [...FEATURES], volumes })
  const check = async (from: Parts | null, to: Parts) =>
    checkQuotas(c.store.view(), [{ from: from && specOf('shop_db', from), to: specOf('shop_db', to) }])
  await set(c, 'shop', { volumeBytes: 2 * GIB })
  await refused(t, check(null, volume('shop_new', '1G')), /usage is 3.75GiB .*prune --retired` frees up to 1.5GiB/)
  for (const name of ['shop_db', 'shop_old']) await check(volume(name, '1G'), volume(name, '1G'))
  await set(c, 'shop', { volumeBytes: 9 * GIB })
  await refused(t, check(null, volume('shop_old', '1G')), /shop_old has no size.*shoal volume move shop_old w3/)
  await check(null, { ...volume('shop_old', '1G'), replicas: 0 })
  await check(volume('shop_old'), volume('shop_old', '1G'))
})

test("a pattern's quota is for each of its stacks, or shared by them", async (t) => {
  const c = await setUp(t)
  await set(c, 'pr-*', { replicas: 2 })
  for (const name of ['pr-1_web', 'pr-2_web']) await put(c, specOf(name, { replicas: 2 }))
  await refused(t, put(c, specOf('pr-1_db')), /the limit is 2 for each stack of pr-\*/)
  await set(c, 'pr-*', { replicas: 4 }, { isShared: true })
  await refused(t, put(c, specOf('pr-3_web')), /the limit is 4 for all stacks of pr-\*, the usage is 4/)
})

test('tasks leave the nodes that a quota excludes, and may return once it is removed', async (t) => {
  const c = await setUp(t)
  await put(c, specOf('shop_web', { replicas: 3, task: { Placement: { MaxReplicas: 1 } } }))
  await put(c, specOf('shop_agent', { mode: { Global: {} } }))
  await set(c, 'shop', {}, WORKERS)
  await put(c, specOf('shop_new', { replicas: 4 }))
  for (const name of ['shop_web', 'shop_agent']) t.deepEqual(nodesOf(c, name), ['w1', 'w2'])
  t.regex(c.tasks(serviceNamed(c, 'shop_web').id).at(-1)!.status!.err, /node.role==worker \(the stack's quota\)/)
  await refused(
    t,
    put(c, specOf('shop_db', on('node.role==manager'))),
    /shop_db can run on no node with node.role==worker/,
  )
  await promote(c, 'w1')
  await c.clock.advance(6000)
  t.deepEqual(nodesOf(c, 'shop_new'), ['w2', 'w2', 'w2', 'w2'])
  await c.stop()
  await c.store.update((tx) => removeQuota(tx, 'shop'))
  c.start()
  await c.clock.advance(6000)
  for (const name of ['shop_web', 'shop_agent']) t.deepEqual(nodesOf(c, name), ['m1', 'w1', 'w2'])
})

test('a quota is refused if it is invalid, or would stop a service or separate it from its data', async (t) => {
  const c = await setUp(t)
  await put(c, specOf('shop_db', { ...volume('shop_data'), ...on('node.role==manager') }))
  await t.throwsAsync(set(c, 'shop', {}, WORKERS), { message: /shop_db could run on no node/ })
  await put(c, specOf('shop_db', volume('shop_data')))
  await t.throwsAsync(set(c, 'shop', {}, WORKERS), { message: /shoal volume move shop_data/ })
  for (const more of [
    { stack: '*-pr' },
    { isShared: true },
    { constraints: ['worker'] },
    { constraints: ['node.role==workers'] },
  ])
    await t.throwsAsync(set(c, 'blog', { replicas: 1 }, more), { code: 'badQuota' })
  t.deepEqual(c.store.view().list('stackQuota'), [])
})

test('above its quota, a stack restores no new volume, and none while it can prune retired copies', async (t) => {
  const c = await setUp(t)
  const copy = VolumeCopy.create({ name: 'shop_db', stack: 'shop', labels: { 'shoal.size': '1G' } })
  const restore = async (name: string) => checkCopyQuota(c.store.view(), deployerOf('shop'), name, 'restore')
  await c.addNode('w3', { features: [...FEATURES], volumes: [copy] })
  await set(c, 'shop', { volumeBytes: GIB })
  for (const name of ['shop_db', 'shop_new']) await restore(name)
  await c.addNode('w4', { features: [...FEATURES], volumes: [{ ...copy, id: 'old', state: CopyState.COPY_RETIRED }] })
  await refused(t, restore('shop_db'), /2GiB of 1GiB.*prune --retired/)
  await c.lose('w4')
  await restore('shop_db')
  await refused(t, restore('shop_new'), /volume rm --cluster/)
})

test('volumes can form a group of their total size within the quota', async (t) => {
  const c = await setUp(t)
  const names = ['shop_a', 'shop_b']
  const volumes = names.map((name) => VolumeCopy.create({ name, labels: { 'shoal.size': '1G' } }))
  await c.addNode('w3', { features: [...FEATURES], volumes })
  await set(c, 'shop', { volumeBytes: 2 * GIB })
  const check = async (members: string[], size: string) => {
    const VolumeOptions = { Labels: { 'shoal.group': 'data', 'shoal.size': size } }
    const Mounts = members.map((Source) => ({ Type: 'volume', Source, Target: `/${Source}`, VolumeOptions }))
    checkQuotas(c.store.view(), [{ from: null, to: specOf('shop_db', { container: { Mounts } }) }])
  }
  await check(names, '2G')
  await refused(t, check(names, '3G'), /would be 3GiB/)
  await refused(t, check([...names, 'shop_new'], '2G'), /would be 4GiB/)
})
