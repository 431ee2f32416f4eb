// What the commands that write local files leave there when their source breaks off.
import { spawnSync } from 'node:child_process'
import { linkSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { pack } from 'tar-stream'
import { FileStat, Packet, PacketType } from '#proto/buildkit'
import { readOutput } from '../../src/cli/build/outputs.js'
import { copyOut } from '../../src/cli/container/copy.js'
import { contextDirs, writeContext } from '../../src/cli/context/store.js'
import { writeOutputFile } from '../../src/cli/output-file.js'

/** A directory whose file f has "old". */
function withFile(t: ExecutionContext): { dir: string; path: string } {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-output-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  writeFileSync(join(dir, 'f'), 'old', { mode: 0o640 })
  return { dir, path: join(dir, 'f') }
}

const contents = (dir: string): Record<string, string> =>
  Object.fromEntries(readdirSync(dir).map((name) => [name, readFileSync(join(dir, name), 'utf8')]))

async function* breaksAfter(bytes: Buffer): AsyncGenerator<Buffer> {
  yield bytes
  throw new Error('aborted')
}

const callWith = (...messages: object[]): never =>
  ({ as: () => Object.assign(Readable.from([messages]), { send: async () => {} }) }) as never

test('an output that breaks off keeps the existing file, and leaves no new one', async (t) => {
  const { dir, path } = withFile(t)
  await t.throwsAsync(writeOutputFile(path, breaksAfter(Buffer.from('n'))), {
    message: /f, which is unchanged: aborted$/,
  })
  await t.throwsAsync(writeOutputFile(join(dir, 'g'), breaksAfter(Buffer.from('n'))), { message: /g: aborted$/ })
  t.deepEqual(contents(dir), { f: 'old' })
})

test('a complete output keeps the mode and the links of its file', async (t) => {
  const { dir, path } = withFile(t)
  symlinkSync('f', join(dir, 'soft'))
  await writeOutputFile(join(dir, 'soft'), 'new')
  t.deepEqual([contents(dir), statSync(path).mode & 0o777], [{ f: 'new', soft: 'new' }, 0o640])
  linkSync(path, join(dir, 'hard'))
  await writeOutputFile(path, 'x')
  t.deepEqual(contents(dir), { f: 'x', soft: 'x', hard: 'x' })
})

test('an interrupted command removes its temporary file, and ends by the signal', (t) => {
  const { dir, path } = withFile(t)
  const script = `const { stageOutputFile } = await import(process.argv[1])
    await stageOutputFile(process.argv[2], 'new')
    setInterval(() => {}, 1000)
    process.kill(process.pid, 'SIGINT')`
  const args = ['--input-type=module', '-e', script, resolve('build/src/cli/output-file.js'), path]
  t.deepEqual([spawnSync(process.execPath, args).signal, contents(dir)], ['SIGINT', { f: 'old' }])
})

test('cp replaces a local file only by a complete one', async (t) => {
  const { dir, path } = withFile(t)
  const tar = pack()
  tar.entry({ name: 'f' }, 'new')
  tar.finalize()
  const archive = await buffer(Readable.from(tar))
  const copy = (bytes: Buffer): Promise<number> =>
    copyOut({ stream: async () => Readable.from([bytes]) } as never, { archive: {} as never, path: '/f' }, path, {})
  await t.throwsAsync(copy(archive.subarray(0, 513)), { message: /stopped at .*f, which is unchanged/ })
  t.deepEqual(contents(dir), { f: 'old' })
  await copy(archive)
  t.deepEqual(contents(dir), { f: 'new' })
})

test("a build's archive replaces the file only after the build has succeeded", async (t) => {
  const { dir, path } = withFile(t)
  const output = readOutput(`type=tar,dest=${path}`)
  await output.take!(callWith({ data: Buffer.from('new') }))
  t.is(contents(dir).f, 'old')
  await output.commit!()
  t.deepEqual(contents(dir), { f: 'new' })
})

test("a build's local output replaces a file only by a complete one", async (t) => {
  const { dir } = withFile(t)
  const receive = (last: PacketType): Promise<void> =>
    readOutput(dir).take!(
      callWith(
        Packet.create({ type: PacketType.STAT, stat: FileStat.create({ path: Buffer.from('f'), mode: 0o644 }) }),
        Packet.create({ type: PacketType.DATA, data: Buffer.from('new') }),
        Packet.create({ type: last }),
      ),
    )
  await t.throwsAsync(receive(PacketType.ERROR))
  t.is(contents(dir).f, 'old')
  await receive(PacketType.DATA)
  t.is(contents(dir).f, 'new')
})

test('a context keeps its key if the new files cannot be written', (t) => {
  process.env.DOCKER_CONFIG = withFile(t).dir
  const meta = { Name: 'prod' } as never
  const tls = join(contextDirs('prod').tls, 'docker')
  const [old, next] = [Buffer.from('old'), Buffer.from('new')]
  writeContext(meta, { 'key.pem': old, 'ca.pem': old })
  t.throws(() => writeContext(meta, { 'key.pem': next, 'key.pem/unwritable': next }))
  t.deepEqual(contents(tls), { 'key.pem': 'old', 'ca.pem': 'old' })
  writeContext(meta, { 'key.pem': next })
  t.deepEqual(contents(tls), { 'key.pem': 'new' })
})
