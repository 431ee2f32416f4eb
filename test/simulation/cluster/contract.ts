// How a feature joins the simulation (docs/internals/simulation.md).
import type { Rng } from '../../../src/common/index.js'
import type { Problem } from '../../../src/manager/problems/contract.js'
import type { Step as SoakStep } from '../../integration/operations/generator.js'
import type { Simulation } from './simulation.js'

/** Its time counts from the end of the set-up. */
export type Step = SoakStep<string>

/** Everything that determines a run. */
export interface Scenario {
  /** For the number of hosts, ids, delays and the choices of the set-up. */
  readonly seed: number
  readonly steps: readonly Step[]
}

/** A workload takes part in the runs that have one of its actions. Its state is in `sim.state`. */
export interface Workload {
  /** The entries of manager/features.ts that its actions use. */
  readonly features?: readonly string[]
  /** These take part too, and are set up first. */
  readonly needs?: readonly Workload[]
  /** Runs before the set-up of any workload. */
  prepare?(sim: Simulation): Promise<void>
  /** Runs before the first fault. */
  setUp?(sim: Simulation): Promise<void>
  readonly actions: readonly Action[]
  readonly checks?: readonly Check[]
  /** Whether its actions are a cause for the problem, which may then be alerted, and be left at the end. */
  explains?(sim: Simulation, problem: Pick<Problem, 'kind' | 'subject'>): boolean
}

/** What an operator does, or a fault. It overlaps with any other step, and with itself. */
export interface Action {
  readonly name: string
  /** A fault has ended when `run` resolves, which takes up to `step.durationS`. */
  readonly isFault?: boolean
  /** A ShoalError is a refused or failed command, which may still have had its effect. Other errors fail the run. */
  run(context: StepContext): Promise<unknown>
}

export interface StepContext {
  readonly sim: Simulation
  readonly step: Step
  /** The step's own, so that its choices stay when other steps are removed. */
  readonly rng: Rng
}

export interface Check {
  readonly name: string
  /** Called before the set-up, to subscribe with `sim.onCommit` or `sim.clock.every`. */
  start?(sim: Simulation, fail: (message: string) => void): void
  /** Called when all steps have ended, and the cluster has had time to recover without help. */
  end?(sim: Simulation, fail: (message: string) => void): void | Promise<void>
}

export interface Violation {
  readonly check: string
  readonly message: string
}
