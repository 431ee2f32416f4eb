import {
  type Caller,
  CutoverState,
  type Deployment,
  DeploymentState,
  DeploymentStep,
  type DeployRequest,
  PhaseState,
  StepAction,
  StepState,
} from '#proto'
import { STILL_STARTING } from '../../common/api/deployment.js'
import { isKind, KeyedMutex, Mutex, matchesStack, runInSlices, ShoalError, type Timer } from '../../common/index.js'
import { truncated } from '../../common/printable.js'
import { isOfProject } from '../../common/rules/listening.js'
import { callerNamed } from '../access/index.js'
import { activeCutover, clusterMs, hasRollback, isDeploying, WorkLoop } from '../objects/index.js'
import { beginUndo, needsUndo, phaseNamed, phaseObstacle, recordSteps, withServicesDone } from '../projects/phases.js'
import { stopForCutover } from '../rehearsals/cutover.js'
import { beginRestore, isRestorable } from '../rehearsals/cutover-restore.js'
import { requireStack } from '../stack-policy/index.js'
import { applySteps } from '../stacks/apply.js'
import { auditedUpdate } from '../stacks/audit.js'
import type { DeploymentModules } from '../stacks/contract.js'
import { type Conditions, conditionsOf } from '../stacks/convergence.js'
import { planDataRestore } from '../stacks/data-restore-plan.js'
import { requestPointsForSteps } from '../stacks/deploy-points.js'
import { awaitsPaths, errorOfPaths } from '../stacks/path-results.js'
import { applyVersions } from '../stacks/path-versions.js'
import { planDeployment } from '../stacks/plan.js'
import { removeUnusedSpecs, storedRevision, updateWithSpecs } from '../stacks/revision-specs.js'
import { decidedRevisions, revisionsWithLateFailures, specsOf } from '../stacks/revisions.js'
import { rollbackSteps } from '../stacks/rollback.js'
import { deploymentIdOf, errorOfSteps, hasFailed, isWaiting, stepsOf, storeSteps, writeEach } from '../stacks/steps.js'
import { changesClaims } from '../stacks/transfers.js'
import type { ReadView, Transaction } from '../store/index.js'
import { acceptDeployment, type Validation } from './accept.js'
import { endDeployment } from './end.js'
import type { Planner } from './planner.js'

/** How long after a change of the store a deployment is planned again, in ms. */
const REACTION_MS = 50
/** How often timeouts and the outcomes of revisions are checked, in ms. */
const CHECK_INTERVAL_MS = 1000
/** How long a pass applies the steps of one deployment, in ms. Other stacks wait for that long. */
const PASS_MAX_MS = 2000
/** One transaction applies at most this many steps, or bytes of steps. It writes several times these bytes. */
const BATCH_STEPS = 20
const BATCH_BYTES = 128 * 1024
/** How many deployments that have ended are kept: for each stack, and in all. */
const ENDED_PER_STACK_MAX = 10
const ENDED_MAX = 200
const MESSAGE_LENGTH_MAX = 2000
/** How long a rollback waits before it removes a project's failed service, in ms. The command reads its log meanwhile. */
const LOG_READ_MS = 2000

/** Runs the deployments of all stacks, and stores the outcomes of revisions. Only on the leader. */
export class DeploymentRunner {
  readonly #loop: WorkLoop
  /** Held during a pass. */
  readonly #mutex = new Mutex()
  readonly #stackMutex = new KeyedMutex()
  readonly #sharedQuotaMutex = new Mutex()
  /** The stacks whose request is being validated and stored. Passes skip them. */
  readonly #accepting = new Set<string>()
  readonly #timers = new Map<number, Timer>()
  /** By step. A new leader starts these periods again, since nodes need time to reconnect. */
  readonly #blocked = new Map<string, { readonly running: number; readonly sinceMs: number }>()
  #needsCleanUp = true

