import {
  type Caller,
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  type DeployRequest,
  PhaseState,
} from '#proto'
import { isKind, KeyedMutex, Mutex, matchesStack, runInSlices, ShoalError, type Timer } from '../../../common/index.js'
import { isDeploying, WorkLoop } from '../../objects/index.js'
import { activeCutover } from '../../project-policy/index.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { beginUndo, takeoverOf } from '../projects/phases.js'
import { updateRecord } from '../projects/record.js'
import { openPorts } from '../rehearsals/closed-ports.js'
import { beginRestore } from '../rehearsals/cutover-restore.js'
import { removeEndedCopies } from '../rehearsals/rehearsal-copies.js'
import { changedPaths } from '../stacks/path-versions.js'
import { removeUnusedSpecs, storedRevision } from '../stacks/revision-specs.js'
import { decidedRevisions, revisionsWithLateFailures } from '../stacks/revisions.js'
import { rollbackSteps } from '../stacks/rollback.js'
import { deploymentIdOf, storeSteps, writeEach } from '../stacks/steps.js'
import { releaseLeftoverTasks } from '../verification/leftover-tasks.js'
import { acceptDeployment, type Validation } from './accept.js'
import { BackgroundJobs } from './background-jobs.js'
import { endDeployment } from './end.js'
import { nextAction, unfinishedDeployments } from './next-action.js'
import { type JobOptions, PHASE_RUNNERS, type RunContext, startPhase } from './phase-runners.js'
import type { Planner } from './planner.js'
import { storePresentData } from './present-data.js'
import { unmarkVolumes } from './rehearsal-phases.js'
import { StepRunner } from './step-runner.js'
import { callerOf, isUnchanged, updateIfUnchanged, updatePhase } from './transactions.js'

/** How long after a change of the store a deployment is planned again, in ms. */
const REACTION_MS = 50
/** How often timeouts and the outcomes of revisions are checked, in ms. */
const CHECK_INTERVAL_MS = 1000
/** The kinds of objects that store the progress of a deployment. Their changes cause a pass at once. */
const PROGRESS_KINDS: readonly string[] = ['deployment', 'deploymentStep', 'projectRecord']
/** How many deployments that have ended are kept: for each stack, and in all. */
const ENDED_PER_STACK_MAX = 10
const ENDED_MAX = 200

/** The driver of all deployments: it carries out what `nextAction` chooses. It also stores the outcomes of revisions. Only on the leader. */
export class DeploymentRunner {
  readonly #loop: WorkLoop
  /** The lock that is held during a pass. */
  readonly #mutex = new Mutex()
  readonly #stackMutex = new KeyedMutex()
  readonly #sharedQuotaMutex = new Mutex()
  /** The stacks whose request is being validated and stored. Passes skip them. */
  readonly #accepting = new Set<string>()
  readonly #timers = new Map<number, Timer>()
  /** The background jobs by deployment id. A deployment has at most one. */
  readonly #jobs: BackgroundJobs
  readonly #jobPhases = new Map<string, JobOptions>()
  readonly #context: RunContext
  #needsCleanUp = true

