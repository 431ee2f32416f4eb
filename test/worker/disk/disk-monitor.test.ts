import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { DiskConsumer, type DiskStatus } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { directorySizes } from '../../../src/worker/disk/directory-sizes.js'
import { nextDiskStatus } from '../../../src/worker/disk/disk-status.js'
import { DiskMonitor, type FileSystem, readFileSystems } from '../../../src/worker/disk/index.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { temporaryDir } from '../support.js'

const GIB = 2 ** 30
/** A disk of 100 GiB. */
const disk = (percent: number, more: Partial<FileSystem> = {}): FileSystem => ({
  path: '/data',
  usedBytes: percent * GIB,
  availableBytes: (100 - percent) * GIB,
  usedInodes: 10,
  availableInodes: 1e6,
  isReadOnly: false,
  isShared: false,
  ...more,
})
const stateOf = (s: DiskStatus | null): string => (s?.isFull ? 'full' : s?.isNearlyFull ? 'nearly full' : 'ok')
const judge = (fs: FileSystem, threshold = 85): string => stateOf(nextDiskStatus(null, [fs], threshold))

test('a disk is nearly full from 85 % of its space or inodes, and full with next to nothing left', (t) => {
  t.is(judge(disk(84.9)), 'ok')
  t.is(judge(disk(85)), 'nearly full')
  t.is(judge(disk(10, { usedInodes: 85e4, availableInodes: 15e4 })), 'nearly full')
  t.is(judge(disk(10, { usedInodes: 0, availableInodes: 0 })), 'ok', 'btrfs counts no inodes')
  t.is(judge(disk(99.9)), 'nearly full')
  t.is(judge(disk(99.99)), 'full')
  t.is(judge(disk(10, { usedInodes: 1e6, availableInodes: 5 })), 'full')
  t.is(judge(disk(10, { isReadOnly: true })), 'full')
  t.is(judge(disk(0, { usedBytes: 2 ** 20, availableBytes: 30 * 2 ** 20 })), 'ok', 'a small disk is not full')
})

test('without a threshold, and on a shared disk, only a full disk is reported', (t) => {
  t.deepEqual([judge(disk(97), 0), judge(disk(97, { isShared: true }))], ['ok', 'ok'])
  t.deepEqual([judge(disk(100), 0), judge(disk(100, { isShared: true }))], ['full', 'full'])
})

test('the status is that of the fullest file system', (t) => {
  const all = [disk(95, { isShared: true }), disk(86, { path: '/data/swarm' }), disk(20, { path: '/data/volumes' })]
  t.like(nextDiskStatus(null, all, 85), { path: '/data/swarm', usedPercent: 86, isNearlyFull: true })
})

test('small changes of usage are not reported, also around the threshold', async (t) => {
  const clock = new FakeClock()
  let percent = 50
  const read = async (): Promise<FileSystem[]> => [disk(percent)]
  const monitor = new DiskMonitor({ clock, logger: nullLogger, read, threshold: () => 85 })
  await monitor.start()
  const reports: string[] = []
  monitor.onChange(() => reports.push(`${monitor.status!.usedPercent} ${stateOf(monitor.status)}`))
  for (percent of [51, 53, 48, 56, 84, 85.1, 84.6, 85.4, 84.3, 100, 99.92, 83]) await clock.advance(6000)
  t.deepEqual(reports, ['56 ok', '84 ok', '85 nearly full', '100 full', '83 ok'])
  await monitor.stop()
})

test('each file system of the data root is read once', async (t) => {
  const root = await temporaryDir(t)
  await mkdir(join(root, 'swarm'))
  const found = await readFileSystems(root)
  t.is(found.length, 1)
  t.like(found, [{ path: root, isReadOnly: false, isShared: false }])
  t.like(await readFileSystems(root, [join(root, 'absent'), root]), [{ isShared: true }])
})

test('consumers are measured only on a nearly full disk, rarely if that is slow, and reported if they change', async (t) => {
  const clock = new FakeClock()
  let [percent, runs, reports] = [50, 0, 0]
  const findConsumers = async (): Promise<DiskConsumer[]> => {
    await clock.sleep(1000)
    return [DiskConsumer.create({ volume: 'db', bytes: GIB + ++runs })]
  }
  const monitor = new DiskMonitor({
    clock,
    logger: nullLogger,
    read: async () => [disk(percent)],
    threshold: () => 85,
    findConsumers,
  })
  await monitor.start()
  monitor.onChange(() => reports++)
  await clock.advance(30_000)
  t.is(runs, 0)
  percent = 90
  await clock.advance(300_000)
  t.deepEqual([runs, reports, monitor.status!.consumers.length], [2, 2, 1])
  percent = 50
  await clock.advance(9000)
  t.deepEqual(monitor.status!.consumers, [])
  await monitor.stop()
})

test('a directory that takes too long to measure is skipped, at most three times', async (t) => {
  const du = async (paths: readonly string[]): Promise<string> =>
    paths
      .slice(
        0,
        paths.findIndex((path) => path.startsWith('/slow')),
      )
      .map((path) => `7 1 ${path}\0`)
      .join('')
  const paths = ['/a', '/slow1', '/slow2', '/b', '/slow3', '/c', '/slow4']
  const sizes = await directorySizes(paths, { unit: 'bytes', layerTool: '', signal: new AbortController().signal }, du)
  t.deepEqual(Object.fromEntries(sizes), { '/a': 7, '/b': 7 })
})
