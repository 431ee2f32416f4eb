// What gets into packages: the program as it is staged, and the Debian package around a tree.
import { execFileSync, spawnSync } from 'node:child_process'
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import test from 'ava'
import { STAGED } from '../support/programs.js'

interface Stage {
  stageProgram(o: { arch: string; lib: string; node: string[] | null }): Promise<Set<string>>
  writeStartupSnapshot(node: string[], lib: string): string[]
}
interface Deb {
  deb(o: { tree: string; arch: string; version: string; out: string; level: number }): string
}
const script = <T>(name: string): Promise<T> => import(resolve('scripts/package', name)) as Promise<T>

const dir = mkdtempSync(join(tmpdir(), 'shoal-package-'))
test.after.always(() => rmSync(dir, { recursive: true, force: true }))

const lib = STAGED ?? join(dir, 'program')
test.serial.before(async () => {
  if (STAGED === undefined)
    await (await script<Stage>('stage.mjs')).stageProgram({ arch: process.arch, lib, node: [process.execPath] })
})

const filesIn = (top: string): string[] =>
  readdirSync(top, { recursive: true, withFileTypes: true })
    .filter((e) => e.isFile())
    .map((e) => relative(top, join(e.parentPath, e.name)))
    .sort()

test('a package has what hosts run, and nothing that serves development', (t) => {
  const files = filesIn(lib)
  for (const wanted of [
    'package.json',
    'bin/shoal',
    'bin/shoald',
    'certs/make.mjs',
    'build/.built',
    'build/dashboard/index.html',
    'build/src/dashboard/server/index.cjs',
    'build/native/shoal-shim',
    'build/native/shoal.node',
  ])
    t.true(files.includes(wanted), wanted)
  t.deepEqual(
    files.filter((f) => /\.(ts|map|o|c|cc|tsbuildinfo)$|(^|\/)(test|node_modules|fuzz|obj|gen)\//.test(f)),
    [],
  )
  for (const tool of ['kill-at', 'old-kernel', 'detect-changes', 'cgroup-values'])
    t.false(files.includes(`build/native/${tool}`), tool)
})

test('programs may be executed by all, and changed by nobody but their owner', (t) => {
  for (const f of filesIn(lib)) {
    const mode = statSync(join(lib, f)).mode & 0o777
    const isProgram = /^bin\/|^build\/native\/shoal-/.test(f)
    t.is(mode & 0o022, 0, f)
    t.is((mode & 0o555).toString(8), isProgram ? '555' : (mode & 0o555).toString(8), f)
    t.is(mode & 0o444, 0o444, f)
  }
})

test('what was staged runs from there, from the code that was kept', (t) => {
  for (const [command, ...args] of [
    ['shoal', '--version'],
    ['shoald', '--version'],
    ['shoal', 'lab', '--help'],
    ['certs', '--out', join(dir, 'certificates'), '--host', 'web1.example.com'],
  ]) {
    const r = spawnSync(join(lib, 'bin', command!), args, { cwd: '/', encoding: 'utf8' })
    t.is(r.status, 0, r.stderr)
  }
  // V8 takes back what it made with the same flags: those that bin/ gives.
  const flagsOf = (program: string): string[] =>
    /^exec .*$/m.exec(readFileSync(join(lib, 'bin', program), 'utf8'))![0].match(/(?<= )--[a-z]\S*/g) ?? []
  for (const [bundle, ...flags] of [['build/cli/shoal.cjs'], ['build/src/daemon/start.cjs', ...flagsOf('shoald')]]) {
    const ask = `console.log(require('${lib}/build/src/cli/start.cjs').compile('${lib}/${bundle}').cachedDataRejected)`
    t.is(execFileSync(process.execPath, [...flags, '-e', ask], { encoding: 'utf8' }), 'false\n', bundle)
  }
})

test("a checkout's daemon starts from a bundle, unless SHOAL_UNBUNDLED is set", (t) => {
  const preload = join(dir, 'print-program.cjs')
  writeFileSync(preload, 'console.log(process.argv[1]); process.exit()')
  const program = (SHOAL_UNBUNDLED: string): string =>
    execFileSync('bin/shoald', {
      encoding: 'utf8',
      env: { ...process.env, NODE_OPTIONS: `-r "${preload}"`, SHOAL_UNBUNDLED },
    })
  t.regex(program(''), /build\/bundle\/daemon\/start.js\n$/)
  t.regex(program('1'), /build\/src\/daemon\/start.js\n$/)
})

test('the command starts from a snapshot, if its own Node.js has none built in', async (t) => {
  const copy = join(dir, 'with a runtime')
  for (const part of [
    'bin',
    'package.json',
    'build/cli',
    'build/src/cli',
    'build/src/common',
    'build/src/version.json',
  ])
    cpSync(join(lib, part), join(copy, part), { recursive: true })
  const { writeStartupSnapshot } = await script<Stage>('stage.mjs')
  t.deepEqual(writeStartupSnapshot([process.execPath], copy), [], 'the Node.js of the PATH may change')

  mkdirSync(join(copy, 'runtime'))
  const logging = `#!/bin/sh\nprintf '%s\\n' "$@" >&2\nexec '${process.execPath}' "$@"\n`
  writeFileSync(join(copy, 'runtime/node'), logging, { mode: 0o755 })
  const flags = writeStartupSnapshot([process.execPath], copy)
  t.is(flags.length, Reflect.get(process.config.variables, 'node_use_node_snapshot') ? 0 : 1)
  const { stdout, stderr } = spawnSync(join(copy, 'bin/shoal'), ['--version'], { cwd: '/', encoding: 'utf8' })
  t.regex(stdout, /^Shoal version /)
  t.is(stderr.includes('--snapshot-blob='), flags.length === 1)
})

test('the Debian package: root owns all, settings are a conffile, and the purge is in it', async (t) => {
  const tree = join(dir, 'tree')
  for (const [file, text] of [
    ['etc/shoal/daemon.json', '{}\n'],
    ['usr/lib/shoal/package.json', '{}\n'],
  ] as const) {
    mkdirSync(dirname(join(tree, file)), { recursive: true })
    writeFileSync(join(tree, file), text)
  }
  mkdirSync(join(tree, 'usr/bin'))
  symlinkSync('../lib/shoal/bin/shoal', join(tree, 'usr/bin/shoal'))
  const file = (await script<Deb>('deb.mjs')).deb({ tree, arch: 'x64', version: '1.2.3', out: dir, level: 0 })
  t.is(file, join(dir, 'shoal_1.2.3_amd64.deb'))
  const field = (name: string): string => execFileSync('dpkg-deb', ['-f', file, name], { encoding: 'utf8' }).trim()
  t.is(field('Version'), '1.2.3')
  t.is(field('Recommends'), '', 'a host without a network cannot fetch them')
  t.regex(field('Suggests'), /btrfs-progs/)
  const control = join(dir, 'control')
  execFileSync('dpkg-deb', ['-e', file, control])
  t.is(readFileSync(join(control, 'conffiles'), 'utf8'), '/etc/shoal/daemon.json\n')
  t.regex(
    readFileSync(join(control, 'md5sums'), 'utf8'),
    /^[0-9a-f]{32} {2}usr\/lib\/shoal\/package\.json\n[0-9a-f]{32} {2}usr\/share\/lintian\/overrides\/shoal\n$/,
  )
  for (const name of ['postinst', 'prerm', 'postrm']) {
    t.is(statSync(join(control, name)).mode & 0o777, 0o755)
    t.is(spawnSync('sh', ['-n', join(control, name)]).status, 0)
  }
  t.true(readFileSync(join(control, 'postrm'), 'utf8').includes('--one-file-system'))
  const owners = execFileSync('sh', ['-c', 'dpkg-deb --fsys-tarfile "$1" | tar -tv', 'sh', file], { encoding: 'utf8' })
  t.deepEqual(
    owners.split('\n').filter((line) => line !== '' && !line.includes(' root/root ')),
    [],
  )
})

test('manual pages say what --help says', async (t) => {
  const { writeManuals } = await script<{ writeManuals(dir: string, version: string): Promise<void> }>('man.mjs')
  await writeManuals(join(dir, 'man'), '1.2.3')
  const read = (page: string): string =>
    execFileSync('zcat', [join(dir, 'man', page)], { encoding: 'utf8' })
      .replaceAll('\\-', '-')
      .replace(/\\f./g, '')
  t.true(read('man1/shoal-run.1.gz').includes('--restart policy'))
  t.true(read('man1/shoal-network-create.1.gz').includes('shoal network create [OPTIONS] NAME'))
  t.true(read('man8/shoald.8.gz').includes('--live-restore'))
  t.true(read('man5/shoal-daemon.json.5.gz').includes('live-restore (boolean)'))
  // Lines that begin with a dot are requests: each is one that the pages mean.
  const requests = new Set(read('man1/shoal.1.gz').match(/^\.\S+/gm))
  t.deepEqual([...requests].sort(), ['.SH', '.TH', '.TP'])
})

test('the package depends on the libraries that its programs need and it does not bring', async (t) => {
  const tree = join(dir, 'libraries')
  mkdirSync(tree)
  const link = (name: string, ...flags: string[]): void =>
    void execFileSync('gcc', [
      '-shared',
      '-xc',
      '/dev/null',
      '-o',
      join(tree, name),
      `-L${tree}`,
      '-Wl,--no-as-needed',
      ...flags,
    ])
  link('libown.so')
  link('node', '-lown', '-lstdc++')
  const { libraryPackages } = await script<{ libraryPackages(tree: string): string[] }>('libraries.mjs')
  t.deepEqual(libraryPackages(tree), ['libc6 (>= 2.31)', 'libstdc++6'])
  link('node', '-latomic')
  t.throws(() => libraryPackages(tree), { message: /^node needs libatomic\.so\.1, which hosts may lack: / })
})
