// Reserved space, block groups and the freeze order of sized volumes, on a data root that is a file system of its own.
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { systemClock as clock, nullLogger, systemRng } from '../../src/common/index.js'
import { mountTable } from '../../src/common/mount-table.js'
import { unmountBelow } from '../../src/lab/kernel.js'
import { createVolumeService, type VolumeService } from '../../src/runtime/index.js'
import { LayerTool } from '../../src/runtime/snapshot/layer-tool.js'
import { growMetadata } from '../../src/runtime/volume/spare-metadata.js'
import { VolumeImage } from '../../src/runtime/volume/volume-image.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { until } from '../support/until.js'
import { LAYER_TOOL } from './image-kit.js'

const MIB = 1024 ** 2
const labels = { 'shoal.size': '256M' }

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

const run = (program: string, ...args: string[]): Buffer => execFileSync(program, args, { stdio: 'pipe' })
const statusOf = async ({ copies }: VolumeService) => (await copies.sizes.refresh()).get('db')!

async function setUp(t: ExecutionContext, { mkfs = 'mkfs.ext4', size = '256M' } = {}) {
  t.timeout(300_000)
  const dir = mkdtempSync('/var/tmp/volume-monitor-')
  const [disk, root] = [join(dir, 'data root'), join(dir, 'data root/volumes')]
  t.teardown(async () => {
    await unmountBelow(root)
    await unmountBelow(dir)
    rmSync(dir, { recursive: true })
  })
  run('truncate', '--size', '1G', join(dir, 'disk'))
  run(mkfs, '-q', join(dir, 'disk'))
  run('mount', '--mkdir', '-o', 'loop', join(dir, 'disk'), disk)
  const start = async (): Promise<VolumeService> => {
    const volumes = createVolumeService({ root, layerTool: LAYER_TOOL }, { clock, rng: systemRng, logger: nullLogger })
    t.teardown(() => volumes.copies.monitor.stop())
    await volumes.start()
    return volumes
  }
  const volumes = await start()
  await volumes.create({ name: 'db', labels: { 'shoal.size': size } })
  const image = new VolumeImage(join(root, 'db'), new LayerTool(LAYER_TOOL))
  /** Replaces the image by one as 0.3.0 creates it. */
  const downgrade = async (): Promise<VolumeService> => {
    await unmountBelow(root)
    rmSync(image.file)
    run('fallocate', '--length', '256M', image.file)
    run('mkfs.btrfs', '-q', '--nodiscard', '-m', 'single', '-s', '4096', '-n', '4096', image.file)
    await image.mount()
    run('btrfs', 'subvolume', 'create', join(image.top, 'live'))
    for (const path of [image.data, join(image.top, 'snapshots')]) mkdirSync(path)
    return start()
  }
  return { dir, disk, root, start, volumes, image, downgrade }
}

/** Returns the files, which take all space. */
function fill(directory: string, sizes: readonly string[]): string[] {
  const files: string[] = []
  for (const size of sizes)
    do files.push(join(directory, `fill-${files.length}`))
    while (spawnSync('fallocate', ['--length', size, files.at(-1)!]).status === 0)
  return files
}

async function fillAndDeleteHalf(image: VolumeImage): Promise<void> {
  for (const file of fill(image.data, ['4M']).filter((_, i) => i % 2 === 0)) rmSync(file)
  await image.flush()
}

/** Writes files that are stored in the metadata, and need more than its first 8 MiB. */
function writeSmallFiles({ data }: VolumeImage): void {
  for (let i = 0; i < 5000; i++) writeFileSync(join(data, `small-${i}`), 'x'.repeat(1800))
}

test.serial('a volume that was full takes small files before any balance', async (t) => {
  const { image } = await setUp(t, { size: '512M' })
  t.like(await image.allocation(), { sizeBytes: 512 * MIB, metadata: { totalBytes: 32 * MIB } })
  await fillAndDeleteHalf(image)
  t.notThrows(() => writeSmallFiles(image))
})

test.serial('new block groups for metadata stay across a mount, although they are nearly empty', async (t) => {
  const { root, image, start } = await setUp(t, { size: '640M' })
  const metadata = async () => (await image.allocation())!.metadata
  const before = await metadata()
  await growMetadata(image, { usedBytes: 2 * before.totalBytes, unallocatedBytesMin: 640 * MIB })
  t.is((await metadata()).totalBytes, before.totalBytes, 'it leaves the unallocated space that it has to')
  await growMetadata(image, { usedBytes: 2 * before.totalBytes, unallocatedBytesMin: 0 })
  await unmountBelow(root)
  await start()
  // The balance removes empty block groups, as the kernel's cleaner would.
  await image.balance('-musage=0')
  const after = await metadata()
  t.true(after.totalBytes >= 2 * before.totalBytes, `${after.totalBytes}`)
  t.true(after.usedBytes < before.usedBytes + MIB, `${after.usedBytes}`)
})

