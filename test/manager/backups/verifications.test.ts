import { type BackupOperation, type BackupRun, JobResult, StartVerificationRequest } from '#proto'
import { parsePolicy } from '../../../src/manager/backups/policy.js'
import { verificationProblems } from '../../../src/manager/backups/verification-problems.js'
import { activeVerification, withoutPendingVerification } from '../../../src/manager/backups/verifications.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups } from './script.js'

const DAMAGED = { failure: { kind: 'internal', code: 'resticFailed', message: 'ciphertext verification failed' } }
const VERIFIED = { ...HOURLY, 'shoal.backup.verify': '15 * * * *' }

async function backedUp(c: BackupScript, labels: Record<string, string> = HOURLY): Promise<void> {
  await c.addTarget()
  await c.deploy(labels)
  await c.backUp()
}

async function verify(
  c: BackupScript,
  request: Partial<StartVerificationRequest> = { volumes: ['db'] },
): Promise<void> {
  await c.backups.startVerification(StartVerificationRequest.create(request))
  await c.settle()
}

const runs = (c: BackupScript, id = 'volume/db'): readonly BackupRun[] =>
  c.store.view().get('backupJob', id)?.verification?.runs ?? []
const problems = (c: BackupScript): string[] => verificationProblems(c.store.view(), c.now()).map((p) => p.cause)
const sent = (c: BackupScript): { nodeId: string; operation: BackupOperation }[] =>
  c.received.filter(({ operation }) => operation.verify)

testBackups(
  "a schedule verifies the volume on its node, and once a day the swarm's state on the leader",
  async (t, c) => {
    await backedUp(c, { ...VERIFIED, 'shoal.backup.verify-command': '["check"]' })
    await c.wait(43 * MINUTE)
    t.deepEqual(sent(c), [])
    await c.wait(63 * MINUTE)
    t.like(
      sent(c).toSorted((a, b) => a.nodeId.localeCompare(b.nodeId)),
      [
        { nodeId: 'm1', operation: { verify: { images: { url: '/mnt/b/images' } } } },
        {
          nodeId: 'w1',
          operation: { verify: { snapshot: { id: c.runs()[1]!.snapshot!.id }, command: ['check'], images: null } },
        },
        { nodeId: 'w1' },
      ],
    )
    t.is(sent(c).length, 3)
    t.is(c.store.view().get('backupJob', 'volume/db')!.verification!.lastSuccess!.id, runs(c)[1]!.id)

    await c.removeService()
    await c.wait(61 * MINUTE)
    t.is(runs(c).length, 2)
  },
)

testBackups(
  'a failed verification stays a problem through later backups and a cancel, until one succeeds',
  async (t, c) => {
    await backedUp(c)
    c.answers.verify = DAMAGED
    await verify(c)
    await c.backUp()
    c.answers.verify = null
    await verify(c)
    await c.backups.cancelRun({ name: 'db' })
    await c.settle()
    t.true(c.received.some(({ operation }) => operation.cancel && operation.id === sent(c)[1]!.operation.id))
    t.deepEqual(problems(c), [
      'has a backup on main that failed verification on w1: ciphertext verification failed (never verified)',
    ])
    t.deepEqual(c.problems(), [])
    delete c.answers.verify
    await verify(c)
    t.deepEqual(problems(c), [])
  },
)

testBackups('an older backup does not pass in place of one that has disappeared', async (t, c) => {
  await backedUp(c)
  c.setBackups([{ ...SNAPSHOT, id: '0123', timeMs: 1 }])
  await verify(c)
  t.regex(problems(c).join(), /has disappeared from target main/)
  await verify(c, { volumes: ['db'], snapshot: '01' })
  t.like(runs(c)[1], { result: JobResult.RUN_COMPLETE })
})

testBackups('a verification delays no backup, and is repeated if it fails beside one', async (t, c) => {
  await backedUp(c)
  c.answers.verify = null
  await verify(c)
  await c.wait(MINUTE)
  await c.backUp()
  t.like(c.runs(), [{ result: JobResult.RUN_COMPLETE }, { result: JobResult.RUN_COMPLETE }])
  t.is(activeVerification(withoutPendingVerification(c.store.view().get('backupJob', 'volume/db')!)), null)

  await c.elect()
  await c.settle()
  t.is(sent(c).length, 1, 'the next leader follows the operation')
  c.answers.verify = DAMAGED
  await c.wait(MINUTE)
  t.is(sent(c).length, 2)
  t.like(runs(c), [{ retries: 1, result: JobResult.RUN_FAILED }])
})

testBackups(
  "the leader verifies a volume whose node is down, and a removed target's results are dropped",
  async (t, c) => {
    await backedUp(c)
    await c.disconnect('w1')
    c.answers.verify = DAMAGED
    await verify(c, {})
    t.deepEqual(
      sent(c).map(({ nodeId }) => nodeId),
      ['m1', 'm1'],
    )
    t.is(problems(c).length, 2)
    await c.backups.removeTarget({ name: 'main' })
    t.deepEqual(problems(c), [])
  },
)

testBackups('bad requests are refused, and recorded as no verification', async (t, c) => {
  await backedUp(c)
  await t.throwsAsync(verify(c, { volumes: ['db'], snapshot: 'ffff' }), { code: 'noBackup' })
  await t.throwsAsync(verify(c, { volumes: ['../swarm'] }), { code: 'badVolumeName' })
  await t.throwsAsync(verify(c, { snapshot: 'abcd' }), { code: 'noVolume' })
  t.deepEqual(runs(c), [])
  t.throws(() => parsePolicy({ 'shoal.backup.verify': 'true' }, 0), { message: /takes a schedule such as @weekly/ })
})

testBackups('an earlier backup that passes does not end the failure of the latest', async (t, c) => {
  await backedUp(c)
  const earlier = { ...SNAPSHOT, id: '0123', timeMs: 1 }
  c.setBackups([earlier, c.runs()[0]!.snapshot!])
  c.answers.verify = DAMAGED
  await verify(c)
  delete c.answers.verify
  await verify(c, { volumes: ['db'], snapshot: '01' })
  t.is(runs(c)[1]!.result, JobResult.RUN_COMPLETE)
  t.regex(problems(c).join(), /failed verification/)
  await verify(c)
  t.deepEqual(problems(c), [])
})

async function spared(c: BackupScript): Promise<string> {
  await c.backUp()
  return c.volumeBackups().at(-1)!.backupVolume!.retention!.verifiedId
}

testBackups('retention spares the last verified backup if there is a schedule', async (t, c) => {
  await backedUp(c, VERIFIED)
  await verify(c)
  t.is(await spared(c), c.runs()[0]!.snapshot!.id)
})

testBackups('without a schedule, retention spares the last verified backup after a failure', async (t, c) => {
  await backedUp(c)
  await verify(c)
  t.is(await spared(c), '')
  c.answers.verify = DAMAGED
  await verify(c)
  t.is(await spared(c), c.runs()[0]!.snapshot!.id)
})
