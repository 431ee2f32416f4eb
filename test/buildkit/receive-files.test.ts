import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { comparePaths } from '../../src/buildkit/client/file-list.js'
import { updateFiles } from '../../src/buildkit/client/receive-files.js'
import { ClientConnection } from '../../src/buildkit/wire/connection.js'
import { seededRng } from '../../src/common/index.js'
import { LayerTool } from '../../src/runtime/index.js'
import { requireRoot } from '../support/root.js'
import { connection, FOLDER, folder, LINK, type Sent, type SentFile, sendsFiles, serve } from './fake-client.js'

test.serial.before(requireRoot)

const tool = new LayerTool(new URL('../../native/shoal-layer', import.meta.url).pathname)

interface Copy extends Sent {
  readonly into: string
  /** Bytes that came; null: nothing has changed. */
  receive(from?: ClientConnection): Promise<number | null>
}

/** A folder that becomes a copy of `files`, as they are at each call. With `above`, the layers on top of it, contents are compared. */
async function copyOf(t: ExecutionContext, files: () => readonly SentFile[], above?: string[]): Promise<Copy> {
  const { ours, theirs } = await connection(t)
  const sender = sendsFiles(files)
  serve(t, theirs, { FileSync: { DiffCopy: sender.DiffCopy } })
  const client = new ClientConnection(ours)
  const dir = folder(t)
  const [into, list, next] = ['copy', 'list', 'next'].map((name) => join(dir, name)) as [string, string, string]
  mkdirSync(into)
  return {
    ...sender,
    into,
    async receive(from = client) {
      let bytes = 0
      const onBytes = (n: number): void => {
        bytes += n
      }
      const layers = above && [...above, into]
      const copy = { before: existsSync(list) ? list : null, layers, open: async () => ({ into, list: next }) }
      const o = { scratchDir: dir, onBytes, signal: new AbortController().signal }
      if (!(await updateFiles(from, { 'dir-name': 'context' }, tool, copy, o))) return null
      renameSync(next, list)
      return bytes
    },
  }
}

test('a copy has names, contents, modes, links and times of the original, and belongs to root', async (t) => {
  const large = Buffer.alloc(3_000_001, 'large')
  const copy = await copyOf(t, () => [
    { path: 'a', mode: FOLDER },
    { path: 'a/empty' },
    { path: 'a/run', content: 'x', mode: 2 ** 23 + 0o755 },
    { path: 'large', content: large },
    { path: 'link', mode: LINK, link: '/etc/passwd' },
    { path: 'same', content: 'x' },
    { path: 'twin', link: 'same' },
    { path: 'ü'.repeat(80), content: 'long' },
  ])
  t.is(await copy.receive(), large.length + 6)
  t.deepEqual(readdirSync(copy.into).sort(), ['a', 'large', 'link', 'same', 'twin', 'ü'.repeat(80)])
  t.true(readFileSync(join(copy.into, 'large')).equals(large))
  t.is(readFileSync(join(copy.into, 'ü'.repeat(80)), 'utf8'), 'long')
  t.is(readlinkSync(join(copy.into, 'link')), '/etc/passwd')
  const run = statSync(join(copy.into, 'a/run'), { bigint: true })
  t.deepEqual([run.mode & 0o7777n, run.uid, run.gid], [0o4755n, 0n, 0n])
  t.is(run.mtimeNs / 1000n, 1_700_000_000_123_456n)
  t.is(statSync(join(copy.into, 'same')).ino, statSync(join(copy.into, 'twin')).ino)
})

test('a second transfer sends what changed, removes what is gone, and keeps the times of directories', async (t) => {
  let files: SentFile[] = [
    { path: 'a', mode: FOLDER },
    { path: 'a/one', content: '1' },
    { path: 'a/two', content: '2' },
    { path: 'b', mode: FOLDER },
    { path: 'b/three', content: '3' },
    { path: 'c', content: 'c' },
    { path: 'c2', link: 'c' },
  ]
  const copy = await copyOf(t, () => files)
  await copy.receive()
  copy.asked.length = 0
  const before = lstatSync(join(copy.into, 'a')).ctimeMs
  t.is(await copy.receive(), null)
  t.deepEqual(copy.asked, [])
  t.is(lstatSync(join(copy.into, 'a')).ctimeMs, before)

  files = [
    { path: 'a', mode: FOLDER },
    { path: 'a/one', content: '9', modified: 1_700_000_000 * 1e9 },
    { path: 'b', mode: LINK, link: '/' },
    { path: 'c', mode: FOLDER },
    { path: 'c/d', content: 'd' },
  ]
  await copy.receive()
  t.deepEqual(copy.asked, ['a/one', 'c/d'])
  t.is(readFileSync(join(copy.into, 'a/one'), 'utf8'), '9')
  t.deepEqual(readdirSync(copy.into).sort(), ['a', 'b', 'c'])
  t.deepEqual(readdirSync(join(copy.into, 'a')), ['one'])
  t.is(lstatSync(join(copy.into, 'a')).mtimeMs, 1_700_000_000_123.4568)
})