  constructor(private readonly modules: DeploymentModules) {
    const { store } = modules
    this.#loop = new WorkLoop(() => this.#mutex.run(() => this.#pass()), modules)
    const resync = (): void => {
      this.#needsCleanUp = true
    }
    this.#loop.follow(store, resync, ({ events }) => {
      this.#needsCleanUp ||= events.some(({ kind }) => kind === 'deployment' || kind === 'stackRevision')
      if (events.some(({ kind }) => kind === 'deployment' || kind === 'deploymentStep')) this.#loop.kick()
      else if (!this.#timers.has(REACTION_MS))
        this.#kickAfter(store.view().list('deployment').some(isDeploying) ? REACTION_MS : CHECK_INTERVAL_MS)
    })
    this.#loop.kick()
  }

  /** Other stacks are accepted and deployed meanwhile, unless both have a shared quota. */
  accept(request: DeployRequest, planner?: Planner): Promise<Validation> {
    const { stack } = request
    const quotas = this.modules.store.view().list('stackQuota')
    const sharesQuota = quotas.some(({ id, isShared }) => isShared && matchesStack(id, stack))
    const accept = async (): Promise<Validation> => {
      await this.#mutex.run(async () => this.#accepting.add(stack))
      try {
        return await acceptDeployment(this.modules, request, planner)
      } finally {
        this.#accepting.delete(stack)
        this.#needsCleanUp = true
        this.#loop.kick()
      }
    }
    return this.#stackMutex.run(stack, () => (sharesQuota ? this.#sharedQuotaMutex.run(accept) : accept()))
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    await this.#stackMutex.idle()
    for (const timer of this.#timers.values()) timer.cancel()
  }

  #kickAfter(ms: number): void {
    if (this.#timers.has(ms)) return
    const kick = (): void => {
      this.#timers.delete(ms)
      this.#loop.kick()
    }
    this.#timers.set(ms, this.modules.clock.after(ms, kick))
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const running = store.view().list('deployment').filter(isDeploying)
    if (running.length > 0) this.#kickAfter(CHECK_INTERVAL_MS)
    else this.#blocked.clear()
    const ready = running.filter(({ stack }) => !this.#accepting.has(stack))
    const results = await Promise.allSettled(ready.map((deployment) => this.#advance(deployment)))
    for (const result of results) if (result.status === 'rejected') throw result.reason
    const decided = await runInSlices(decidedRevisions(store.view()), { clock })
    await writeEach(store, [...decided, ...revisionsWithLateFailures(store.view())], (tx, revision) => {
      if (tx.get('stackRevision', revision.id)?.meta === revision.meta)
        tx.update('stackRevision', storedRevision(revision))
    })
    // A request stores its steps and specifications before its deployment, so they look unused until then.
    if (this.#needsCleanUp && this.#accepting.size === 0) await this.#cleanUp()
  }

  async #advance(deployment: Deployment): Promise<void> {
    if (deployment.dataRestore?.isComplete === false) return this.#restoreData(deployment)
    const cutover = activeCutover(deployment)
    if (cutover?.state === CutoverState.CUTOVER_RESTORING) return
    if (cutover?.state === CutoverState.CUTOVER_ROLLING_BACK && !hasRollback(deployment))
      return this.#rollBack(deployment, deployment.error)
    const obstacle = phaseObstacle(deployment)
    if (obstacle?.error && deployment.project?.rehearsal) {
      if (
        (['check', 'monitor'] as const).some((name) => phaseNamed(deployment, name)?.state === PhaseState.PHASE_FAILED)
      )
        return this.#finish(deployment, obstacle.error)
      await this.#removeUnused(deployment, deployment.createdIds)
    }
    // A phase before the services has changed none, and one after them does not make them bad.
    if (obstacle) return obstacle.error ? this.#end(deployment, obstacle.error) : undefined
    const { store, clock } = this.modules
    const view = store.view()
    const steps = stepsOf(view, deployment)
    const watched = steps.filter(({ state }) => state === StepState.STEP_APPLIED || state === StepState.STEP_RELEASING)
    if (watched.length === 0 && !steps.some(isWaiting)) return this.#finishSteps(deployment, steps)
    const conditions = await runInSlices(conditionsOf(view, deployment.stack, watched), { clock })
    const started = phaseNamed(deployment, 'services')?.startedAt ?? deployment.meta?.createdAt
    const began = hasRollback(deployment) ? deployment.meta?.updatedAt : started
    const elapsedMs = clusterMs(store.now()) - clusterMs(began)
    const blockedMs = this.#timeBlocked(watched, conditions)
    const { ended, ready } = planDeployment({ view, deployment, steps, conditions, elapsedMs, blockedMs })
    await this.#storeEnded(deployment, ended)
    await this.#applyInBatches(deployment, ready)
  }

  /** Waits for the homes of the writable paths, unless a service has failed. */
  async #finishSteps(deployment: Deployment, steps: readonly DeploymentStep[]): Promise<void> {
    const { store } = this.modules
    // The end of a cutover would let the pending tasks of an undone revision start.
    if (stopForCutover(store.view(), deployment).writes.length > 0) return
    const error = errorOfSteps(steps)
    if (error) return this.#finish(deployment, error, steps)
    await this.#update(deployment, (tx) => applyVersions(tx, deployment, []))
    const endedMs = Math.max(...[deployment, ...steps].map(({ meta }) => clusterMs(meta?.updatedAt)))
    if (awaitsPaths(store.view(), deployment, clusterMs(store.now()) - endedMs)) return
    return this.#finish(deployment, errorOfPaths(store.view(), deployment), steps)
  }

  async #restoreData(deployment: Deployment): Promise<void> {
    const { store } = this.modules
    const plan = planDataRestore(store.view(), deployment, store.now())
    if (plan.type === 'fail') return this.#finish(deployment, plan.error)
    if (plan.type === 'apply') return this.#applyInBatches(deployment, plan.steps)
    return writeEach(store, plan.writes, (tx, write) => write(tx))
  }

  async #applyInBatches(deployment: Deployment, ready: readonly DeploymentStep[]): Promise<void> {
    const { clock } = this.modules
    const deadlineMs = clock.monotonic() + PASS_MAX_MS
    for (const batch of batchesOf(ready)) {
      if (clock.monotonic() > deadlineMs) return this.#loop.kick()
      await this.#apply(deployment, batch)
      // A client's change can end the deployment at any time, and its transaction has no room for a large revision.
      await this.#update(deployment, () => {})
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

  async #apply(deployment: Deployment, ready: readonly DeploymentStep[]): Promise<void> {
    const { writer } = this.modules
    try {
      await auditedUpdate(this.modules, deployment, (tx) => {
        if (!isUnchanged(tx, deployment)) return []
        const context = { writer, stack: deployment.stack, caller: this.#caller(tx, deployment) }
        requestPointsForSteps(tx, deployment, ready)
        const changes = applySteps(tx, context, { all: stepsOf(tx, deployment), ready })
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

  async #finish(deployment: Deployment, cause: string, ended: readonly DeploymentStep[] = []): Promise<void> {
    const { store } = this.modules
    const failed = ended.filter((step) => hasFailed(step) && step.message)
    // The containers of a takeover have to run again, so its tasks cannot be left running.
    const isStillStarting =
      failed.length > 0 &&
      failed.every((step) => step.isStillStarting) &&
      !activeCutover(deployment) &&
      !needsUndo(store.view(), deployment)
    const error = isStillStarting ? `${cause}\n${STILL_STARTING}` : cause
    const { options } = deployment
    const isRollback = deployment.state === DeploymentState.DEPLOYMENT_ROLLING_BACK
    if (error && !isRollback && options?.rollbackOnFailure && !isStillStarting) {
      const isLogAwaited = ({ action, spec, meta }: DeploymentStep): boolean =>
        action === StepAction.STEP_CREATE &&
        isOfProject(spec?.task) &&
        clusterMs(store.now()) - clusterMs(meta?.updatedAt) < LOG_READ_MS
      if (failed.some(isLogAwaited)) return
      if (!isRestorable(deployment)) return this.#rollBack(deployment, error)
      return this.#update(deployment, (tx) =>
        tx.update('deployment', beginRestore(tx, deployment, { error, isInterrupted: false })),
      )
    }
    const next = error || isRollback ? null : withServicesDone(deployment)
    if (next) return this.#update(deployment, (tx) => tx.update('deployment', next))
    if (!error || (isRollback && !errorOfSteps(ended)))
      await this.#removeUnused(deployment, isRollback ? deployment.createdIds : [])
    return this.#end(deployment, error)
  }

  async #rollBack(deployment: Deployment, error: string): Promise<void> {
    const { store, logger } = this.modules
    const { id, stack, stepCount } = deployment
    const steps = rollbackSteps(store.view(), deployment)
    const next = {
      ...deployment,
      state: DeploymentState.DEPLOYMENT_ROLLING_BACK,
      error,
      firstStep: stepCount,
      stepCount: steps.length,
    }
    await storeSteps(store, next, steps)
    logger.warn('deployment failed, rolling back', { stack, id, error })
    return this.#update(deployment, (tx) => tx.update('deployment', next))
  }

  /** Stores the final state, once a takeover that has failed is undone. */
  async #end(deployment: Deployment, error: string): Promise<void> {
    const { store, logger } = this.modules
    const { id, stack } = deployment
    const isRollback = deployment.state === DeploymentState.DEPLOYMENT_ROLLING_BACK
    if ((error || isRollback) && needsUndo(store.view(), deployment))
      return this.#update(deployment, (tx) => {
        const undoing = needsUndo(tx, deployment) ? beginUndo(tx, deployment) : deployment
        if (undoing !== deployment) tx.update('deployment', undoing)
      })
    const result = isRollback
      ? {
          state: error ? DeploymentState.DEPLOYMENT_ROLLBACK_FAILED : DeploymentState.DEPLOYMENT_ROLLED_BACK,
          rollbackError: error,
        }
      : { state: error ? DeploymentState.DEPLOYMENT_FAILED : DeploymentState.DEPLOYMENT_SUCCEEDED, error }
    await this.#update(deployment, (tx) => endDeployment(tx, { ...deployment, ...result }))
    logger.info(`${isRollback ? 'rollback of deployment' : 'deployment'} ${error ? 'failed' : 'succeeded'}`, {
      stack,
      id,
      error,
    })
  }

  /** Removes these objects, and outdated secrets and configs. What is in use, or the user may not remove, stays. */
  async #removeUnused(deployment: Deployment, ids: readonly string[]): Promise<void> {
    const { store, writer, logger } = this.modules
    const attempt = async (remove: (caller: Caller | null) => Promise<void>): Promise<void> => {
      try {
        if (isUnchanged(store.view(), deployment)) await remove(this.#caller(store.view(), deployment))
      } catch (e) {
        if (isKind(e, 'unavailable')) throw e
        logger.warn('failed to remove an object of a stack', {
          stack: deployment.stack,
          error: ShoalError.from(e).message,
        })
      }
    }
    for (const kind of ['secret', 'config', 'network'] as const)
      for (const id of ids) if (store.view().get(kind, id)) await attempt((caller) => writer.remove(kind, id, caller))
    await attempt(async () => {
      for (let hasMore = true; hasMore; )
        hasMore = await store.update(
          (tx) => isUnchanged(tx, deployment) && writer.removeOutdatedPayloads(tx, deployment.stack),
        )
    })
  }

  /** The deployment's user with the rights that they have now. @throws if they may no longer deploy the stack */
  #caller(view: ReadView, { author, stack }: Deployment): Caller | null {
    const caller = author === '' ? null : callerNamed(view, author, this.modules.clock.now())
    requireStack(caller, stack)
    return caller
  }

  /** Also stores the specifications that a revision of the stack would need. */
  #update(deployment: Deployment, write: (tx: Transaction) => unknown): Promise<void> {
    const { store } = this.modules
    return updateWithSpecs(store, specsOf(store.view(), deployment.stack), (tx) => {
      if (isUnchanged(tx, deployment)) write(tx)
    })
  }

  /** Removes old deployments and their steps. Those of the others that have ended lose specifications and credentials. */
  async #cleanUp(): Promise<void> {
    const { store } = this.modules
    this.#needsCleanUp = false
    const counts = new Map<string, number>()
    const ended = store
      .view()
      .list('deployment')
      .filter((d) => !isDeploying(d))
    const expired = ended.toReversed().filter(({ stack }, i) => {
      counts.set(stack, (counts.get(stack) ?? 0) + 1)
      return i >= ENDED_MAX || counts.get(stack)! > ENDED_PER_STACK_MAX
    })
    await writeEach(store, expired, (tx, { id }) => tx.remove('deployment', id))
    const view = store.view()
    const ownerOf = (step: DeploymentStep): Deployment | null => view.get('deployment', deploymentIdOf(step))
    const stale = view.list('deploymentStep').filter((step) => {
      const owner = ownerOf(step)
      return !owner || (!isDeploying(owner) && (step.spec ?? step.previousSpec))
    })
    await writeEach(store, stale, (tx, step) =>
      ownerOf(step)
        ? tx.update('deploymentStep', { ...step, spec: null, previousSpec: null })
        : tx.remove('deploymentStep', step.id),
    )
    for (let hasMore = view.list('revisionSpec').length > 0; hasMore; ) hasMore = await store.update(removeUnusedSpecs)
  }
}

/** A client can supersede a deployment between its plan and the writes. */
function isUnchanged(view: ReadView, deployment: Deployment): boolean {
  const stored = view.get('deployment', deployment.id)
  return stored?.state === deployment.state && activeCutover(stored)?.state === activeCutover(deployment)?.state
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
