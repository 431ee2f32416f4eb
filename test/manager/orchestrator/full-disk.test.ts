import test from 'ava'
import {
  DiskStatus,
  NodeAvailability,
  Placement,
  RestartCondition,
  RestartPolicy,
  TaskState,
  UpdateState,
} from '#proto'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'
import { startMonitor } from '../support/monitor.js'

const FULL = { usedPercent: 100, isNearlyFull: true, isFull: true }
const never = { restart: RestartPolicy.create({ condition: RestartCondition.RESTART_NONE }) }

async function reportDisk(c: TestCluster, id: string, status: Partial<DiskStatus>): Promise<void> {
  await c.store.update((tx) => {
    const node = tx.get('node', id)!
    const disk = DiskStatus.create({ path: '/var/lib/shoal', ...status })
    tx.update('node', { ...node, description: { ...node.description!, disk } })
  })
  await c.clock.advance(1000)
}

test('a node with a full disk keeps its running tasks, and gets no new ones until it has space', async (t) => {
  const c = await startCluster(2)
  const old = await c.createService('old', { replicas: 2 })
  await c.clock.advance(1000)
  await reportDisk(c, 'n2', FULL)
  const web = await c.createService('web', { replicas: 4 })
  const agent = await c.createService('agent', { mode: { global: {} } })
  await c.clock.advance(1000)
  t.deepEqual([c.spread(old), c.spread(web), c.spread(agent)], [{ n1: 1, n2: 1 }, { n1: 4 }, { n1: 1 }])
  t.is(
    c.tasks(agent).find((x) => x.nodeId === 'n2')!.status!.err,
    'no suitable node (disk full or read-only on 1 node)',
  )
  await reportDisk(c, 'n2', { usedPercent: 90, isNearlyFull: true })
  t.deepEqual(c.spread(agent), { n1: 1, n2: 1 })
})

test('tasks that a node with a full disk has not started go elsewhere, even if they are never restarted', async (t) => {
  const c = await startCluster(2, { behaviours: { slow: { ...RUNS, prepareMs: 60_000 } } })
  const web = await c.createService('web', { replicas: 4, image: 'slow', task: never })
  await c.clock.advance(1000)
  const { id } = c.tasks(web).find((x) => x.nodeId === 'n2')!
  await c.store.update((tx) => {
    const task = tx.get('task', id)!
    const err = 'ENOSPC: no space left on device, mkdir'
    tx.update('task', { ...task, status: { ...task.status!, state: TaskState.TASK_REJECTED, err } })
  })
  await c.clock.advance(1000)
  await reportDisk(c, 'n2', FULL)
  await c.clock.advance(70_000)
  t.deepEqual(c.spread(web), { n1: 4 })
})

test('a disk that is nearly full, full or read-only is a problem of its node', async (t) => {
  const c = await startCluster(4)
  const monitor = startMonitor(c)
  await reportDisk(c, 'n1', { usedPercent: 84 })
  await reportDisk(c, 'n2', { usedPercent: 30, inodesUsedPercent: 91, isNearlyFull: true })
  await reportDisk(c, 'n3', FULL)
  await reportDisk(c, 'n4', { ...FULL, usedPercent: 30, isReadOnly: true })
  t.deepEqual(
    monitor.current().problems.map((p) => `${p.kind} ${p.subject.name}: ${p.cause}`),
    [
      'disk_nearly_full n2: the disk of /var/lib/shoal has 30 % of its space and 91 % of its inodes in use',
      'disk_nearly_full n3: the disk of /var/lib/shoal has 100 % of its space in use',
      'disk_unwritable n3: gets no new tasks, since the disk of /var/lib/shoal is full',
      'disk_unwritable n4: gets no new tasks, since the disk of /var/lib/shoal is read-only',
    ],
  )
})

test('an update keeps a task that only a full or paused node could replace, and continues when it can', async (t) => {
  const pinned = { task: { placement: Placement.create({ constraints: ['node.hostname==n1'] }) } }
  for (const isPaused of [false, true]) {
    const c = await startCluster(2)
    const ids = [
      await c.createService('agent', { mode: { global: {} } }),
      await c.createService('db', pinned),
      await c.createService('web', { replicas: 2 }),
    ]
    const versions = (): string[] =>
      ids.map((id) =>
        c
          .running(id)
          .map((x) => `${x.nodeId} v${x.spec!.forceUpdate}`)
          .sort()
          .join(),
      )
    await c.clock.advance(1000)
    if (isPaused) await c.setNode('n1', { availability: NodeAvailability.PAUSE })
    else await reportDisk(c, 'n1', FULL)
    for (const id of ids) await c.updateService(id, (s) => ({ ...s, task: { ...s.task!, forceUpdate: 1 } }))
    await c.clock.advance(60_000)
    t.deepEqual(versions(), ['n1 v0,n2 v1', 'n1 v0', 'n2 v1,n2 v1'])
    for (const id of ids.slice(0, 2))
      t.regex(c.service(id).updateStatus!.message, /; blocked: .*node n1 is (full|paused).*the old task keeps running/)
    await c.setNode('n1', { availability: NodeAvailability.ACTIVE })
    await reportDisk(c, 'n1', {})
    await c.clock.advance(60_000)
    t.deepEqual(versions(), ['n1 v1,n2 v1', 'n1 v1', 'n2 v1,n2 v1'])
    for (const id of ids) t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
  }
})