test('a file with unchanged metadata is compared with that of the topmost layer that has it', async (t) => {
  // More than one batch. The last name is not UTF-8.
  const paths = [...Array.from({ length: 600 }, (_, i) => `f ${1000 + i}`), Buffer.from([0xff])]
  const contents = new Map<string | Buffer, string>()
  const upper = folder(t)
  const copy = await copyOf(t, () => paths.map((path) => ({ path, content: contents.get(path) ?? 'old' })), [upper])
  await copy.receive()
  t.is(await copy.receive(), null)
  for (const path of [paths[0]!, paths[300]!, paths.at(-1)!]) {
    contents.set(path, 'new')
    await t.throwsAsync(copy.receive(), { code: 'staleCopy' })
    writeFileSync(Buffer.concat([Buffer.from(`${upper}/`), Buffer.from(path)]), 'new')
    t.is(await copy.receive(), null)
  }
  symlinkSync('f 1002', join(upper, 'f 1001'))
  await t.throwsAsync(copy.receive(), { code: 'staleCopy', message: '"f 1001" differs from its cached copy' })
})

test('a hard link goes with the file that it points to', async (t) => {
  let content = 'one'
  const copy = await copyOf(t, () => [
    { path: 'a', content },
    { path: 'b', link: 'a' },
  ])
  await copy.receive()
  content = 'other'
  await copy.receive()
  t.is(readFileSync(join(copy.into, 'b'), 'utf8'), 'other')
})

/** A folder's files by their paths: null is a folder, a text with "->" in front a link. */
type Files = Map<string, string | null>

function change(files: Files, random: () => number): void {
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)]!
  const folders = ['', ...[...files].flatMap(([path, what]) => (what === null ? [`${path}/`] : []))]
  const path = pick(folders) + pick(['a', 'a-b', 'a.b', 'b', 'c'])
  const remove = (): void => {
    for (const other of [...files.keys()]) if (other === path || other.startsWith(`${path}/`)) files.delete(other)
  }
  if (random() < 0.3) {
    remove()
    return
  }
  const what = pick([null, `${Math.floor(random() * 1e6)}`, `->${Math.floor(random() * 9)}`])
  if (what !== null) remove()
  if (what !== null || files.get(path) !== null) files.set(path, what)
}

const sentFiles = (files: Files): SentFile[] =>
  [...files]
    .sort(([a], [b]) => comparePaths(a, b))
    .map(([path, what]) => {
      if (what === null) return { path, mode: FOLDER }
      // Its time is another one when its text is.
      return what.startsWith('->') ? { path, mode: LINK, link: what } : { path, content: what, modified: Number(what) }
    })

function filesOn(root: string): Files {
  const entries = readdirSync(root, { recursive: true, withFileTypes: true })
  return new Map(
    entries.map((e) => {
      const place = join(e.parentPath, e.name)
      const what = e.isDirectory() ? null : e.isSymbolicLink() ? readlinkSync(place) : readFileSync(place, 'utf8')
      return [place.slice(root.length + 1), what]
    }),
  )
}

test('whatever changes at the client, the copy follows, and no more is asked for', async (t) => {
  const rng = seededRng(7)
  const files: Files = new Map()
  const copy = await copyOf(t, () => sentFiles(files))
  for (let round = 0; round < 60; round++) {
    const before = new Map(files)
    for (let i = 0; i < 1 + (round % 4) * 3; i++) change(files, () => rng.random())
    copy.asked.length = 0
    await copy.receive()
    const isNew = ([path, what]: [string, string | null]): boolean =>
      what !== null && !what.startsWith('->') && before.get(path) !== what
    t.deepEqual(
      copy.asked.sort(),
      [...files]
        .filter(isNew)
        .map(([path]) => path)
        .sort(),
      `round ${round}`,
    )
    t.deepEqual([...filesOn(copy.into)].sort(), [...files].sort(), `round ${round}`)
  }
})

