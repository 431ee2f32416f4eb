// Runs a command, and a fault or another command in a phase of its deployment.
import { PhaseState } from '#proto'
import { unavailable } from '../../../../src/common/index.js'
import type { Step } from '../contract.js'
import type { Checkout } from '../operator/checkout.js'
import { runStep } from '../run.js'
import type { Simulation } from '../simulation.js'

const COMMAND_LIMIT_MS = 20 * 60_000

/** What happens at the command's first request in a phase of a deployment. */
export interface Disturbance {
  readonly phase: string
  /** The delay after that request. */
  readonly afterMs?: number
  /** The home of the project's data loses power for this long. */
  readonly homeOffSeconds?: number
  /** The registry refuses all requests for this long. */
  readonly registryOffSeconds?: number
  /** A fault of workloads/faults.ts. */
  readonly fault?: Omit<Step, 'atS'>
  /** Another command. */
  readonly shoal?: string
}

/** A command that has ended. */
export interface Command {
  readonly line: string
  readonly status: number
  /** The standard output and the standard error together. */
  readonly output: string
  /** Whether the command has reached the phase of its disturbance. */
  readonly isDisturbed: boolean
}

/** The directory of a project, and the name of its stack. */
export interface Target {
  readonly checkout: Checkout
  readonly stack: string
}

/** Runs a command, and waits for its end and for that of the disturbance. */
export async function runDisturbed(
  sim: Simulation,
  target: Target,
  line: string,
  meanwhile?: Disturbance,
): Promise<Command> {
  let disturbance: Promise<unknown> | undefined
  const isInPhase = (): boolean =>
    sim
      .view()
      .list('deployment')
      .some(
        ({ stack, project }) =>
          stack === target.stack &&
          project?.phases.some(({ name, state }) => name === meanwhile?.phase && state === PhaseState.PHASE_RUNNING),
      )
  const command = target.checkout.start(line.replace(/^deploy\b/, '$& --yes'), {
    onRequest() {
      if (meanwhile && isInPhase()) disturbance ??= disturb(sim, target, meanwhile).catch((error) => sim.crash(error))
    },
  })
  using _timeout = sim.clock.after(COMMAND_LIMIT_MS, () => sim.fail('command-end', `shoal ${line} does not end`))
  const { status, stdout, stderr } = await command.ended
  await disturbance
  return { line, status, output: stdout + stderr, isDisturbed: disturbance !== undefined }
}

async function disturb(sim: Simulation, target: Target, disturbance: Disturbance): Promise<void> {
  const { afterMs, homeOffSeconds, registryOffSeconds, fault, shoal } = disturbance
  if (afterMs) await sim.clock.sleep(afterMs)
  const home = sim.host(sim.view().byName('volume', `${target.stack}_data.group`)?.home)
  await Promise.all([
    homeOffSeconds && home!.powerOff(homeOffSeconds * 1000),
    registryOffSeconds && limitRegistry(sim, registryOffSeconds * 1000),
    fault && runStep(sim, fault),
    shoal && runDisturbed(sim, target, shoal),
  ])
}

async function limitRegistry(sim: Simulation, ms: number): Promise<void> {
  sim.registry.failure = unavailable('tooManyRequests', 'toomanyrequests: too many requests')
  await sim.clock.sleep(ms)
  sim.registry.failure = null
}
