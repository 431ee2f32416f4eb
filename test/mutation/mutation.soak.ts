// npm run soak -- mutation [COUNT | MUTANT…] [--seed N] [--budget SECONDS] [--incremental] [--short] [--tests PREFIX]…
// Lists the mutants that no test notices (docs/internals/mutation-tests.md).

import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { parseArgs } from 'node:util'
import { isInShortRun } from '../runner/sizes.js'
import { testName } from '../runner/times.js'
import { soakSeed } from '../support/seed.js'
import { type Bundle, buildBundles } from './bundles.js'
import { type Mutant, sample } from './mutants.js'
import { type BaselineTest, MutationRun } from './mutation-run.js'

const DIR = 'build/mutation'
const TARGET_SCORE = 0.9

const { values, positionals } = parseArgs({
  options: {
    seed: { type: 'string' },
    budget: { type: 'string', default: '20' },
    incremental: { type: 'boolean' },
    short: { type: 'boolean' },
    tests: { type: 'string', multiple: true, default: [''] },
  },
  allowPositionals: true,
})
const budgetMs = Number(values.budget) * 1000
if (!(budgetMs > 0)) fail(`invalid budget "${values.budget}": give the seconds of CPU time for each mutant`)
const isSample = /^([1-9]\d*)?$/.test(positionals.join(' '))

const { mutants, bundles } = await buildBundles(
  DIR,
  (file) => values.tests.some((prefix) => testName(file).startsWith(prefix)) && (!values.short || isInShortRun(file)),
)
const unmatched = values.tests.find((prefix) => !bundles.some(({ name }) => name.startsWith(prefix)))
if (unmatched)
  fail(`no test file of this run begins with "${unmatched}": give a path below test/, such as manager/deploys/copies`)
const chosen = isSample
  ? sample(mutants, soakSeed(values.seed), Number(positionals[0] ?? 100))
  : positionals.flatMap(mutantsNamed)
console.log(`${chosen.length} of ${mutants.length} mutants, ${bundles.length} test files`)

const run = new MutationRun(mutants)
for (const bundle of bundles) run.add(await baselineOf(bundle))
const uncovered = mutants.filter((mutant) => !run.isCovered(mutant))
writeFileSync(`${DIR}/no-coverage.txt`, uncovered.map((mutant) => `${describe(mutant)}\n`).join(''))
console.log(`no test covers ${uncovered.length} of all mutants: see ${DIR}/no-coverage.txt`)

const survivors: Mutant[] = []
for (const mutant of chosen) {
  const { status, detail } = await run.test(mutant, budgetMs)
  if (status !== 'killed') survivors.push(mutant)
  const text = `${status.padEnd(12)}${describe(mutant)}\n${' '.repeat(12)}${detail}`
  console.log(text)
  appendFileSync(`${DIR}/results.log`, `${text}\n`)
}
run.stop()
if (survivors.length > 0) console.log(`\nnot noticed:\n${survivors.map(describe).join('\n')}`)
const killed = chosen.length - survivors.length
console.log(`${killed} of ${chosen.length} mutants killed`)
process.exitCode = killed >= chosen.length * (isSample ? TARGET_SCORE : 1) ? 0 : 1

function mutantsNamed(prefix: string): Mutant[] {
  const found = mutants.filter(({ name }) => name.startsWith(prefix))
  if (found.length === 0)
    fail(`no mutant "${prefix}": give a count, a printed name, or a file such as deploys/stacks/plan.ts`)
  return found
}

/** Saved for each file, so an interrupted baseline continues. */
async function baselineOf(file: Bundle): Promise<BaselineTest[]> {
  const path = `${DIR}/baseline/${file.name}.json`
  const key = values.incremental ? 'testHash' : 'hash'
  if (existsSync(path)) {
    const saved: { file: Bundle; tests: BaselineTest[] } = JSON.parse(readFileSync(path, 'utf8'))
    if (saved.file[key] === file[key]) return saved.tests.map((test) => ({ ...test, file }))
  }
  const { tests, failures } = await run.baseline(file)
  const seconds = tests.reduce((sum, test) => sum + test.cpuMs / 1000, 0)
  console.log(`baseline    ${file.name}: ${tests.length} tests, ${seconds.toFixed(1)} s`)
  for (const failure of failures) console.log(`            left out, since it fails without a mutant: ${failure}`)
  if (failures.length > 0) return tests
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(`${path}.new`, JSON.stringify({ file, tests }))
  renameSync(`${path}.new`, path)
  return tests
}

function describe({ name, line, condition }: Mutant): string {
  return `${name}  line ${line}: ${condition.slice(0, 100)}`
}

function fail(message: string): never {
  console.error(message)
  process.exit(2)
}