test('what a directory held is not removed through a link that has its place', async (t) => {
  const outside = folder(t)
  writeFileSync(join(outside, 'kept'), 'kept')
  let files: SentFile[] = [
    { path: 'd', mode: FOLDER },
    { path: 'd/kept', content: 'old' },
  ]
  const copy = await copyOf(t, () => files)
  await copy.receive()
  files = [{ path: 'd', mode: LINK, link: outside }]
  await copy.receive()
  t.is(readFileSync(join(outside, 'kept'), 'utf8'), 'kept')
  t.is(readlinkSync(join(copy.into, 'd')), outside)
})

test('names that are no UTF-8 stay as they are', async (t) => {
  const name = Buffer.from([0x66, 0xff, 0xfe])
  const copy = await copyOf(t, () => [{ path: name, content: 'x' }])
  await copy.receive()
  t.deepEqual(readdirSync(copy.into, { encoding: 'buffer' }), [name])
  copy.asked.length = 0
  await copy.receive()
  t.deepEqual(copy.asked, [])
})

const HOSTILE: [string, SentFile[]][] = [
  ['leads up', [{ path: '../out', content: 'x' }]],
  ['is absolute', [{ path: '/out', content: 'x' }]],
  ['has an empty part', [{ path: 'a//b' }]],
  [
    'lies in a link',
    [
      { path: 'l', mode: LINK, link: '/tmp' },
      { path: 'l/out', content: 'x' },
    ],
  ],
  ['lies in a folder that was not sent', [{ path: 'none/out', content: 'x' }]],
  ['comes twice', [{ path: 'a' }, { path: 'a' }]],
  ['is a hard link to something that was not sent', [{ path: 'a', link: '../../etc/passwd' }]],
]
for (const [what, files] of HOSTILE)
  test(`a name that ${what} ends the transfer`, async (t) => {
    const copy = await copyOf(t, () => files)
    await t.throwsAsync(copy.receive(), { code: 'badFileList' })
  })

test('a client that goes at once ends the transfer, whatever there is of an earlier one', async (t) => {
  const copy = await copyOf(t, () =>
    Array.from({ length: 3000 }, (_, i) => ({ path: `${'long-'.repeat(20)}${1000 + i}` })),
  )
  await copy.receive()
  const { ours, theirs } = await connection(t)
  serve(t, theirs, { FileSync: { DiffCopy: () => void theirs.destroy() } })
  await t.throwsAsync(copy.receive(new ClientConnection(ours)), { code: 'clientGone' })
})

test('a file that the client cannot read is named', async (t) => {
  const copy = await copyOf(t, () => [{ path: 'secret', size: 5 }])
  await t.throwsAsync(copy.receive(), { code: 'unreadable', message: /"secret".*\.dockerignore/ })
})

test('a file that changes meanwhile is taken as it is, or as far as it was listed, or named', async (t) => {
  const large = 2 * 1024 * 1024
  const copy = await copyOf(t, () => [
    { path: 'log', size: large, content: Buffer.alloc(large + 5, 'x') },
    { path: 'small', size: 2, content: 'longer' },
  ])
  await copy.receive()
  t.is(statSync(join(copy.into, 'log')).size, large)
  t.is(readFileSync(join(copy.into, 'small'), 'utf8'), 'longer')
  const shrinking = await copyOf(t, () => [{ path: 'log', size: large, content: 'x' }])
  await t.throwsAsync(shrinking.receive(), { code: 'fileChanges', message: /"log" shrinks/ })
  const growing = await copyOf(t, () => [{ path: 'log', size: 1, content: Buffer.alloc(65 * 1024 * 1024) }])
  await t.throwsAsync(growing.receive(), { code: 'fileChanges', message: /"log" grows/ })
})

test('a link of an earlier copy is not written through', async (t) => {
  const outside = folder(t)
  const copy = await copyOf(t, () => [
    { path: 'd', mode: FOLDER },
    { path: 'd/f', content: 'x' },
  ])
  symlinkSync(outside, join(copy.into, 'd'))
  await copy.receive()
  t.deepEqual(readdirSync(outside), [])
  t.is(readFileSync(join(copy.into, 'd/f'), 'utf8'), 'x')
})
