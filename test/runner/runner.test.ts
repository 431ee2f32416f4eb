import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { TestRun } from './test-run.js'

/** A project with test files in `dir`, given by their source. */
function project(t: ExecutionContext, isStrict: boolean, sources: Record<string, string>, dir = '.') {
  const cwd = mkdtempSync(join(tmpdir(), 'shoal-runner-'))
  t.teardown(() => rmSync(cwd, { recursive: true }))
  symlinkSync(resolve('node_modules'), join(cwd, 'node_modules'))
  const ava = { files: ['*.js'], workerThreads: false }
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ type: 'module', ava }))
  const skips = JSON.stringify(resolve('build/test/support/skip.js'))
  const imports = `import test from 'ava'\nimport fs from 'node:fs'\nimport * as skips from ${skips}\n`
  mkdirSync(join(cwd, dir), { recursive: true })
  for (const [file, source] of Object.entries(sources)) writeFileSync(join(cwd, dir, file), imports + source)
  const printed: string[] = []
  const logFile = join(cwd, 'test.log')
  const env = { ...process.env, SHOAL_TEST_TIMES: '' }
  const run = new TestRun({ isStrict, logFile, env, cwd, print: (text) => printed.push(text) })
  const failed = () => run.reports.filter((r) => r.failures.length > 0).map((r) => r.file)
  return { cwd, run, printed, failed, log: () => readFileSync(logFile, 'utf8') }
}

async function runFiles(t: ExecutionContext, isStrict: boolean, sources: Record<string, string>) {
  const result = project(t, isStrict, sources)
  await result.run.run({ files: Object.keys(sources), concurrency: 1 })
  return result
}

async function runShared(t: ExecutionContext, sources: Record<string, string>) {
  const result = project(t, false, sources, 'build/test')
  const files = Object.keys(sources).flatMap((name) => (name.endsWith('.test.js') ? `build/test/${name}` : []))
  const { bundleTests } = await import(resolve('scripts/bundle-tests.mjs'))
  await bundleTests(files, 'bundles', result.cwd)
  await result.run.run({ files: [files], root: 'bundles', concurrency: 1 })
  return result
}

test.serial('however a file fails, it is counted, the others run, and their output goes to the log', async (t) => {
  const { run, printed, failed, log } = await runFiles(t, false, {
    'syscall.js': "test('it', () => fs.promises.readFile('/nowhere/at/all'))",
    'exit.js': "test('it', () => process.exit(0))",
    'killed.js': "test.serial('one', (t) => t.pass()); test.serial('two', () => process.kill(process.pid, 9))",
    'empty.js': '',
    'good.js': "test('it', (t) => { console.error('daemon started'); t.pass() })",
  })
  t.deepEqual(failed(), ['syscall.js', 'exit.js', 'killed.js', 'empty.js'])
  t.false(run.isSuccess)
  t.regex(printed.join('\n'), /FAILED: syscall\.js: it\n.*ENOENT/s)
  t.notRegex(printed.join('\n'), /daemon started/)
  t.regex(log(), /^good\.js: daemon started$/m)
})

const isRunning = (pid: string) =>
  /^\d+ \(.*\) [^Z]/.test(existsSync(`/proc/${pid}`) ? readFileSync(`/proc/${pid}/stat`, 'utf8') : '')

