// npm test (docs/internals/contributing.md, "Tests").
//
//   npm test                          the quick files, and a few labs
//   npm test -- --all                 every file, and the demonstration; in CI also the native tests under sanitizers
//   npm test -- --all --shard 2/3     a third of that
//   npm test -- --all --record-times  also writes test/runner/times.tsv
//   npm test -- raft engine           all files whose path contains one of the words
//   npm test -- --sanitizers          only the native tests under ASan and UBSan
//   npm run test:quick                the checks, and the files that need neither root nor a daemon
import { execFileSync } from 'node:child_process'
import {
  appendFileSync,
  cpSync,
  existsSync,
  globSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { progressText } from '../build/test/runner/progress.js'
import { writeResticWrapper } from '../build/test/runner/restic-wrapper.js'
import { groupByProcess, isSystemTest, longestFirst } from '../build/test/runner/selection.js'
import { filesOfShard, isInShortRun, parseShard } from '../build/test/runner/sizes.js'
import { TestRun } from '../build/test/runner/test-run.js'
import { testName, writeTimes } from '../build/test/runner/times.js'
import { writeCertificates } from '../build/test/support/api-certificates.js'
import { run as runToEnd } from '../build/test/support/run.js'
import { testSeed } from '../build/test/support/seed.js'
import { findPrograms } from '../build/test/support/skip.js'
import { bundleAvaWorker, bundleTests } from './bundle-tests.mjs'
import { hostEnv } from './host-path.mjs'
import { bundle, LOADER } from './package/bundle.mjs'
import { stagedFor, warmDaemon } from './staged.mjs'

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

/** With fewer files, generating certificates in advance saves no time. */
const SHARED_CERTIFICATES_FILES_MIN = 100
/** With fewer system test files, filling the daemon's code cache saves no time. */
const WARM_DAEMON_FILES_MIN = 20

const { values: flags, positionals: words } = parseFlags()
const onlySanitizers = flags.sanitizers
const isQuick = flags.quick
const shard = parseShard(flags.shard ?? '1/1') ?? fail(`--shard ${flags.shard}: give a number and a count, such as 2/3`)
const isWhole = words.length === 0 && !isQuick && !onlySanitizers
const isShort = isWhole && !flags.all
const isFull = isWhole && flags.all
if (flags['record-times'] && (!isFull || shard.count > 1))
  fail('--record-times needs all files: npm test -- --all --record-times')
const isCi = process.env.CI === 'true' || process.env.CI === '1'
const sourceOf = (file) => file.replace(/^build\//, '').replace(/\.js$/, '.ts')
// The compiler leaves the output of deleted sources behind.
const matching = globSync('build/test/**/*.test.js')
  .sort()
  .filter((file) => existsSync(sourceOf(file)) && (words.length === 0 || words.some((word) => file.includes(word))))
const selected = filesOfShard(isShort ? matching.filter(isInShortRun) : matching, shard)
const unitFiles = selected.filter((file) => !isSystemTest(file))
const systemFiles = isQuick ? [] : longestFirst(selected.filter((file) => !unitFiles.includes(file)))
const files = [...unitFiles, ...systemFiles]
if (files.length === 0) fail(`no ${isQuick ? 'unit test' : 'test'} file has ${words.join(' or ')} in its path`)
if (isWhole) printMissingTools()

rmSync(TIMES, { force: true })
// Tests connect only to their own servers. With this variable, each start of Node.js loads all CA certificates, which
// doubles the CPU time of a `shoal` command.
delete hostEnv.NODE_EXTRA_CA_CERTS
Object.assign(hostEnv, await stagedFor(systemFiles), { SHOAL_TEST_TIMES: TIMES, SHOAL_TEST_WORKER: await avaWorker() })
if (hostEnv.SHOAL_STAGED) hostEnv.SHOAL_TEST_PROGRAMS = await testPrograms()
if (files.length >= SHARED_CERTIFICATES_FILES_MIN) hostEnv.SHOAL_TEST_CERTIFICATES = sharedCertificates()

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
  const sanitizedBuild = isCi && isFull ? buildSanitized() : Promise.resolve(false)
  await Promise.all([
    sanitizedBuild.then(runUnitTests).then(() => printPhase('unit tests')),
    runSystemTests(sanitizedBuild),
  ])
  // Both wait most of the time.
  await Promise.all([
    run.run({ files: systemFiles.filter((file) => EXCLUSIVE.test(file)), concurrency: 1 }),
    isFull &&
      shard.number === 1 &&
      runProgram('demonstration', 'bin/shoal', ['lab', 'demo', '--once', '--name', 'test']),
  ])
}

clearInterval(progress)
logTimes()
if (isShort) printLeftOut()
print(`took ${elapsed()}\n${run.summary()}`)
process.exit(run.isSuccess ? 0 : 1)

function fail(message) {
  console.error(message)
  process.exit(1)
}

function parseFlags() {
  const flag = { type: 'boolean', default: false }
  const options = { all: flag, quick: flag, sanitizers: flag, 'record-times': flag, shard: { type: 'string' } }
  try {
    return parseArgs({ options, allowPositionals: true })
  } catch (e) {
    return fail(`${e.message.split('. ')[0]}: the options are --${Object.keys(options).join(', --')}`)
  }
}

function printMissingTools() {
  const missing = readFileSync('scripts/test-packages.txt', 'utf8')
    .trim()
    .split('\n')
    .map((line) => line.split(' '))
    .filter(([path]) => !existsSync(path) && !(path.includes('bin/') && findPrograms(basename(path)).length > 0))
    .map(([, name]) => name)
  if (missing.length > 0)
    console.log(
      `tests are skipped if they need a missing tool. To install these: apt-get install --no-install-recommends ${missing.join(' ')}`,
    )
  if (!process.env.BUILD_DOCKER)
    console.log('tests that need a current buildx, Compose or promtool may be skipped: .ci/run downloads these')
}

function printLeftOut() {
  const leftOut = matching.filter((file) => !isInShortRun(file)).map(testName)
  appendFileSync(LOG, `left out: ${leftOut.sort().join(' ')}\n`)
  print(
    `left out: ${leftOut.length} slow files (listed in ${LOG}) and the demonstration. npm test -- --all runs them too`,
  )
}

function printProgress() {
  const text = progressText(files, run.reports)
  if (!process.stdout.isTTY) return console.log(`[${elapsed()}] ${text}`)
  process.stdout.write(CLEAR_LINE + `[${elapsed()}] ${run.counts}; ${text}`.slice(0, process.stdout.columns - 1))
}

/** Generates the certificates that tests copy. Returns their directory. */
function sharedCertificates() {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-certificates-'))
  process.on('exit', () => rmSync(dir, { recursive: true }))
  writeCertificates(dir)
  return dir
}

/** Bundles the program that ava starts for each file. Returns its path. */
async function avaWorker() {
  const dir = mkdtempSync('build/test-worker-')
  process.on('exit', () => rmSync(dir, { recursive: true }))
  return bundleAvaWorker(dir)
}

async function runUnitTests() {
  if (unitFiles.length === 0) return
  const root = mkdtempSync('build/test-bundles-')
  try {
    await bundleTests(unitFiles, root)
    await run.run({
      files: groupByProcess(unitFiles),
      root,
      // The processes load the same chunks.
      env: { NODE_COMPILE_CACHE: resolve(root, 'compile-cache') },
      concurrency: systemFiles.length > 0 ? CORES : 2 * CORES,
    })
  } finally {
    rmSync(root, { recursive: true })
  }
}

/** The variable that gives labs the daemon with a filled code cache. Without it, they use the staged one. */
async function warmDaemonEnv() {
  if (!hostEnv.SHOAL_STAGED || systemFiles.length < WARM_DAEMON_FILES_MIN) return {}
  try {
    return { SHOAL_TEST_DAEMON: await warmDaemon(hostEnv.SHOAL_STAGED, hostEnv) }
  } catch (e) {
    print(`failed to fill the daemon's code cache, so system tests take longer: ${e.message}`)
    return {}
  }
}

/** The PATH with which the daemons of tests create repositories that restic opens quickly. */
function resticWrapperEnv() {
  const [restic] = findPrograms('restic')
  if (!restic) return {}
  const dir = writeResticWrapper(restic)
  process.on('exit', () => rmSync(dir, { recursive: true }))
  return { PATH: `${dir}:${hostEnv.PATH}` }
}

async function runSystemTests(sanitizedBuild) {
  const env = { ...(await warmDaemonEnv()), ...resticWrapperEnv() }
  await run.run({ files: systemFiles.filter((file) => !EXCLUSIVE.test(file)), concurrency: SYSTEM_CONCURRENCY, env })
  printPhase('system tests')
  if (!(await sanitizedBuild)) return
  await runUnderSanitizers()
  printPhase('sanitizers')
}

function printPhase(name) {
  if (isCi) print(`phase ${name}: done after ${elapsed()}`)
}

/** Programs that tests start by the dozen, each as one file like the daemon. Returns their folder. */
async function testPrograms() {
  const tree = join(hostEnv.SHOAL_STAGED, '../test-programs')
  const place = 'build/src/test'
  for (const file of [...LOADER, 'package.json']) cpSync(join(hostEnv.SHOAL_STAGED, file), join(tree, file))
  symlinkSync(join(hostEnv.SHOAL_STAGED, 'build/native'), `${tree}/build/native`)
  cpSync('scripts/test-v8.cjs', `${tree}/${place}/test-v8.cjs`)
  for (const program of [
    'overlay/support/host-process.js',
    'engine/support/daemon.js',
    'build/solver/engine-host.js',
  ]) {
    const path = `${place}/${basename(program)}`
    await bundle(`build/test/${program}`, tree, path)
    writeFileSync(join(tree, path), `require('./test-v8.cjs')\n${readFileSync(join(tree, path), 'utf8')}`)
  }
  // Without an IPC channel, this program ends when it has loaded its modules.
  const host = join(tree, place, 'host-process.cjs')
  const writeCache = ['scripts/write-code-cache.cjs', tree, host, `${host}.code`]
  execFileSync(process.execPath, ['--require', './scripts/test-v8.cjs', ...writeCache], { env: hostEnv })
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
  if (flags['record-times']) {
    // A file's first row counts: its second is from the run under sanitizers.
    const times = rows.map(([elapsedMs, cpuMs, , url]) => [
      testName(url),
      { cpuS: cpuMs / 1000, elapsedS: elapsedMs / 1000 },
    ])
    writeTimes(new Map(times.reverse()))
  }
  appendFileSync(LOG, 'seconds for each file: elapsed, CPU, idle after its last test\n')
  for (const [elapsedMs, cpuMs, idleMs, url] of rows.sort((a, b) => b[0] - a[0])) {
    const seconds = [elapsedMs, cpuMs, idleMs].map((ms) => String(Math.round(ms / 1000)).padStart(5))
    appendFileSync(LOG, `${seconds.join('')} ${url.replace(/.*build\/test\//, '')}\n`)
  }
}
