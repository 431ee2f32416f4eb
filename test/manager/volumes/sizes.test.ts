import test, { type ExecutionContext } from 'ava'
import {
  ContainerSpec,
  Mount,
  MountType,
  MoveVolumeRequest,
  StandbyStatus,
  TaskState,
  VolumeCopy,
  VolumeOrigin,
  VolumeSize,
  VolumeStandby,
} from '#proto'
import { FEATURES } from '../../../src/common/rules/features.js'
import { isDirty } from '../../../src/manager/objects/index.js'
import { saveVolume, withNewCopy } from '../../../src/manager/volume-model/homes.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { wantedSizeBytes } from '../../../src/manager/volume-model/sizes.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { beginMove } from '../../../src/manager/volumes/begin-move.js'
import { volumeProblems } from '../../../src/manager/volumes/problems.js'
import { checkSizeLabels, sizeProblems, sizeWarnings } from '../../../src/manager/volumes/size-checks.js'
import { RUNS, startCluster } from '../support/cluster.js'

const GIB = 1024 ** 3
const container = (size: string | null, source = 'db'): ContainerSpec => {
  const volumeLabels: Record<string, string> = size === null ? { other: 'label' } : { 'shoal.size': size }
  return ContainerSpec.create({
    image: 'nginx',
    mounts: [Mount.create({ type: MountType.VOLUME, source, target: '/d', volumeLabels })],
  })
}
const used = (fraction: number): VolumeSize =>
  VolumeSize.create({ sizeBytes: 2 * GIB, usedBytes: 2 * GIB * fraction, availableBytes: 2 * GIB * (1 - fraction) })

/** Starts a cluster in which only n3 can have sized volumes. */
async function setUp(t: ExecutionContext) {
  const c = await startCluster(0)
  t.teardown(() => c.stop())
  await c.addNode('n1', { volumeSizeObstacle: 'no loop devices' })
  await c.addNode('n2', { features: [...FEATURES], volumeSizeObstacle: 'no btrfs' })
  const id = await c.createService('db', { task: { container: container('2G') } })
  await c.clock.advance(1000)
  t.regex(c.tasks(id)[0]!.status!.err, /^volume db: shoal.size cannot be used on/)
  t.throws(() => checkSizeLabels(c.store.view(), c.service(id), null), { code: 'sizeUnsupported' })
  await c.addNode('n3', { features: [...FEATURES] })
  await c.clock.advance(10_000)
  const volume = () => findVolume(c.store.view(), 'db')!
  const report = async (size: VolumeSize | null) => {
    const volumes = [VolumeCopy.create({ name: 'db', id: volume().copyId, size })]
    await c.store.update((tx) => {
      const node = tx.get('node', 'n3')!
      tx.update('node', { ...node, description: { ...node.description!, volumes } })
    })
    await c.clock.advance(200)
  }
  await report(used(0.5))
  const label = async (size: string | null) => {
    await c.updateService(id, (spec) => ({ ...spec, task: { ...spec.task!, container: container(size) } }))
    await c.clock.advance(20_000)
  }
  const move = (nodeId: string) =>
    c.store.update((tx) => beginMove(tx, MoveVolumeRequest.create({ name: 'db', nodeId, dryRun: true }), () => 'id'))
  const problems = () =>
    sizeProblems(c.store.view(), 0)
      .map((p) => `${p.kind}${p.isCritical ? '!' : ''}`)
      .join()
  return { c, id, volume, report, label, move, problems }
}

test('a sized volume goes only to nodes that support it, and grows without a new task', async (t) => {
  const { c, id, volume, label, move } = await setUp(t)
  const [task] = c.running(id)
  await label('3G')
  t.like(c.running(id), [{ id: task!.id, nodeId: 'n3' }])
  t.is(wantedSizeBytes(volume()), 3 * GIB)
  t.true(isDirty({ ...task!, status: { ...task!.status!, state: TaskState.TASK_REJECTED } }, c.service(id), null))
  await t.throwsAsync(move('n1'), { message: /no loop devices/ })
  await t.throwsAsync(move('n2'), { message: /no btrfs/ })
  await t.throwsAsync(move('n3'), { code: 'volumeAtTarget' })
})

