import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { parseQuarantine } from './quarantine.js'
import { TestRun } from './test-run.js'

/** Runs test files, given by their source, in a project of their own. */
async function runFiles(t: ExecutionContext, isStrict: boolean, sources: Record<string, string>) {
  const cwd = mkdtempSync(join(tmpdir(), 'shoal-runner-'))
  t.teardown(() => rmSync(cwd, { recursive: true }))
  symlinkSync(resolve('node_modules'), join(cwd, 'node_modules'))
  const ava = { files: ['*.js'], workerThreads: false }
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ type: 'module', ava }))
  const skips = JSON.stringify(resolve('build/test/support/skip.js'))
  const imports = `import test from 'ava'\nimport fs from 'node:fs'\nimport * as skips from ${skips}\n`
  for (const [file, source] of Object.entries(sources)) writeFileSync(join(cwd, file), imports + source)
  const printed: string[] = []
  const logFile = join(cwd, 'test.log')
  const run = new TestRun({ isStrict, logFile, env: process.env, cwd, print: (text) => printed.push(text) })
  await run.run({ files: Object.keys(sources), concurrency: 1 })
  const failed = () => run.reports.filter((r) => r.failures.length > 0).map((r) => r.file)
  return { run, printed, failed, log: () => readFileSync(logFile, 'utf8') }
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
  t.is(run.counts, '0 passed, 0 failed, 6 skipped, 0 retried')
  t.regex(run.summary(), /^skipped 2 in hook\.js: no-such-client is not installed$/m)
  t.is((await runFiles(t, true, SKIPPING)).run.counts, '0 passed, 5 failed, 1 skipped, 0 retried')
})

test.serial('only the named files are retried, and the summary counts them', async (t) => {
  const failsOnce = (marker: string) =>
    `test('it', (t) => { const again = fs.existsSync('${marker}'); fs.writeFileSync('${marker}', ''); t.true(again) })`
  const { run, failed } = await runFiles(t, true, { 'listed.js': failsOnce('a'), 'other.js': failsOnce('b') })
  await run.retry(['listed.js'])
  t.deepEqual(failed(), ['other.js'])
  t.is(run.counts, '1 passed, 1 failed, 0 skipped, 1 retried')
})

test('the quarantine list takes at most five integration tests, each with its cause', (t) => {
  const entry = { file: 'test/integration/stack.test.ts', cause: 'a port is still in use' }
  const parse = (entries: object[], exists = true) => parseQuarantine(JSON.stringify(entries), () => exists)
  t.deepEqual(parse([entry]), [entry])
  t.throws(() => parse(Array(6).fill(entry)), { message: /the limit is 5/ })
  t.throws(() => parse([{ ...entry, cause: ' ' }]), { message: /has no cause/ })
  t.throws(() => parse([{ ...entry, file: 'test/simulation/simulation.test.ts' }]), { message: /never retried/ })
  t.throws(() => parse([entry], false), { message: /does not exist/ })
})
