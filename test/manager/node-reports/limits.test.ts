import test from 'ava'
import { NodeDescription, PortConfig, TaskState, TaskStatus, TaskStatusUpdate, VolumeCopy } from '#proto'
import { DESCRIPTION_BYTES_MAX, STATUS_BYTES_MAX } from '../../../src/manager/node-reports/options.js'
import { ReportingCluster } from './cluster.js'

/** Counts the writes of one object from now on. */
function countWrites(c: ReportingCluster, id: string): () => number {
  let writes = 0
  c.base.checks.push(({ events }) => {
    writes += events.filter(({ object }) => object.id === id).length
  })
  return () => writes
}

test('whichever field makes a description too large is left out, and the others stay', async (t) => {
  const c = await ReportingCluster.create(t)
  const text = 'x'.repeat(DESCRIPTION_BYTES_MAX)
  const normal = c.node('w1').description!
  const large: Partial<NodeDescription>[] = [
    { engineVersion: text },
    { engineLabels: { text } },
    { trustRoot: Buffer.from(text) },
    { cdiDevices: Array(300_000).fill('abc') },
    { volumes: [VolumeCopy.create({ labels: { text } })] },
  ]
  for (const fields of large) {
    await c.report('w1', { ...normal, ...fields })
    t.deepEqual(NodeDescription.encode(c.node('w1').description!), NodeDescription.encode(normal))
    t.regex(c.problems('node_report_rejected')[0]!.cause, new RegExp(`ignore its ${Object.keys(fields)[0]}$`))
  }
})

test('2,000 volumes with long names and labels are accepted', async (t) => {
  const c = await ReportingCluster.create(t)
  const [id, labels] = ['i'.repeat(25), { 'shoal.backup.command': 'c'.repeat(100) }]
  const copies = Array.from({ length: 2000 }, (_, i) => ({ name: `${i}`.padEnd(255, 'v'), id, volumeId: id, labels }))
  await c.reportCopies('w1', ...copies)
  t.is(c.node('w1').description!.volumes.length, 2000)
})

test("a flood of descriptions is written at a limited rate, ends with the last, and delays no other node's", async (t) => {
  for (const [bytes, writesMax] of [
    [0, 64 + 2 * 10],
    [512 * 1024, 8 + 3],
  ] as const) {
    const c = await ReportingCluster.create(t)
    const writes = countWrites(c, 'w1')
    for (let i = 1; i <= 200; i++) {
      await c.report('w1', { engineVersion: `${i}`, trustRoot: Buffer.alloc(bytes) })
      if (i % 40 === 0) await c.wait(1000)
    }
    await c.report('w2', { engineVersion: 'new' })
    t.is(c.node('w2').description!.engineVersion, 'new')
    await c.wait(5000)
    t.is(c.node('w1').description!.engineVersion, '200')
    t.true(writes() <= writesMax, `${writes()} writes`)
  }
})

test('a deferred description survives a write that the store refuses', async (t) => {
  const c = await ReportingCluster.create(t)
  for (let i = 1; i <= 100; i++) await c.report('w1', { engineVersion: `${i}` })
  c.base.log.refuse = true
  await c.base.clock.advance(1500)
  c.base.log.refuse = false
  await c.wait(2000)
  t.is(c.node('w1').description!.engineVersion, '100')
})

test("a task's status is limited in size and rate, but a new state is written at once", async (t) => {
  const c = await ReportingCluster.create(t)
  const taskId = c.base.running(await c.createService('web', ['node.id==w1']))[0]!.id
  const stored = (): TaskStatus => c.store.view().get('task', taskId)!.status!
  const report = (fields: Partial<TaskStatus>): Promise<void> =>
    c.reportStatuses('w1', [
      TaskStatusUpdate.create({ taskId, status: TaskStatus.create({ state: TaskState.TASK_RUNNING, ...fields }) }),
    ])
  const ports = Array(50_000).fill(PortConfig.create({ targetPort: 80 }))
  await report({ err: 'e'.repeat(1e6), ports, timestamp: { seconds: 9e15, nanos: 0, clockOffsetMs: 0 } })
  t.true(TaskStatus.encode(stored()).length <= STATUS_BYTES_MAX)
  t.regex(stored().err, /^e+…$/)
  t.is(stored().timestamp!.seconds, Math.floor(c.base.clock.now() / 1000))
  await report({ state: 9999 as TaskState })
  t.is(stored().state, TaskState.TASK_RUNNING)

  const writes = countWrites(c, taskId)
  for (let i = 1; i <= 1500; i++) await report({ message: `${i}` })
  t.true(writes() <= 1024, `${writes()} writes`)
  await c.wait(1000)
  t.is(stored().message, '1500')
  for (let i = 1; i <= 100; i++) await report({ message: `${i}` })
  await report({ state: TaskState.TASK_FAILED })
  t.is(stored().state, TaskState.TASK_FAILED)
})
