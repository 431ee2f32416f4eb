// COPY and ADD: what comes where, with which owner and mode.
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { CopyStep } from '../../../src/build/graph.js'
import { toRegex } from '../../../src/build/solver/exclude-patterns.js'
import { copy, image, local, path, plan, run, workdir } from './plans.js'
import { ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

/** Copies onto a tree with a link, an owned folder and a file, and lists what is new or changed. */
async function copied(context: string, step: Omit<CopyStep, 'base'>): Promise<{ error?: string; files: string[] }> {
  const p = plan([
    image('base:1'),
    run(
      0,
      'mkdir -m 700 /own /real; chown 5:6 /own; ln -s /real /link; ln -s ../../../../.. /real/out; echo old > /real/old',
    ),
    local(),
    { ...step, base: 1 },
    run(3, 'find /own /real /new /p -not -type l -exec stat -c "%a %u:%g %n" {} + 2>/dev/null | sort -k3'),
  ])
  const { error, vertices } = await lab.build(p, { client: { folders: { context }, sharedKey: context } })
  return error ? { error: error.message, files: [] } : { files: vertices.at(-1)!.log.trim().split('\n') }
}

const before = ['700 5:6 /own', '700 0:0 /real', '644 0:0 /real/old']
const added = async (context: string, step: CopyStep): Promise<string[]> => {
  const { error, files } = await copied(context, step)
  if (error) throw new Error(error)
  return files.filter((f) => !before.includes(f))
}

it('owners, modes, links on the way, directories that are there: as dockerd has them', async (t) => {
  const context = lab.folder('copy', { f: 'f\n', 'd/x': 'x\n', 'd/sub/y': 'y\n' })
  const f = path(2, 'f')
  t.deepEqual(await added(context, copy(1, [f], '/real/f', { chmod: '0640', chown: '33:34' })), ['640 33:34 /real/f'])
  t.deepEqual(await added(context, copy(1, [f], '/new/deep/', { chown: 'bin' })), [
    '755 2:2 /new',
    '755 2:2 /new/deep',
    '644 2:2 /new/deep/f',
  ])
  t.deepEqual(
    await added(context, copy(1, [f], '/new/', { chown: 'nobody-here:bin' })),
    ['755 0:2 /new', '644 0:2 /new/f'],
    'a name that the image does not know means root',
  )
  t.deepEqual(await added(context, copy(1, [path(2, 'd')], '/link/')), [
    '755 0:0 /real/sub',
    '644 0:0 /real/sub/y',
    '644 0:0 /real/x',
  ])
  t.deepEqual(await added(context, copy(1, [f], '/own')), ['644 0:0 /own/f'], 'a folder keeps its owner')
  chmodSync(join(context, 'd'), 0o711)
  t.deepEqual((await added(context, copy(1, [path(2, 'd')], '/new', { chown: '3' })))[0], '755 3:3 /new')
  t.deepEqual(await added(context, copy(1, [path(2, 'd/x')], '/new', { chmod: 'u+x,go=' })), ['700 0:0 /new'])
  t.deepEqual(await added(context, copy(1, [path(2, 'd/x')], '/new', { chmod: 'u=rx,go=u,o-r' })), ['551 0:0 /new'])
  t.regex(
    (await copied(context, copy(1, [path(2, 'd')], '/real/old'))).error!,
    /cannot copy to non-directory: \/real\/old/,
  )
  t.regex((await copied(context, copy(1, [path(2, 'none')], '/'))).error!, /"\/none": not found$/)
  t.regex((await copied(context, copy(1, [path(2, 'no/ne')], '/'))).error!, /lstat \/no: no such file or directory$/)
})

it("a directory of WORKDIR belongs to its user and that one's first group", async (t) => {
  const p = plan([
    ...[image('base:1'), run(0, 'echo "own:x:7:8::/:/bin/sh" >> /etc/passwd')],
    ...[workdir(1, '/a', 'own'), workdir(2, '/b', 'unknown'), workdir(3, '/c', ':9'), workdir(4, '/d', '5')],
    run(5, 'stat -c "%u:%g" /a /b /c /d'),
  ])
  t.is((await lab.build(p)).vertices.at(-1)!.log, '7:8\n0:0\n0:9\n5:5\n')
})

it('nothing is read or written outside of the trees, whatever links say', async (t) => {
  const context = lab.folder('outside', {})
  symlinkSync('/etc/passwd', join(context, 'absolute'))
  symlinkSync('../../../../../../../etc/passwd', join(context, 'relative'))
  for (const name of ['absolute', 'relative'])
    t.regex((await copied(context, copy(1, [path(2, name)], '/new/'))).error!, /not found|no such file/)
  writeFileSync(join(context, 'f'), 'f\n')
  t.deepEqual(await added(context, copy(1, [path(2, 'f')], '/real/out/new/')), ['755 0:0 /new', '644 0:0 /new/f'])
})

it('--parents keeps the path from /./ on; --exclude leaves out by patterns', async (t) => {
  const names = ['a/b/1.txt', 'a/b/2.log', 'a/top.txt', 'a/x.log', 'a/sub/s.txt', 'c/d.txt']
  const context = lab.folder('flags', Object.fromEntries(names.map((n) => [n, '1\n'])))
  const parents = { keepsParents: true }
  t.deepEqual(await added(context, copy(1, [path(2, 'a/./b/*.txt', parents), path(2, 'c/d.txt', parents)], '/p/')), [
    '755 0:0 /p',
    '755 0:0 /p/b',
    '644 0:0 /p/b/1.txt',
    '755 0:0 /p/c',
    '644 0:0 /p/c/d.txt',
  ])
  const files = async (exclude: string[]): Promise<string[]> =>
    (await added(context, copy(1, [path(2, 'a', { exclude })], '/new/')))
      .filter((f) => f.startsWith('644'))
      .map((f) => f.slice(12))
  t.deepEqual(await files(['**/*.log', 'sub']), ['/b/1.txt', '/top.txt'])
  t.deepEqual(await files(['*', '!b/*.log']), ['/b/2.log'])
})

it('with --parents ** stands for any directories, patterns mean the path that is kept, and links stay links', async (t) => {
  const names = ['package.json', 'a/package.json', 'a/b/package.json', 'a/b/x', 'node_modules/m/package.json']
  const context = lab.folder('any-depth', Object.fromEntries(names.map((n) => [n, `${n}\n`])))
  symlinkSync('b/x', join(context, 'a/link'))
  const files = async (name: string, exclude: string[] = []): Promise<string[]> => {
    const item = path(2, name, { keepsParents: true, exclude })
    return (await added(context, copy(1, [item], '/p/'))).filter((f) => f.startsWith('644')).map((f) => f.slice(10))
  }
  t.deepEqual(await files('**/package.json', ['node_modules']), [
    '/a/b/package.json',
    '/a/package.json',
    '/package.json',
  ])
  t.deepEqual(await files('a/./**/*.json'), ['/b/package.json', '/package.json'])
  t.deepEqual(await files('a/b/./*.json'), ['/package.json'], 'the same files without another folder above them')
  t.deepEqual(await files('a/./b', ['*.json']), ['/b/package.json', '/b/x'])
  t.deepEqual(await files('a/./b', ['b/*.json']), ['/b/x'])
  t.deepEqual(await files('a/link'), [], 'the link itself, which is no file')
})

it('ADD unpacks an archive of the client, through links of the tree', async (t) => {
  const context = lab.folder('archive', {})
  const tree = join(lab.host.root, 'packed')
  mkdirSync(join(tree, 'link'), { recursive: true })
  writeFileSync(join(tree, 'link/inner'), 'in\n')
  execFileSync('tar', ['-C', tree, '--owner=3', '--group=4', '-czf', join(context, 't.tgz'), 'link/inner'])
  const unpacks = { unpacks: true }
  t.deepEqual(await added(context, copy(1, [path(2, 't.tgz', unpacks)], '/')), ['644 3:4 /real/inner'])
  t.deepEqual(await added(context, copy(1, [path(2, 't.tgz', unpacks)], '/new/', { chown: '7:8' })), [
    '755 7:8 /new',
    '755 0:0 /new/link',
    '644 3:4 /new/link/inner',
  ])
  t.deepEqual((await added(context, copy(1, [path(2, 't.tgz')], '/new/'))).at(-1), '644 0:0 /new/t.tgz')
  writeFileSync(join(context, 't.txt'), 'no archive\n')
  t.deepEqual(await added(context, copy(1, [path(2, 't.t*', { ...unpacks, hasWildcards: true })], '/new')), [
    '755 0:0 /new',
    '755 0:0 /new/link',
    '644 3:4 /new/link/inner',
    '644 0:0 /new/t.txt',
  ])
})

it('a linked copy stays in the cache when what lies below it changes', async (t) => {
  const context = lab.folder('linked', { f: 'f\n' })
  const client = { folders: { context }, sharedKey: 'linked' }
  const on = (script: string) =>
    plan([image('base:1'), run(0, script), local(), copy(1, [path(2, 'f')], '/etc/f', { isLink: true })])
  await lab.build(on('echo 1 > /1'), { client })
  const p = on('echo 2 > /2')
  const second = await lab.build(p, { client, files: ['2', 'etc/f', 'etc/group'] })
  t.deepEqual(ran(second), [p.steps[1]!.name])
  t.like(second.files, { 2: '2\n', 'etc/f': 'f\n' })
  t.regex(second.files['etc/group']!, /root/)
  t.is(ran(await lab.build(on('chmod 750 /etc'), { client })).length, 2, 'the folder that it lies in is another')
})

it('patterns become expressions that fit the same names', (t) => {
  const fits = (pattern: string, name: string): boolean => {
    const found = execFileSync('sh', [
      '-c',
      'printf "%s\\n" "$1" | grep -cE -e "$2" || true',
      'sh',
      name,
      toRegex(pattern),
    ])
    return found.toString().trim() === '1'
  }
  t.true(fits('**.log', 'a/x.log') && fits('**.log', 'x.log') && !fits('**.log', 'x.logs'))
  t.true(fits('**/*.log', 'a/b/x.log') && fits('**/*.log', 'x.log') && !fits('*.log', 'a/x.log'))
  t.true(
    fits('a/**', 'a/b/c') && fits('a?c', 'abc') && !fits('a?c', 'a/c') && fits('a.c', 'a.c') && !fits('a.c', 'abc'),
  )
  t.true(
    fits('[a-c]x', 'bx') && fits('[^a-c]x', 'dx') && !fits('[^a-c]x', 'bx') && fits('[]]', ']') && fits('[\\^]', '^'),
  )
  t.true(fits('\\*', '*') && !fits('\\*', 'x') && fits('[a\\-c]', '-') && !fits('[a\\-c]', 'b'))
  t.throws(() => toRegex('[a'), { message: /syntax error in the pattern "\[a"/ })
})

it('files of one COPY with the same name: the last one counts, also in a directory that was just made', async (t) => {
  const context = lab.folder('twice', { 'a/f': 'a\n', 'b/f': 'b\n', 'c/f/x': 'x\n' })
  const p = (names: string[], over: object = {}) =>
    plan([
      local(),
      copy(
        null,
        names.map((n) => path(0, n)),
        '/new/',
        over,
      ),
    ])
  const build = (names: string[], over?: object) =>
    lab.build(p(names, over), { client: { folders: { context }, sharedKey: 'twice' }, files: ['new/f'] })
  t.is((await build(['a/f', 'b/f'])).files['new/f'], 'b\n')
  t.is((await build(['b', 'a'], { chmod: '600' })).files['new/f'], 'a\n')
  t.regex((await build(['a', 'c'])).error!.message, /cannot copy to non-directory: \/new\/f/)
  t.regex((await build(['c', 'a'])).error!.message, /cannot replace a directory with a file: \/new\/f/)
})
