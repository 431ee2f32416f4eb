import type * as grpc from '@grpc/grpc-js'
import {
  type Caller,
  type Deployment,
  type DeploymentStep,
  DeployRequest,
  type DeployResponse,
  Empty,
  type ProjectRecord,
  StackCheckpoint,
  StackCheckpointRequest,
  type StackRevision,
  Stacks,
} from '#proto'
import {
  type CapabilitiesJson,
  checkStackSize,
  DEPLOYMENT_WAIT_MAX_MS,
  exceededStackLimit,
  SINGLE_CALL_LIMITS,
} from '../../../common/api/deployment.js'
import type { UpdateSafetyJson } from '../../../common/api/update-safety.js'
import { invalid, notFound, runInSlices, unavailable } from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import type { DataRollbackJson } from '../../../common/rules/restore-points.js'
import type { ApiModules, Loop } from '../../feature/index.js'
import { type LeaderCallModules, LeaderCalls } from '../../leader/index.js'
import { clusterArchitectures, clusterMs, hasRollback } from '../../objects/index.js'
import type { ObservedService } from '../../releases/index.js'
import { mismatchOf, projectData } from '../../releases/index.js'
import { requireStack } from '../../stack-policy/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { beginCopyRemoval, copyNamesOf } from '../projects/copy-record.js'
import type { ImageModules } from '../projects/phase-contract.js'
import { projectRecord } from '../projects/record.js'
import { observeUndecided } from '../rehearsals/observed-services.js'
import { asksForRehearsals } from '../rehearsals/update-safety.js'
import type { DeploymentModules } from '../stacks/contract.js'
import { updateWithSpecs } from '../stacks/revision-specs.js'
import { revisionsOf, specsOf } from '../stacks/revisions.js'
import { deployStepsOf, runningDeployment } from '../stacks/steps.js'
import { haveSameDefinitions } from '../stacks/stored-spec.js'
import { ImageUpdater } from '../updates/updater.js'
import { checkId, validateDeployment } from './accept.js'
import { AutomaticRollbacks } from './automatic-rollback.js'
import { requireNotClosed } from './busy-stack.js'
import { describeDataRollback } from './data-rollback.js'
import { cancelDeployment } from './end.js'
import { PathReconciler } from './path-reconciler.js'
import { requestedUpdateSafety } from './pending-safety.js'
import { type PlannerModules, preparePlan } from './planner.js'
import { ProjectReconciler } from './project-reconciler.js'
import { RevisionRecorder } from './recorder.js'
import { deployInParts, partsHandler } from './request-parts.js'
import { dataRevisionOf } from './rollback-target.js'
import { DeploymentRunner } from './runner.js'
import { type DeploymentStatus, deploymentStatus } from './status.js'

const DESCRIPTION_LENGTH_MAX = 100

export interface HistoryModules
  extends LeaderCallModules,
    DeploymentModules,
    ImageModules,
    PlannerModules,
    Pick<ApiModules, 'status' | 'selfId'> {
  /** Waits until this replica has applied everything that was committed before the call. */
  readonly readBarrier: (signal?: AbortSignal) => Promise<void>
}

type UnaryMethods = Omit<typeof Stacks, 'DeployInParts'>

interface LeaderLoops {
  readonly recorder: RevisionRecorder
  readonly runner: DeploymentRunner
}

/** The revisions and deployments of stacks, on any manager. */
export class StackHistory {
  readonly #calls: LeaderCalls<UnaryMethods>
  #loops: LeaderLoops | null = null

