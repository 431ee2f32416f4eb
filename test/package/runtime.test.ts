// Which Node.js the packages bring, and what they need for it.
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import test from 'ava'
import { requireProgram } from '../support/skip.js'

const script = (name: string) => import(resolve('scripts', name))
const { NODE_MAJOR } = await script('node-version.mjs')
const { chooseRuntime } = await script('package/runtime.mjs')
const { nodeRelease } = await script('package/node-release.mjs')
const { checkCopyrightFiles, LINKED } = await script('package/copyright.mjs')
const OTHER_ARCH = process.arch === 'x64' ? 'arm64' : 'x64'

const dir = mkdtempSync(join(tmpdir(), 'shoal-runtime-'))
test.after.always(() => rmSync(dir, { recursive: true }))

function put(path: string, content: string | Buffer): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
}

test('the newest release of the required major version is bundled', (t) => {
  const running = { version: `${NODE_MAJOR}.10.0`, program: '/opt/node/bin/node' }
  const choose = (...versions: string[]) => chooseRuntime([running, ...versions.map((version) => ({ version }))], 'x64')
  t.is(choose(), running)
  t.is(choose(`${NODE_MAJOR}.9.0`, running.version, `${NODE_MAJOR + 1}.0.0`), running)
  t.deepEqual(choose(`${NODE_MAJOR}.9.0`, `${NODE_MAJOR}.10.1`), { version: `${NODE_MAJOR}.10.1` })
  const others = [NODE_MAJOR - 2, NODE_MAJOR + 1].map((major) => ({ version: `${major}.0.0` }))
  t.throws(() => chooseRuntime(others, 'x64'), { message: /^found no Node\.js \d+ for x64 .* --node FILE$/ })
})

test('a cross build without a Node.js to bundle names --node FILE, before any build', (t) => {
  const cwd = join(dir, 'cross')
  mkdirSync(cwd)
  symlinkSync(requireProgram('dpkg-deb'), join(cwd, 'dpkg-deb'))
  cpSync('package.json', join(cwd, 'package.json'))
  const args = [resolve('scripts/package.mjs'), '--arch', OTHER_ARCH]
  const refused = spawnSync(process.execPath, args, { cwd, env: { PATH: cwd }, encoding: 'utf8' })
  t.like(refused, { status: 1, stdout: '' })
  t.regex(refused.stderr, new RegExp(`^found no Node\\.js ${NODE_MAJOR} for ${OTHER_ARCH} .* --node FILE\n$`))
})

test('an archive of Node.js is unpacked, unless it is damaged, or of another version or architecture', (t) => {
  const options = { path: join(dir, 'node.tar.gz'), arch: process.arch, scratch: join(dir, 'unpacked') }
  const pack = (major: number): void => {
    put(join(dir, 'node/bin/node'), readFileSync('/bin/true'))
    const numbers = Object.entries({ MAJOR: major, MINOR: 2, PATCH: 1 })
    const header = numbers.map(([part, n]) => `#define NODE_${part}_VERSION ${n}\n`).join('')
    put(join(dir, 'node/include/node/node_version.h'), header)
    execFileSync('tar', ['-C', dir, '-czf', options.path, 'node'])
  }
  pack(NODE_MAJOR)
  const { version, program } = nodeRelease(options)
  t.is(version, `${NODE_MAJOR}.2.1`)
  t.true(existsSync(program))
  t.throws(() => nodeRelease({ ...options, arch: OTHER_ARCH }), { message: /it is not for Linux on/ })
  pack(24)
  t.throws(() => nodeRelease(options), { message: /it is Node\.js 24\.2\.1: specify node-v\d+/ })
  put(options.path, readFileSync(options.path).subarray(0, 200))
  t.throws(() => nodeRelease(options), { message: /^--node .*: specify node-v\d+/ })
  t.throws(() => nodeRelease({ ...options, path: 'system' }), { message: /^--node system: no such file: specify/ })
})

test('a missing prerequisite is one line, before any build', (t) => {
  const r = spawnSync(process.execPath, ['scripts/package.mjs'], { env: { PATH: '/nonexistent' }, encoding: 'utf8' })
  t.like(r, { status: 1, stdout: '' })
  t.regex(r.stderr, /^packages for hosts are built on Debian.*--format cli\n$/)
})

test('a licence that dpkg has left out is named with its remedy', (t) => {
  for (const name of LINKED) put(join(dir, name, 'copyright'), '')
  t.notThrows(() => checkCopyrightFiles(dir))
  rmSync(join(dir, 'musl-dev/copyright'))
  t.throws(() => checkCopyrightFiles(dir), { message: /musl-dev\/copyright, which is missing: build on/ })
})
