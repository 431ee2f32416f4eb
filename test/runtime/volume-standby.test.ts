// Snapshots between two data roots on real btrfs. The standby's is on a lab host's disk, which can lose unflushed writes.
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { systemClock as clock, newObjectId, nullLogger, systemRng } from '../../src/common/index.js'
import { volumeLoopDevices } from '../../src/common/mount-table.js'
import { discardUnflushedWrites, mountDisk, unmountDisk } from '../../src/lab/host-disk.js'
import { unmountBelow } from '../../src/lab/kernel.js'
import type { LabHost } from '../../src/lab/plan.js'
import { createVolumeService, type VolumeService } from '../../src/runtime/index.js'
import { LayerTool } from '../../src/runtime/snapshot/layer-tool.js'
import { ImageSnapshots } from '../../src/runtime/volume/image-snapshots.js'
import { canFlushOnCommit, VolumeImage } from '../../src/runtime/volume/volume-image.js'
import { CLONE_FAILURE } from '../../src/worker/volumes/standby/receiver.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { LAYER_TOOL } from './image-kit.js'

const MIB = 1024 ** 2
const COPY = 'copy'
const IDENTITY = { volumeId: 'v', generation: 2, copyId: COPY }

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

async function start(root: string): Promise<VolumeService> {
  const volumes = createVolumeService({ root, layerTool: LAYER_TOOL }, { clock, rng: systemRng, logger: nullLogger })
  await volumes.start()
  return volumes
}

async function setUp(t: ExecutionContext) {
  t.timeout(300_000)
  const dir = mkdtempSync('/var/tmp/volume-standby-')
  const host = { name: 'standby', socket: join(dir, 'socket'), dataRoot: join(dir, 'standby') } as LabHost
  t.teardown(async () => {
    await unmountDisk(host)
    await unmountBelow(dir)
    rmSync(dir, { recursive: true })
  })
  const root = join(host.dataRoot, 'volumes')
  const boot = (): Promise<VolumeService> => mountDisk(host, 1024 * MIB, clock).then(() => start(root))
  const losePower = async (): Promise<VolumeService> => {
    await discardUnflushedWrites(host)
    await unmountDisk(host)
    return boot()
  }
  const home = await start(join(dir, 'home'))
  await home.create({ name: 'db', labels: { 'shoal.size': '256M' } })
  return { home, standby: await boot(), losePower, root }
}

const fileOn = ({ copies }: VolumeService, name = 'file'): string => join(copies.get('db')!.mountpoint, name)

/** Returns the bytes that were sent. */
async function sync(
  { copies: from }: VolumeService,
  { copies: to }: VolumeService,
  { isFull = false, breaks = false, keepsHoles = true, pointIds = [] as string[] } = {},
): Promise<number> {
  const [id, parentId] = [newObjectId(), isFull ? '' : (to.snapshots.newest(COPY)?.id ?? '')]
  const times = { requestedMs: clock.monotonic(), requestedWallMs: clock.now() }
  const snapshot = { id, ...times, sealedBy: await from.snapshots.take('db', id) }
  let bytes = 0
  async function* stream(): AsyncIterable<Uint8Array> {
    for await (const chunk of from.snapshots.send('db', { id, parentId, keepsHoles }, new AbortController().signal)) {
      bytes += chunk.length
      if (breaks && bytes > MIB) throw new Error('broken')
      yield chunk
    }
  }
  const { sizeBytes } = from.sizes.statuses().get('db')!
  await to.snapshots.receive(COPY, {
    snapshot,
    sizeBytes,
    isIncremental: parentId !== '',
    record: from.get('db')!,
    pointIds,
    stream: stream(),
  })
  await from.snapshots.prune('db', id)
  return bytes
}

test.serial('an acknowledged snapshot survives a power failure of the standby', async (t) => {
  const { home, standby, losePower } = await setUp(t)
  await sync(home, standby)
  const data = randomBytes(2 * MIB)
  writeFileSync(fileOn(home), data)
  await sync(home, standby)
  const { id } = standby.copies.snapshots.newest(COPY)!
  const rebooted = await losePower()
  t.is(rebooted.copies.snapshots.newest(COPY)?.id, id)
  await rebooted.copies.activate(COPY, IDENTITY)
  t.true(readFileSync(fileOn(rebooted)).equals(data))
})

