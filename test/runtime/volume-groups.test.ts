// The members of a group's copy, on real directories.
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { nullLogger, systemClock, systemRng } from '../../src/common/index.js'
import { createVolumeService, type VolumeService } from '../../src/runtime/index.js'
import { LAYER_TOOL, temporaryDirectory } from './image-kit.js'

const GROUP = 'data.group'
const IDENTITY = { volumeId: 'id', generation: 1, copyId: 'first' }

async function open(root: string, layerTool = LAYER_TOOL): Promise<VolumeService> {
  const volumes = createVolumeService(
    { root: join(root, 'volumes'), layerTool },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  await volumes.start()
  return volumes
}

/** A group whose members db and files each have their name in the file f. */
async function withGroup(t: ExecutionContext) {
  const root = temporaryDirectory(t)
  const volumes = await open(root)
  await volumes.copies.claim(GROUP, IDENTITY, {})
  await volumes.copies.groups.addMembers(GROUP, { db: { kind: 'rows' }, files: {} })
  const data = join(root, 'volumes', GROUP, '_data')
  for (const name of ['db', 'files']) writeFileSync(join(data, name, 'f'), name)
  return { root, data, volumes, copies: volumes.copies }
}

const names = async (volumes: VolumeService) => (await volumes.list()).map(({ name }) => name).sort()
const read = (directory: string) => readFileSync(join(directory, 'f'), 'utf8')

test('members are volumes with their own names, labels and files, also after a restart', async (t) => {
  const { root, data, volumes } = await withGroup(t)
  for (const service of [volumes, await open(root)]) {
    t.deepEqual(await names(service), ['db', 'files'])
    const db = { name: 'db', group: GROUP, labels: { kind: 'rows' }, cluster: IDENTITY, mountpoint: join(data, 'db') }
    t.like(await service.get('db'), db)
    t.like(await service.create({ name: 'db', labels: { other: 'x' } }), db)
    t.is(read(await service.mount('files', 'c1')), 'files')
    t.is(await service.usage('files'), 5)
  }
  t.deepEqual(readdirSync(join(root, 'volumes')), [GROUP])
})

test('the group itself cannot be mounted, created or removed', async (t) => {
  const { volumes } = await withGroup(t)
  const refusal = { code: 'volumeIsGroup', message: /it is a group: name a member \(db, files\)/ }
  await t.throwsAsync(volumes.mount(GROUP, 'c1'), refusal)
  await t.throwsAsync(volumes.create({ name: GROUP }), refusal)
  await t.throwsAsync(volumes.remove(GROUP, { force: true }), refusal)
  t.deepEqual(await names(volumes), ['db', 'files'])
})

test('a member that has left its group while it was mounted is released by its unmount', async (t) => {
  const { volumes, copies } = await withGroup(t)
  await volumes.mount('db', 'c1')
  await copies.groups.addMembers(GROUP, { files: {} }, ['db'])
  t.deepEqual(copies.mounts(GROUP), ['c1'])
  await volumes.unmount('db', 'c1')
  t.deepEqual([copies.mounts(GROUP), copies.mounts('db')], [[], []])
})

test('a mounted member keeps the group from being sealed or retired, and a seal holds for all after a restart', async (t) => {
  const { root, data, volumes, copies } = await withGroup(t)
  await Promise.all(['db', 'files'].map((name) => volumes.mount(name, 'c1')))
  await volumes.unmount('db', 'c1')
  t.deepEqual(
    [copies.mounts(GROUP), await copies.seal(GROUP, 'move'), await copies.retire(GROUP)],
    [['c1'], false, false],
  )
  await volumes.unmount('files', 'c1')
  t.true(await copies.seal(GROUP, 'move'))

  const later = await open(root)
  await t.throwsAsync(later.mount('db', 'c2'), { code: 'volumeSealed' })
  await t.throwsAsync(later.remove('db', { force: true }), { code: 'volumeSealed' })
  await later.copies.groups.addMembers(GROUP, { queue: {} })
  t.deepEqual(readdirSync(data).sort(), ['db', 'files'])
  await later.copies.unseal(GROUP)
  t.is(read(await later.mount('db', 'c2')), 'db')
})

test('a member is removed alone unless it is in use, and the group goes with the last', async (t) => {
  const { root, data, volumes } = await withGroup(t)
  await volumes.mount('files', 'c1')
  await t.throwsAsync(volumes.remove('files', { force: true }), { code: 'volumeInUse' })
  await volumes.remove('db', { force: false })
  t.deepEqual([readdirSync(data), readdirSync(dirname(data)).sort()], [['files'], ['_data', 'volume.json']])
  const later = await open(root)
  t.deepEqual([await names(later), read(join(data, 'files'))], [['files'], 'files'])
  await later.remove('files', { force: false })
  t.deepEqual(readdirSync(join(root, 'volumes')), [])
})

test('a member whose directory is gone or is a link is not mounted, and not created again', async (t) => {
  const { root, data, volumes, copies } = await withGroup(t)
  const outside = join(root, 'outside')
  mkdirSync(outside)
  writeFileSync(join(outside, 'f'), 'outside')
  for (const name of ['db', 'files']) rmSync(join(data, name), { recursive: true })
  symlinkSync(outside, join(data, 'files'))
  await copies.groups.addMembers(GROUP, { db: {}, files: {} })
  for (const name of ['db', 'files']) await t.throwsAsync(volumes.mount(name, 'c1'), { code: 'memberMissing' })
  t.deepEqual([existsSync(join(data, 'db')), copies.mounts(GROUP)], [false, []])
  await volumes.remove('files', { force: false })
  t.is(read(outside), 'outside')
})

test('a volume of its own hides a member until it is retired', async (t) => {
  const { volumes, copies } = await withGroup(t)
  await copies.claim('db', { ...IDENTITY, volumeId: 'other' }, {})
  t.deepEqual(await names(volumes), ['db', 'files'])
  t.deepEqual(readdirSync(await volumes.mount('db', 'c1')), [])
  t.deepEqual([copies.mounts(GROUP), await copies.retire('db')], [[], false])
  await volumes.unmount('db', 'c1')
  t.true(await copies.retire('db'))
  t.is(read(await volumes.mount('db', 'c2')), 'db')
})

test('a conversion assembles a copy of the staying and the joining members, also when it is repeated', async (t) => {
  const { root, copies } = await withGroup(t)
  const partial = await copies.openPartial('key')
  for (const name of ['db', 'files']) mkdirSync(join(partial, name))
  let members = {}
  for (const attempt of ['first', 'second']) {
    writeFileSync(join(await copies.groups.openIncoming(partial, 'queue'), 'f'), attempt)
    members = (await copies.groups.assemble(partial, { joining: ['queue'], leaving: ['files'] }))!
  }
  await t.throwsAsync(copies.groups.openIncoming(partial, '../db'), { code: 'badVolumeName' })
  await copies.stagePartial('key', 'second')
  await copies.complete('second', { name: GROUP, labels: null, createdMs: 0, members })

  const later = await open(root)
  t.deepEqual(await names(later), ['db', 'files'])
  t.true(await later.copies.retire(GROUP))
  await later.copies.activate('second', { ...IDENTITY, generation: 2, copyId: 'second' })
  t.deepEqual([await names(later), read(await later.mount('queue', 'c1'))], [['db', 'queue'], 'second'])
  const [retired] = later.copies.inactive()
  t.is(read(join(retired!.record.mountpoint, 'files')), 'files')
})

test('if two groups have a directory for a member, the one that it belongs to is mounted', async (t) => {
  const { root, data, volumes, copies } = await withGroup(t)
  await copies.claim('other.group', { ...IDENTITY, volumeId: 'other' }, {})
  await copies.groups.addMembers('other.group', { db: {} })
  await copies.groups.addMembers(GROUP, { files: {} }, ['db'])
  for (const service of [volumes, await open(root)]) {
    t.deepEqual(await names(service), ['db', 'files'])
    t.deepEqual(readdirSync(await service.mount('db', 'c1')), [])
  }
  t.is(read(join(data, 'db')), 'db')
})

test('a volume, member or copy whose files cannot be deleted is gone, and the error says where they are', async (t) => {
  const volumes = await open((await withGroup(t)).root, '/bin/false')
  for (const name of ['plain', 'former']) writeFileSync(join((await volumes.create({ name })).mountpoint, 'f'), name)
  await volumes.copies.retire('former')
  const error = { message: /was removed, but some of its files are left in \// }
  for (const name of ['plain', 'db']) await t.throwsAsync(volumes.remove(name, { force: false }), error)
  await t.throwsAsync(volumes.copies.remove([...volumes.copies.inactive()][0]!.id), error)
  t.deepEqual([await names(volumes), [...volumes.copies.inactive()]], [['files'], []])
  t.deepEqual(readdirSync((await volumes.create({ name: 'plain' })).mountpoint), [])
})

test('a seal and a retirement cancel file operations, but only once no container has the group', async (t) => {
  for (const change of ['seal', 'retire'] as const) {
    const { volumes, copies } = await withGroup(t)
    await Promise.all([volumes.mount('db', 'c1'), volumes.mount('db', 'cp')])
    let isCancelled = false
    void copies.operations.run({ user: 'cp' }, async (signal) => {
      await once(signal, 'abort')
      await volumes.unmount('db', 'cp')
      isCancelled = true
    })
    t.deepEqual([copies.mounts(GROUP), await copies[change](GROUP, 'move'), isCancelled], [['c1'], false, false])
    await volumes.unmount('db', 'c1')
    t.deepEqual([await copies[change](GROUP, 'move'), isCancelled], [true, true])
  }
})

test('the directory of a former member becomes a retired copy, once it is not mounted', async (t) => {
  const { root, data, volumes, copies } = await withGroup(t)
  const retire = () => copies.retireMember({ group: GROUP, name: 'db' }, IDENTITY)
  await Promise.all([volumes.mount('db', 'c1'), volumes.mount('files', 'c2')])
  await retire()
  t.deepEqual([...copies.inactive()], [])
  await volumes.unmount('db', 'c1')
  await retire()
  const later = await open(root)
  const [copy] = later.copies.inactive()
  t.like(copy, { state: 'retired', record: { name: 'db', cluster: IDENTITY, labels: { kind: 'rows' } } })
  t.deepEqual([read(copy!.record.mountpoint), readdirSync(data), await names(later)], ['db', ['files'], ['files']])
})

test('a retired copy lists the directory that another group has hidden', async (t) => {
  const { root, copies } = await withGroup(t)
  await copies.groups.addMembers(GROUP, {}, ['db'])
  await copies.retire(GROUP)
  const [copy] = (await open(root)).copies.inactive()
  t.deepEqual(Object.keys(copy!.record.members!).sort(), ['db', 'files'])
})