  constructor(private readonly modules: ProjectModules) {
    const { store } = modules
    this.#loop = new WorkLoop(() => this.#mutex.run(() => this.#pass()), modules)
    this.#jobs = new BackgroundJobs(modules, (id) => {
      this.#jobPhases.delete(id)
      this.#loop.kick()
    })
    this.#context = {
      modules,
      steps: new StepRunner(modules, () => this.#loop.kick()),
      startJob: (id, options, job) => {
        if (this.#jobs.start(id, job)) this.#jobPhases.set(id, options)
      },
    }
    const resync = (): void => {
      this.#needsCleanUp = true
    }
    this.#loop.follow(store, resync, ({ events }) => {
      this.#needsCleanUp ||= events.some(({ kind }) => kind === 'deployment' || kind === 'stackRevision')
      const deployments = store.view().list('deployment')
      // A cutover is an outage, so it gets no delay.
      if (events.some(({ kind }) => PROGRESS_KINDS.includes(kind)) || deployments.some(activeCutover)) this.#loop.kick()
      else if (!this.#timers.has(REACTION_MS))
        this.#kickAfter(deployments.some(isDeploying) ? REACTION_MS : CHECK_INTERVAL_MS)
    })
    this.#loop.kick()
  }

  /** Accepts a deploy request. Other stacks are accepted and deployed meanwhile, unless both have a shared quota. */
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
    await this.#jobs.stop()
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

  #abortJob(id: string): void {
    if (!this.#jobPhases.get(id)?.mustComplete) this.#jobs.abort(id)
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const unfinished = unfinishedDeployments(store.view())
    if (unfinished.length > 0) this.#kickAfter(CHECK_INTERVAL_MS)
    if (!unfinished.some(isDeploying)) this.#context.steps.reset()
    for (const id of this.#jobPhases.keys()) if (!unfinished.some((d) => d.id === id)) this.#abortJob(id)
    const ready = unfinished.filter(({ stack }) => !this.#accepting.has(stack))
    const results = await Promise.allSettled(ready.map((deployment) => this.#advance(deployment)))
    await openPorts(store)
    await releaseLeftoverTasks(store)
    // A rehearsal that is still storing its copy's objects would add them after the removal.
    await removeEndedCopies(this.modules, (id) => this.#jobPhases.get(id)?.phase === 'rehearse')
    await unmarkVolumes(store)
    for (const result of results) if (result.status === 'rejected') throw result.reason
    const decided = await runInSlices(decidedRevisions(store.view()), { clock })
    await writeEach(store, [...decided, ...revisionsWithLateFailures(store.view())], (tx, revision) => {
      if (tx.get('stackRevision', revision.id)?.meta === revision.meta)
        tx.update('stackRevision', storedRevision(revision))
    })
    // A request stores its steps and specifications before its deployment, so they look unused until then.
    if (this.#needsCleanUp && this.#accepting.size === 0) await this.#cleanUp()
  }

  /** Chooses the deployment's next action, and carries it out. */
  async #advance(deployment: Deployment): Promise<void> {
    const { store } = this.modules
    const { id, stack } = deployment
    const action = nextAction(store.view(), deployment, store.now())
    if (action.type !== 'run' || action.phase !== this.#jobPhases.get(id)?.phase) this.#abortJob(id)
    switch (action.type) {
      case 'wait':
        return
      case 'start':
        return startPhase(this.modules, deployment, action.phase)
      case 'run':
        return PHASE_RUNNERS[action.phase](this.#context, deployment, action.phase)
      case 'succeed':
      case 'skip': {
        const state = action.type === 'skip' ? PhaseState.PHASE_SKIPPED : PhaseState.PHASE_SUCCEEDED
        return updatePhase(this.modules, id, action.phase, () => ({ state, message: '' }))
      }
      case 'storeSteps':
        await storeSteps(store, action.next, action.steps)
        return updateIfUnchanged(store, deployment, (tx) => {
          // The data has to be recorded before a job runs on it.
          storePresentData(tx, stack)
          tx.update('deployment', { ...action.next, paths: changedPaths(tx, action.next) })
        })
      case 'applySteps':
        return this.#context.steps.apply(deployment, action.steps)
      case 'write':
        return writeEach(store, action.writes, (tx, write) => isUnchanged(tx, deployment) && write(tx))
      case 'restore':
        return updateIfUnchanged(store, deployment, (tx) =>
          tx.update('deployment', beginRestore(tx, deployment, action)),
        )
      case 'rollBack':
        return this.#rollBack(deployment, action.error)
      case 'undo':
        if (action.unusedIds) await this.#removeUnused(deployment, action.unusedIds)
        return updateIfUnchanged(store, deployment, (tx) => tx.update('deployment', beginUndo(tx, deployment)))
      case 'end':
        if (action.unusedIds) await this.#removeUnused(deployment, action.unusedIds)
        return this.#end(deployment, action.error)
      case 'dropTakeover':
        return store.update((tx) => {
          if (takeoverOf(tx, deployment)) updateRecord(tx, stack, { takeover: null })
        })
    }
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
    return updateIfUnchanged(store, deployment, (tx) => tx.update('deployment', next))
  }

  /** Stores the final state. */
  async #end(deployment: Deployment, error: string): Promise<void> {
    const { store, logger } = this.modules
    const { id, stack } = deployment
    const isRollback = deployment.state === DeploymentState.DEPLOYMENT_ROLLING_BACK
    const result = isRollback
      ? {
          state: error ? DeploymentState.DEPLOYMENT_ROLLBACK_FAILED : DeploymentState.DEPLOYMENT_ROLLED_BACK,
          rollbackError: error,
        }
      : { state: error ? DeploymentState.DEPLOYMENT_FAILED : DeploymentState.DEPLOYMENT_SUCCEEDED, error }
    await updateIfUnchanged(store, deployment, (tx) => endDeployment(tx, { ...deployment, ...result }))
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
        if (isUnchanged(store.view(), deployment)) await remove(callerOf(this.modules, store.view(), deployment))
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
      for (let hasMore = true; hasMore;)
        hasMore = await store.update(
          (tx) => isUnchanged(tx, deployment) && writer.removeOutdatedPayloads(tx, deployment.stack),
        )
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
    for (let hasMore = view.list('revisionSpec').length > 0; hasMore;) hasMore = await store.update(removeUnusedSpecs)
  }
}
