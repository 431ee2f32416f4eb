import { seededRng } from '../../../src/common/index.js'
import { clock } from '../support.js'
import { runStep } from './actions.js'
import { checkCommandsEnd } from './command-checks.js'
import { checkBackups, checkNewestBackup, checkReads, checkRestores, checkSingleWriter } from './data-checks.js'
import { ROUND_S, type Step } from './generator.js'
import { type Check, type Violation, VOLUMES } from './observations.js'
import { type Baseline, checkRecovery, checkRemoval, checkRepair, verifyBackups } from './recovery.js'
import { powerLock, type RunModules } from './step-context.js'
import { checkRetention, checkSavedBackups, damagedIds } from './target-checks.js'

const CHECK_INTERVAL_MS = 10_000
const TARGET_INTERVAL_MS = 5000
const AUDIT_INTERVAL_MS = 60_000
/** How long the actions of a round may go on after its last fault. Some of them have several commands. */
const ACTIONS_LIMIT_MS = 240_000

export interface RunOptions {
  readonly rounds: Iterable<readonly Step[]>
  readonly baseline: Baseline
  /** With a planted bug, the run goes on until this check fails. */
  readonly onlyCheck?: Check | undefined
  readonly stopLoad: () => void
  readonly print: (line: string) => void
}

/** Runs rounds of steps on a deployed site, until they end or a check fails. */
export class Run {
  /** The steps that have begun and not ended. */
  readonly #active = new Set<Step>()
  #lastStartMs = 0

  constructor(
    private readonly options: RunOptions,
    private readonly modules: RunModules,
  ) {}

  /** The violations; none if the run has passed. What is still running then ends with the modules' signal. */
  async violations(): Promise<Violation[]> {
    const found = await Promise.race([this.#runRounds(), this.#watch(), this.#auditBackups(), this.#monitorTarget()])
    return [...this.#checkHistory(), ...found]
  }

  async #runRounds(): Promise<Violation[]> {
    const { rounds, baseline, onlyCheck, stopLoad, print } = this.options
    const { operator, timeline, observations } = this.modules
    // A planted bug may keep the cluster from converging, before the steps that show its own violation.
    const first = onlyCheck ? [] : await checkRecovery(this.modules)
    if (first.length > 0) return first
    await operator.repeat(['backup', 'run'])
    let number = 0
    for (const steps of rounds) {
      timeline.add(`round ${++number}`)
      const startMs = Date.now()
      await Promise.all(steps.map((step) => this.#runStep(step, startMs)))
      const endMs = Date.now()
      const found = await checkRecovery(this.modules)
      if (found.length > 0) return found
      const seconds = (ms: number): number => Math.round(ms / 1000)
      print(
        `round ${number}: ${steps.length} steps in ${seconds(endMs - startMs)} s, checked after ${seconds(Date.now() - endMs)} s; ${observations.writes.length} writes so far`,
      )
    }
    const unrepaired = await checkRepair(this.modules)
    if (unrepaired.length > 0) return unrepaired
    const damaged = await verifyBackups(this.modules)
    stopLoad()
    return [...damaged, ...(await checkRemoval(this.modules, baseline))]
  }

  async #runStep(step: Step, startMs: number): Promise<void> {
    await clock.sleep(step.atS * 1000, this.modules.signal)
    const ctx = { ...this.modules, step, rng: seededRng(step.seed), startDeadlineMs: startMs + ROUND_S * 1000 }
    this.#active.add(step)
    this.#lastStartMs = Date.now()
    await runStep(ctx)
    this.#active.delete(step)
  }

  /** Resolves at the first violation, so that the logs end soon after its cause. */
  async #watch(): Promise<Violation[]> {
    const { onlyCheck } = this.options
    for (;;) {
      await clock.sleep(CHECK_INTERVAL_MS, this.modules.signal)
      const stuck = [...this.#stuckSteps(), ...this.#exitedDaemons()]
      if (stuck.length > 0 || this.#checkHistory().some(({ check }) => check === (onlyCheck ?? check))) return stuck
    }
  }

  async #auditBackups(): Promise<never> {
    for (;;) {
      await clock.sleep(AUDIT_INTERVAL_MS, this.modules.signal)
      for (const volume of VOLUMES) await this.modules.auditor.audit(volume)
    }
  }

  async #monitorTarget(): Promise<never> {
    for (;;) {
      await clock.sleep(TARGET_INTERVAL_MS, this.modules.signal)
      for (const volume of VOLUMES) await this.modules.monitor.record(volume)
    }
  }

  #checkHistory(): Violation[] {
    const { site, observations } = this.modules
    return [
      ...checkReads(observations),
      ...VOLUMES.flatMap((volume) => checkSingleWriter(volume, site.journal(volume))),
      ...observations.violations,
      ...checkRestores(observations),
      ...checkCommandsEnd(observations, Date.now()),
      ...checkBackups(observations),
      ...checkSavedBackups(observations),
      ...checkRetention(observations),
      ...checkNewestBackup(observations.listings, damagedIds(observations.repositories)),
    ]
  }

  #stuckSteps(): Violation[] {
    const { faults, commands } = this.modules.observations
    // A host that does not start again is a fault without an end.
    const endsMs = faults.map(({ beganMs, endedMs }) => Math.min(endedMs, beganMs + ROUND_S * 1000))
    if (Date.now() - Math.max(this.#lastStartMs, ...endsMs) < ACTIONS_LIMIT_MS) return []
    return [...this.#active].map(({ name }) => ({
      check: 'convergence',
      atMs: Date.now(),
      message: `"${name}" cannot be completed without faults; the last command was "${commands.at(-1)?.line}"`,
    }))
  }

  #exitedDaemons(): Violation[] {
    const { site, locks } = this.modules
    return site.lab.plan.hosts
      .filter((host) => !site.lab.isUp(host) && !locks.has(powerLock(host)))
      .map(({ name }) => ({ check: 'convergence', atMs: Date.now(), message: `the daemon of ${name} has exited` }))
  }
}
