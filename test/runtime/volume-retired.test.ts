// Retired copies on real btrfs: their space, and reading their files.
import { execFileSync, spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { systemClock as clock, newObjectId, nullLogger, systemRng } from '../../src/common/index.js'
import { archiveInTree, listInTree, type Tree } from '../../src/engine/index.js'
import { mountsBelow, unmountBelow } from '../../src/lab/kernel.js'
import { createVolumeService, LayerTool, type VolumeService } from '../../src/runtime/index.js'
import { VolumeImage } from '../../src/runtime/volume/volume-image.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireRoot } from '../support/root.js'
import { until } from '../support/until.js'
import { LAYER_TOOL } from './image-kit.js'

const MIB = 1024 ** 2
const IDENTITY = { volumeId: 'v', generation: 2, copyId: 'c' }
const LARGE = randomBytes(8 * MIB)
const tool = new LayerTool(LAYER_TOOL)

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

async function setUp(t: ExecutionContext, labels: Record<string, string> = { 'shoal.size': '256M' }) {
  t.timeout(180_000)
  const dir = mkdtempSync('/var/tmp/volume-retired-')
  t.teardown(async () => {
    await unmountBelow(dir)
    rmSync(dir, { recursive: true })
  })
  const root = join(dir, 'volumes')
  const start = async () => {
    const volumes = createVolumeService({ root, layerTool: LAYER_TOOL }, { clock, rng: systemRng, logger: nullLogger })
    await volumes.start()
    return volumes
  }
  const volumes = await start()
  const { mountpoint } = await volumes.create({ name: 'db', labels })
  writeFileSync(join(dir, 'secret'), 'of the host')
  mkdirSync(join(mountpoint, 'uploads'))
  writeFileSync(join(mountpoint, 'uploads/file'), 'saved')
  writeFileSync(join(mountpoint, 'large'), LARGE)
  symlinkSync(dir, join(mountpoint, 'absolute'))
  symlinkSync('../../../../../..', join(mountpoint, 'uploads/up'))
  return { dir, root, start, volumes }
}

/** The only one. A read waits until it is trimmed. */
async function retiredCopy({ copies }: VolumeService, member = '') {
  const { id, record } = [...copies.inactive()][0]!
  const tree: Tree = { description: 'the copy', hold: (read) => copies.retired.read({ id, member }, read) }
  await copies.retired.read({ id, member: '' }, async () => {})
  return { id, record, tree, image: join(dirname(record.mountpoint), 'volume.img') }
}

const read = async (tree: Tree, path: string): Promise<string> =>
  execFileSync('tar', ['-xO'], { input: await buffer((await archiveInTree(tree, path, tool)).tar) }).toString()
const allocated = (file: string): number => statSync(file).blocks * 512
const isAttached = (image: string): boolean => execFileSync('losetup', ['--associated', image]).length > 0

for (const [kind, labels] of Object.entries<Record<string, string>>({ plain: {}, sized: { 'shoal.size': '256M' } })) {
  test.serial(`the files of a ${kind} copy are read, and its links do not lead out of it`, async (t) => {
    const { root, volumes } = await setUp(t, labels)
    await volumes.copies.retire('db')
    const { tree, image } = await retiredCopy(volumes)
    const digest = () => (kind === 'sized' ? createHash('sha1').update(readFileSync(image)).digest('hex') : '')
    const before = digest()
    t.deepEqual(await Promise.all([read(tree, '/uploads/file'), read(tree, 'uploads/up/uploads/file')]), [
      'saved',
      'saved',
    ])
    t.deepEqual(
      (await listInTree(tree, '/uploads')).map((file) => [file.name, file.linkTarget]),
      [
        ['file', ''],
        ['up', '../../../../../..'],
      ],
    )
    for (const path of ['/absolute/secret', '../volume.json', 'uploads/up/volume.json'])
      await t.throwsAsync(read(tree, path), { message: `Could not find the file ${path} in the copy` })
    const member = (await retiredCopy(volumes, 'uploads')).tree
    t.is(await read(member, 'up/file'), 'saved')
    await t.throwsAsync(read(member, 'up/large'), { code: 'noSuchPath' })
    for (const name of ['absolute', '..', 'uploads/up'])
      await t.throwsAsync(read((await retiredCopy(volumes, name)).tree, '/'), { code: 'noSuchMember' })
    t.deepEqual([digest(), mountsBelow(root)], [before, []])
  })

  test.serial(`adopting or removing a ${kind} copy ends a read with an error`, async (t) => {
    const { root, volumes } = await setUp(t, labels)
    for (const change of ['adopt', 'remove']) {
      await volumes.copies.retire('db')
      const { id, tree } = await retiredCopy(volumes)
      const { tar } = await archiveInTree(tree, '/large', tool)
      const failed = once(tar, 'error')
      await (change === 'adopt' ? volumes.copies.activate(id, IDENTITY) : volumes.copies.remove(id))
      await failed
      await t.throwsAsync(read(tree, '/large'), { code: 'noSuchCopy' })
      if (change === 'adopt') t.true(readFileSync(join(root, 'db/_data/large')).equals(LARGE))
    }
    t.deepEqual(readdirSync(join(root, '.retired')), [])
  })
}

test.serial('a retired standby is read from its snapshot', async (t) => {
  const { volumes } = await setUp(t)
  const { snapshots } = volumes.copies
  const id = newObjectId()
  await snapshots.take('db', id)
  await snapshots.receive('standby', {
    snapshot: { id, sealedBy: '', requestedMs: 0, requestedWallMs: 0 },
    ...{ sizeBytes: 256 * MIB, isIncremental: false, record: volumes.copies.get('db')! },
    stream: snapshots.send('db', { id, parentId: '' }, new AbortController().signal),
  })
  await volumes.copies.retireStaged('standby')
  const { tree, image } = await retiredCopy(volumes)
  t.is(await read(tree, '/uploads/file'), 'saved')
  t.true(allocated(image) < 32 * MIB)
})

test.serial('a daemon that is killed while it reads a copy leaves no mount', async (t) => {
  const { volumes } = await setUp(t)
  await volumes.copies.retire('db')
  const { image } = await retiredCopy(volumes)
  const script = `require('node:child_process').spawn(process.argv[1], ['loop-view', '--source', process.argv[2]], { stdio: ['pipe', 1, 2] })`
  const daemon = spawn(process.execPath, ['-e', script, LAYER_TOOL, image])
  await once(daemon.stdout, 'data')
  t.true(isAttached(image))
  daemon.kill('SIGKILL')
  await until('the image is detached', () => !isAttached(image))
})

test.serial('a retired copy takes only the space of its data, and reserves its size when it is adopted', async (t) => {
  const { root, start, volumes } = await setUp(t)
  await volumes.copies.retire('db')
  const { id, record, image } = await retiredCopy(volumes)
  t.true(allocated(image) < 32 * MIB)
  t.deepEqual([statSync(image).size, await volumes.copies.allocatedBytes(record)], [256 * MIB, allocated(image)])
  t.deepEqual(await volumes.copies.retired.releasedBytes(), { [id]: 256 * MIB - allocated(image) })

  // As 0.3.0 leaves a copy, or a crash before the end of the trim.
  execFileSync('fallocate', ['--length', '256M', image])
  writeFileSync(join(dirname(image), 'trimmed'), 'an earlier id')
  const next = await start()
  await retiredCopy(next)
  t.true(allocated(image) < 32 * MIB)

  await next.copies.activate(id, IDENTITY)
  t.true(allocated(join(root, 'db/volume.img')) >= 256 * MIB)
  t.true(readFileSync(join(root, 'db/_data/large')).equals(LARGE))
})

test.serial('a volume that 0.3.0 has adopted with holes gets its space at the next start', async (t) => {
  const { root, start } = await setUp(t)
  await unmountBelow(root)
  const image = new VolumeImage(join(root, 'db'), tool)
  await image.trim()
  await image.mount()
  await start()
  t.true(allocated(image.file) >= 256 * MIB)
})

test.serial('a copy stays retired if the host lacks the space for its size', async (t) => {
  const { volumes } = await setUp(t)
  await volumes.copies.retire('db')
  const { id, image, tree } = await retiredCopy(volumes)
  execFileSync('truncate', ['--size', '15T', image])
  await t.throwsAsync(volumes.copies.activate(id, IDENTITY), { code: 'noSpace' })
  t.deepEqual([volumes.copies.get('db'), await read(tree, '/uploads/file')], [null, 'saved'])
})
