// Restore points on real btrfs.
import { EventEmitter, once } from 'node:events'
import {
  closeSync,
  fsyncSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import {
  type Clock,
  systemClock as clock,
  nullLogger as logger,
  newObjectId,
  systemRng as rng,
} from '../../src/common/index.js'
import { unmountBelow } from '../../src/lab/kernel.js'
import { createVolumeService, type VolumeCopies } from '../../src/runtime/index.js'
import { PointSpaceMonitor } from '../../src/worker/volumes/point-space-monitor.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { LAYER_TOOL } from './image-kit.js'

const MIB = 1024 ** 2
const BLOCK_BYTES = 4096
/** Half of these are written, which is enough extents for a gradual deletion. */
const TABLE_BLOCKS = 100_000

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

async function setUp(t: ExecutionContext, { size = '256M', sleep = clock.sleep } = {}) {
  t.timeout(300_000)
  const root = mkdtempSync('/var/tmp/volume-points-')
  t.teardown(async () => {
    await unmountBelow(root)
    rmSync(root, { recursive: true })
  })
  const start = async (): Promise<VolumeCopies> => {
    const volumes = createVolumeService({ root, layerTool: LAYER_TOOL }, { clock: { ...clock, sleep }, rng, logger })
    await volumes.start()
    await volumes.copies.claim('data', { volumeId: 'v', generation: 1, copyId: 'c' }, { 'shoal.size': size })
    await volumes.copies.points.load('data')
    return volumes.copies
  }
  return { copies: await start(), start, path: (file: string): string => join(root, 'data/_data', file) }
}

async function take({ points }: VolumeCopies): Promise<string> {
  const id = newObjectId()
  await points.take('data', { id, reason: 'deploy', revisionId: '', retentionMs: 60_000 })
  return id
}

test.serial('a restore replaces its members once it is committed, and only once', async (t) => {
  const { copies, start, path } = await setUp(t)
  t.deepEqual(copies.points.state('data')?.points, [], 'an image of an earlier version has none')
  await copies.groups.addMembers('data', { db: {}, gone: {} })
  writeFileSync(path('db/rows'), 'good')
  const pointId = await take(copies)
  await copies.groups.addMembers('data', { added: {} })
  rmSync(path('gone'), { recursive: true })
  for (const member of ['db', 'added']) writeFileSync(path(`${member}/rows`), 'later')
  const contents = (): string[] => readdirSync(path('')).map((name) => `${name} ${readFileSync(path(`${name}/rows`))}`)
  await copies.snapshots.take('data', newObjectId())
  await copies.snapshots.prune('data')

  await copies.points.prepareRestore('data', { id: 'first', pointId, members: ['db'] })
  await copies.points.endRestore('data', '')
  t.deepEqual(contents(), ['added later', 'db later'])

  await copies.points.prepareRestore('data', { id: 'second', pointId, members: ['db'] })
  const { points } = await start()
  await points.endRestore('data', 'second')
  t.deepEqual(contents(), ['added later', 'db good'])
  writeFileSync(path('db/rows'), 'new')
  await points.endRestore('data', 'second')
  t.deepEqual(contents(), ['added later', 'db new'])
  t.like(points.state('data'), { preparedRestoreId: '', appliedRestoreId: 'second' })
})

test.serial(
  'a point gives its space to writes that are still in the page cache, and its reader is cancelled',
  async (t) => {
    const { copies, path } = await setUp(t)
    writeFileSync(path('old'), Buffer.alloc(100 * MIB, 1))
    const id = await take(copies)
    rmSync(path('old'))
    const cancelled = copies.points.read(
      { name: 'data', id, member: '' },
      (_, signal) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
    )
    writeFileSync(path('new'), Buffer.alloc(95 * MIB, 2))
    const warning = await new Promise<string>((resolve) => {
      const monitor = new PointSpaceMonitor({ clock, logger, copies, warn: (_, message) => resolve(message) })
      t.teardown(() => monitor.stop())
      monitor.watch('data')
    })
    t.regex(warning, /all its restore points were deleted/)
    await Promise.all([cancelled, copies.points.reclaim('data')])
    t.notThrows(() => writeFileSync(path('more'), Buffer.alloc(90 * MIB, 3)))
  },
)

/** Writes one block in every `distance` blocks of a file, so that each is an extent of its own. */
function writeBlocks(path: string, { distance, value }: { distance: number; value: number }): void {
  const [fd, block] = [openSync(path, value === 1 ? 'w' : 'r+'), Buffer.alloc(BLOCK_BYTES, value)]
  for (let i = 0; i < TABLE_BLOCKS; i += distance) writeSync(fd, block, 0, BLOCK_BYTES, i * BLOCK_BYTES)
  fsyncSync(fd)
  closeSync(fd)
}

test.serial('a deleted point of a fragmented volume is emptied in steps, until its space is needed', async (t) => {
  // The emptying pauses after each step, and the test decides when it goes on.
  const pauses = new EventEmitter()
  let isStepping = false
  const sleep: Clock['sleep'] = async (ms, signal) => {
    if (!isStepping) return clock.sleep(ms, signal)
    const ended = once(pauses, 'end', { signal })
    pauses.emit('begin')
    await ended
  }
  const { copies, path } = await setUp(t, { size: '1G', sleep })
  const { points } = copies
  const directory = path('../fs/snapshots/points')
  const snapshots = (): string[] => readdirSync(directory).filter((name) => !name.endsWith('.json'))
  const tableOf = (id: string): string => join(directory, id, '_data/table')
  writeBlocks(path('table'), { distance: 2, value: 1 })
  const ids: string[] = []
  for (const value of [2, 3, 4]) {
    ids.push(await take(copies))
    writeBlocks(path('table'), { distance: 40, value })
  }
  const [first, second, third] = ids as [string, string, string]
  const sizeBytes = statSync(path('table')).size
  const beginRemoval = async (id: string): Promise<string> => {
    isStepping = true
    await Promise.all([once(pauses, 'begin'), points.remove('data', [id])])
    pauses.emit('end')
    await once(pauses, 'begin')
    return snapshots().find((name) => !ids.includes(name))!
  }

  const detached = await beginRemoval(first)
  const leftShare = statSync(tableOf(detached)).size / sizeBytes
  t.true(leftShare > 0.8 && leftShare < 1, `${leftShare} of the file is left after one step`)
  await points.load('data')
  t.deepEqual(snapshots().sort(), [detached, second, third].sort())
  t.deepEqual(
    points.state('data')?.points.map(({ id }) => id),
    [second, third],
  )
  isStepping = false
  pauses.emit('end')
  await points.reclaim('data')
  t.deepEqual(snapshots().sort(), [second, third].sort())
  const sizes = [tableOf(second), tableOf(third), path('table')].map((file) => statSync(file).size)
  t.deepEqual(sizes, [sizeBytes, sizeBytes, sizeBytes], 'the other copies of the file are whole')

  await beginRemoval(second)
  await points.remove('data', [third])
  t.deepEqual(snapshots(), [], 'the deletion of the last point does not wait for the emptying')
  await points.reclaim('data')
})
