import { spawnSync } from 'node:child_process'
import { resolve } from 'node:path'
import test from 'ava'

const { chooseRuntime } = await import(resolve('scripts/package/runtime.mjs'))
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

test('a missing prerequisite is one line, before any build', (t) => {
  const r = spawnSync(process.execPath, ['scripts/package.mjs'], { env: { PATH: '/nonexistent' }, encoding: 'utf8' })
  t.like(r, { status: 1, stdout: '' })
  t.regex(r.stderr, /^packages for hosts are built on Debian.*--format cli\n$/)
})
