// What happens to a volume's containers during a backup, with a fake engine and a repository that the test controls.
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import test, { type ExecutionContext } from 'ava'
import { BackupRetention, BackupSnapshot, BackupVolumeOperation } from '#proto'
import { nullLogger, unavailable } from '../../../src/common/index.js'
import { BackupQueue } from '../../../src/worker/backups/backup-queue.js'
import { backUpVolume, type OperationContext } from '../../../src/worker/backups/backup-volume.js'
import type { SavedSnapshot } from '../../../src/worker/backups/repository.js'
import { Suspensions } from '../../../src/worker/backups/suspensions.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { until } from '../../support/until.js'

const RETENTION = BackupRetention.create({ maxShrinkPercent: 100 })

const container = (id: string, rw = true) => ({
  id,
  config: { Labels: { 'com.docker.swarm.task.id': `task-${id}` } },
  state: { status: 'running', pid: 0, startedAtMs: 0 },
  mounts: [{ type: 'volume', name: 'db', rw, destination: '/d' }],
  hostConfig: { Mounts: [{ Target: '/d/' }] },
})

function setUp(t: ExecutionContext) {
  const dir = mkdtempSync(join(tmpdir(), 'backup-volume-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const clock = new FakeClock()
  const all = [container('writer'), container('other'), container('reader', false)]
  const set = (id: string, status: string): Promise<void> => {
    all.find((c) => c.id === id)!.state.status = status
    return Promise.resolve()
  }
  const containers = {
    list: () => all,
    secretValues: async () => [],
    execCreate: async () => 'exec',
    execStart: async () => ({ output: new PassThrough({ objectMode: true }), close: () => {} }),
    execKill: async () => void calls.push('kill'),
    pause: (id: string) => set(id, 'paused'),
    unpause: (id: string) => set(id, 'running'),
    stop: async (id: string) => {
      await set(id, 'exited')
      // The task's controller.
      void suspensions.restart(id, () => set(id, 'running'), new AbortController().signal)
    },
  } as unknown as OperationContext['engine']['containers']
  const newSuspensions = (): Suspensions => new Suspensions(dir, { containers, clock, logger: nullLogger })
  const suspensions = newSuspensions()
  const passes: { resolve: (s: SavedSnapshot) => void; reject: (e: Error) => void }[] = []
  const calls: string[] = []
  const repository = {
    integrity: { damage: null, foundCause: '', discardedIds: new Set(), checkAndRepair: async () => {} },
    checkAfterSave: async () => {},
    prepare: async () => null,
    save: ({ content }: { content?: AsyncIterable<Uint8Array> }) => {
      void content?.[Symbol.asyncIterator]().next()
      return new Promise((resolve, reject) => passes.push({ resolve, reject }))
    },
    commit: async ({ id }: SavedSnapshot) => BackupSnapshot.create({ id: `${calls.push(`commit ${id}`)}` }),
    ownBackups: () => [],
    hasVersion: async () => true,
    removeUnusedData: async () => {},
    forget: async () => void calls.push('forget'),
  }
  const volumes = { get: async () => ({ driver: 'local', mountpoint: dir }) }
  const ctx = { engine: { containers, volumes }, clock, suspensions, repository, onProgress: () => {} }
  const pass = async (n: number) => {
    await until(`pass ${n} has begun`, async () => passes.length >= n)
    return { ...passes[n - 1]!, succeed: () => passes[n - 1]!.resolve({ id: `pass${n}`, sizeBytes: 1, addedBytes: 1 }) }
  }
  const begin = (mode: string, onSlowCommand?: () => void) =>
    backUpVolume(
      { ...ctx, onSlowCommand, signal: new AbortController().signal } as unknown as OperationContext,
      BackupVolumeOperation.create({
        volume: 'db',
        mode,
        taskIds: ['task-writer'],
        suspendMaxMs: 60_000,
        retention: RETENTION,
      }),
    )
  const states = (): string => all.map((c) => c.state.status).join(' ')
  return { ctx, dir, clock, all, calls, set, pass, begin, states, suspensions, newSuspensions }
}

const ALL_RUN = 'running running running'

for (const [mode, suspended] of Object.entries({ pause: 'paused paused running', stop: 'exited paused running' })) {
  test(`${mode}: only the second pass suspends the writers, and only it is kept`, async (t) => {
    const { begin, pass, states, calls, dir } = setUp(t)
    const done = begin(mode)
    const first = await pass(1)
    t.is(states(), ALL_RUN)
    first.succeed()
    const second = await pass(2)
    t.is(states(), suspended)
    second.succeed()
    await done
    t.is(states(), ALL_RUN)
    t.deepEqual(calls, ['commit pass2', 'forget'])
    t.deepEqual(readdirSync(dir), [])
  })

  test(`${mode}: if the second pass fails, the containers run again and nothing is committed`, async (t) => {
    const { begin, pass, states, calls } = setUp(t)
    const done = begin(mode)
    ;(await pass(1)).succeed()
    ;(await pass(2)).reject(unavailable('targetFull', 'full'))
    await t.throwsAsync(done, { code: 'targetFull' })
    t.is(states(), ALL_RUN)
    t.deepEqual(calls, [])
  })

  test(`${mode}: at the limit the containers run again, although restic hangs`, async (t) => {
    const { begin, pass, states, clock, calls } = setUp(t)
    const failed = t.throwsAsync(begin(mode), { code: 'suspendTimeout' })
    ;(await pass(1)).succeed()
    const second = await pass(2)
    await clock.advance(60_000)
    await until('the containers run', async () => states() === ALL_RUN)
    second.succeed()
    await failed
    t.deepEqual(calls, [])
  })
}

test('the writers of all members of a group are paused together, and the backup has those with a directory', async (t) => {
  const { ctx, dir, all, pass, states } = setUp(t)
  all[1]!.mounts[0]!.name = 'files'
  all.push({ ...container('stranger'), mounts: [{ type: 'volume', name: 'logs', rw: true, destination: '/d' }] })
  for (const name of ['db', 'files']) mkdirSync(join(dir, name))
  const repository = { ...ctx.repository, commit: async (_: SavedSnapshot, about: BackupSnapshot) => about }
  const members = ['db', 'files', 'gone']
  const done = backUpVolume(
    { ...ctx, repository, signal: new AbortController().signal } as unknown as OperationContext,
    BackupVolumeOperation.create({
      volume: 'data.group',
      members,
      mode: 'pause',
      suspendMaxMs: 60_000,
      retention: RETENTION,
    }),
  )
  ;(await pass(1)).succeed()
  const second = await pass(2)
  t.is(states(), 'paused paused running running')
  second.succeed()
  const { snapshots, dataWarnings } = await done
  t.deepEqual(snapshots[0]!.members, ['db', 'files'])
  t.regex(dataWarnings.join(), /lacks volume gone/)
})

test('a container that starts during the second pass makes the backup fail', async (t) => {
  const { begin, pass, all, calls } = setUp(t)
  const done = begin('pause')
  ;(await pass(1)).succeed()
  const second = await pass(2)
  all.push(container('new'))
  second.succeed()
  await t.throwsAsync(done, { code: 'volumeWritten' })
  t.deepEqual(calls, [])
})

test('the next daemon resumes what a backup had suspended, and nothing else', async (t) => {
  const { suspensions, newSuspensions, set, states, dir } = setUp(t)
  await suspensions.stop('writer', 10)
  await suspensions.pause('other')
  await set('reader', 'paused')
  const next = newSuspensions()
  await next.recover()
  const restart = (id: string) => next.restart(id, () => set(id, 'running'), new AbortController().signal)
  t.true(await restart('writer'))
  t.is(states(), 'running running paused')
  t.false(await restart('writer'), 'a later exit is for the restart policy')
  t.deepEqual(readdirSync(dir), [])
})

test('a task that is shut down during the backup does not start again', async (t) => {
  const { suspensions, states } = setUp(t)
  await suspensions.stop('writer', 10)
  await suspensions.forget('writer')
  await suspensions.start('writer')
  t.is(states(), 'exited running running')
})

test("a backup warns if the image's VOLUME keeps a directory out of the volume, but not of a mount that was asked for", async (t) => {
  const { begin, pass, all } = setUp(t)
  for (const destination of ['/d/data', '/d/cache', '/data'])
    all[0]!.mounts.push({ type: 'volume', name: 'anonymous', rw: true, destination })
  all[0]!.hostConfig.Mounts.push({ Target: '/d/cache' })
  const done = begin('live')
  ;(await pass(1)).succeed()
  t.deepEqual(
    (await done).dataWarnings.map((warning) => warning.split(':')[0]),
    ['/d/data is not in volume db'],
  )
})

test('a command that stalls is killed, and the error names it and not the target', async (t) => {
  const { begin, pass, calls } = setUp(t)
  const done = begin('command')
  ;(await pass(1)).reject(unavailable('targetUnreachable', 'no answer', { isTimeout: true }))
  await t.throwsAsync(done, { message: /^the command wrote nothing for 10 minutes/ })
  t.deepEqual(calls, ['kill'])
})

test('a command that hangs delays only the backups that would stop its container', async (t) => {
  const { begin, pass, clock } = setUp(t)
  const queue = new BackupQueue()
  const { signal } = new AbortController()
  const taskIds = ['task-writer']
  const hung = queue.run({ mode: 'command', taskIds }, (release) => begin('command', release), signal)
  const begun: string[] = []
  const others = ['stop', 'pause'].map((mode) => queue.run({ mode, taskIds }, async () => begun.push(mode), signal))
  const output = await pass(1)
  t.is(begun.length, 0)
  await clock.advance(10_000)
  await others[1]
  t.deepEqual(begun, ['pause'])
  output.reject(unavailable('cancelled', 'cancelled'))
  await t.throwsAsync(hung)
  await others[0]
  t.deepEqual(begun, ['pause', 'stop'])
})

for (const [mode, atSnapshot] of Object.entries({ pause: ALL_RUN, stop: 'exited running running' }))
  test(`${mode}: a sized volume is read once, from a snapshot, while all containers run`, async (t) => {
    const { ctx, begin, pass, states, calls, dir } = setUp(t)
    const statuses = () => new Map([['db', { mountError: '' }]])
    const withSnapshot = (_: string, read: (dir: string) => Promise<unknown>) => {
      calls.push(states())
      return read(dir)
    }
    Object.assign(ctx, { sizes: { statuses, refresh: async () => statuses(), withSnapshot } })
    const done = begin(mode)
    const only = await pass(1)
    t.is(states(), ALL_RUN)
    only.succeed()
    await done
    t.deepEqual(calls, [atSnapshot, 'commit pass1', 'forget'])
  })

test('a volume that is too full for a snapshot is backed up in two passes', async (t) => {
  const { ctx, begin, pass, states } = setUp(t)
  const statuses = () => new Map([['db', { mountError: '' }]])
  Object.assign(ctx, { sizes: { statuses, withSnapshot: () => Promise.reject(unavailable('volumeFull', 'full')) } })
  const done = begin('pause')
  const first = await pass(1)
  first.succeed()
  const second = await pass(2)
  t.regex(states(), /paused/)
  second.succeed()
  await done
  t.is(states(), ALL_RUN)
})
