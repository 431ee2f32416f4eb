// Backups of a service with a volume for each of three replicas.
import test, { type ExecutionContext } from 'ava'
import { JobResult, NodeState, ServiceMode, Task, TaskState, TaskStatus } from '#proto'
import { blockedBackupProblems } from '../../../src/manager/backups/admission.js'
import { checkBackupLabels } from '../../../src/manager/backups/policy.js'
import { stopRefusal } from '../../../src/manager/objects/index.js'
import { nodeUnavailability } from '../../../src/manager/volumes/availability.js'
import { VolumeIndex } from '../../../src/manager/volumes/volume-index.js'
import { Cluster, HOURLY, MINUTE } from './cluster.js'

const MAJORITY = { 'shoal.min-available': 'majority' }
const ONE = { ...HOURLY, 'shoal.backup.replicas': 'one' }

async function setUp(t: ExecutionContext, volumeLabels: Record<string, string>, labels = {}) {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.deploy(volumeLabels, [], ['db-{{.Task.Slot}}'])
  for (const slot of [1, 2, 3]) await c.addNode(`n${slot}`, { volumes: [`db-${slot}`] })
  await c.store.update((tx) => {
    const service = tx.get('service', 's')!
    const mode = ServiceMode.create({ replicated: { replicas: 3 } })
    tx.update('service', { ...service, spec: { ...service.spec!, mode, annotations: { name: 'db', labels } } })
    const status = TaskStatus.create({ state: TaskState.TASK_RUNNING, isStable: true })
    const task = { serviceId: 's', spec: service.spec!.task, status, desiredState: TaskState.TASK_RUNNING }
    for (const slot of [1, 2, 3]) tx.create('task', Task.create({ ...task, id: `t${slot}`, slot, nodeId: `n${slot}` }))
  })
  await c.wait(0)
  const setRunning = async (slot: number, isRunning: boolean): Promise<void> => {
    const state = isRunning ? TaskState.TASK_RUNNING : TaskState.TASK_STARTING
    const status = TaskStatus.create({ state, isStable: isRunning })
    await c.store.update((tx) => tx.update('task', { ...tx.get('task', `t${slot}`)!, status }))
    await c.wait(0)
  }
  return {
    c,
    setRunning,
    sent: () =>
      c
        .volumeBackups()
        .map((o) => o.backupVolume!.volume)
        .join(' '),
  }
}

test('replicas are backed up one at a time, also by the next leader', async (t) => {
  const { c, sent } = await setUp(t, HOURLY)
  const success = c.answer
  c.answer = null
  await c.wait(31 * MINUTE)
  t.is(sent(), 'db-1')
  t.is(c.runs('volume/db-3')[0]!.waitingFor, 'db-1 is being backed up')
  await c.backups.stop()
  c.answer = success
  c.elect()
  await c.wait(MINUTE)
  t.is(sent(), 'db-1 db-1 db-2 db-3')
})

test('a pause waits for shoal.min-available, is a problem after five minutes, and can be forced', async (t) => {
  const { c, sent, setRunning } = await setUp(t, {}, MAJORITY)
  const problems = () => blockedBackupProblems(c.store.view(), c.clock.now()).map((p) => p.subject.name)
  await setRunning(3, false)
  await c.backUp({ volumes: ['db-1', 'db-2'] })
  await c.wait(4 * MINUTE)
  t.regex(c.runs('volume/db-1')[0]!.waitingFor, /would have 1 available task.*backup run --force db-1/)
  t.deepEqual(problems(), [])
  await c.wait(2 * MINUTE)
  t.deepEqual([sent(), problems()], ['', ['db-1', 'db-2']])
  await c.backUp({ volumes: ['db-2'], force: true })
  t.is(sent(), 'db-2')
  await setRunning(3, true)
  t.deepEqual([sent(), problems()], ['db-2 db-1', []])
})

test('a dump pauses nothing, and does not wait', async (t) => {
  const { c, sent, setRunning } = await setUp(t, { 'shoal.backup.command': 'dump' }, MAJORITY)
  await setRunning(3, false)
  await c.backUp({ volumes: ['db-1'] })
  t.is(sent(), 'db-1')
})

test('during a backup no other replica may be stopped, and one that fails cancels it', async (t) => {
  const { c, setRunning } = await setUp(t, {}, MAJORITY)
  c.answer = null
  await c.backUp({ volumes: ['db-1'] })
  t.truthy(stopRefusal(c.store.view(), [c.store.view().get('task', 't2')!]))
  await setRunning(3, false)
  t.regex(c.runs('volume/db-1')[0]!.error, /^cancelled, since service db would have 1 available task/)
  t.true(c.received.some(({ nodeId, operation }) => nodeId === 'n1' && operation.cancel))
})

test('replicas=one backs up a healthy replica, and keeps to it', async (t) => {
  const { c, sent, setRunning } = await setUp(t, ONE)
  await setRunning(1, false)
  await c.wait(31 * MINUTE)
  await setRunning(1, true)
  await c.wait(60 * MINUTE)
  await c.backUp({})
  t.deepEqual([sent(), c.problems()], ['db-2 db-2 db-2', []])
  t.regex((await c.restore({ volume: 'db-1', dryRun: true })).warnings.join(), /--into db-1 db-2/)
  await c.backUp({ volumes: ['db-3'] })
  t.is(sent(), 'db-2 db-2 db-2 db-3')
})

test('replicas=one applies to the backup of a stack, but adds no volume to it', async (t) => {
  const { c, sent, setRunning } = await setUp(t, ONE)
  await setRunning(1, false)
  await c.backUp({ volumes: ['db-1', 'db-2', 'db-3'], isWholeStack: true })
  t.is(sent(), 'db-2')
  await c.backUp({ volumes: ['db-3'], isWholeStack: true })
  t.is(sent(), 'db-2 db-3')
})

test('the remedy for the lost volume of a member prefers the other members to a backup', async (t) => {
  const { c } = await setUp(t, HOURLY, MAJORITY)
  await c.backUp({ volumes: ['db-1'] })
  const node = c.store.view().get('node', 'n1')!
  const down = { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } }
  const { remedy } = nodeUnavailability(new VolumeIndex(c.store.view()), 'db-1', down)!
  t.regex(remedy, /abandon db-1.* only if they do not have it, .*restore --force db-1/)
})

test('replicas=one fails without a healthy replica, until the retry finds one', async (t) => {
  const { c, setRunning } = await setUp(t, ONE)
  for (const slot of [1, 2, 3]) await setRunning(slot, false)
  await c.wait(31 * MINUTE)
  t.regex(c.problems().join('\n'), /^backup_failed: .*no replica of its service is healthy.*$/)
  await setRunning(3, true)
  await c.wait(11 * MINUTE)
  t.like(c.runs('volume/db-3'), [{ result: JobResult.RUN_COMPLETE }])
  t.deepEqual(c.problems(), [])
})

test('shoal.backup.replicas needs a known value and a volume for each replica', async (t) => {
  const c = await Cluster.create(t)
  const check = () => checkBackupLabels(c.store.view().get('service', 's')!.spec!, 0)
  await c.deploy(ONE)
  t.throws(check, { message: /needs a volume for each replica/ })
  await c.deploy({ 'shoal.backup.replicas': '2' }, [], ['db-{{.Task.Slot}}'])
  t.throws(check, { message: /replicas=2: use all or one/ })
})
