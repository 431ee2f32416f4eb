// npm test: every test file, the native tests again under sanitizers, and the demonstration (docs/internals/contributing.md, "Tests").
//
//   npm test                  everything
//   npm test -- raft engine   only files whose path contains one of the words
//   npm test -- --sanitizers  only the native tests under ASan and UBSan
//   npm run test:quick        the checks, and the files that need neither root nor a daemon
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { groupByProcess, isSystemTest, longestFirst } from '../build/test/runner/selection.js'
import { TestRun } from '../build/test/runner/test-run.js'
import { run as runToEnd } from '../build/test/support/run.js'
import { testSeed } from '../build/test/support/seed.js'
import { bundleTests } from './bundle-tests.mjs'
import { globSync } from './glob.mjs'
import { hostEnv } from './host-path.mjs'
import { bundle } from './package/bundle.mjs'
import { stagedFor } from './staged.mjs'

const LOG = 'build/test.log'
/** Written by test-time.mjs, a line for each file. */
const TIMES = 'build/test-times'
const CORES = Math.min(availableParallelism(), 4)
/** System tests wait much of the time, but more of them starve their daemons. Unit tests run beside them. */
const SYSTEM_CONCURRENCY = 2 * CORES
/** Checks that a cluster recovers without side effects, which needs daemons that are not starved of CPU. */
const EXCLUSIVE = /integration\/cluster\.test/
/** The native tests that run the shim or the runtime. */
const SANITIZED = /test\/native\/(?!(filter|linking|seccomp-profile)\.)/

