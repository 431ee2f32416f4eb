// npm run soak -- project-faults [--operation deploy|rollback] [--victim leader|home] [--commits FIRST-LAST] [--seed N] [--trace]
// Cuts the power of the leader or the home at each commit of an operation. See docs/internals/project-simulation.md.
import { parseArgs } from 'node:util'
import { runStep } from '../run.js'
import type { Simulation } from '../simulation.js'
import { dataVolume } from './generated/database.js'
import type { Fault } from './generated/faults.js'
import { readKnownFaults } from './generated/findings.js'
import { NO_PROTECTION, outageMs, type Plan, SIMPLE_PROJECT, type Step } from './generated/plan.js'
import { GOOD_RELEASE } from './generated/project.js'
import { checkLiveness, runSteps, withProject } from './generated/run.js'
import { Totals, wholeNumber } from './generated/seeds.js'

const stepOf = (action: Step['action']): Step => ({ action, release: GOOD_RELEASE })
/** The steps of each operation. The fault is in the last one. */
const OPERATIONS: Readonly<Record<string, readonly Step[]>> = {
  deploy: [stepOf('release')],
  rollback: [stepOf('release without a rehearsal'), stepOf('rollback with data')],
}

const { values } = parseArgs({
  options: {
    operation: { type: 'string' },
    victim: { type: 'string' },
    commits: { type: 'string' },
    seed: { type: 'string', default: '1' },
    trace: { type: 'boolean' },
  },
})
const seed = wholeNumber('--seed', values.seed)!
const range = values.commits === undefined ? null : /^([1-9]\d*)(?:-([1-9]\d*))?$/.exec(values.commits)
if (values.commits !== undefined && (!range || Number(range[1]) > Number(range[2] ?? range[1])))
  throw new Error(`invalid value "${values.commits}" for --commits: give a number or a range, such as 40-49`)
const options = { knownFaults: readKnownFaults(), trace: values.trace ? console.log : undefined }
const plan: Plan = {
  seed,
  hosts: ['m1', 'm2', 'm3'],
  project: SIMPLE_PROJECT,
  protection: { ...NO_PROTECTION, hasSize: true, rehearsal: 'setting', hasStandby: seed % 2 === 0 },
  startsWithCompose: false,
  hasSecondProject: false,
  steps: [],
}
const totals = new Totals()

for (const operation of chosen('--operation', values.operation, Object.keys(OPERATIONS))) {
  const commitCount = await countCommits(operation)
  const first = Number(range?.[1] ?? 1)
  const last = Math.min(commitCount, Number(range?.[2] ?? range?.[1] ?? commitCount))
  console.log(`${operation}: ${commitCount} commits`)
  for (const victim of chosen('--victim', values.victim, ['leader', 'home'] as const))
    for (let at = first; at <= last; at++) {
      const fault: Fault = { kind: 'power failure', victim, durationMs: outageMs(plan.protection), at, delayMs: 0 }
      const steps = OPERATIONS[operation]!.map((step, i, all) => (i === all.length - 1 ? { ...step, fault } : step))
      const result = await withProject(plan, options, async (operator) => {
        await separateLeader(operator.app.sim)
        await runSteps(operator, steps)
        await checkLiveness(operator, 'none')
      })
      totals.add(`--operation ${operation} --victim ${victim} --commits ${at}`, result)
    }
}
totals.print()
process.exitCode = totals.failureCount > 0 ? 1 : 0

function chosen<T extends string>(option: string, value: string | undefined, all: readonly T[]): readonly T[] {
  if (value === undefined) return all
  if (!all.includes(value as T)) throw new Error(`invalid value "${value}" for ${option}: give ${all.join(' or ')}`)
  return [value as T]
}

/** Gives the leadership to another manager than the home, so that the two victims differ. */
async function separateLeader(sim: Simulation): Promise<void> {
  while (!sim.leader() || sim.leader()!.nodeId === dataVolume(sim, plan.project.name)!.home) {
    if (sim.leader()) await runStep(sim, { name: 'election' })
    await sim.clock.sleep(5000)
  }
}

/** Runs an operation without a fault, and returns the number of its commits. */
async function countCommits(operation: string): Promise<number> {
  const steps = OPERATIONS[operation]!
  let count = 0
  const { violation } = await withProject(plan, { ...options, trace: undefined }, async (operator) => {
    await separateLeader(operator.app.sim)
    await runSteps(operator, steps.slice(0, -1))
    const stop = operator.app.sim.onCommit(() => count++)
    if (!(await runSteps(operator, steps.slice(-1)))) throw new Error('its command has failed')
    stop()
  })
  if (violation) throw new Error(`the ${operation} fails without a fault: ${violation}`)
  return count
}
