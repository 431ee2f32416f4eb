import { execFileSync } from 'node:child_process'
import {
  chownSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import test from 'ava'
import { nullLogger, ShoalError, systemClock, systemRng } from '../../src/common/index.js'
import { createVolumeService, type VolumeService } from '../../src/runtime/index.js'
import { LAYER_TOOL, temporaryDirectory } from './image-kit.js'

async function open(root: string): Promise<VolumeService> {
  const v = createVolumeService(
    { root: join(root, 'volumes'), layerTool: LAYER_TOOL },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  await v.start()
  return v
}

const mounted = (path: string): boolean => readFileSync('/proc/self/mountinfo', 'utf8').includes(` ${path} `)

test('a volume is made once, survives a restart, tells its size, and goes with its data', async (t) => {
  const root = temporaryDirectory(t)
  const v = await open(root)
  const made = await v.create({ name: 'data', labels: { a: 'b' } })
  t.like(made, {
    name: 'data',
    driver: 'local',
    mountpoint: join(root, 'volumes/data/_data'),
    labels: { a: 'b' },
    options: null,
    anonymous: false,
  })
  t.deepEqual(await v.create({ name: 'data', labels: { other: 'x' } }), made)
  t.is(await v.mount('data', 'c1'), made.mountpoint)
  writeFileSync(join(made.mountpoint, 'f'), 'x'.repeat(1000))
  t.is(await v.usage('data'), 1000)
  const anonymous = await v.create({})
  t.regex(anonymous.name, /^[0-9a-f]{64}$/)
  t.true(anonymous.anonymous)
  const later = await open(root)
  t.deepEqual((await later.list()).map((x) => x.name).sort(), [anonymous.name, 'data'].sort())
  t.deepEqual(await later.get('data'), made)
  await later.remove('data', { force: false })
  t.deepEqual(readdirSync(join(root, 'volumes')), [anonymous.name])
  await t.throwsAsync(later.get('data'), { message: 'get data: no such volume' })
  await t.throwsAsync(later.remove('data', { force: false }), { message: 'get data: no such volume' })
  await later.remove('data', { force: true })
  rmSync(join(root, 'volumes', anonymous.name), { recursive: true })
  await later.remove(anonymous.name, { force: false })
  t.deepEqual(await later.list(), [])
})

test("another engine's volume comes with its data and its past, whole or not at all", async (t) => {
  const root = temporaryDirectory(t)
  const v = await open(root)
  const data = join(root, 'theirs')
  mkdirSync(join(data, 'd'), { recursive: true })
  writeFileSync(join(data, 'd/f'), 'x', { mode: 0o640 })
  linkSync(join(data, 'd/f'), join(data, 'link'))
  execFileSync('truncate', ['-s', '100M', join(data, 'holes')])
  chownSync(join(data, 'd/f'), 1000, 2000)
  utimesSync(data, 1, 2)
  const inherited = { createdMs: 5, isAnonymous: true, engine: 'docker x', data }
  const stop = new AbortController()
  const stopped = v.create({ name: 'ours', inherited: { ...inherited, signal: stop.signal } })
  stop.abort()
  await t.throwsAsync(stopped, { any: true, name: 'AbortError' })
  await t.throwsAsync(v.create({ name: 'ours', inherited: { ...inherited, data: join(root, 'nothing') } }), {
    message: /^cannot copy .*nothing: .*No such file or directory/,
  })
  t.deepEqual([await v.list(), readdirSync(join(root, 'volumes'))], [[], []])

  const made = await v.create({ name: 'ours', labels: { a: 'b' }, inherited })
  const expected = { createdMs: 5, anonymous: true, labels: { a: 'b' }, status: { InheritedFrom: 'docker x' } }
  t.like(made, expected)
  t.like(await (await open(root)).get('ours'), expected)
  t.is(statSync(made.mountpoint).mtimeMs, 2000)
  const copy = statSync(join(made.mountpoint, 'd/f'))
  t.deepEqual([copy.mode & 0o777, copy.uid, copy.gid, copy.nlink], [0o640, 1000, 2000, 2])
  const holes = statSync(join(made.mountpoint, 'holes'))
  t.deepEqual([holes.size, holes.blocks], [100 * 2 ** 20, 0])
  await t.throwsAsync(v.create({ name: 'ours', inherited }), { instanceOf: ShoalError, code: 'volumeExists' })
})

test('a volume in use is kept until its last user goes', async (t) => {
  const v = await open(temporaryDirectory(t))
  await v.create({ name: 'used' })
  await v.mount('used', 'c1')
  await v.mount('used', 'c2')
  await v.mount('used', 'c2')
  t.deepEqual(v.users('used'), ['c1', 'c2'])
  await v.unmount('used', 'c1')
  await t.throwsAsync(v.remove('used', { force: true }), { message: 'remove used: volume is in use - [c2]' })
  await v.unmount('used', 'c2')
  await v.unmount('used', 'c2')
  await v.remove('used', { force: false })
})

test("bad names, drivers and options are refused with docker's words", async (t) => {
  const v = await open(temporaryDirectory(t))
  const rows: [Parameters<VolumeService['create']>[0], RegExp][] = [
    [{ name: '../x' }, /includes invalid characters for a local volume name/],
    [{ name: 'a/b' }, /If you intended to pass a host directory, use absolute path/],
    [{ name: 'x' }, /volume name is too short/],
    [{ name: '.tmp-x' }, /includes invalid characters/],
    [{ name: 'a'.repeat(256) }, /at most 255/],
    [{ name: 'ok', driver: 'rexray' }, /error looking up volume plugin rexray: plugin "rexray" not found/],
    [{ name: 'ok', options: { what: 'x' } }, /invalid option: "what"/],
    [{ name: 'ok', options: { type: 'tmpfs' } }, /missing required option: "device"/],
    [{ name: 'ok', options: { device: 'tmpfs' } }, /missing required option: "type"/],
  ]
  for (const [spec, message] of rows)
    t.regex((await t.throwsAsync(v.create(spec), { instanceOf: ShoalError }))!.message, message)
  t.deepEqual(await v.list(), [])
})

test('tmpfs and bind volumes are mounted for their first user, with their options, and unmounted after the last', async (t) => {
  const root = temporaryDirectory(t)
  const v = await open(root)
  const tmp = await v.create({
    name: 'tmp',
    options: { type: 'tmpfs', device: 'tmpfs', o: 'size=1m,uid=1000,mode=700,noexec' },
  })
  t.false(mounted(tmp.mountpoint))
  await v.mount('tmp', 'c1')
  await v.mount('tmp', 'c2')
  const line = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .find((l) => l.includes(` ${tmp.mountpoint} `))!
  t.regex(line, /noexec/)
  t.regex(line, /size=1024k/)
  t.is(statSync(tmp.mountpoint).uid, 1000)
  await v.unmount('tmp', 'c1')
  t.true(mounted(tmp.mountpoint))
  await v.unmount('tmp', 'c2')
  t.false(mounted(tmp.mountpoint))

  mkdirSync(join(root, 'source'))
  writeFileSync(join(root, 'source/f'), 'x')
  const bind = await v.create({ name: 'bind', options: { type: 'none', device: join(root, 'source'), o: 'bind,ro' } })
  await v.mount('bind', 'c1')
  t.is(readFileSync(join(bind.mountpoint, 'f'), 'utf8'), 'x')
  t.throws(() => writeFileSync(join(bind.mountpoint, 'g'), ''), { code: 'EROFS' })
  // The daemon dies here: the mount stays, is found, and is not made twice.
  const later = await open(root)
  await later.mount('bind', 'c1')
  await later.unmount('bind', 'c1')
  t.false(mounted(bind.mountpoint))
  await later.mount('bind', 'c3')
  // The next daemon takes away what a user that is no more had mounted.
  const last = await open(root)
  t.deepEqual(last.users('bind'), ['c3'])
  last.settle(() => false)
  await last.remove('bind', { force: false })
  t.false(mounted(bind.mountpoint))
  t.is(readFileSync(join(root, 'source/f'), 'utf8'), 'x')
  const missing = await last.create({
    name: 'missing',
    options: { type: 'none', device: join(root, 'nothing'), o: 'bind' },
  })
  const e = await t.throwsAsync(last.mount('missing', 'c'), { instanceOf: ShoalError })
  t.regex(e!.message, /failed to mount local volume: mount .*nothing.*No such file/)
  t.deepEqual(last.users('missing'), [])
  t.false(mounted(missing.mountpoint))
  // The error has the names of options, and no part of a value.
  const lists = [
    'password=7&hunter',
    'pass=$hunter',
    'secret=hunter==',
    'password=a,,hunter=b',
    'user=a%b,hunter=c',
    'x=a hunter',
  ]
  for (const [i, list] of lists.entries()) {
    await last.create({
      name: `share${i}`,
      options: { type: 'absentfs', device: '//a:hunter@server/b', o: `vers=3,${list}` },
    })
    const error = await t.throwsAsync(last.mount(`share${i}`, 'c'), {
      message: new RegExp(`options: vers,${list.split('=')[0]}\\b`),
    })
    t.notRegex(inspect(error), /hunter/)
  }
})

test('a volume whose container never got a record goes after a crash, one that is used stays', async (t) => {
  const root = temporaryDirectory(t)
  const v = await open(root)
  const names = await Promise.all([1, 2, 3].map(async () => (await v.create({ isUnclaimed: true })).name))
  const [kept, used, lost] = names as [string, string, string]
  await v.keep(kept)
  const left = async (isUsed: (name: string) => boolean): Promise<string[]> => {
    const later = await open(root)
    await later.sweep(isUsed)
    return (await later.list()).map((x) => x.name).sort()
  }
  t.deepEqual(await left((name) => name !== lost), [kept, used].sort())
  t.deepEqual(await left(() => false), [kept, used].sort(), 'what was used once is not looked at again')
})

test('what a crash left half made is cleared, what is no volume is left alone', async (t) => {
  const root = temporaryDirectory(t)
  mkdirSync(join(root, 'volumes/.tmp-half/_data'), { recursive: true })
  mkdirSync(join(root, 'volumes/strange'), { recursive: true })
  const v = await open(root)
  t.deepEqual(readdirSync(join(root, 'volumes')), ['strange'])
  t.deepEqual(await v.list(), [])
  t.is(execFileSync('ls', [join(root, 'volumes')], { encoding: 'utf8' }), 'strange\n')
})

test('an empty volume goes without the help of any program', async (t) => {
  const root = temporaryDirectory(t)
  const v = createVolumeService(
    { root: join(root, 'volumes'), layerTool: '/nowhere' },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  await v.start()
  for (const name of ['one', 'two']) await v.create({ name })
  for (const name of ['one', 'two']) await v.remove(name, { force: false })
  t.deepEqual(readdirSync(join(root, 'volumes')), [])
})

test('what is mounted on a volume outlives it, also where the way to the volumes is a link', async (t) => {
  const root = temporaryDirectory(t)
  for (const dir of ['real', 'device']) mkdirSync(join(root, dir))
  symlinkSync('real', join(root, 'link'))
  writeFileSync(join(root, 'device/file'), 'kept')
  const v = await open(join(root, 'link'))
  const { mountpoint } = await v.create({ name: 'data' })
  execFileSync('mount', ['--bind', join(root, 'device'), mountpoint])
  await v.remove('data', { force: false })
  t.is(readFileSync(join(root, 'device/file'), 'utf8'), 'kept')
  t.false(mounted(join(root, 'real/volumes/data/_data')))
})