test.serial('a home finds each kind of write since a snapshot, and takes no read for one', async (t) => {
  const { home } = await setUp(t)
  const top = join(dirname(home.copies.get('db')!.mountpoint), 'fs')
  const { stdout, stderr, status } = spawnSync(join(dirname(LAYER_TOOL), 'detect-changes'), [LAYER_TOOL, top])
  t.is(status, 0, `${stdout}${stderr}`)
  t.regex(String(stdout), /^ok: mmap$/m)
})

test.serial('a volume counts as changed unless the snapshot is one of its present subvolume', async (t) => {
  const { home, standby } = await setUp(t)
  const { snapshots, points } = home.copies
  const [pointId, ofPoint] = [newObjectId(), newObjectId()]
  await points.take('db', { id: pointId, reason: 'deploy', revisionId: '', retentionMs: 60_000 })
  await sync(home, standby)
  const { id } = standby.copies.snapshots.newest(COPY)!
  await snapshots.take('db', ofPoint, pointId)
  const answers = await Promise.all(
    [id, ofPoint, newObjectId(), '..'].map((other) => snapshots.isUnchanged('db', other)),
  )
  t.deepEqual(answers, [true, false, false, false])
  await points.prepareRestore('db', { id: 'restore', pointId, members: [] })
  await points.endRestore('db', 'restore')
  t.false(await snapshots.isUnchanged('db', id))
})

test.serial('an unchanged volume causes no write to either disk, and only a durable confirmation lasts', async (t) => {
  const { home, standby, root, losePower } = await setUp(t)
  const { snapshots } = standby.copies
  await sync(home, standby)
  const { id } = snapshots.newest(COPY)!
  const confirm = (requestedWallMs: number, isDurable: boolean): Promise<void> => {
    const times = { requestedMs: clock.monotonic(), requestedWallMs }
    return snapshots.confirm(COPY, id, { ...times, isDurable, sizeBytes: 320 * MIB, record: {} })
  }
  await confirm(1000, true)
  const images = [dirname(home.copies.get('db')!.mountpoint), join(root, '.standby', COPY)].map(
    (directory) => new VolumeImage(directory, new LayerTool(LAYER_TOOL)),
  )
  t.is(await images[1]!.fileBytes(), 320 * MIB)
  const writtenSectors = (): string[] =>
    images.map(({ top }) => {
      const device = basename(volumeLoopDevices([top])[0]!)
      return readFileSync(`/sys/block/${device}/stat`, 'utf8').trim().split(/\s+/)[6]!
    })
  const writes = async (): Promise<boolean> => {
    for (const image of images) await image.flush()
    const before = String(writtenSectors())
    for (let i = 0; i < 5; i++) {
      t.true(await home.copies.snapshots.isUnchanged('db', id))
      await confirm(2000, false)
    }
    for (const image of images) await image.flush()
    return String(writtenSectors()) !== before
  }
  // The kernel may still be cleaning up after the first copy.
  t.false((await writes()) && (await writes()) && (await writes()))
  writeFileSync(fileOn(home), randomBytes(2 * MIB))
  await t.throwsAsync(sync(home, standby, { breaks: true }))
  t.is(snapshots.newest(COPY)!.requestedWallMs, 2000)
  await t.throwsAsync(snapshots.confirm(COPY, newObjectId(), {} as never), { code: 'noSnapshot' })
  t.like((await losePower()).copies.snapshots.newest(COPY), { id, requestedWallMs: 1000 })
})

test.serial('changed holes that are larger than the standby arrive as holes', async (t) => {
  const { home, standby } = await setUp(t)
  const sh = (script: string): unknown => execFileSync('sh', ['-ec', script], { cwd: fileOn(home, '') })
  sh('for f in grown punched short; do head -c 4M /dev/urandom >$f; done; mkdir old; cp short old/moved')
  await sync(home, standby)
  sh(`truncate -s 300M grown; echo end >>grown; fallocate -p -o 5000 -l 3M punched; fallocate -o 4M -l 8M punched
    truncate -s 5 short; truncate -s 3000001 short; fallocate -p -o 0 -l 4M old/moved; mv old new
    head -c 1000001 /dev/zero >zeros; head -c 4095 /dev/zero >few; echo between | cat zeros - zeros >mixed`)
  t.true((await sync(home, standby)) < MIB)
  await standby.copies.activate(COPY, IDENTITY)
  t.notThrows(() => sh(`diff -r . ${fileOn(standby, '')}/`))
  const [there, here] = [statSync(fileOn(standby, 'grown')), statSync(fileOn(home, 'grown'))]
  t.deepEqual([there.blocks * 512 < 5 * MIB, there.mtimeMs], [true, here.mtimeMs])
  t.deepEqual(readdirSync(dirname(realpathSync(fileOn(standby, '')))), ['_data'])
})