for (const isFull of [false, true])
  test.serial(`a volume of 0.3.0 is balanced ${isFull ? 'after' : 'before'} the metadata is full`, async (t) => {
    const { image, downgrade } = await setUp(t)
    const volumes = await downgrade()
    const saved = randomBytes(MIB)
    writeFileSync(join(image.data, 'file'), saved)
    await fillAndDeleteHalf(image)
    if (isFull) t.throws(() => writeSmallFiles(image), { code: 'ENOSPC' })
    t.is((await statusOf(volumes)).isMetadataFull, isFull)
    await volumes.copies.monitor.start()
    await until('it has unallocated space within its size', async () => {
      const { sizeBytes, unallocatedBytes } = (await image.allocation())!
      return sizeBytes === 256 * MIB && unallocatedBytes >= 16 * MIB && statSync(image.file).size === 256 * MIB
    })
    writeSmallFiles(image)
    t.like(await statusOf(volumes), { sizeBytes: 256 * MIB, isMetadataFull: false })
    t.true(readFileSync(join(image.data, 'file')).equals(saved))
  })

test.serial('work space that a crash has left does not count as size, and is removed', async (t) => {
  const { root, image, start } = await setUp(t)
  await image.addWorkSpace()
  await unmountBelow(root)
  const volumes = await start()
  t.deepEqual([(await statusOf(volumes)).sizeBytes, await image.fileBytes()], [256 * MIB, 256 * MIB])
  await volumes.copies.sizes.grow('db', 260 * MIB)
  t.is(statSync(image.file).size, 260 * MIB)
  await image.addWorkSpace()
  await volumes.copies.monitor.start()
  await until('the file has its size', () => statSync(image.file).size === 260 * MIB)
  await volumes.copies.monitor.stop()
  await unmountBelow(root)
  t.like(await statusOf(await start()), { sizeBytes: 260 * MIB, mountError: '' })
})

test.serial(
  'on btrfs, a copy-on-write file is reported, converted at a reboot, and works on a full disk',
  async (t) => {
    const { disk, root, image, start, volumes, downgrade } = await setUp(t, { mkfs: 'mkfs.btrfs' })
    t.is((await statusOf(volumes)).reserveError, '')
    t.regex((await statusOf(await downgrade())).reserveError!, /copy-on-write/)
    await t.throwsAsync(image.tool.run('nocow-convert', ['--root', image.directory]), { message: /is mounted/ })
    const saved = randomBytes(8 * MIB)
    writeFileSync(join(image.data, 'file'), saved)
    await unmountBelow(root)
    run('sync', '--file-system', disk)
    t.is((await statusOf(await start())).reserveError, '')
    t.true(readFileSync(join(image.data, 'file')).equals(saved))
    fill(disk, ['64M', '8M', '1M'])
    for (let i = 0; i < 8; i++) {
      writeFileSync(join(image.data, 'file'), saved, { flush: true })
      await image.flush()
    }
  },
)

test.serial('holes in a file are not given to other volumes, and are reported until they are filled', async (t) => {
  const { disk, image, volumes } = await setUp(t)
  run('fallocate', '--length', '300M', join(disk, 'other'))
  run('fallocate', '--punch-hole', '--offset', '56M', '--length', '200M', image.file)
  await t.throwsAsync(volumes.create({ name: 'second', labels }), { code: 'noSpace' })
  const files = fill(disk, ['64M'])
  await volumes.copies.monitor.check()
  t.regex((await statusOf(volumes)).reserveError!, /has holes/)
  for (const file of files) rmSync(file, { force: true })
  await volumes.copies.monitor.check()
  t.deepEqual([(await statusOf(volumes)).reserveError, await image.releasedBytes()], ['', 0])
})

test.serial('each copy has a mount after all mounts of the disk, whoever has made them', async (t) => {
  const { dir, disk, root, image, volumes } = await setUp(t)
  await volumes.copies.monitor.start()
  const tops = [image.top, join(await volumes.copies.stage('copy', 256 * MIB), '../..')]
  const isOrdered = (): boolean => {
    const table = mountTable()
    const positions = (path: string): number[] => {
      const { source } = table.find(({ target }) => target === path)!
      return table.flatMap((mount, i) => (mount.source === source ? i : []))
    }
    return tops.map(positions).every((own) => own.length === 2 && own[1]! > positions(disk).at(-1)!)
  }
  mkdirSync(join(disk, 'media'))
  const options = { type: 'none', o: 'bind', device: join(disk, 'media') }
  const { mountpoint } = await volumes.create({ name: 'media', options })
  await volumes.mount('media', 'c1')
  writeFileSync(join(mountpoint, 'file'), '')
  t.deepEqual(readdirSync(options.device), ['file'])
  await until('the copies follow the volume with o=bind', isOrdered)
  for (const name of ['a', 'b', 'c']) {
    run('mount', '--mkdir', '--bind', options.device, join(dir, name))
    await until('the copies follow the bind mount', isOrdered)
  }
  await volumes.remove('db', { force: false })
  await volumes.copies.remove('copy')
  t.deepEqual(
    mountTable().flatMap(({ target }) => (target.startsWith(root) ? target : [])),
    [mountpoint],
  )
})
