// The versions of a volume's source, on real directories.
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { scanSource } from '../../src/cli/deploy/local-source.js'
import { isOutOfSpace, nullLogger, systemClock, systemRng } from '../../src/common/index.js'
import { createVolumeService, LayerTool, type VersionReference } from '../../src/runtime/index.js'
import { smallDisk } from '../support/small-disk.js'
import { LAYER_TOOL, temporaryDirectory } from './image-kit.js'

const GROUP = 'data.group'
const INFO = {
  Digest: '',
  FileName: '',
  Origin: '',
  LocalFingerprint: '',
  Permissions: '',
  IsData: false,
  Replaces: false,
}

const version = (n: number): VersionReference => ({
  name: 'db',
  id: String(n).padStart(16, '0'),
  owner: { volumeId: 'member', generation: 0 },
})

/** The stored versions and uploads, without the lists of files. */
const versionsIn = (path: string): string[] => readdirSync(path).filter((name) => !name.startsWith('sent-'))

/** The empty member db. Each version has its text in the file f. */
async function setUp(t: ExecutionContext, dataRoot = temporaryDirectory(t)) {
  const top = temporaryDirectory(t)
  const volumes = createVolumeService(
    { root: join(dataRoot, 'volumes'), layerTool: LAYER_TOOL },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  await volumes.start()
  await volumes.copies.claim(GROUP, { volumeId: 'id', generation: 1, copyId: 'first' }, {})
  await volumes.copies.groups.addMembers(GROUP, { db: {}, other: {} })
  const { sources } = volumes
  const root = (await volumes.get('db')).mountpoint
  const path = join(top, 'local')
  mkdirSync(path, { mode: 0o750 })
  const scan = (text: string) => {
    writeFileSync(join(path, 'f'), text)
    return scanSource({ path, displayPath: './local' }, { projectDirectory: top })
  }
  const send = async (n: number, text: string, Replaces = false): Promise<void> => {
    const local = await scan(text)
    await sources.receive(version(n), local.archive())
    await sources.commit(version(n), { ...INFO, Digest: await local.digest(), Replaces })
  }
  const file = join(root, 'f')
  const read = (): string => readFileSync(file, 'utf8')
  return { volumes, sources, root, path, file, stored: join(root, '../.sources/db'), scan, send, read }
}

test('an unchanged volume gets any stored version, whatever its modes and times', async (t) => {
  const { sources, root, file, send, read } = await setUp(t)
  await send(1, 'one')
  await send(2, 'two')
  t.is(read(), 'one')
  t.is(statSync(root).mode & 0o777, 0o750)
  chmodSync(file, 0o600)
  utimesSync(file, 1, 1)
  for (const [n, text] of [
    [2, 'two'],
    [1, 'one'],
    [9, 'one'],
    [2, 'two'],
  ] as const) {
    t.like(await sources.install(version(n)), { state: n === 9 ? 'missing' : 'installed' })
    t.is(read(), text)
  }
})

test('a write after the check is kept, also if size and time stay the same', async (t) => {
  const { volumes, sources, file, send, read } = await setUp(t)
  await send(1, 'a'.repeat(10_000_001))
  await volumes.mount('db', 'container')
  await send(2, 'two')
  t.like(await sources.install(version(2)), { state: 'pending' })
  const { mtime } = statSync(file)
  writeFileSync(file, 'b', { flag: 'r+' })
  utimesSync(file, mtime, mtime)
  t.like(await sources.inspect('db'), { State: 'unchanged' }, 'a large volume is not read for a plan')
  await volumes.unmount('db', 'container')
  t.like(await sources.install(version(2)), { state: 'kept' })
  t.is(read().slice(0, 2), 'ba')
  t.like(await sources.inspect('db'), { State: 'data' })
})

test('files without a record, as an earlier version leaves them, are data', async (t) => {
  const { sources, file, send, read } = await setUp(t)
  writeFileSync(file, 'rows')
  await send(1, 'one')
  await sources.install(version(1))
  t.is(read(), 'rows')
})

test('a replacement keeps a retired copy, can be rolled back, and replaces data only once', async (t) => {
  const { volumes, sources, file, send, read } = await setUp(t)
  await send(1, 'one')
  writeFileSync(file, 'rows')
  await send(2, 'two', true)
  await sources.install(version(2))
  t.is(read(), 'two')
  const [former] = volumes.copies.inactive()
  t.like(former, { state: 'retired', record: { name: 'db', cluster: { volumeId: 'member' } } })
  t.is(readFileSync(join(former!.record.mountpoint, 'f'), 'utf8'), 'rows')
  await sources.install(version(1))
  await sources.install(version(2))
  t.is(read(), 'rows')
})

test('a rollback brings back large data without a record, until the replacement is confirmed', async (t) => {
  const { sources, file, send, read } = await setUp(t)
  const rows = 'r'.repeat(10_500_000)
  writeFileSync(file, rows)
  await send(2, 'two', true)
  t.like(await sources.install(version(2)), { state: 'installed', hasFormerCopy: true })
  await sources.install({ ...version(1), revertedVersion: version(2).id })
  t.true(read() === rows)
  t.like(await sources.inspect('db'), { State: 'data', Version: null })

  await send(3, 'three', true)
  await sources.install(version(3))
  await sources.releaseReplacedData('db')
  t.like(await sources.install({ ...version(1), revertedVersion: version(3).id }), { state: 'missing', isData: false })
})

test('a replacement without space for the retired copy is refused, and leaves nothing', async (t) => {
  const disk = smallDisk(t, 270)
  const { volumes, sources, file, stored, send, read } = await setUp(t, disk.dir)
  const rows = 'r'.repeat(8 * 2 ** 20)
  writeFileSync(file, rows)
  await t.throwsAsync(send(1, 'one', true), { code: 'noSpace', message: /a retired copy of volume db needs/ })
  t.like(await sources.install(version(1)), { state: 'missing' })
  t.deepEqual([read() === rows, versionsIn(stored), [...volumes.copies.inactive()]], [true, [], []])
})

test('a disk that fills during the retired copy loses nothing, and the tasks can start', async (t) => {
  const disk = smallDisk(t, 270)
  const { volumes, sources, file, stored, send, read } = await setUp(t, disk.dir)
  const rows = 'r'.repeat(2 ** 20)
  writeFileSync(file, rows)
  await send(1, 'one', true)
  const { copies } = volumes
  const stage = copies.stage.bind(copies)
  copies.stage = (id) => stage(id).finally(disk.fill)
  const outcome = await sources.install(version(1))
  t.like(outcome, { state: 'missing', isData: true })
  t.regex(outcome.error, /No space left on device/)
  const staged = readdirSync(join(disk.dir, 'volumes/.staged'))
  t.deepEqual([read() === rows, versionsIn(stored), staged, [...copies.inactive()]], [true, [], [], []])
  await t.notThrowsAsync(volumes.mount('db', 'container'))
})

test('a disk that fills during an upload keeps the files, and nothing of the upload', async (t) => {
  const disk = smallDisk(t, 8)
  const { sources, stored, scan, send, read } = await setUp(t, disk.dir)
  await send(1, 'one')
  const local = await scan('n'.repeat(9 * 2 ** 20))
  t.true(isOutOfSpace(await t.throwsAsync(sources.receive(version(2), local.archive()))))
  t.deepEqual([read(), versionsIn(stored)], ['one', []])
})

test('a broken upload leaves nothing, and cannot be committed', async (t) => {
  const { sources, root, stored, scan, send, read } = await setUp(t)
  async function* broken(): AsyncGenerator<Uint8Array> {
    for await (const chunk of (await scan('one')).archive()) yield chunk
    throw new Error('connection lost')
  }
  await t.throwsAsync(sources.receive(version(1), broken()), { message: 'connection lost' })
  await t.throwsAsync(sources.commit(version(1), INFO), { code: 'uploadLost' })
  t.deepEqual([...readdirSync(root), ...versionsIn(stored)], [])
  await send(2, 'two')
  t.is(read(), 'two')
})

test("a host's files follow the project only if they are the client's, and older than their container", async (t) => {
  const { sources, path, scan } = await setUp(t)
  const same = await (await scan('one')).digest()
  const cases = [
    [same, Infinity, 'unchanged'],
    ['other', Infinity, 'data'],
    [same, 0, 'data'],
  ] as const
  for (const [n, [Digest, startedMs, State]] of cases.entries()) {
    const source = { path, startedMs, signal: new AbortController().signal, onBytes: () => {} }
    await sources.import(version(n), source, { ...INFO, Digest })
    t.like(await sources.inspect('db'), { State, OnlyFile: 'f' })
  }
})

test('stored versions are limited, and are removed with their volume', async (t) => {
  const { volumes, stored, send } = await setUp(t)
  for (let n = 0; n < 23; n++) await send(n, `text ${n}`)
  t.is(versionsIn(stored).length, 20)
  await volumes.remove('db', { force: false })
  t.false(existsSync(stored))
})

test('a missing subpath is created, and never outside the volume', async (t) => {
  const { sources, root, path } = await setUp(t)
  await sources.ensureSubpath('db', 'a/b')
  t.true(statSync(join(root, 'a/b')).isDirectory())
  symlinkSync(path, join(root, 'link'))
  await sources.ensureSubpath('db', 'link/c').catch(() => {})
  t.deepEqual(readdirSync(path), [])
})

test('a move does not wait for a stalled upload', async (t) => {
  const { volumes, sources, stored } = await setUp(t)
  let sealed: Promise<boolean> | undefined
  async function* stalled(): AsyncGenerator<Uint8Array> {
    sealed = volumes.copies.seal(GROUP, 'move')
    yield await new Promise<Uint8Array>(() => {})
  }
  await t.throwsAsync(sources.receive(version(1), stalled()), { code: 'copyGone' })
  t.true(await sealed)
  t.deepEqual(versionsIn(stored), [])
})

/** A volume with data, and a function that sends these files of the local path as parts. */
async function withParts(t: ExecutionContext) {
  const context = await setUp(t)
  const { sources, root, path, send } = context
  await send(1, 'one')
  writeFileSync(join(root, 'rows'), 'rows')
  const sendParts = async (n: number, files: Record<string, string>, Parts = Object.keys(files)): Promise<void> => {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(join(path, name, '..'), { recursive: true })
      writeFileSync(join(path, name), text)
    }
    const local = await scanSource({ path, displayPath: './local', only: Parts }, { projectDirectory: path })
    await sources.receive(version(n), local.archive())
    await sources.commitParts(version(n), INFO, { Parts, RemovedParts: [] })
  }
  const back = (n: number, from: number) => sources.install({ ...version(n), revertedVersion: version(from).id })
  return { ...context, sendParts, back }
}