test.serial("a former home's nodatacow file refuses a hole with the known error, and accepts zeros", async (t) => {
  const { home, standby } = await setUp(t)
  execFileSync('sh', ['-ec', 'touch $0; chattr +C $0; head -c 1M /dev/urandom >$0', fileOn(home)])
  await home.copies.seal('db', 'move')
  await sync(home, standby)
  await standby.copies.activate(COPY, IDENTITY)
  await home.copies.snapshots.demote('db', COPY)
  execFileSync('fallocate', ['--punch-hole', '--length', '1M', fileOn(standby)])
  await t.throwsAsync(sync(standby, home), { message: CLONE_FAILURE })
  await sync(standby, home, { keepsHoles: false })
  await home.copies.activate(COPY, IDENTITY)
  t.true(readFileSync(fileOn(home)).equals(Buffer.alloc(MIB)))
})

test.serial('a standby is mounted with flushoncommit where that is safe, and a home is not', async (t) => {
  const { home, standby, root } = await setUp(t)
  const optionsOf = (directory: string): string[] =>
    String(execFileSync('findmnt', ['-no', 'OPTIONS', join(directory, 'fs')])).match(
      /nodev|\w*flushoncommit|discard/g,
    ) ?? []
  await sync(home, standby)
  await sync(home, standby)
  t.deepEqual(optionsOf(join(root, '.standby', COPY)), ['nodev', ...(canFlushOnCommit() ? ['flushoncommit'] : [])])
  await standby.copies.activate(COPY, IDENTITY)
  t.deepEqual(optionsOf(join(root, 'db')), [])
})

test.serial('a snapshot soon after another takes one commit, and has the unflushed writes', async (t) => {
  const { home } = await setUp(t)
  const image = new VolumeImage(dirname(home.copies.get('db')!.mountpoint), new LayerTool(LAYER_TOOL))
  const take = async (text: string, sinceSnapshotMs: number): Promise<number> => {
    writeFileSync(fileOn(home), text)
    const id = newObjectId()
    await new ImageSnapshots(image).take(id, (_device, snapshot) => snapshot([]), sinceSnapshotMs)
    const path = join(image.top, 'snapshots/standby', id)
    t.is(readFileSync(join(path, '_data/file'), 'utf8'), text)
    return Number(/Gen at creation:\s+(\d+)/.exec(String(execFileSync('btrfs', ['subvolume', 'show', path])))![1])
  }
  const generations = [await take('first', Infinity)]
  for (const text of ['second', 'third', 'fourth']) generations.push(await take(text, 300))
  // The kernel's periodic commit may fall between two of them.
  t.is(Math.min(...generations.slice(1).map((generation, i) => generation - generations[i]!)), 1)
})

test.serial('a standby keeps its last snapshot when the next is broken or would lack data', async (t) => {
  const { home, standby, root } = await setUp(t)
  await sync(home, standby)
  writeFileSync(fileOn(home), 'saved')
  await sync(home, standby, { isFull: true })
  writeFileSync(fileOn(home), randomBytes(2 * MIB))
  for (const isFull of [false, true])
    await t.throwsAsync(sync(home, standby, { isFull, breaks: true }), { message: 'broken' })
  const data = await home.mount('db', 'c1')
  renameSync(data, `${data}2`)
  symlinkSync('_data2', data)
  await t.throwsAsync(sync(home, standby), { message: /no directory _data/ })
  execFileSync('btrfs', ['subvolume', 'create', fileOn(home, 'inner')])
  await t.throwsAsync(sync(home, standby), { code: 'nestedSubvolume' })
  await standby.copies.retireStaged(COPY)
  await standby.copies.activate([...standby.copies.inactive()][0]!.id, IDENTITY)
  t.is(readFileSync(fileOn(standby), 'utf8'), 'saved')
  t.deepEqual([(await standby.copies.snapshots.list('db')).length, readdirSync(join(root, '.staged'))], [1, []])
})

