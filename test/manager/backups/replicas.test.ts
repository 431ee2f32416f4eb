// Backups of a service with a volume for each of three replicas.
import { JobResult, NodeState } from '#proto'
import { blockedBackupProblems } from '../../../src/manager/backups/admission.js'
import { stopRefusal } from '../../../src/manager/objects/index.js'
import { nodeUnavailability } from '../../../src/manager/volume-model/availability.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups } from './script.js'

const MAJORITY = { 'shoal.min-available': 'majority' }
const ONE = { ...HOURLY, 'shoal.backup.replicas': 'one' }

async function setUp(c: BackupScript, volumeLabels: Record<string, string>, labels = {}) {
  await c.addTarget()
  for (const slot of [1, 2, 3]) await c.addVolume(`n${slot}`, `db-${slot}`)
  await c.createService('db', {
    replicas: 3,
    volumes: ['db-{{.Task.Slot}}'],
    volumeLabels,
    labels: { ...labels, 'shoal.health': 'readiness' },
  })
  await c.wait(10_000)
  const setReady = async (slot: number, isReady: boolean): Promise<void> => {
    c.host(`n${slot}`).running()[0]!.setReady(isReady)
    await c.settle()
  }
  return {
    setReady,
    sent: () =>
      c
        .volumeBackups()
        .map((o) => o.backupVolume!.volume)
        .join(' '),
  }
}

testBackups('replicas are backed up one at a time, also by the next leader', async (t, c) => {
  const { sent } = await setUp(c, HOURLY)
  c.answers.backupVolume = null
  await c.wait(31 * MINUTE)
  t.is(sent(), 'db-1')
  t.is(c.runs('volume/db-3')[0]!.waitingFor, 'db-1 is being backed up')
  await c.elect()
  delete c.answers.backupVolume
  await c.wait(MINUTE)
  t.is(sent(), 'db-1 db-2 db-3')
})

testBackups(
  'a pause waits for shoal.min-available, is a problem after five minutes, and can be forced',
  async (t, c) => {
    const { sent, setReady } = await setUp(c, {}, MAJORITY)
    const problems = () => blockedBackupProblems(c.store.view(), c.now()).map((p) => p.subject.name)
    await setReady(3, false)
    await c.backUp({ volumes: ['db-1', 'db-2'] })
    await c.wait(4 * MINUTE)
    t.regex(c.runs('volume/db-1')[0]!.waitingFor, /would have 1 available task.*backup run --force db-1/)
    t.deepEqual(problems(), [])
    await c.wait(2 * MINUTE)
    t.deepEqual([sent(), problems()], ['', ['db-1', 'db-2']])
    await c.backUp({ volumes: ['db-2'], force: true })
    t.is(sent(), 'db-2')
    await setReady(3, true)
    t.deepEqual([sent(), problems()], ['db-2 db-1', []])
  },
)

testBackups('a dump pauses nothing, and does not wait', async (t, c) => {
  const { sent, setReady } = await setUp(c, { 'shoal.backup.command': 'dump' }, MAJORITY)
  await setReady(3, false)
  await c.backUp({ volumes: ['db-1'] })
  t.is(sent(), 'db-1')
})

testBackups('during a backup no other replica may be stopped, and one that fails cancels it', async (t, c) => {
  const { setReady } = await setUp(c, {}, MAJORITY)
  c.answers.backupVolume = null
  await c.backUp({ volumes: ['db-1'] })
  t.truthy(stopRefusal(c.store.view(), c.store.view().tasksOfNode('n2')))
  await setReady(3, false)
  t.regex(c.runs('volume/db-1')[0]!.error, /^cancelled, since service db would have 1 available task/)
  t.true(c.received.some(({ nodeId, operation }) => nodeId === 'n1' && operation.cancel))
})

testBackups('replicas=one backs up a healthy replica, and keeps to it', async (t, c) => {
  const { sent, setReady } = await setUp(c, ONE)
  await setReady(1, false)
  await c.wait(31 * MINUTE)
  await setReady(1, true)
  await c.wait(60 * MINUTE)
  await c.backUp({})
  t.deepEqual([sent(), c.problems()], ['db-2 db-2 db-2', []])
  c.setBackups([SNAPSHOT], 'db-1')
  t.regex((await c.restore({ volume: 'db-1', dryRun: true })).warnings.join(), /--into db-1 db-2/)
  await c.backUp({ volumes: ['db-3'] })
  t.is(sent(), 'db-2 db-2 db-2 db-3')
})

testBackups('replicas=one applies to the backup of a stack, but adds no volume to it', async (t, c) => {
  const { sent, setReady } = await setUp(c, ONE)
  await setReady(1, false)
  await c.backUp({ volumes: ['db-1', 'db-2', 'db-3'], isWholeStack: true })
  t.is(sent(), 'db-2')
  await c.backUp({ volumes: ['db-3'], isWholeStack: true })
  t.is(sent(), 'db-2 db-3')
})

testBackups('the remedy for the lost volume of a member prefers the other members to a backup', async (t, c) => {
  await setUp(c, HOURLY, MAJORITY)
  await c.backUp({ volumes: ['db-1'] })
  const node = c.store.view().get('node', 'n1')!
  const down = { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } }
  const { remedy } = nodeUnavailability(new VolumeIndex(c.store.view()), 'db-1', down)!
  t.regex(remedy, /abandon db-1.* only if they do not have it, .*restore --force db-1/)
})

testBackups('replicas=one fails without a healthy replica, until the retry finds one', async (t, c) => {
  const { setReady } = await setUp(c, ONE)
  for (const slot of [1, 2, 3]) await setReady(slot, false)
  await c.wait(31 * MINUTE)
  t.regex(c.problems().join('\n'), /^backup_failed: .*no replica of its service is healthy.*$/)
  await setReady(3, true)
  await c.wait(11 * MINUTE)
  t.like(c.runs('volume/db-3'), [{ result: JobResult.RUN_COMPLETE }])
  t.deepEqual(c.problems(), [])
})

testBackups('shoal.backup.replicas needs a known value and a volume for each replica', async (t, c) => {
  await t.throwsAsync(c.deploy(ONE), { message: /needs a volume for each replica/ })
  await t.throwsAsync(c.deploy({ 'shoal.backup.replicas': '2' }, [], ['db-{{.Task.Slot}}']), {
    message: /replicas=2: use all or one/,
  })
})