test.serial('a hung client fails its file, is killed, and holds neither the teardown nor the run', async (t) => {
  const imports = "import { spawnSync } from 'node:child_process'\n"
  const { cwd, run, printed, failed } = project(t, false, {
    'client.js': `${imports}test.after.always(() => fs.writeFileSync('cleaned', ''))
      test('it', (t) => { spawnSync('sh', ['-c', 'echo $$ >client; exec sleep 600']); t.pass() })`,
    'blocked.js': "test('it', () => { Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0) })",
    'orphan.js': `${imports}test('it', (t) => {
      spawnSync('sh', ['-c', 'sleep 600 & echo $! >orphan'], { stdio: 'inherit' }); t.pass() })`,
    'slow.js':
      "test('it', async (t) => { t.timeout(120_000); await new Promise((r) => setTimeout(r, 21_000)); t.pass() })",
  })
  await run.run({ files: ['client.js', 'blocked.js', 'orphan.js', 'slow.js'], concurrency: 4, timeoutMs: 20_000 })
  const pidIn = (file: string) => readFileSync(join(cwd, file), 'utf8').trim()
  t.true(isRunning(pidIn('orphan')))
  process.kill(Number(pidIn('orphan')))
  t.deepEqual(failed(), ['client.js', 'blocked.js'])
  t.regex(printed.join('\n'), /FAILED: client\.js: hung\n.*\n +killed: sleep 600/)
  t.false(isRunning(pidIn('client')))
  t.true(existsSync(join(cwd, 'cleaned')))
})

test.serial('the stack trace of a failure in a bundle has the position in the source', async (t) => {
  const { printed } = await runShared(t, { 'a.test.js': "\ntest('it', () => { throw new Error('here') })" })
  t.regex(printed.join('\n'), /shoal-runner-\w+\/build\/test\/a\.test\.js:5:26\b/)
})

const SKIPPING = {
  'tests.js': `test('client', () => skips.requireProgram('no-such-client'))
    test('logged', (t) => skips.skip(t, 'no reference data'))
    test.skip('declared', (t) => t.fail())
    test('kernel', (t) => skips.missingKernelFeature(t, 'ipvlan'))`,
  'hook.js': `test.before(() => skips.requireProgram('no-such-client'))
    test.after.always(() => undefined.down())
    test('one', (t) => t.fail()); test('two', (t) => t.fail())`,
}

test.serial('a missing client is a counted skip, and a failure in CI', async (t) => {
  const { run } = await runFiles(t, false, SKIPPING)
  t.is(run.counts, '0 passed, 0 failed, 6 skipped')
  t.regex(run.summary(), /^skipped 2 in hook\.js: no-such-client is not installed$/m)
  t.is((await runFiles(t, true, SKIPPING)).run.counts, '0 passed, 5 failed, 1 skipped')
})

test.serial('files that share a process have their own hooks, titles and helper modules', async (t) => {
  const source = `import { calls } from './helper.js'
    test.beforeEach(() => calls.push('file'))
    test('it', (t) => { t.log('pid ' + process.pid); t.deepEqual(calls, ['helper', 'file']) })`
  const { run, log } = await runShared(t, {
    'helper.js': "export const calls = []; test.before(() => calls.push('helper'))",
    'a.test.js': source,
    'skipped.test.js': SKIPPING['hook.js'],
    'b.test.js': source,
  })
  t.is(run.counts, '2 passed, 0 failed, 2 skipped')
  t.regex(log(), /a\.test\.js: pid (\d+)\n.*b\.test\.js: pid \1\n/s)
})

test.serial('however a file fails in a shared process, it alone is named, and each file runs once', async (t) => {
  const failing = Object.entries({
    assertion: "test('it', (t) => t.fail())",
    load: "throw new Error('at load')",
    empty: '',
    stalled: "for (const title of 'ab') test.serial(title, () => new Promise(() => {}))",
    rejection: "test('it', (t) => { Promise.reject(new Error('unhandled')); t.pass() })",
    timer: "test('it', (t) => { setTimeout(() => { throw new Error('late') }, 50); t.pass() })",
    killed: 'process.kill(process.pid, 9)',
  })
  const sources = failing.flatMap(([name, source]) => [
    [`${name}.test.js`, source],
    [`after-${name}.test.js`, "test('good', (t) => t.pass())"],
  ])
  const { failed, log } = await runShared(t, Object.fromEntries(sources))
  t.deepEqual(
    failed(),
    failing.map(([name]) => `build/test/${name}.test.js`),
  )
  t.is(log().match(/test-passed: good/g)?.length, failing.length)
})