test.serial('after a move, the old home receives only changes, also with clones and a larger size', async (t) => {
  const { home, standby } = await setUp(t)
  const data = randomBytes(2 * MIB)
  const clone = (on: VolumeService, name: string) => execFileSync('cp', ['--reflink', fileOn(on), fileOn(on, name)])
  writeFileSync(fileOn(home), data)
  clone(home, 'first')
  await home.copies.seal('db', 'move')
  await sync(home, standby)
  await standby.copies.activate(COPY, IDENTITY)
  await home.copies.snapshots.demote('db', COPY)
  await standby.copies.sizes.grow('db', 320 * MIB)
  clone(standby, 'second')
  // Only the common snapshot is left as the clone's source.
  for (const name of ['file', 'first']) rmSync(fileOn(standby, name))
  t.true((await sync(standby, home)) < MIB)
  await home.copies.activate(COPY, IDENTITY)
  t.true(readFileSync(fileOn(home, 'second')).equals(data))
  t.deepEqual(home.copies.get('db')!.labels, { 'shoal.size': '320M' })
})

test.serial('after a restore from a point, an incremental snapshot gives the standby the same files', async (t) => {
  const { home, standby } = await setUp(t)
  const { points } = home.copies
  const sh = (script: string): unknown => execFileSync('sh', ['-ec', script], { cwd: fileOn(home, '') })
  const pointId = newObjectId()
  sh('mkdir -p a/b; for f in table a/b/gone short; do head -c 1M /dev/urandom >$f; done; truncate -s 2M sparse')
  await points.take('db', { id: pointId, reason: 'deploy', revisionId: '', retentionMs: 60_000 })
  sh(`for f in table sparse; do dd if=/dev/urandom of=$f bs=8k seek=100 count=50 conv=notrunc status=none; done
    rm a/b/gone; mv a/b b; mv a b/a; truncate -s 5 short; echo later >added`)
  await sync(home, standby)
  await points.prepareRestore('db', { id: 'restore', pointId, members: [] })
  await points.endRestore('db', 'restore')
  // It gets the inode number of the file that the restore has removed.
  sh('mkdir new')
  await sync(home, standby)
  await standby.copies.activate(COPY, IDENTITY)
  t.notThrows(() => sh(`test -f a/b/gone; diff -r . ${fileOn(standby, '')}/`))
})

test.serial(
  'a restore point that the standby has received outlasts a power failure, and can be restored there',
  async (t) => {
    const { home, standby, losePower } = await setUp(t)
    const [id, snapshotId, data] = [newObjectId(), newObjectId(), randomBytes(MIB)]
    writeFileSync(fileOn(home), data)
    await home.copies.points.take('db', { id, reason: 'deploy', revisionId: '', retentionMs: 60_000 })
    writeFileSync(fileOn(home), 'migrated')
    await sync(home, standby)
    const parentId = standby.copies.snapshots.newest(COPY)!.id
    await home.copies.snapshots.take('db', snapshotId, id)
    const stream = home.copies.snapshots.send('db', { id: snapshotId, parentId }, new AbortController().signal)
    const point = home.copies.points.state('db')!.points[0]!
    await standby.copies.snapshots.receivePoint(COPY, { snapshotId, point, stream })
    await sync(home, standby, { pointIds: [id] })

    const next = await losePower()
    await next.copies.activate(COPY, IDENTITY)
    t.is(readFileSync(fileOn(next), 'utf8'), 'migrated')
    await next.copies.points.load('db')
    t.true(next.copies.points.now('db') > point.steadyMs! + 1)
    await next.copies.points.prepareRestore('db', { id: 'restore', pointId: id, members: [] })
    await next.copies.points.endRestore('db', 'restore')
    t.true(readFileSync(fileOn(next)).equals(data))
  },
)

test.serial('a snapshot that is read outlasts later ones, until the standby is low on space', async (t) => {
  const { home, standby, root } = await setUp(t)
  const { snapshots } = standby.copies
  const count = (): number => readdirSync(join(root, '.standby', COPY, 'fs/snapshots/standby')).length
  const write = (contents: string | Buffer): Promise<number> => {
    writeFileSync(fileOn(home), contents)
    return sync(home, standby)
  }
  await write('first')
  await snapshots.read(COPY, async (directory) => {
    await write('second')
    await write('third')
    t.deepEqual([readFileSync(join(directory, 'file'), 'utf8'), count()], ['first', 2])
  })
  t.is(count(), 1)

  let writing: Promise<unknown> = Promise.resolve()
  const reason = await snapshots.read(COPY, async (_, signal) => {
    const aborted = once(signal, 'abort')
    writing = write(Buffer.alloc(190 * MIB, 1))
    await aborted
    return signal.reason as unknown
  })
  await writing
  t.like(reason, { code: 'volumeFull' })
  t.is(count(), 1)
})
