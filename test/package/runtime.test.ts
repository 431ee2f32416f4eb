import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'

const { chooseRuntime } = await import(resolve('scripts/package/runtime.mjs'))
const { checkCopyrightFiles, LINKED } = await import(resolve('scripts/package/copyright.mjs'))
const choose = (hasConda: boolean, version?: string): { release?: string; warning?: string } =>
  chooseRuntime({ hasConda, running: version ? { prefix: '/opt/node', version } : null })

test("the build's own Node.js is bundled if it is newer, or the only one", (t) => {
  t.deepEqual(choose(true, '24.100.0'), { release: '/opt/node' })
  for (const version of ['24.2.0', '20.19.0', '25.0.0']) {
    t.deepEqual(choose(true, version), {})
    t.is(choose(false, version).release, '/opt/node')
    t.regex(choose(false, version).warning!, /newest Node.js 24/)
  }
  t.deepEqual(choose(true), {})
  t.throws(() => choose(false), { message: /--node FILE$/ })
})

test("a cross build without a Node.js to bundle depends on the distribution's", (t) => {
  const sources = { isCrossBuild: true, running: null }
  t.deepEqual(chooseRuntime({ ...sources, hasConda: true }), {})
  const { release, warning } = chooseRuntime({ ...sources, hasConda: false })
  t.is(release, 'system')
  t.regex(warning, /depends on nodejs \(>= 20\.19\).*--node FILE$/)
  const args = ['scripts/package.mjs', '--node', 'system', '--format', 'tar']
  const refused = spawnSync(process.execPath, args, { encoding: 'utf8' })
  t.is(refused.status, 1)
  t.regex(refused.stderr, /^--format tar needs a Node.js .* --node FILE\n$/)
})

test('a missing prerequisite is one line, before any build', (t) => {
  const r = spawnSync(process.execPath, ['scripts/package.mjs'], { env: { PATH: '/nonexistent' }, encoding: 'utf8' })
  t.like(r, { status: 1, stdout: '' })
  t.regex(r.stderr, /^packages for hosts are built on Debian.*--format cli\n$/)
})

test('a licence that dpkg has left out is named with its remedy', (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-doc-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  for (const name of LINKED) {
    mkdirSync(join(dir, name))
    writeFileSync(join(dir, name, 'copyright'), '')
  }
  t.notThrows(() => checkCopyrightFiles(dir))
  rmSync(join(dir, 'musl-dev/copyright'))
  t.throws(() => checkCopyrightFiles(dir), { message: /musl-dev\/copyright, which is missing: build on/ })
})
