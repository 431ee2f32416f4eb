import test from 'ava'
import { Task, TaskState } from '#proto'
import { runAtOnce } from '../../src/common/index.js'
import { type ChangeBatch, ChangeTracker } from '../../src/manager/change-tracker.js'
import type { Commit } from '../../src/manager/store/index.js'
import { startCluster, type TestCluster } from './support/cluster.js'

/** What a reader knows after the batches that it has taken. */
class Reader {
  readonly tracker: ChangeTracker
  readonly tasks = new Map<string, { readonly task: Task; readonly isUpToDate: boolean }>()
  readonly services = new Set<string>()

  constructor(store: ConstructorParameters<typeof ChangeTracker>[0]) {
    this.tracker = new ChangeTracker(store, () => {})
  }

  take(limit: number): ChangeBatch {
    const batch = this.tracker.take(limit)
    for (const entry of batch.task.updated) this.tasks.set(entry.task.id, entry)
    for (const id of batch.task.removed) this.tasks.delete(id)
    for (const { id } of batch.service.updated) this.services.add(id)
    for (const id of batch.service.removed) this.services.delete(id)
    return batch
  }

  takeAll(): ChangeBatch[] {
    const batches: ChangeBatch[] = []
    while (this.tracker.hasChanges) batches.push(this.take(5))
    return batches
  }
}

const sizeOf = (b: ChangeBatch): number =>
  [b.node, b.service, b.task].reduce((sum, { updated, removed }) => sum + updated.length + removed.length, 0)

const scale = (c: TestCluster, id: string, replicas: number): Promise<void> =>
  c.updateService(id, (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas } } }))

test('changes during the list are not lost, and no batch exceeds its limit', async (t) => {
  const c = await startCluster(3)
  const web = await c.createService('web', { replicas: 20 })
  await c.clock.advance(1000)
  const reader = new Reader(c.store)
  t.like(reader.take(8), { beginsList: true, endsList: false })
  for (const replicas of [3, 30, 10]) {
    await scale(c, web, replicas)
    await c.clock.advance(5000)
    t.is(sizeOf(reader.take(2)) <= 2, true)
  }
  const rest = reader.takeAll()
  t.is(rest.filter((batch) => batch.endsList).length, 1)
  t.true(rest.every((batch) => sizeOf(batch) <= 5))
  const stored = new Map(
    c.store
      .view()
      .list('task')
      .map((task) => [task.id, task]),
  )
  t.true(stored.size >= 10)
  t.deepEqual([...reader.tasks.keys()].sort(), [...stored.keys()].sort())
  for (const [id, { task }] of reader.tasks) t.deepEqual(task, stored.get(id))
})

test('a slow reader gets each object once, and nothing of those that have come and gone', async (t) => {
  const c = await startCluster(1)
  const web = await c.createService('web', { replicas: 0 })
  await c.stop()
  const reader = new Reader(c.store)
  reader.takeAll()
  for (let i = 0; i < 200; i++) {
    const task = Task.create({ id: c.id('task'), serviceId: web, desiredState: TaskState.TASK_SHUTDOWN })
    await c.store.update((tx) => tx.create('task', task))
    await c.store.update((tx) => tx.remove('task', task.id))
    await c.setNode('n1', { labels: { round: `${i}` } })
  }
  const batches = reader.takeAll()
  t.deepEqual(batches.map(sizeOf), [1])
  t.deepEqual(batches[0]!.node.updated[0]!.spec!.annotations!.labels, { round: '199' })
})

test('tasks are sent again when they become outdated, not for scaling, and go with their service', async (t) => {
  const c = await startCluster(1)
  const web = await c.createService('web', { replicas: 2 })
  await c.clock.advance(1000)
  await c.stop()
  const reader = new Reader(c.store)
  const upToDate = (): boolean[] => [...reader.tasks.values()].map((entry) => entry.isUpToDate)
  reader.takeAll()
  await scale(c, web, 3)
  t.deepEqual(reader.takeAll().map(sizeOf), [1])
  t.deepEqual(upToDate(), [true, true])
  await c.updateService(web, (s) => ({ ...s, task: { ...s.task!, container: { ...s.task!.container!, image: 'b' } } }))
  reader.takeAll()
  t.deepEqual(upToDate(), [false, false])
  await c.store.update((tx) => tx.update('service', { ...tx.get('service', web)!, pendingDelete: true }))
  reader.takeAll()
  t.is(reader.services.size + reader.tasks.size, 0)
})

test('a snapshot that replaces the store begins a new list', async (t) => {
  const c = await startCluster(2)
  let commit = (_: Commit): void => {}
  const reader = new Reader({
    view: () => c.store.view(),
    onCommit(listener) {
      commit = listener
      return () => {}
    },
  })
  reader.takeAll()
  commit({ version: 1, events: [], reset: true })
  const batches = reader.takeAll()
  t.like(batches, [{ beginsList: true, endsList: true }])
  t.deepEqual(batches.map(sizeOf), [2])
})

test('a service is reported again when its tasks change its condition', async (t) => {
  const c = await startCluster(1)
  const web = await c.createService('web')
  const { tracker } = new Reader(c.store)
  const reasonsAfter = async (ms: number) => {
    await c.clock.advance(ms)
    tracker.take(100)
    runAtOnce(tracker.updateConditions())
    return tracker.take(100).service.updated.map(({ id }) => tracker.conditions.get(id)?.reason)
  }
  t.deepEqual(await reasonsAfter(1000), ['monitoring'])
  t.deepEqual(await reasonsAfter(60_000), ['stable'])
  t.deepEqual(await reasonsAfter(1000), [])
  await c.report(c.running(web)[0]!.id, TaskState.TASK_FAILED)
  t.deepEqual(await reasonsAfter(100), ['starting'])
})
