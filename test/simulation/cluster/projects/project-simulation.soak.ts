// npm run soak -- project-simulation [--actions N] [--seed N] [--trace] [--known] [--report FAULT]...
// See docs/internals/project-simulation.md.
import { parseArgs } from 'node:util'
import { soakSeed } from '../../../support/seed.js'
import { fixedFaults, readKnownFaults } from './generated/findings.js'
import { drawPlan } from './generated/plan.js'
import { REQUIRED_STATES, runSeed, Totals, wholeNumber } from './generated/seeds.js'

/** The default number of actions. A run of at least this length has to reach all required states. */
const LONG_RUN_ACTIONS = 2000
/** A long run fails while one of these has a known fault. */
const DATA_CHECKS = ['rows', 'schema', 'writers', 'isolation', 'undo', 'status']

const { values } = parseArgs({
  options: {
    actions: { type: 'string' },
    seed: { type: 'string' },
    trace: { type: 'boolean' },
    known: { type: 'boolean' },
    report: { type: 'string', multiple: true, default: [] },
  },
})
const listed = readKnownFaults()
const unknown = values.report.find((name) => name !== 'all' && !listed.some((fault) => fault.name === name))
if (unknown)
  throw new Error(`no known fault "${unknown}": choose from all, ${listed.map(({ name }) => name).join(', ')}`)
if (values.known && (values.seed || values.actions))
  throw new Error('--known runs the seeds of the known faults: remove --seed and --actions')
const knownFaults = listed.filter(({ name }) => !values.report.includes(name) && !values.report.includes('all'))
const actionsMax = wholeNumber('--actions', values.actions) ?? (values.seed ? 1 : LONG_RUN_ACTIONS)
const totals = new Totals()
const errors: string[] = []

const missingStates = (): string[] => REQUIRED_STATES.filter((state) => !totals.reached.has(state))

/** A long run that lacks a rare state goes on, for at most as many actions again. */
function isDone(): boolean {
  const isIncomplete = actionsMax >= LONG_RUN_ACTIONS && missingStates().length > 0
  return totals.actionCount >= (isIncomplete ? 2 : 1) * actionsMax
}

async function run(seed: number): Promise<void> {
  if (values.trace) console.log(JSON.stringify(drawPlan(seed)))
  const result = await runSeed(seed, { knownFaults, trace: values.trace ? console.log : undefined })
  totals.add(`seed ${seed}`, result)
  if (!result.violation) errors.push(...fixedFaults(knownFaults, seed, result.met))
}

if (values.known) for (const seed of new Set(listed.map((fault) => fault.seed))) await run(seed)
else for (let seed = soakSeed(values.seed); !isDone(); seed++) await run(seed)

const missing = missingStates()
if (totals.runCount > 1 && missing.length > 0) console.log(`not reached: ${missing.join('; ')}`)
if (totals.actionCount >= LONG_RUN_ACTIONS && missing.length > 0)
  errors.push('a long run has to reach all required states')
if (totals.actionCount >= LONG_RUN_ACTIONS)
  for (const { name } of listed.filter(({ check }) => DATA_CHECKS.includes(check)))
    errors.push(`known fault ${name} is a wrong result or lost data, which has to be fixed`)
for (const error of errors) console.log(error)
totals.print()
process.exitCode = totals.failureCount + errors.length > 0 ? 1 : 0
