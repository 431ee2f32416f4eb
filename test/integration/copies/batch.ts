import { type Rng, seededRng } from '../../../src/common/index.js'
import { CLUSTER_ACTIONS } from './cluster-actions.js'
import type { Driver } from './driver.js'
import { converge } from './operator.js'
import { firstRelease } from './releases.js'
import { isClusterStep, type Sequence, type Step } from './sequence.js'
import { type Cluster, Stack } from './stack.js'
import { STACK_ACTIONS } from './stack-actions.js'
import { type Check, Violation } from './violation.js'

export interface Failure {
  readonly check: Check
  readonly message: string
  /** The sequence up to the step that has failed. */
  readonly sequence: Sequence
  /** The commands with their output, the writes, and the cluster's steps. */
  readonly transcript: readonly string[]
}

export interface BatchObserver {
  count?(name: string, ok: boolean): void
  log?(line: string): void
}

/** A sequence in progress. */
interface Run {
  readonly sequence: Sequence
  readonly stack: Stack
  readonly transcript: string[]
  /** How many of its steps have begun. */
  begun: number
  failure: Failure | null
}

/** Runs sequences with the same cluster steps on one cluster, each with its own stack. They wait for each other only at those steps. */
export class Batch implements Cluster {
  offHost: string | null = null
  readonly #runs: readonly Run[]

  constructor(
    readonly driver: Driver,
    sequences: readonly Sequence[],
    private readonly observer: BatchObserver = {},
  ) {
    this.#runs = sequences.map((sequence, i) => {
      const stack = new Stack(`s${i + 1}`, firstRelease(seededRng(sequence.seed)), this)
      return { sequence, stack, transcript: [], begun: 0, failure: null }
    })
  }

  /** Returns each sequence's failure, or null if it has passed. */
  async run(): Promise<(Failure | null)[]> {
    await this.driver.saveState()
    await this.#forEachRun(async (run) => {
      if (!(await run.stack.deploy())) throw new Violation('recovery', 'the first deploy was refused')
      await converge(run.stack, rngOf(run))
      await this.#runStackSteps(run)
    })
    for (const step of this.#runs[0]!.sequence.steps.filter(isClusterStep))
      if (this.#passing().length > 0) await this.#runClusterStep(step)
    await this.#endOutage()
    // A stack that was removed has to find its data too.
    await this.#forEachRun(async (run) => {
      if (run.stack.status.tasks.length === 0) await run.stack.deploy()
      await converge(run.stack, rngOf(run))
    })
    return this.#runs.map(({ failure }) => failure)
  }

  count(name: string, ok: boolean): void {
    this.observer.count?.(name, ok)
  }

  log(source: string, text: string): void {
    const line = `${new Date(this.driver.clock.now()).toISOString().slice(11, 19)} ${source}: ${text}`
    this.observer.log?.(line)
    for (const { stack, transcript } of this.#passing())
      if (source === 'cluster' || source === stack.name) transcript.push(line)
  }

  /** Runs the steps up to the next cluster step. */
  async #runStackSteps(run: Run): Promise<void> {
    for (const step of run.sequence.steps.slice(run.begun)) {
      if (isClusterStep(step)) return
      run.begun++
      run.stack.log(`step ${step.action} ${step.seed}`)
      const rng = seededRng(step.seed)
      this.count(step.action, await STACK_ACTIONS[step.action]!.run(run.stack, rng))
      await converge(run.stack, rng)
    }
  }

  async #runClusterStep(step: Step): Promise<void> {
    const action = CLUSTER_ACTIONS[step.action]!
    if (!action.allowsOutage) await this.#endOutage()
    this.log('cluster', `step ${step.action} ${step.seed}`)
    const stacks = this.#passing().map(({ stack }) => stack)
    await action.run(this, seededRng(step.seed), stacks)
    await this.#forEachRun(async (run) => {
      run.begun++
      this.count(step.action, true)
      const rng = rngOf(run, step.seed)
      await action.recover?.(run.stack, rng)
      await converge(run.stack, rng)
      await this.#runStackSteps(run)
    })
  }

  async #endOutage(): Promise<void> {
    if (this.offHost === null) return
    this.log('cluster', `${this.offHost} is powered on`)
    await this.driver.powerOn(this.offHost)
    this.offHost = null
    await this.#forEachRun((run) => converge(run.stack, rngOf(run)))
  }

  #passing(): Run[] {
    return this.#runs.filter(({ failure }) => failure === null)
  }

  /** Continues all sequences at once. A violation ends only its own. */
  async #forEachRun(proceed: (run: Run) => Promise<void>): Promise<void> {
    const attempt = async (run: Run): Promise<void> => {
      try {
        await proceed(run)
      } catch (error) {
        if (!(error instanceof Violation)) throw error
        const { check, message } = error
        run.stack.log(`VIOLATION of ${check}: ${message}`)
        const sequence = { ...run.sequence, steps: run.sequence.steps.slice(0, run.begun) }
        run.failure = { check, message, sequence, transcript: run.transcript }
      }
    }
    await Promise.all(this.#passing().map(attempt))
  }
}

/** Random numbers for a sequence's part in a shared step. */
const rngOf = ({ sequence }: Run, stepSeed = 0): Rng => seededRng(sequence.seed + stepSeed + 1)
