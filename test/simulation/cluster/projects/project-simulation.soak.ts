// npm run soak -- project-simulation [SEEDS] [--seed N] [--with ACTION]... [--file SCENARIO] [--trace] [--no-shrink]
//   [--no-coverage] [--report FAULT]... [--actions N] [--minutes N] [--length N]
// See docs/internals/project-simulation.md.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { constants } from 'node:os'
import { parseArgs } from 'node:util'
import { soakSeed } from '../../../support/seed.js'
import { Coverage } from './coverage.js'
import type { Result } from './run.js'

/** The code that fills volumes and restores them. */
const VOLUME_CODE = /^(runtime\/volume\/(source|image-points|point)|worker\/volumes\/(source|point|restore-point))/
/** The number of actions from which a run includes every kind. They are about 100 seeds. */
const ACTIONS_FOR_ALL_KINDS = 1300
/** Gets the scenario of each seed that fails, and its stack's commands with their output. */
const FAILURES_DIR = 'build/project-simulation'
/** The length of a seed in a run with a limit. The start of a cluster and the first deploys then take less of the time. */
const LONG_RUN_LENGTH = 48

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seed: { type: 'string' },
    with: { type: 'string', multiple: true, default: [] },
    file: { type: 'string' },
    report: { type: 'string', multiple: true, default: [] },
    actions: { type: 'string' },
    minutes: { type: 'string' },
    length: { type: 'string' },
    trace: { type: 'boolean' },
    'no-shrink': { type: 'boolean' },
    'no-coverage': { type: 'boolean' },
  },
})
const [actionsMax, minutesMax] = [numberOf('actions', values.actions), numberOf('minutes', values.minutes)]
const isLongRun = actionsMax !== undefined || minutesMax !== undefined
if (values.file && (isLongRun || values.length))
  throw new Error('a scenario has its own steps: remove --actions, --minutes and --length')
const count = numberOf('seeds', positionals[0]) ?? (isLongRun ? Infinity : values.seed || values.file ? 1 : 200)
const length = numberOf('actions of a seed', values.length) ?? (isLongRun ? LONG_RUN_LENGTH : undefined)
const coverage = values['no-coverage'] || count === 1 ? null : new Coverage()
await coverage?.start()
const { commandBundle } = await import('../model/laptop/command-bundle.js')
const { Findings, signatureOf } = await import('./findings.js')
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
const [known, failures] = [new Findings(), new Findings()]
let [seeds, actionsAtFailure] = [0, 0]

// Node.js calls this when a run next waits for the machine, which is at its end at the latest.
for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.on(signal, () => {
    printTotals()
    process.exit(128 + constants.signals[signal])
  })

const isAtLimit = (): boolean =>
  seeds >= count || tally.total >= (actionsMax ?? Infinity) || process.uptime() / 60 >= (minutesMax ?? Infinity)

for (let seed = first; !isAtLimit(); seed++) {
  const result = await (given
    ? runScenario({ ...given, seed }, options)
    : runSeed(seed, { ...options, tally, length, favoured: () => values.with }))
  seeds++
  for (const name of result.known) known.add(name, seed)
  if (result.known.length > 0) console.log(`seed ${seed} meets ${result.known.join(', ')}`)
  const { violation } = result
  if (violation) {
    failures.add(signatureOf(violation), seed)
    actionsAtFailure = tally.total
    const message = isLongRun ? violation.message.replaceAll('\n', ' | ') : violation.message
    console.log(`seed ${seed} violates ${violation.check}: ${message}${given ? '' : ` (${save(result)})`}`)
  }
  if (isLongRun) console.log(`after seed ${seed}, ${progress()}`)
  else if (violation && !values['no-shrink'] && !values.trace) {
    await printShrunk(result)
    break
  }
}

if (coverage) await printCoverage(coverage)
process.exitCode = printTotals() ? 0 : 1

function numberOf(what: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`invalid number of ${what} "${text}": give a whole number above 0`)
  return Number(text)
}

function progress(): string {
  const { user, system } = process.cpuUsage()
  const cpuS = (user + system) / 1e6
  const speed = `${tally.total} actions in ${cpuS.toFixed(1)} CPU seconds, ${(tally.total / cpuS).toFixed(1)} a second`
  const since = failures.total > 0 ? `, ${tally.total - actionsAtFailure} since the last failure` : ''
  return `${failures.total} of ${seeds} seeds failed: ${speed}${since}`
}

/** Returns whether the run has passed. */
function printTotals(): boolean {
  if (count > 1)
    for (const [name, { runs, effects }] of tally.counts) console.log(`${name}: ${effects} of ${runs} took effect`)
  if (count > 1) for (const line of tally.pairs.lines()) console.log(line)
  for (const line of known.lines()) console.log(`known fault, ${line}`)
  for (const line of failures.lines()) console.log(`failure, ${line}`)
  const idle = tally.total >= ACTIONS_FOR_ALL_KINDS ? tally.withoutEffect : []
  if (idle.length > 0) console.log(`these actions never took effect: ${idle.join(', ')}`)
  console.log(progress())
  return failures.total === 0 && idle.length === 0
}

/** Returns the path of the scenario. */
function save({ scenario, commands }: Result): string {
  mkdirSync(FAILURES_DIR, { recursive: true })
  writeFileSync(`${FAILURES_DIR}/${scenario.seed}.yaml`, formatScenario(scenario))
  writeFileSync(`${FAILURES_DIR}/${scenario.seed}.txt`, commands)
  return `${FAILURES_DIR}/${scenario.seed}.yaml`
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
