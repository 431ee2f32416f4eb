// Sized volumes on real btrfs and loop devices.
import { execFileSync } from 'node:child_process'
import {
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { nullLogger, systemClock, systemRng } from '../../src/common/index.js'
import { volumeLoopDevices } from '../../src/common/mount-table.js'
import { mountsBelow, unmountBelow } from '../../src/lab/kernel.js'
import { createVolumeService } from '../../src/runtime/index.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { LAYER_TOOL } from './image-kit.js'

const MIB = 1024 ** 2
const IDENTITY = { volumeId: 'v', generation: 2, copyId: 'c' }

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

async function setUp(t: ExecutionContext) {
  t.timeout(180_000)
  const root = mkdtempSync('/var/tmp/volume-size-')
  t.teardown(async () => {
    await unmountBelow(root)
    rmSync(root, { recursive: true })
  })
  const start = async () => {
    const volumes = createVolumeService(
      { root, layerTool: LAYER_TOOL },
      { clock: systemClock, rng: systemRng, logger: nullLogger },
    )
    await volumes.start()
    return volumes
  }
  const volumes = await start()
  await volumes.create({ name: 'db', labels: { 'shoal.size': '256M' } })
  const data = await volumes.mount('db', 'c1')
  writeFileSync(join(data, 'file'), 'saved')
  const devices = () => volumeLoopDevices(mountsBelow(root))
  return { root, start, volumes, sizes: volumes.copies.sizes!, data, devices, image: join(root, 'db/volume.img') }
}
const read = (dir: string): string => readFileSync(join(dir, 'file'), 'utf8')

test.serial('the size is reserved, limits the files, and grows while they are in use', async (t) => {
  const { root, volumes, sizes, data, image, devices } = await setUp(t)
  t.true(statSync(image).blocks * 512 >= 256 * MIB)
  t.is(readFileSync(`/sys/block/${basename(devices()[0]!)}/queue/discard_max_bytes`, 'utf8'), '0\n')
  const allocate = () => execFileSync('fallocate', ['-l', '300M', join(data, 'large')], { stdio: 'ignore' })
  t.throws(allocate)
  await sizes.grow('db', 512 * MIB)
  allocate()
  t.is(sizes.statuses().get('db')!.sizeBytes, 512 * MIB)
  t.deepEqual((await volumes.get('db')).labels, { 'shoal.size': '512M' })
  await t.throwsAsync(sizes.grow('db', 2 ** 52), { code: 'noSpace' })
  t.is(statSync(image).size, 512 * MIB)
  await volumes.unmount('db', 'c1')
  await volumes.remove('db', { force: false })
  t.deepEqual([readdirSync(root), devices()], [[], []])
})

test.serial('a volume is mounted again after a reboot, and a damaged one gives no directory', async (t) => {
  const { root, start, image } = await setUp(t)
  await unmountBelow(root)
  await start()
  t.is(read(join(root, 'db/_data')), 'saved')
  await unmountBelow(root)
  rmSync(image)
  writeFileSync(image, Buffer.alloc(MIB))
  const volumes = await start()
  await t.throwsAsync(volumes.mount('db', 'c2'), { message: /^volume db: its file system does not mount/ })
  t.false(existsSync(join(root, 'db/_data')))
  t.regex((await volumes.copies.sizes!.refresh()).get('db')!.mountError, /does not mount/)
})

test.serial('a home is created without a size if an earlier version has stored an invalid one', async (t) => {
  const { volumes } = await setUp(t)
  t.like(await volumes.create({ name: 'own', labels: { 'shoal.size': 'large' } }), {
    labels: { 'shoal.size': 'large' },
  })
  await volumes.copies.claim('old', IDENTITY, { mine: '1', 'shoal.size': 'large' })
  t.deepEqual((await volumes.get('old')).labels, { mine: '1' })
})

test.serial('an image that is still attached gets no second loop device', async (t) => {
  const { root, volumes, data, devices } = await setUp(t)
  const before = devices()
  const fd = openSync(join(data, 'file'), 'r')
  t.teardown(() => closeSync(fd))
  execFileSync('umount', ['--lazy', join(root, 'db/fs')])
  t.is(read(await volumes.mount('db', 'c2')), 'saved')
  t.deepEqual(devices(), before)
})

test.serial('a snapshot has no later writes, is deleted, and is refused if it would lack a subvolume', async (t) => {
  const { root, sizes, data } = await setUp(t)
  await sizes.withSnapshot('db', async (dir) => {
    writeFileSync(join(data, 'file'), 'later')
    t.is(read(dir), 'saved')
  })
  execFileSync('btrfs', ['subvolume', 'create', join(data, 'inner')])
  await t.throwsAsync(
    sizes.withSnapshot('db', async () => {}),
    { message: /^inner is a btrfs subvolume/ },
  )
  t.deepEqual(readdirSync(join(root, 'db/fs/snapshots')), [])
})

test.serial('a retired copy can be used again, and failed or incomplete ones leave nothing', async (t) => {
  const { root, start, volumes, devices } = await setUp(t)
  await volumes.unmount('db', 'c1')
  await volumes.copies.retire('db')
  await volumes.copies.stage('incomplete', 256 * MIB)
  await t.throwsAsync(volumes.copies.stage('huge', 2 ** 52), { code: 'noSpace' })
  const options = { type: 'tmpfs', device: 'tmpfs' }
  await t.throwsAsync(volumes.create({ name: 'other', options, labels: { 'shoal.size': '1G' } }), {
    code: 'badVolumeSize',
  })
  const next = await start()
  t.deepEqual([readdirSync(join(root, '.staged')), devices()], [[], []])
  await next.copies.activate([...next.copies.inactive()][0]!.id, IDENTITY)
  t.is(read(await next.mount('db', 'c2')), 'saved')
})
