import { createHash } from 'node:crypto'
import { seededRng } from '../../../src/common/index.js'
import { isCommandFailure } from '../../integration/operations/shared/actions.js'
import type { Action, Scenario, Step, Violation, Workload } from './contract.js'
import { runEventLoop } from './model/event-loop.js'
import { Simulation, type SimulationOptions } from './simulation.js'
import { describeEvent } from './trace.js'
import { ALWAYS, WORKLOADS } from './workloads/index.js'
import { awaitRecovery } from './workloads/recovery.js'

export interface RunOptions extends Partial<SimulationOptions> {
  /** Whether errors get stack traces, as they do by default. */
  readonly hasStacks?: boolean
}

export interface Result {
  readonly violations: readonly Violation[]
  /** Of the time and the objects of each commit. Two runs of a scenario have the same. */
  readonly digest: string
  readonly simulatedMs: number
  /** The names of the steps that have ended without an error. */
  readonly succeeded: readonly string[]
}

/** A scenario that has not ended by then, in ms after its last step began, never will. */
const HANG_MS = 2 * 3_600_000
const TOPOLOGIES = ['m1 m2 m3 w1 w2', 'm1 m2 m3', 'm1 w1 w2']

/** Sets up the workloads of the steps, runs the steps, waits for the recovery, and judges the cluster. */
export async function runScenario({ seed, steps }: Scenario, options: RunOptions = {}): Promise<Result> {
  const used = WORKLOADS.filter((w) => w.actions.some((action) => steps.some((step) => step.name === action.name)))
  const hosts = TOPOLOGIES[seed % TOPOLOGIES.length]!.split(' ')
  const cluster = { taskHistoryRetentionLimit: seed % 5 === 0 ? 1 : 5 }
  const succeeded: string[] = []
  const result = await execute(
    { hosts, cluster, hasStacks: !!options.trace, ...options, seed, workloads: [...ALWAYS, ...used] },
    async (sim) => {
      const lastMs = 1000 * Math.max(0, ...steps.map((step) => step.atS))
      sim.clock.after(lastMs + HANG_MS, () => {
        const open = [...sim.observations.commands, ...sim.observations.faults].filter((s) => s.endedMs === Infinity)
        sim.fail(
          'command-end',
          `these steps do not end: ${open.map((s) => ('name' in s ? s.name : s.line)).join(', ')}`,
        )
      })
      await Promise.all(
        steps.map(async (step) => {
          await sim.clock.sleep(step.atS * 1000)
          if (await runStep(sim, step)) succeeded.push(step.name)
        }),
      )
      await awaitRecovery(sim)
    },
  )
  return { ...result, succeeded }
}

/**
 * Runs a script on a cluster that has only the given workloads, and then their checks. Use it in `test.serial`.
 * @throws the script's error, or the first violation
 */
export async function simulate(options: RunOptions, script: (sim: Simulation) => Promise<void>): Promise<void> {
  const [violation] = (await execute(options, script)).violations
  if (violation) throw new Error(`${violation.check}: ${violation.message}`)
}

/** Runs an action or a fault now. Resolves to false if the cluster has refused it. */
export async function runStep(sim: Simulation, given: Pick<Step, 'name'> & Partial<Step>): Promise<boolean> {
  const step: Step = { atS: 0, durationS: 30, victim: 'any', seed: 1, ...given }
  const { name } = step
  const action = actionNamed(name)
  const record = { name, line: name, beganMs: sim.clock.now(), endedMs: Infinity }
  sim.observations[action.isFault ? 'faults' : 'commands'].push(record)
  sim.log(`${name} begins`)
  try {
    await action.run({ sim, step, rng: seededRng(step.seed) })
    sim.log(`${name} has ended`)
    return true
  } catch (error) {
    if (!isCommandFailure(error)) throw error
    sim.log(`${name} has failed: ${error.message}`)
    return false
  } finally {
    record.endedMs = sim.clock.now()
  }
}

function actionNamed(name: string): Action {
  const action = WORKLOADS.flatMap((workload) => workload.actions).find((a) => a.name === name)
  if (!action) throw new Error(`no workload has the action "${name}"`)
  return action
}

const withNeeds = (workload: Workload): Workload[] => [...(workload.needs ?? []).flatMap(withNeeds), workload]

/** The same as `simulate`, with the result in place of an error. */
export async function execute(
  { hasStacks = true, ...options }: RunOptions,
  script: (sim: Simulation) => Promise<void>,
): Promise<Omit<Result, 'succeeded'>> {
  const workloads = [...new Set(options.workloads?.flatMap(withNeeds))]
  const sim = new Simulation({ seed: 1, ...options, workloads })
  const checks = workloads.flatMap((workload) => workload.checks ?? [])
  const digest = createHash('sha256')
  sim.onCommit(({ events }) => {
    digest.update(`${sim.time.now} ${events.map((event) => event.object.id)}`)
    if (options.trace) for (const event of events) sim.log(describeEvent(event))
  })
  let isDone = false
  const main = async (): Promise<void> => {
    await sim.start()
    for (const check of checks) check.start?.(sim, (message) => sim.fail(check.name, message))
    for (const workload of workloads) await workload.prepare?.(sim)
    for (const workload of workloads) await workload.setUp?.(sim)
    await script(sim)
    for (const check of checks) await check.end?.(sim, (message) => sim.fail(check.name, message))
    isDone = true
  }
  const onCrash = (error: unknown): void => sim.crash(error)
  sim.clock.after(0, () => void main().catch(onCrash))
  const { time, clock, kernel, violations } = sim
  const rng = seededRng(~sim.options.seed)
  // Most errors are refusals, whose stack traces would take much of the time.
  const { stackTraceLimit } = Error
  if (!hasStacks) Error.stackTraceLimit = 0
  const replaceIo = kernel.replaceIo.bind(kernel)
  await runEventLoop({ time, clock, rng, replaceIo, onCrash, isDone: () => isDone || violations.length > 0 })
  Error.stackTraceLimit = stackTraceLimit
  return { violations, digest: digest.digest('hex'), simulatedMs: time.now }
}
