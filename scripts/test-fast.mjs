// npm run test:fast: the pure tests, without the build and the checks (docs/internals/contributing.md, "Fast tests").
//
//   npm run test:fast                 all of them
//   npm run test:fast -- raft engine  only files whose path contains one of the words
//   npm run test:fast -- --changed    only files that have not passed with the current code and data
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'
import { bundleTests } from './bundle-tests.mjs'
import { hashOf, hashOfPath } from './hash.mjs'
import { hostEnv } from './host-path.mjs'
import { fail } from './options.mjs'
import { transpile } from './transpile.mjs'

const CACHE = 'build/fast'
const LOG = `${CACHE}/test.log`
/** Written by test-time.mjs. */
const TIMES = `${CACHE}/test-times`
/** Written by test-inputs.mjs. */
const INPUTS = `${CACHE}/inputs`
const PASSED = `${CACHE}/passed.json`
const BUNDLES = `${CACHE}/bundles`
const KEPT_BUNDLES = 4

const args = process.argv.slice(2)
const words = args.filter((arg) => arg !== '--changed')
const unknown = words.find((word) => word.startsWith('-'))
if (unknown) fail(`unknown option ${unknown}; the only option is --changed`)
// npm keeps an option that stands before `--` for itself.
const onlyChanged = args.includes('--changed') || process.env.npm_config_changed === 'true'
const isCi = process.env.CI === 'true' || process.env.CI === '1'

const { ImportGraph, PassedTests, TestRun, groupByProcess, isFastTest, testSeed } = await importRunner()
const env = { ...hostEnv, NODE_EXTRA_CA_CERTS: undefined, SHOAL_TEST_TIMES: TIMES, SHOAL_TEST_INPUTS: resolve(INPUTS) }
const run = new TestRun({ isStrict: isCi, logFile: LOG, env, print: console.log })

const compiler = hashOf(
  ...['package-lock.json', 'node_modules/.package-lock.json', 'tsconfig.base.json'].map(hashOfPath),
  ...['scripts/transpile.mjs', 'scripts/proto.mjs'].map(hashOfPath),
)
/** What every bundle and every result depends on. */
const common = hashOf(
  compiler,
  process.cwd(),
  ...['package.json', 'proto/**', 'scripts/**', `${CACHE}/runner.mjs`].map(hashOfPath),
)
const variables = Object.entries(process.env).filter(([name]) =>
  /^(SHOAL_.*|CI|TZ|LANG|LC_.*|NODE_OPTIONS)$/.test(name),
)

const modules = await transpile(CACHE, compiler).catch(failBuild)
const hashes = new Map([...modules].map(([path, code]) => [path, hashOf(code)]))
const graph = new ImportGraph(modules)
const files = [...modules.keys()].filter(
  (file) =>
    file.endsWith('.test.js') &&
    (words.length === 0 || words.some((word) => file.includes(word))) &&
    isFastTest(file, new Map([...graph.loadedBy(file)].map((path) => [path, modules.get(path) ?? '']))),
)
if (files.length === 0) fail(`no fast test file has ${words.join(' or ')} in its path; npm test runs the others too`)

const passed = new PassedTests({
  stateFile: PASSED,
  environment: hashOf(common, process.version, variables.sort()),
  graph,
  hashes,
  hashOfPath,
})
const selected = onlyChanged ? passed.changedAmong(files) : files
if (selected.length === 0) {
  console.log(`nothing that these ${files.length} files use has changed since they passed\n${run.counts}`)
  process.exit(0)
}

console.log(`seed ${testSeed()}; ${selected.length} of ${files.length} files; their output goes to ${LOG}`)
passed.forget(selected)
const root = await cachedBundles(selected).catch(failBuild)
for (const list of [TIMES, INPUTS]) writeFileSync(list, '')
const groups = groupByProcess(selected.map((file) => join(CACHE, file)))
await run.run({
  files: groups.map((group) => group.map((file) => relative(CACHE, file))),
  root,
  concurrency: availableParallelism(),
})
recordResults(root)
finish()

/** The modules of test/runner, which the compiler may not have built. */
async function importRunner() {
  const names = ['runner/import-graph', 'runner/passed-tests', 'runner/selection', 'runner/test-run', 'support/seed']
  const outfile = resolve(CACHE, 'runner.mjs')
  await build({
    stdin: { contents: names.map((name) => `export * from './test/${name}.ts'`).join('\n'), resolveDir: '.' },
    define: { 'import.meta.url': JSON.stringify(pathToFileURL('build/test/runner/test-run.js')) },
    outfile,
    bundle: true,
    format: 'esm',
    platform: 'node',
  })
  return import(pathToFileURL(outfile))
}

/** Returns the directory of the files' bundles, whose name is a hash of all that they are made of. */
async function cachedBundles(files) {
  const loaded = new Set(files.flatMap((file) => [...graph.loadedBy(file)]))
  const dir = join(BUNDLES, hashOf(common, files, ...[...loaded].map((path) => hashes.get(path))))
  if (existsSync(dir)) return dir
  mkdirSync(BUNDLES, { recursive: true })
  const others = readdirSync(BUNDLES).map((name) => join(BUNDLES, name))
  others.sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs)
  for (const old of [`${dir}.new`, ...others.slice(KEPT_BUNDLES - 1)]) rmSync(old, { recursive: true, force: true })
  await bundleTests(files, resolve(`${dir}.new`), resolve(CACHE), (path) => resolve(relative(CACHE, path)))
  renameSync(`${dir}.new`, dir)
  return dir
}

function recordResults(root) {
  const lines = readFileSync(INPUTS, 'utf8').split('\n').filter(Boolean)
  const entries = lines.map((line) => JSON.parse(line))
  // A failure of ava itself has a report of its own, and makes all results doubtful.
  const isReliable = run.reports.every((report) => selected.includes(report.file))
  const inputs = new Map()
  for (const report of run.reports) {
    const own = entries.filter((entry) => entry.file === resolve(root, report.file))
    const violation = own.find((entry) => entry.violation)?.violation
    if (violation) report.fail(`it ${violation}, so it is not pure: add it to NOT_PURE in test/runner/selection.ts`)
    if (isReliable && report.failures.length === 0)
      inputs.set(report.file, Object.fromEntries(own.map(({ path, hash }) => [path, hash])))
  }
  passed.record(inputs)
}

function failBuild(error) {
  console.log(`FAILED: build\n${error.message}`)
  run.add('build', 'the sources do not compile')
  finish()
}

function finish() {
  console.log(`took ${Math.round(performance.now() / 1000)} s\n${run.summary()}`)
  process.exit(run.isSuccess ? 0 : 1)
}
