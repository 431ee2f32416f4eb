import { type Deployment, DeploymentStep, StepState } from '#proto'
import { runInSlices, ShoalError } from '../../../common/index.js'
import { truncated } from '../../../common/printable.js'
import { clusterMs, hasRollback } from '../../objects/index.js'
import { phaseNamed, startsWhenOpen } from '../../project-policy/index.js'
import { recordSteps } from '../projects/phases.js'
import { applySteps } from '../stacks/apply.js'
import { auditedUpdate } from '../stacks/audit.js'
import type { DeploymentModules } from '../stacks/contract.js'
import { type Conditions, conditionsOf } from '../stacks/convergence.js'
import { requestPointsForSteps } from '../stacks/deploy-points.js'
import { applyVersions } from '../stacks/path-versions.js'
import { planDeployment } from '../stacks/plan.js'
import { stepsOf, writeEach } from '../stacks/steps.js'
import { changesClaims } from '../stacks/transfers.js'
import { callerOf, isUnchanged, updateIfUnchanged } from './transactions.js'

/** How long a pass applies the steps of one deployment, in ms. Other stacks wait for that long. */
const PASS_MAX_MS = 2000
/**
 * The maximum number of steps, and of their bytes, that one transaction applies. The transaction writes several times
 * these bytes.
 */
const BATCH_STEPS = 20
const BATCH_BYTES = 128 * 1024
const MESSAGE_LENGTH_MAX = 2000

/** Runs the phase "services": it applies the steps that the planner finds ready, and stores their results. */
export class StepRunner {
  /**
   * The time since which each step has been blocked. A new leader starts these periods again, since nodes need time to
   * reconnect.
   */
  readonly #blocked = new Map<string, { readonly running: number; readonly sinceMs: number }>()

  constructor(
    private readonly modules: DeploymentModules,
    private readonly requestPass: () => void,
  ) {}

  async advance(deployment: Deployment): Promise<void> {
    const { store, clock } = this.modules
    const view = store.view()
    const steps = stepsOf(view, deployment)
    const watched = steps
      .filter(({ state }) => state === StepState.STEP_APPLIED || state === StepState.STEP_RELEASING)
      .filter(({ name }) => !startsWhenOpen(deployment, name))
    const conditions = await runInSlices(conditionsOf(view, deployment.stack, watched), { clock })
    const started = phaseNamed(deployment, 'services')?.startedAt ?? deployment.meta?.createdAt
    const began = hasRollback(deployment) ? deployment.meta?.updatedAt : started
    const nowMs = clusterMs(store.now())
    const elapsedMs = nowMs - clusterMs(began)
    const blockedMs = this.#timeBlocked(watched, conditions)
    const { ended, ready } = planDeployment({ view, deployment, steps, conditions, nowMs, elapsedMs, blockedMs })
    await this.#storeEnded(deployment, ended)
    await this.apply(deployment, ready)
  }

  /** Forgets how long services have been blocked. Call it while no deployment is in progress. */
  reset(): void {
    this.#blocked.clear()
  }

  /** Writes the services of these steps. What does not fit into the time of a pass is left for the next. */
  async apply(deployment: Deployment, ready: readonly DeploymentStep[]): Promise<void> {
    const { clock } = this.modules
    const deadlineMs = clock.monotonic() + PASS_MAX_MS
    for (const batch of batchesOf(ready)) {
      if (clock.monotonic() > deadlineMs) return this.requestPass()
      await this.#applyBatch(deployment, batch)
      // A client's change can end the deployment at any time, and its transaction has no room for a large revision.
      await updateIfUnchanged(this.modules.store, deployment, () => {})
    }
  }

  #timeBlocked(steps: readonly DeploymentStep[], conditions: Conditions): (name: string) => number {
    const nowMs = this.modules.clock.monotonic()
    const periods = new Map<string, number>()
    for (const { id, name } of steps) {
      const condition = conditions.get(name)
      const known = this.#blocked.get(id)
      if (condition?.state !== 'blocked') this.#blocked.delete(id)
      else if (known?.running === condition.running) periods.set(name, nowMs - known.sinceMs)
      else this.#blocked.set(id, { running: condition.running, sinceMs: nowMs })
    }
    return (name) => periods.get(name) ?? 0
  }

  #storeEnded(deployment: Deployment, steps: readonly DeploymentStep[]): Promise<void> {
    return writeEach(this.modules.store, steps, (tx, step) => {
      if (isUnchanged(tx, deployment))
        tx.update('deploymentStep', { ...step, message: truncated(step.message, MESSAGE_LENGTH_MAX) })
    })
  }

  async #applyBatch(deployment: Deployment, ready: readonly DeploymentStep[]): Promise<void> {
    const { writer } = this.modules
    try {
      await auditedUpdate(this.modules, deployment, (tx) => {
        if (!isUnchanged(tx, deployment)) return []
        const context = { writer, stack: deployment.stack, caller: callerOf(this.modules, tx, deployment) }
        for (const step of ready.filter(({ isWritten }) => isWritten))
          tx.update('deploymentStep', { ...step, state: StepState.STEP_APPLIED })
        const unwritten = ready.filter(({ isWritten }) => !isWritten)
        requestPointsForSteps(tx, deployment, unwritten)
        const changes = applySteps(tx, context, { all: stepsOf(tx, deployment), ready: unwritten })
        applyVersions(tx, deployment, ready)
        recordSteps(tx, deployment, ready)
        return changes
      })
    } catch (caught) {
      const { kind, code, message, fields } = ShoalError.from(caught)
      if (kind === 'unavailable' || code === 'outOfSequence') throw caught
      // The next pass applies the others.
      const named = ready.filter((step) => step.name === fields.step)
      const refused = named.length > 0 ? named : ready
      await this.#storeEnded(
        deployment,
        refused.map((step) => ({ ...step, state: StepState.STEP_SKIPPED, message })),
      )
    }
  }
}

/** Services that may exchange ports or domains stay together, which saves each of them an update. */
function* batchesOf(steps: readonly DeploymentStep[]): Generator<DeploymentStep[]> {
  let batch: DeploymentStep[] = []
  let bytes = 0
  for (const step of [...steps.filter(changesClaims), ...steps.filter((s) => !changesClaims(s))]) {
    const size = DeploymentStep.encode(step).length
    if (batch.length === BATCH_STEPS || (batch.length > 0 && bytes + size > BATCH_BYTES)) {
      yield batch
      batch = []
      bytes = 0
    }
    batch.push(step)
    bytes += size
  }
  if (batch.length > 0) yield batch
}
