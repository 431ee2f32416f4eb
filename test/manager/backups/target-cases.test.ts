import { BackupResult, BackupTarget, type StartBackupRequest, StartVerificationRequest } from '#proto'
import { STATE_KEEP, TARGETS_MAX } from '../../../src/manager/backups/options.js'
import { testBackups } from './script.js'

const KEY = `SHLKEY-1-${'0'.repeat(64)}`
const failure = (code: string) => ({ failure: { kind: 'invalid', code, message: code } })

testBackups("a directory on the host's disk needs a flag, unless it is only read", async (t, c) => {
  const add = (fields: Partial<BackupTarget>) =>
    c.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/c', ...fields }))
  c.answers.list = { result: BackupResult.create({ isMissing: true, isOnHostDisk: true }) }
  await t.throwsAsync(add({}), { message: /^\/mnt\/c is on a local file system of m1.* mount .*--allow-local$/ })
  t.false(c.received.some(({ operation }) => operation.init))
  t.like(await add({ allowsLocal: true }), { warnings: [] })
  c.answers.list = { result: BackupResult.create({ isOnHostDisk: true }) }
  await t.throwsAsync(add({ id: 'old', url: '/mnt/d', key: KEY }), { code: 'localTarget' })
  await add({ id: 'old', url: '/mnt/d', key: KEY, isReadOnly: true })
  await t.throwsAsync(add({ url: 's3:https://s3.example/b', credentialsSecret: 's3', allowsLocal: true }), {
    message: /only to a directory/,
  })
})

testBackups('a target is added only if its options agree, and its repository opens', async (t, c) => {
  const add = (fields: Partial<BackupTarget>) =>
    c.backups.addTarget(BackupTarget.create({ id: 'second', url: '/mnt/c', ...fields }))
  t.regex(await c.addTarget(), /^SHLKEY-1-[0-9a-f]{64}$/)
  for (const [fields, message] of [
    [{ id: 'main' }, /main exists already/],
    [{ url: '/mnt/b' }, /main exists already/],
    [{ url: `/${'a'.repeat(1024)}` }, /too long/],
    [{ url: 's3:https://s3.example/b' }, /needs --credentials/],
    [{ url: 's3:https://s3.example/b', credentialsSecret: 's3' }, /secret s3 not found/],
    [{ credentialsSecret: 's3' }, /a directory needs no --credentials/],
    [{ isReadOnly: true }, /needs its key/],
    [{ isReadOnly: true, key: KEY, includesAllImages: true }, /takes no images/],
    [{ key: KEY }, /there are no backups at/],
  ] as const)
    await t.throwsAsync(add(fields), { message })
  c.answers.list = failure('wrongKey')
  await t.throwsAsync(add({}), { message: /has backups already/ })
  await t.throwsAsync(add({ key: KEY }), { message: /wrongKey/ })
  c.answers.list = failure('unreachable')
  await t.throwsAsync(add({}), { message: /unreachable/ })
  c.answers.list = { result: BackupResult.create() }
  t.deepEqual(await add({ key: KEY, isReadOnly: true }), { key: '', warnings: [] })
  t.is(c.received.filter(({ operation }) => operation.init).length, 1)
  for (let i = 2; i < TARGETS_MAX; i++) await add({ id: `t${i}`, url: `/mnt/${i}`, includesAllImages: true })
  await t.throwsAsync(add({ id: 'last', url: '/mnt/last' }), { message: /at most 16/ })
})

testBackups("a target lists its volumes and the swarm's state, whose backups can be pinned", async (t, c) => {
  await c.addTarget()
  await c.backups.addTarget(BackupTarget.create({ id: 'second', url: '/mnt/c' }))
  await c.backUp()
  const list = async (name: string) => (await c.backups.list({ volume: '', target: name })).listings
  t.deepEqual(
    (await list('')).map((l) => `${l.target}/${l.volume}${l.error}`),
    ['main/db', 'main/', 'second/'],
  )
  const pin = { volume: '', target: 'main', snapshot: (await list('main')).at(-1)!.snapshots[0]!.id, isPinned: true }
  await c.backups.pin(pin)
  t.true((await list('main')).at(-1)!.snapshots[0]!.isPinned)
  await t.throwsAsync(c.restore({ atMs: 1, snapshot: 'abcd' }), { message: /either a time or a snapshot/ })
  c.answers.list = failure('unreachable')
  t.is((await list('main')).length, 1)
  await t.throwsAsync(c.backups.pin(pin), { message: /cannot look up backup .* unreachable/ })
})

testBackups("the swarm's state is kept as long as the backups of volumes that need it", async (t, c) => {
  await c.addTarget()
  const stateAfter = async (request: Partial<StartBackupRequest>) => {
    await c.backUp(request)
    return c.last('backupState').operation.backupState!
  }
  t.deepEqual((await stateAfter({})).retention!.keep, STATE_KEEP)
  const manual = await stateAfter({ volumes: ['db'], removeLocks: true })
  t.deepEqual([manual.retention!.keep, manual.retention!.isManual, manual.removeLocks], [{}, true, true])
  await c.deploy({ 'shoal.backup': '@daily', 'shoal.backup.keep': 'yearly=3' })
  const scheduled = await stateAfter({ volumes: ['db'] })
  t.deepEqual([scheduled.retention!.keep, scheduled.removeLocks], [{ ...STATE_KEEP, yearly: 3 }, false])
})

testBackups('a verification waits for the backup in progress, and says so', async (t, c) => {
  await c.addTarget()
  c.answers.backupVolume = null
  await c.backUp()
  await c.backups.startVerification(StartVerificationRequest.create({ volumes: ['db'] }))
  await c.settle()
  const verification = async () => (await c.backups.status()).jobs.find(({ id }) => id === 'volume/db')!.verification!
  t.regex((await verification()).runs[0]!.progress!.step, /^Waiting for the backup/)
  delete c.answers.backupVolume
  await c.sim.clock.sleep(10_000)
  t.is((await verification()).lastSuccess!.snapshot!.id, c.runs()[0]!.snapshot!.id)
})