test('a volume keeps its size without the label, and needs a conversion to shrink or lose it', async (t) => {
  const { c, id, volume, label, move, problems } = await setUp(t)
  await label(null)
  t.deepEqual([wantedSizeBytes(volume()), problems()], [2 * GIB, ''])
  for (const size of ['1.5G', 'none']) {
    await label(size)
    t.is(problems(), 'volume_size_mismatch')
    t.regex(sizeWarnings(c.store.view(), c.service(id)).join(), /convert it with `shoal volume move db /)
    t.like(await move('n3'), { sourceId: 'n3', targetId: 'n3' })
  }
})

test('a growth beyond the free space is refused, and new volumes wait for space', async (t) => {
  const { c, id } = await setUp(t)
  await c.store.update((tx) => {
    const node = tx.get('node', 'n3')!
    tx.update('node', { ...node, description: { ...node.description!, volumeFreeBytes: 5 * GIB } })
  })
  const old = c.service(id)
  const grow = (size: string) => () =>
    checkSizeLabels(
      c.store.view(),
      { ...old, spec: c.serviceSpec('db', { task: { container: container(size) } }) },
      old,
    )
  t.notThrows(grow('6G'))
  t.throws(grow('7G'), { message: /cannot grow to 7GiB: it needs 5.25GiB of free space, and .* has 5GiB/ })
  const kv = await c.createService('kv', { replicas: 3, task: { container: container('2G', 'kv-{{.Task.Slot}}') } })
  await c.clock.advance(10_000)
  t.deepEqual(
    c
      .tasks(kv)
      .map((task) => task.nodeId)
      .sort(),
    ['', 'n3', 'n3'],
  )
})

test('usage, a failed mount and a failed growth are problems', async (t) => {
  const { report, problems } = await setUp(t)
  for (const [size, expected] of [
    [used(0.75), ''],
    [used(0.8125), 'volume_nearly_full'],
    [used(1), 'volume_nearly_full!'],
    [{ ...used(0.5), isMetadataFull: true }, 'volume_nearly_full'],
    [{ ...used(0.5), reserveError: 'holes' }, 'volume_not_reserved'],
    [{ ...used(0.5), pauses: { longestFreezeMs: 0, longestWriteMs: 9000, isSlow: false } }, ''],
    [{ ...used(0.5), pauses: { longestFreezeMs: 0, longestWriteMs: 9000, isSlow: true } }, 'volume_slow'],
    [{ ...used(1), reserveError: 'holes' }, 'volume_nearly_full!,volume_not_reserved'],
    [{ ...used(0), mountError: 'damaged' }, 'volume_mount_failed'],
    [{ ...used(0), sizeBytes: GIB, growError: 'no space' }, 'volume_size_mismatch'],
    [null, 'volume_size_mismatch'],
  ] as const) {
    await report(size)
    t.is(problems(), expected)
  }
})

test('a standby that has not reserved the size is a problem', async (t) => {
  const { c, volume } = await setUp(t)
  await c.store.update((tx) => {
    const node = tx.get('node', 'n2')!
    const volumeStandbys = [StandbyStatus.create({ copyId: 'copy', reserveError: 'holes' })]
    tx.update('node', { ...node, description: { ...node.description!, volumeStandbys } })
    tx.update('volume', { ...volume(), standby: VolumeStandby.create({ nodeId: 'n2', copyId: 'copy' }) })
    t.regex(sizeProblems(tx, 0)[0]!.cause, /^does not have its size reserved on \S*n2: holes$/)
  })
})

test('a size that is invalid, below the data or on a volume of each node is refused', async (t) => {
  const { c, id } = await setUp(t)
  const old = c.service(id)
  const check = (size: string, source?: string) => () =>
    checkSizeLabels(
      c.store.view(),
      { ...old, spec: c.serviceSpec('db', { task: { container: container(size, source) } }) },
      old,
    )
  t.throws(check('40'), { message: /^volume db: label shoal.size=40: give a size/ })
  t.throws(check('512M'), { message: /has 1GiB of data, too much for a shoal.size of 512MiB/ })
  t.throws(check('1G', 'db-{{.Node.ID}}'), { message: /needs a volume that can have a home/ })
  t.notThrows(check('1.5G'))
})

test('a task that never stops holds up the new home only while its own copy works', async (t) => {
  const { c, id, volume } = await setUp(t)
  const old = { name: 'db', id: volume().copyId }
  c.behaviours.set('nginx', { ...RUNS, stopMs: 3_600_000 })
  await c.addNode('n4', { features: [...FEATURES] })
  await c.store.update((tx) => {
    const next = { node: tx.get('node', 'n4'), origin: VolumeOrigin.ORIGIN_EMPTY, copyId: 'new' }
    saveVolume(tx, withNewCopy(new VolumeIndex(tx), volume(), next))
  })
  const runsAtNewHome = () => c.running(id).some((task) => task.nodeId === 'n4')
  await c.clock.advance(20_000)
  t.false(runsAtNewHome())
  await c.store.update((tx) => {
    const node = tx.get('node', 'n3')!
    const volumes = [VolumeCopy.create({ ...old, size: { ...used(0.5), mountError: 'read-only' } })]
    tx.update('node', { ...node, description: { ...node.description!, volumes } })
  })
  await c.clock.advance(6000)
  t.true(runsAtNewHome())
})

test("a malformed size in a volume's own labels is a problem until a mount replaces it", async (t) => {
  const c = await startCluster(0)
  t.teardown(() => c.stop())
  const copy = (name: string, size: string) => VolumeCopy.create({ name, labels: { 'shoal.size': size } })
  await c.addNode('n1', { features: [...FEATURES], volumes: [copy('db', 'big'), copy('other', '1G')] })
  const problems = () => volumeProblems(c.store.view(), 0, 0).map((p) => `${p.subject.name}: ${p.cause}`)
  t.regex(problems().join(), /^db: label shoal.size has no effect on [\w-]+$/)
  await c.createService('db', { task: { container: container('2G') } })
  t.deepEqual(problems(), [])
})