  constructor(private readonly modules: HistoryModules) {
    this.#calls = new LeaderCalls<UnaryMethods>(modules, Stacks, {
      Checkpoint: async (request) => {
        if (request.stack === '') throw invalid('noStack', 'a stack name is required')
        const description = printable(request.description, DESCRIPTION_LENGTH_MAX)
        await this.#leader().recorder.checkpoint({ ...request, description }, request.author)
        return Empty.create()
      },
      Deploy: (request) => this.#accept(request, false),
      DryRunDeploy: (request) => this.#accept(request, true),
      RemoveCopy: async ({ stack, caller }) => {
        await modules.store.update((tx) => beginCopyRemoval(tx, stack, caller))
        return Empty.create()
      },
      CancelDeployment: async (request) => {
        const { store } = modules
        requireStack(request.caller, request.stack)
        await updateWithSpecs(store, specsOf(store.view(), request.stack), (tx) => cancelDeployment(tx, request))
        return Empty.create()
      },
    })
  }

  startLoops(store: Store = this.modules.store): Loop {
    const modules = { ...this.modules, store }
    const deploy = async (request: DeployRequest, basis: ReadView): Promise<unknown> => {
      const { stack } = request
      const specs = specsOf(basis, stack)
      const planner = await preparePlan(modules, request, false)
      return loops.runner.accept(request, (view, steps) => {
        if (runningDeployment(view, stack) || !haveSameDefinitions(specs, specsOf(view, stack)))
          throw unavailable('stackChanged', `stack ${stack} has changed meanwhile`)
        return planner(view, steps)
      })
    }
    const loops: LeaderLoops = {
      recorder: new RevisionRecorder(modules),
      runner: new DeploymentRunner({ ...modules, deploy }),
    }
    const updater = new ImageUpdater({ ...modules, deploy })
    const projects = new ProjectReconciler({ ...modules, deploy })
    const paths = new PathReconciler(modules)
    const rollbacks = new AutomaticRollbacks({ ...modules, deploy })
    this.#loops = loops
    return {
      stop: async () => {
        this.#loops = null
        loops.recorder.stop()
        await Promise.all([projects.stop(), paths.stop(), updater.stop(), rollbacks.stop(), loops.runner.stop()])
      },
    }
  }

  /**
   * Returns a stack's revisions, oldest first. The last one has the stack's services as they are, apart from scaling.
   */
  async revisions(stack: string): Promise<readonly StackRevision[]> {
    await this.checkpoint(StackCheckpointRequest.create({ stack, checkpoint: StackCheckpoint.CHECKPOINT_FLUSH }))
    return revisionsOf(await this.#view(), stack)
  }

  /** Marks the beginning or end of a deploy. */
  async checkpoint(request: Omit<StackCheckpointRequest, 'author'>, caller: Caller | null = null): Promise<void> {
    requireStack(caller, request.stack)
    await this.#calls.call('Checkpoint', { ...request, author: caller?.user ?? '' })
  }

  /** Starts a deployment. */
  deploy(request: DeployRequest): Promise<DeployResponse> {
    return this.#submit(request, false)
  }

  /** Returns or throws what `deploy` would, and changes nothing. */
  dryRun(request: DeployRequest): Promise<DeployResponse> {
    return this.#submit(request, true)
  }

  async #submit(request: DeployRequest, isDryRun: boolean): Promise<DeployResponse> {
    const { link, clock } = this.modules
    const { stack, services, networks, secrets, configs } = request
    await this.#view()
    const encoded = DeployRequest.encode(request)
    const resources = networks.length + secrets.length + configs.length
    const size = { services: services.length, resources, bytes: encoded.length }
    checkStackSize(stack, size)
    const exceeded = exceededStackLimit(stack, size, SINGLE_CALL_LIMITS)
    // The plan of a project waits for nodes, which can take longer than a call's deadline.
    if (!exceeded && !request.project)
      return isDryRun ? this.#calls.read('DryRunDeploy', request) : this.#calls.call('Deploy', request)
    // The request has an id, so it can be repeated at the next leader like a read.
    return link.read(
      () => this.#accept(request, isDryRun),
      (client, signal) => deployInParts(client, encoded, { isDryRun, clock, signal }),
    )
  }

  async #accept(request: DeployRequest, isDryRun: boolean): Promise<DeployResponse> {
    // A dry run needs the loops too: only then has this manager applied all earlier commits.
    const { runner } = this.#leader()
    requireStack(request.caller, request.stack)
    // A command that waits repeats its dry run, which then need not ask the nodes.
    if (isDryRun) requireNotClosed(this.modules.store.view(), request)
    const planner = await preparePlan(this.modules, request, isDryRun)
    const { warnings, plan } = await (isDryRun
      ? validateDeployment(this.modules, request, planner)
      : runner.accept(request, planner))
    // Other clients do not read the plan.
    const removals = request.project ? [] : (plan?.json.Removals ?? []).map(({ Message }) => `Remove ${Message}`)
    return { warnings: [...warnings, ...removals], plan: plan ? JSON.stringify(plan.json) : '' }
  }

  /** Says what would protect the updates of a stack with the request's services and settings. */
  async updateSafety(request: DeployRequest): Promise<UpdateSafetyJson> {
    await this.#view()
    const observed = await observeUndecided(this.modules, request.stack)
    return requestedUpdateSafety(this.modules.store.dryRun(), request, observed)
  }

  /** Asks the nodes what the checklist needs to know about the services of these stacks, if their updates are rehearsed. */
  async observeServices(stacks: readonly string[]): Promise<Map<string, ObservedService>> {
    const view = this.modules.store.view()
    const rehearsed = stacks.filter((stack) => asksForRehearsals(view.get('projectRecord', stack)?.manifest ?? null))
    const found = await Promise.all(rehearsed.map((stack) => observeUndecided(this.modules, stack)))
    return new Map(found.flatMap((services) => [...services]))
  }

  /** Cancels the deployment with this id, or else the one in progress. */
  async cancelDeployment(
    stack: string,
    caller: Caller | null,
    id?: string,
    { isForced = false, keepsData = false } = {},
  ): Promise<void> {
    if (id !== undefined) checkId(id)
    await this.#calls.call('CancelDeployment', { stack, caller, id: id ?? '', isForced, keepsData })
  }

  /** Asks the leader to remove a sealed copy. The copy's record is removed last. */
  async removeCopy(stack: string, caller: Caller | null): Promise<void> {
    await this.#calls.call('RemoveCopy', { stack, caller })
  }

  /** Returns what a rollback with data would restore. `number`: 0 for the default revision. */
  async dataRollback(stack: string, number: number): Promise<DataRollbackJson> {
    return describeDataRollback(await this.#view(), { stack, number, nowMs: this.modules.clock.now() })
  }

  /** Returns the revision to which a rollback with data would undo a deployment that has ended, if it has a restore point. */
  dataRevision(deployment: Deployment): number | undefined {
    return dataRevisionOf(this.modules.store.view(), deployment)?.number
  }

  /** Returns the steps of the deploy itself, also after its rollback has begun. */
  deploySteps(deployment: Deployment): DeploymentStep[] {
    return deployStepsOf(this.modules.store.view(), deployment).filter(Boolean)
  }

  /** Says which release runs on which data, if the rollback of the stack's last deployment has left it on that of another. */
  dataMismatch(deployment: Deployment): string | undefined {
    const view = this.modules.store.view()
    const record = deployment.isCurrent && hasRollback(deployment) && view.get('projectRecord', deployment.stack)
    return record ? mismatchOf(view, { ...record, data: projectData(view, record.id) })?.cause : undefined
  }

  /** Returns the record of a project. @throws notFound for any other stack */
  async project(stack: string): Promise<ProjectRecord> {
    const view = await this.#view()
    const record = projectRecord(view, stack)
    if (!record) throw notFound('projectNotFound', `stack ${printable(stack, 100)} is no project of shoal deploy`)
    return { ...record, copyNames: copyNamesOf(view, stack) }
  }

  /** Returns the architectures by which the images of projects are compared. */
  architectures(): string[] {
    return clusterArchitectures(this.modules.store.view())
  }

  async capabilities(): Promise<CapabilitiesJson> {
    await this.#view()
    return { CompletePaths: true }
  }

  /** Returns a stack's deployments, oldest first. */
  async deployments(stack: string): Promise<readonly Deployment[]> {
    return (await this.#view()).list('deployment').filter((d) => d.stack === stack)
  }

  /** Returns the status of a deployment, and the version of the store that it was read from. */
  async deployment(stack: string, id: string): Promise<DeploymentStatus & { readonly version: number }> {
    await this.#view()
    const { store } = this.modules
    const { version } = store
    const status = deploymentStatus(store.view(), stack, id, clusterMs(store.now()))
    return { ...(await runInSlices(status, this.modules)), version }
  }

  /** Waits until this replica of the store has another version than this, or the time is up. Returns the time waited, in ms. */
  async waitForChange(version: number): Promise<number> {
    const { store, clock } = this.modules
    if (store.version !== version) return 0
    const startMs = clock.monotonic()
    await new Promise<void>((resolve) => {
      const end = (): void => {
        stop()
        timer.cancel()
        resolve()
      }
      const stop = store.onCommit(end)
      const timer = clock.after(DEPLOYMENT_WAIT_MAX_MS, end)
    })
    return Math.round(clock.monotonic() - startMs)
  }

  async #view(): Promise<ReadView> {
    const { link, readBarrier, store } = this.modules
    await link.read(readBarrier, (_, signal) => readBarrier(signal))
    return store.view()
  }

  #leader(): LeaderLoops {
    if (!this.#loops) throw unavailable('notLeader', 'this manager is not the leader')
    return this.#loops
  }

  handlers(): grpc.UntypedServiceImplementation {
    return {
      ...this.#calls.handlers(),
      DeployInParts: partsHandler(this.modules, (request, isDryRun) => this.#accept(request, isDryRun)),
    }
  }
}
