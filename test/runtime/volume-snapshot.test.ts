// Snapshots of a volume that is being written, on real btrfs and with a real cgroup freezer.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { systemClock as clock, newObjectId, nullLogger, systemRng } from '../../src/common/index.js'
import { unmountBelow } from '../../src/lab/kernel.js'
import { freezerHierarchy, thawAfterSnapshot } from '../../src/runtime/freezer.js'
import { createVolumeService, LayerTool } from '../../src/runtime/index.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { until } from '../support/until.js'
import { LAYER_TOOL } from './image-kit.js'

const UPLOAD_BYTES = 20_000
// Like a server, the application has created the files of later uploads already. It flushes only the rows.
const APPLICATION = `const fs = require('node:fs')
const [rows, uploads] = [fs.openSync('rows', 'a'), []]
for (let n = 0; ; n++) {
  while (uploads.length < 20) uploads.push(fs.openSync(String(n + uploads.length), 'w'))
  fs.writeSync(uploads[0], Buffer.alloc(${UPLOAD_BYTES}, 1))
  fs.closeSync(uploads.shift())
  fs.writeSync(rows, 'r')
  fs.fdatasyncSync(rows)
}`

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0

/**
 * Starts an application that writes to the volume db. With `member`, db is a group, and the application writes to that
 * volume of it.
 */
async function setUp(t: ExecutionContext, member?: string) {
  t.timeout(300_000)
  const dir = mkdtempSync('/var/tmp/volume-snapshot-')
  const hierarchy = (await freezerHierarchy())!
  const cgroup = join(hierarchy.path, basename(dir))
  const [control, frozen, thawed] =
    hierarchy.version === 1 ? ['freezer.state', 'FROZEN', 'THAWED'] : ['cgroup.freeze', '1', '0']
  const root = join(dir, 'volumes')
  const volumes = createVolumeService({ root, layerTool: LAYER_TOOL }, { clock, rng: systemRng, logger: nullLogger })
  await volumes.start()
  await volumes.create({ name: 'db', labels: { 'shoal.size': '1G' } })
  if (member) await volumes.copies.groups.addMembers('db', { [member]: {} })
  const data = await volumes.mount(member ?? 'db', 'c1')
  const application = spawn(process.execPath, ['-e', APPLICATION], { cwd: data, stdio: 'ignore' })
  const exited = once(application, 'exit')
  t.teardown(async () => {
    application.kill('SIGKILL')
    writeFileSync(join(cgroup, control), thawed)
    await exited
    rmdirSync(cgroup)
    await unmountBelow(dir)
    rmSync(dir, { recursive: true })
  })
  mkdirSync(cgroup)
  writeFileSync(join(cgroup, 'cgroup.procs'), String(application.pid))
  const container = { pid: application.pid!, cgroup: `/${basename(dir)}`, isPaused: false, runDirectory: dir }
  volumes.freezer.add('c1', container)
  const writes = async (): Promise<void> => {
    const before = sizeOf(join(data, 'rows'))
    await until('the application writes', () => sizeOf(join(data, 'rows')) > before + 2)
  }
  await writes()
  return {
    ...{ volumes, container, cgroup, writes, top: join(root, 'db/fs') },
    freeze: () => writeFileSync(join(cgroup, control), frozen),
    isThawed: () => readFileSync(join(cgroup, control), 'utf8').trim() === thawed,
  }
}

const rowsWithoutUpload = (data: string): number[] =>
  [...Array(sizeOf(join(data, 'rows'))).keys()].filter((n) => sizeOf(join(data, String(n))) !== UPLOAD_BYTES)

test.serial('each row in a snapshot has the file that was closed before it, for a standby and a backup', async (t) => {
  const { volumes, top, writes } = await setUp(t)
  for (let round = 0; round < 15; round++) {
    const id = newObjectId()
    await writes()
    await volumes.copies.snapshots.take('db', id)
    t.deepEqual(rowsWithoutUpload(join(top, 'snapshots/standby', id, '_data')), [])
    await writes()
    t.deepEqual(await volumes.copies.sizes.withSnapshot('db', async (data) => rowsWithoutUpload(data)), [])
  }
})

test.serial(
  'the status has the freezes of all kinds of snapshots, and the wait of a write to a busy volume',
  async (t) => {
    const { volumes, top } = await setUp(t)
    const { monitor, snapshots, points, sizes } = volumes.copies
    const pauses = async () => (await sizes.refresh()).get('db')!.pauses!
    await snapshots.take('db', newObjectId())
    await points.take('db', { id: newObjectId(), reason: 'periodic', revisionId: '', retentionMs: 60_000 })
    await sizes.withSnapshot('db', async () => {})
    t.like(await pauses(), { freezes: 3, longestWriteMs: 0 })
    t.true((await pauses()).frozenMs > 0)
    t.teardown(() => monitor.stop())
    await monitor.start()
    await until('a write is timed', async () => (await pauses()).longestWriteMs > 0)
    t.true(existsSync(join(top, 'snapshots/probe')))
  },
)

