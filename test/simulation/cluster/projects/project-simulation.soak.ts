// npm run soak -- project-simulation [SEEDS] [--seed N] [--with ACTION]... [--file SCENARIO] [--trace] [--no-shrink]
//   [--no-coverage] [--report FAULT]...
// See docs/internals/project-simulation.md.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { soakSeed } from '../../../support/seed.js'
import { Coverage } from './coverage.js'
import type { Result } from './run.js'

/** The code that fills volumes and restores them. */
const VOLUME_CODE = /^(runtime\/volume\/(source|image-points|point)|worker\/volumes\/(source|point|restore-point))/
/** Fewer seeds do not reach every action. */
const SEEDS_FOR_ALL_ACTIONS = 100
/** Gets the scenario of each seed that fails, and its stack's commands with their output. */
const FAILURES_DIR = 'build/project-simulation'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seed: { type: 'string' },
    with: { type: 'string', multiple: true, default: [] },
    file: { type: 'string' },
    report: { type: 'string', multiple: true, default: [] },
    trace: { type: 'boolean' },
    'no-shrink': { type: 'boolean' },
    'no-coverage': { type: 'boolean' },
  },
})
const count = Number(positionals[0] ?? (values.seed || values.file ? 1 : 200))
if (!Number.isInteger(count) || count < 1) throw new Error(`invalid number of seeds "${positionals[0]}"`)
const coverage = values['no-coverage'] || count === 1 ? null : new Coverage()
await coverage?.start()
const { commandBundle } = await import('../model/laptop/command-bundle.js')
const { ACTIONS, runSeed, Tally } = await import('./generator.js')
const { readKnownFaults } = await import('./known-faults.js')
const { runScenario } = await import('./run.js')
const { shrink } = await import('./shrink.js')
const { formatScenario, parseScenario } = await import('./steps.js')

const unknown = values.with.find((name) => !ACTIONS.some((action) => action.name === name))
if (unknown) throw new Error(`no action "${unknown}": choose from ${ACTIONS.map(({ name }) => name).join(', ')}`)
const given = values.file ? parseScenario(readFileSync(values.file, 'utf8')) : null
const first = soakSeed(values.seed ?? given?.seed)
const knownFaults = given ? [] : readKnownFaults().filter(({ name }) => !values.report.includes(name))
const options = { knownFaults, trace: values.trace ? console.log : undefined }
const tally = new Tally()
const known = new Map<string, number[]>()
let [seeds, failures] = [0, 0]

for (let seed = first; seed < first + count; seed++) {
  const result = await (given
    ? runScenario({ ...given, seed }, options)
    : runSeed(seed, { ...options, tally, favoured: () => values.with }))
  seeds++
  for (const name of result.known) known.set(name, [...(known.get(name) ?? []), seed])
  if (result.known.length > 0) console.log(`seed ${seed} meets ${result.known.join(', ')}`)
  if (!result.violation) continue
  failures++
  if (!given) save(result)
  console.log(`seed ${seed} violates ${result.violation.check}: ${result.violation.message}`)
  if (values['no-shrink'] || values.trace) continue
  await printShrunk(result)
  break
}

const { user, system } = process.cpuUsage()
const cpuS = (user + system) / 1e6
if (count > 1)
  for (const [name, { runs, effects }] of tally.counts) console.log(`${name}: ${effects} of ${runs} took effect`)
if (coverage) await printCoverage(coverage)
for (const [name, all] of known) console.log(`known fault ${name}: ${all.length} times, first with seed ${all[0]}`)
const idle = seeds >= SEEDS_FOR_ALL_ACTIONS && !given ? tally.withoutEffect : []
if (idle.length > 0) console.log(`these actions never took effect: ${idle.join(', ')}`)
console.log(
  `${failures} of ${seeds} seeds failed: ${tally.total} actions in ${cpuS.toFixed(1)} CPU seconds, ${(tally.total / cpuS).toFixed(1)} a second`,
)
process.exitCode = failures > 0 || idle.length > 0 ? 1 : 0

function save({ scenario, commands }: Result): void {
  mkdirSync(FAILURES_DIR, { recursive: true })
  writeFileSync(`${FAILURES_DIR}/${scenario.seed}.yaml`, formatScenario(scenario))
  writeFileSync(`${FAILURES_DIR}/${scenario.seed}.txt`, commands)
}

async function printShrunk(failed: Result): Promise<void> {
  let last = failed
  await shrink(failed.scenario, async (scenario) => {
    const result = await runScenario(scenario, { knownFaults })
    if (result.violation?.check !== failed.violation!.check) return false
    if (result.scenario.steps.length < last.scenario.steps.length)
      console.log(`it fails with ${result.scenario.steps.length} steps`)
    last = result
    return true
  })
  console.log(
    `\n${formatScenario(last.scenario)}\n${last.script}\n# ${last.violation!.check}: ${last.violation!.message}\n`,
  )
}

async function printCoverage(measured: Coverage): Promise<void> {
  await measured.collect(commandBundle())
  const print = (name: string, pattern: RegExp): void => {
    const [run, all] = measured.share(pattern)
    console.log(`${String(Math.round((100 * run) / all)).padStart(3)} % of ${String(all).padStart(5)} lines  ${name}`)
  }
  for (const folder of measured.folders) print(folder, new RegExp(`^${folder}/`))
  print('the code that fills and restores volumes', VOLUME_CODE)
}