test('parts get the owners and modes of the volume, and a rollback undoes several', async (t) => {
  const { sources, root, file, read, sendParts, back } = await withParts(t)
  chownSync(root, 70, 70)
  chownSync(file, 71, 71)
  chmodSync(file, 0o600)
  await sendParts(2, { f: 'two', 'new/g': 'g' })
  t.like(await sources.install(version(2)), { state: 'installed', hasFormerFiles: false })
  t.like(statSync(file), { uid: 71, mode: 0o100600 })
  t.like(statSync(join(root, 'new/g')), { uid: 70 })
  writeFileSync(file, 'secret')
  await sendParts(3, { f: 'three' })
  t.like(await sources.install(version(3)), { state: 'installed', hasFormerFiles: true })
  t.like(await back(1, 3), { state: 'installed' })
  t.deepEqual([read(), statSync(file).uid, existsSync(join(root, 'new/g'))], ['one', 71, false])
  t.is(readFileSync(join(root, 'rows'), 'utf8'), 'rows')
})

test('a rollback leaves a replaced directory that a container has written to', async (t) => {
  const { sources, root, sendParts, back } = await withParts(t)
  await sendParts(2, { 'db/seed': 'seed' }, ['db'])
  await sources.install(version(2))
  writeFileSync(join(root, 'db/row'), 'row')
  t.like(await back(1, 2), { state: 'kept' })
  t.deepEqual(readdirSync(join(root, 'db')), ['row', 'seed'])
})