test.serial('deleted snapshots are freed before the writers are frozen for the next one', async (t) => {
  const { volumes, top } = await setUp(t)
  const { snapshots } = volumes.copies
  const deleted = (): string => execFileSync('btrfs', ['subvolume', 'list', '-d', top], { encoding: 'utf8' })
  await snapshots.take('db', newObjectId())
  await snapshots.prune('db')
  const withWriters = volumes.freezer.withWriters.bind(volumes.freezer)
  volumes.freezer.withWriters = (...args) => {
    t.is(deleted(), '')
    return withWriters(...args)
  }
  await snapshots.take('db', newObjectId())
})

test.serial('a container is notified before its freeze and after its thaw', async (t) => {
  const { volumes, container, isThawed } = await setUp(t)
  const calls: object[] = []
  volumes.freezer.add('c1', { ...container, setFrozen: (isFrozen) => calls.push({ isFrozen, runs: isThawed() }) })
  await volumes.copies.snapshots.take('db', newObjectId())
  t.deepEqual(
    calls,
    [true, false].map((isFrozen) => ({ isFrozen, runs: true })),
  )
})

test.serial('the snapshot of a group freezes the writers of its members', async (t) => {
  const { volumes, writes } = await setUp(t, 'uploads')
  const frozen = volumes.freezer.withWriters.bind(volumes.freezer)
  const asked: (readonly string[])[] = []
  volumes.freezer.withWriters = (ids, ...rest) => {
    asked.push(ids)
    return frozen(ids, ...rest)
  }
  await writes()
  t.deepEqual(
    await volumes.copies.sizes.withSnapshot('db', async (data) => rowsWithoutUpload(join(data, 'uploads'))),
    [],
  )
  t.deepEqual(asked, [['c1']])
})

test.serial('a paused container stays paused, and requests wait for a snapshot as it waits for them', async (t) => {
  const { volumes, container, freeze, isThawed } = await setUp(t)
  const order: string[] = []
  const request = (name: string) => volumes.freezer.request('c1', () => clock.sleep(20).then(() => order.push(name)))
  const snapshot = (name: string) =>
    volumes.freezer.withWriters(['c1'], '', () => clock.sleep(40).then(() => order.push(name)))
  await Promise.all([request('exec'), snapshot('snapshot'), request('pause')])
  t.deepEqual(order, ['exec', 'snapshot', 'pause'])
  freeze()
  container.isPaused = true
  await volumes.copies.snapshots.take('db', newObjectId())
  t.false(isThawed())
})

test.serial('the writers are thawed if a snapshot hangs, or the daemon is killed during it', async (t) => {
  const { cgroup, top, isThawed, writes } = await setUp(t)
  // A snapshot waits for the file system to be thawed.
  const whileSnapshotsHang = async (run: () => Promise<void>): Promise<void> => {
    execFileSync('fsfreeze', ['--freeze', top])
    await run().finally(() => execFileSync('fsfreeze', ['--unfreeze', top]))
  }
  const args = (name: string) => ['--source', join(top, 'live'), '--root', join(top, 'snapshots'), '--name', name]
  let late: Promise<unknown> = Promise.resolve()
  await whileSnapshotsHang(async () => {
    late = new LayerTool(LAYER_TOOL).run('snapshot', [...args('late'), '--timeout', '3000', '--', cgroup])
    await until('it is frozen', () => !isThawed())
    await until('it is thawed', isThawed)
  })
  t.like(await t.throwsAsync(late), { fields: { errno: 'ETIMEDOUT' } })
  await whileSnapshotsHang(async () => {
    const command = [LAYER_TOOL, 'snapshot', ...args('orphan'), '--', cgroup]
    const daemon = spawn('sh', ['-c', '"$@"; exit', 'sh', ...command], { detached: true, stdio: 'ignore' })
    await until('it is frozen', () => !isThawed())
    process.kill(-daemon.pid!, 'SIGKILL')
    await until('it is thawed', isThawed)
  })
  await until('the snapshot has ended', () => existsSync(join(top, 'snapshots/orphan')))
  await writes()
})

test.serial(
  'a container is thawed if the process that froze it is killed, also together with the daemon',
  async (t) => {
    const { volumes, container, freeze, isThawed } = await setUp(t)
    const killed = volumes.freezer.withWriters(['c1'], '', async () => {
      freeze()
      await thawAfterSnapshot(container)
      t.true(isThawed(), 'the next daemon thaws it')
      throw new Error('killed')
    })
    await t.throwsAsync(killed)
    await t.throwsAsync(volumes.freezer.withWriters(['c1'], '', async () => Promise.reject(new Error(`${freeze()}`))))
    t.true(isThawed())
    freeze()
    await thawAfterSnapshot(container)
    t.false(isThawed(), 'it was paused by a user')
  },
)