const args = process.argv.slice(2)
const words = args.filter((arg) => arg !== '--sanitizers' && arg !== '--quick')
const onlySanitizers = args.includes('--sanitizers')
const isQuick = args.includes('--quick')
const isCi = process.env.CI === 'true' || process.env.CI === '1'
const sourceOf = (file) => file.replace(/^build\//, '').replace(/\.js$/, '.ts')
// The compiler leaves the output of deleted sources behind.
const matching = globSync('build/test', /\.test\.js$/).filter(
  (file) => existsSync(sourceOf(file)) && (words.length === 0 || words.some((word) => file.includes(word))),
)
const unitFiles = matching.filter((file) => !isSystemTest(file))
const systemFiles = isQuick ? [] : longestFirst(matching.filter((file) => !unitFiles.includes(file)))
const files = [...unitFiles, ...systemFiles]
if (files.length === 0) {
  console.error(`no ${isQuick ? 'unit test' : 'test'} file has ${words.join(' or ')} in its path`)
  process.exit(1)
}

rmSync(TIMES, { force: true })
// Tests connect only to their own servers. With this variable, each start of Node.js loads all CA certificates, which
// doubles the CPU time of a `shoal` command.
delete hostEnv.NODE_EXTRA_CA_CERTS
Object.assign(hostEnv, await stagedFor(systemFiles), { SHOAL_TEST_TIMES: TIMES })
if (hostEnv.SHOAL_STAGED) hostEnv.SHOAL_TEST_PROGRAMS = await testPrograms()

const CLEAR_LINE = process.stdout.isTTY ? '\r\u001b[K' : ''
const print = (text) => console.log(CLEAR_LINE + text)
const run = new TestRun({ isStrict: isCi, logFile: LOG, env: hostEnv, print })
const started = performance.now()
const elapsed = () => `${Math.round((performance.now() - started) / 1000)} s`
const progress = setInterval(printProgress, process.stdout.isTTY ? 1000 : 60_000)
print(`seed ${testSeed()}; output of tests and daemons goes to ${LOG}`)

if (onlySanitizers) {
  if (await buildSanitized()) await runUnderSanitizers()
} else if (isQuick) {
  if (words.length === 0) await runProgram('checks', process.execPath, ['scripts/check.mjs'])
  await runUnitTests()
} else {
  // The compiler takes the place of the unit tests until it is done.
  const sanitizedBuild = isCi && args.length === 0 ? buildSanitized() : Promise.resolve(false)
  await Promise.all([sanitizedBuild.then(runUnitTests), runSystemTests(sanitizedBuild)])
  // Both wait most of the time.
  await Promise.all([
    run.run({ files: systemFiles.filter((file) => EXCLUSIVE.test(file)), concurrency: 1 }),
    args.length === 0 && runProgram('demonstration', 'bin/shoal', ['lab', 'demo', '--once', '--name', 'test']),
  ])
}

clearInterval(progress)
logTimes()
print(`took ${elapsed()}\n${run.summary()}`)
process.exit(run.isSuccess ? 0 : 1)

function printProgress() {
  const finished = run.reports.filter((report) => report.isFinished).length
  const line = `[${elapsed()}] ${finished} of ${run.reports.length} files done`
  process.stdout.write(process.stdout.isTTY ? `${CLEAR_LINE}${line}: ${run.counts}` : `${line}\n`)
}

async function runUnitTests() {
  if (unitFiles.length === 0) return
  const root = mkdtempSync('build/test-bundles-')
  try {
    await bundleTests(unitFiles, root)
    const node = process.env.SHOAL_UNIT_TEST_NODE
    if (node) print(`unit tests run on ${node}`)
    await run.run({
      files: groupByProcess(unitFiles),
      root,
      node,
      concurrency: systemFiles.length > 0 ? CORES : 2 * CORES,
    })
  } finally {
    rmSync(root, { recursive: true })
  }
}

async function runSystemTests(sanitizedBuild) {
  await run.run({ files: systemFiles.filter((file) => !EXCLUSIVE.test(file)), concurrency: SYSTEM_CONCURRENCY })
  if (await sanitizedBuild) await runUnderSanitizers()
}

/** Programs that tests start by the dozen, each as one file like the daemon. Returns their folder. */
async function testPrograms() {
  const tree = join(hostEnv.SHOAL_STAGED, '../test-programs')
  const place = 'build/src/test'
  mkdirSync(`${tree}/build/src/cli`, { recursive: true })
  cpSync('build/src/cli/start.cjs', `${tree}/build/src/cli/start.cjs`)
  symlinkSync(join(hostEnv.SHOAL_STAGED, 'build/native'), `${tree}/build/native`)
  writeFileSync(`${tree}/package.json`, '{}')
  for (const program of ['overlay/support/host-process.js', 'engine/support/daemon.js', 'build/solver/engine-host.js'])
    await bundle(`build/test/${program}`, tree, `${place}/${basename(program)}`)
  return resolve(tree, place)
}

/** Counts the program's exit status as one test. Returns whether it passed. */
async function runProgram(name, program, programArgs) {
  const { status, stdout, stderr } = await runToEnd(program, programArgs, { env: hostEnv })
  appendFileSync(LOG, stdout + stderr)
  if (status !== 0) print(`FAILED: ${name}\n${stdout}${stderr}`)
  run.add(name, status === 0 ? undefined : `${program} ${programArgs.join(' ')} exited with ${status}`)
  return status === 0
}

function buildSanitized() {
  return runProgram('sanitizer build', 'make', ['-s', '-j2', '-C', 'native', 'sanitized'])
}

/** A report fails the run even where no test noticed: many tests expect the program to fail. */
async function runUnderSanitizers() {
  const reports = mkdtempSync(join(tmpdir(), 'shoal-sanitizers-'))
  const options = `log_path=${reports}/report`
  await run.run({
    files: files.filter((file) => SANITIZED.test(file)),
    concurrency: SYSTEM_CONCURRENCY,
    label: 'ASan, UBSan',
    env: { SHOAL_TEST_SANITIZERS: '1', ASAN_OPTIONS: `${options}:detect_leaks=0`, UBSAN_OPTIONS: options },
  })
  const found = readdirSync(reports).map((name) => readFileSync(join(reports, name), 'utf8'))
  rmSync(reports, { recursive: true })
  for (const report of found) print(report)
  run.add('sanitizer reports', found.length > 0 ? `${found.length} reports` : undefined)
}

function logTimes() {
  if (!existsSync(TIMES)) return
  const rows = readFileSync(TIMES, 'utf8')
    .trim()
    .split('\n')
    .map((line) => line.split(' '))
  appendFileSync(LOG, 'seconds for each file: elapsed, CPU, idle after its last test\n')
  for (const [elapsedMs, cpuMs, idleMs, url] of rows.sort((a, b) => b[0] - a[0])) {
    const seconds = [elapsedMs, cpuMs, idleMs].map((ms) => String(Math.round(ms / 1000)).padStart(5))
    appendFileSync(LOG, `${seconds.join('')} ${url.replace(/.*build\/test\//, '')}\n`)
  }
}
