// Restore points on real btrfs.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { systemClock as clock, nullLogger as logger, newObjectId, systemRng as rng } from '../../src/common/index.js'
import { unmountBelow } from '../../src/lab/kernel.js'
import { createVolumeService, type VolumeCopies } from '../../src/runtime/index.js'
import { PointSpaceMonitor } from '../../src/worker/volumes/point-space-monitor.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { LAYER_TOOL } from './image-kit.js'

const MIB = 1024 ** 2

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

async function setUp(t: ExecutionContext) {
  t.timeout(300_000)
  const root = mkdtempSync('/var/tmp/volume-points-')
  t.teardown(async () => {
    await unmountBelow(root)
    rmSync(root, { recursive: true })
  })
  const start = async (): Promise<VolumeCopies> => {
    const volumes = createVolumeService({ root, layerTool: LAYER_TOOL }, { clock, rng, logger })
    await volumes.start()
    await volumes.copies.claim('data', { volumeId: 'v', generation: 1, copyId: 'c' }, { 'shoal.size': '256M' })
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
