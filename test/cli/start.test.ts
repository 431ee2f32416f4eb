// How the command starts: from the code that the build kept, or, where V8 refuses that, from the source.
import { spawnSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'

const dir = mkdtempSync(join(tmpdir(), 'shoal-start-'))
test.after.always(() => rmSync(dir, { recursive: true, force: true }))

test('the Node.js of the PATH takes the code that the build kept', (t) => {
  const ask = `const { BUNDLE, OWN_CODE, compile } = require('./build/src/cli/start.cjs')
    console.log(['', ...OWN_CODE].map((word) => compile(BUNDLE, word).cachedDataRejected).join())`
  const { stdout } = spawnSync('node', ['-e', ask], { encoding: 'utf8' })
  t.regex(stdout, /^false(,false)+\n$/)
})

test('the command is made of JavaScript alone', (t) => {
  // What loads a native part looks for it beside itself, and the bundle is elsewhere.
  t.false(readFileSync('build/cli/shoal.cjs', 'utf8').includes('No native build was found'))
})

test('code that is missing or damaged costs time only', (t) => {
  for (const part of [
    'bin/shoal',
    'package.json',
    'build/src/cli/start.cjs',
    'build/src/common/node-version.cjs',
    'build/cli',
  ])
    cpSync(part, join(dir, part), { recursive: true })
  const code = join(dir, 'build/cli/shoal.cjs.code')
  const run = () => spawnSync(join(dir, 'bin/shoal'), ['--version'], { encoding: 'utf8' })
  writeFileSync(code, 'not code')
  t.like(run(), { status: 0, stderr: '' })
  rmSync(code)
  t.like(run(), { status: 0, stderr: '' })
  t.regex(run().stdout, /^Shoal version /)
})