test('a link in the volume never leads a write outside it', async (t) => {
  const { sources, root, sendParts } = await withParts(t)
  const outside = temporaryDirectory(t)
  writeFileSync(join(outside, 'g'), 'outside')
  symlinkSync(outside, join(root, 'conf'))
  symlinkSync(join(outside, 'g'), join(root, 'g'))
  await sendParts(2, { 'conf/g': 'new' })
  t.like(await sources.install(version(2)), {
    state: 'missing',
    error: 'conf is a symbolic link or a file in the volume',
  })
  await sendParts(3, { g: 'new' }, ['g', 'conf'])
  t.like(await sources.install(version(3)), { state: 'installed' })
  t.deepEqual([readFileSync(join(root, 'g'), 'utf8'), readFileSync(join(root, 'conf/g'), 'utf8')], ['new', 'new'])
  t.deepEqual([readdirSync(outside), readFileSync(join(outside, 'g'), 'utf8')], [['g'], 'outside'])
})

test.serial('an installation that ends between two parts is completed, and can be rolled back', async (t) => {
  const { sources, root, read, sendParts, back } = await withParts(t)
  mkdirSync(join(root, 'conf'))
  await sendParts(2, { f: 'two', 'conf/g': 'g' }, ['f', 'conf'])
  const { run } = LayerTool.prototype
  t.teardown(() => Object.assign(LayerTool.prototype, { run }))
  LayerTool.prototype.run = function (command, args) {
    return command === 'exchange' ? Promise.reject(new Error('crash')) : run.call(this, command, args)
  }
  await t.throwsAsync(sources.install(version(2)), { message: 'crash' })
  t.deepEqual([read(), readdirSync(join(root, 'conf'))], ['two', []])
  LayerTool.prototype.run = run
  t.like(await back(1, 2), { state: 'installed' })
  t.deepEqual([read(), readdirSync(join(root, 'conf'))], ['one', []])
})
