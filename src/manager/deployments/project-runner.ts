// The leader's loop for projects (docs/internals/projects.md, "The deployment"). ../stacks/runner.ts updates their services.

import {
  type Caller,
  type Deployment,
  type DeploymentPhase,
  DeploymentState,
  PhaseState,
  type ProjectRecord,
  TakeoverState,
} from '#proto'
import type { PhaseName } from '../../common/api/project-plan.js'
import { isKind, newObjectId, ShoalError, type Timer } from '../../common/index.js'
import { callerNamed } from '../access/index.js'
import { advanceCopy } from '../copies/copy-phase.js'
import {
  activeCutover,
  clusterMs,
  deploymentPart,
  equal,
  hasSucceeded,
  isDeploying,
  type Operation,
  runsOnce,
  WorkLoop,
} from '../objects/index.js'
import { advanceConversions } from '../projects/convert-phase.js'
import { isBeingCleared } from '../projects/copy-record.js'
import { importHostPaths } from '../projects/import-phase.js'
import { authorizeImport } from '../projects/imports.js'
import { dueLabels, liveLabels, withDataLabels } from '../projects/pending-protection.js'
import type { PhaseContext, PhaseStep, ProjectModules } from '../projects/phase-contract.js'
import { currentPhase, isFollowUp, isOpen, phaseNamed, withPhase } from '../projects/phases.js'
import { advanceStandby, prepareFailoverImages } from '../projects/protection-phases.js'
import { isObsolete, updateRecord } from '../projects/record.js'
import { storedRequest } from '../projects/stored-request.js'
import { TakeoverAttempt } from '../projects/takeover.js'
import { UPDATE_WAIT_MS, updateBlocker } from '../projects/update-waits.js'
import { advanceMonitoring } from '../rehearsals/monitor-phase.js'
import { requireStack } from '../stack-policy/index.js'
import { jobRepairSteps } from '../stacks/job-steps.js'
import { revisionsOf, specsOf } from '../stacks/revisions.js'
import { runningDeployment } from '../stacks/steps.js'
import { haveSameDefinitions } from '../stacks/stored-spec.js'
import type { ReadView } from '../store/index.js'
import { advanceRemoval } from './copy-removal.js'
import { RehearsalPhases } from './rehearsal-phases.js'

/** How often timeouts are checked while something is in progress, and a failed job is repeated, in ms. */
const CHECK_INTERVAL_MS = 1000
/** After a pending standby was refused, the next attempt follows this much later, in ms. */
const STANDBY_RETRY_MS = 10_000
/** How long after one repair of a project's jobs the next may begin, in ms. */
const REPAIR_RETRY_MS = 10 * 60_000

/** The phases that only read and write the store. An error that one throws fails it, and discards its writes. */
const PHASE_STEPS: Partial<Record<PhaseName, (context: PhaseContext) => PhaseStep>> = {
  copy: advanceCopy,
  convert: advanceConversions,
  monitor: advanceMonitoring,
  standby: advanceStandby,
}

/** Runs the phases of deployments and the takeovers, begins pending standbys, and removes obsolete records. */
export class ProjectRunner {
  readonly #loop: WorkLoop
  /** The work in progress that waits for nodes. */
  readonly #jobs = new Map<string, { readonly abort: AbortController; readonly ended: Promise<void> }>()
  readonly #rehearsals: RehearsalPhases
  #timer: Timer | null = null

  constructor(private readonly modules: ProjectModules) {
    const { store } = modules
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#rehearsals = new RehearsalPhases(modules, {
      run: (key, job) => this.#run(key, job),
      abort: (key) => this.#jobs.get(key)?.abort.abort(),
      update: (id, name, step) => this.#update(id, name, step),
      checkLater: () => this.#checkLater(),
    })
    this.#loop.follow(
      store,
      () => {},
      ({ events }) => {
        if (events.some(({ kind }) => kind === 'deployment' || kind === 'projectRecord')) this.#loop.kick()
        else if (store.view().list('deployment').some(activeCutover)) this.#loop.kick()
        else if (events.some(({ kind }) => kind === 'volume') && store.view().list('deployment').some(hasOpenPhase))
          this.#loop.kick()
        else if (store.view().list('projectRecord').length > 0 && events.some(({ kind }) => kind !== 'task'))
          this.#checkLater()
      },
    )
    this.#loop.kick()
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    for (const { abort } of this.#jobs.values()) abort.abort()
    await Promise.all([...this.#jobs.values()].map(({ ended }) => ended))
    this.#timer?.cancel()
  }

  #checkLater(): void {
    this.#timer ??= this.modules.clock.after(CHECK_INTERVAL_MS, () => {
      this.#timer = null
      this.#loop.kick()
    })
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    for (const { id } of store.view().list('deployment').filter(hasOpenPhase)) {
      this.#checkLater()
      await this.#advance(id)
    }
    await this.#rehearsals.pass()
    for (const record of store.view().list('projectRecord')) {
      if (record.takeover) await this.#advanceTakeover(record)
      else if (record.copy && isBeingCleared(record.copy))
        this.#run(`copy/${record.id}`, (signal) => advanceRemoval(this.modules, record.id, signal))
      else if (!isObsolete(store.view(), record)) {
        if (!this.#beginJobRepair(record)) this.#beginStandby(record)
      } else
        await store.update((tx) => {
          const present = tx.get('projectRecord', record.id)
          if (present && isObsolete(tx, present)) tx.remove('projectRecord', record.id)
        })
    }
  }

  async #advance(id: string): Promise<void> {
    const { store } = this.modules
    const deployment = store.view().get('deployment', id)
    const phase = deployment && currentPhase(deployment)
    if (!deployment || !phase || !isOpen(phase) || phase.name === 'undo') return
    const name = phase.name as PhaseName
    if (isReplaced(store.view(), deployment, phase)) {
      this.#jobs.get(id)?.abort.abort()
      return this.#update(id, name, () => ({ state: PhaseState.PHASE_SKIPPED, message: '' }))
    }
    const state = isFollowUp(phase) ? DeploymentState.DEPLOYMENT_SUCCEEDED : DeploymentState.DEPLOYMENT_RUNNING
    if (deployment.state !== state) return
    if (phase.state === PhaseState.PHASE_PENDING) return this.#start(deployment, name)
    if (name === 'images') return this.#run(id, (signal) => this.#copyImages(deployment, signal))
    if (name === 'import') return this.#run(`${id}/import`, (signal) => this.#import(deployment, signal))
    const step = PHASE_STEPS[name]
    if (!step) return
    await this.#update(id, name, step).catch((caught: unknown) => {
      const { kind, code, message } = ShoalError.from(caught)
      if (kind === 'unavailable' || code === 'outOfSequence') throw caught
      return this.#update(id, name, () => ({ state: PhaseState.PHASE_FAILED, message }))
    })
  }

  #start({ id, stack }: Deployment, name: PhaseName): Promise<void> {
    return this.#update(id, name, ({ tx, deployment }) => {
      const blocker = deploymentPart(tx, deployment, 'update') && updateBlocker(tx, stack, tx.now)
      if (blocker) return waitingStep(blocker, clusterMs(tx.now) - clusterMs(deployment.meta?.createdAt))
      const takeover = tx.get('projectRecord', stack)?.takeover
      if (name === 'cleanup' && takeover?.deploymentId === id)
        updateRecord(tx, stack, { takeover: { ...takeover, state: TakeoverState.TAKEOVER_REMOVING } })
      return { state: PhaseState.PHASE_RUNNING, message: '' }
    })
  }

  /** Stores one step of a phase that has not ended. */
  #update(id: string, name: PhaseName, step: (context: PhaseContext) => PhaseStep): Promise<void> {
    return this.modules.store.update((tx) => {
      const deployment = tx.get('deployment', id)
      const phase = deployment && phaseNamed(deployment, name)
      if (!phase || !isOpen(phase)) return
      const caller = (): Caller | null => this.#caller(tx, deployment)
      const { project, ...change } = step({ tx, deployment, caller, newId: newObjectId })
      const changed = { ...deployment, project: { ...deployment.project!, ...project } }
      const startedAt = change.state === PhaseState.PHASE_PENDING ? null : (phase.startedAt ?? tx.now)
      const next = withPhase(changed, name, { ...change, startedAt })
      if (!equal(next, deployment)) tx.update('deployment', next)
    })
  }

  #caller(view: ReadView, { author, stack }: Deployment): Caller | null {
    const caller = author === '' ? null : callerNamed(view, author, this.modules.clock.now())
    requireStack(caller, stack)
    return caller
  }

  async #import(deployment: Deployment, signal: AbortSignal): Promise<void> {
    const { id, stack, project } = deployment
    const store = (state: PhaseState, message: string): Promise<void> =>
      this.#update(id, 'import', () => ({ state, message }))
    try {
      const view = this.modules.store.view()
      for (const planned of project!.imports)
        authorizeImport(view, this.#caller(view, deployment), { ...planned, stack })
      const report = (message: string): Promise<void> => store(PhaseState.PHASE_RUNNING, message)
      await importHostPaths(this.modules, { deployment, signal, report })
    } catch (caught) {
      if (signal.aborted || isKind(caught, 'unavailable') || isKind(caught, 'internal')) throw caught
      return store(PhaseState.PHASE_FAILED, ShoalError.from(caught).message)
    }
    const copied = project!.imports.map(({ hostname, path, volume }) => `${hostname}:${path} to volume ${volume}`)
    await store(PhaseState.PHASE_SUCCEEDED, `Copied ${copied.join(', ')}`)
  }

  async #copyImages(deployment: Deployment, signal: AbortSignal): Promise<void> {
    const { id, stack } = deployment
    const report = (state: PhaseState, message: string): Promise<void> =>
      this.#update(id, 'images', () => ({ state, message }))
    let errors: string[]
    try {
      const onProgress = (message: string): Promise<void> => report(PhaseState.PHASE_RUNNING, message)
      errors = await prepareFailoverImages(this.modules, { stack, signal, onProgress })
    } catch (caught) {
      if (signal.aborted || isKind(caught, 'unavailable')) throw caught
      errors = [ShoalError.from(caught).message]
    }
    await report(errors.length > 0 ? PhaseState.PHASE_FAILED : PhaseState.PHASE_SUCCEEDED, errors.join('\n'))
  }

  async #advanceTakeover({ id: stack, takeover }: ProjectRecord): Promise<void> {
    const { store } = this.modules
    const { deploymentId, state } = takeover!
    const deployment = store.view().get('deployment', deploymentId)
    const isEnding = state === TakeoverState.TAKEOVER_REMOVING || state === TakeoverState.TAKEOVER_UNDOING
    // Only a restore of the swarm ends a deployment without its takeover. The containers are of a later time then.
    if (!isEnding && !(deployment && isDeploying(deployment)))
      return store.update((tx) => {
        if (equal(tx.get('projectRecord', stack)?.takeover, takeover)) updateRecord(tx, stack, { takeover: null })
      })
    this.#checkLater()
    const key = `takeover/${stack}`
    // A copy is not needed any more. A stop has to end first, or it could overtake the start.
    if (state === TakeoverState.TAKEOVER_UNDOING) this.#jobs.get(`${key}/copy`)?.abort.abort()
    const hasFailed = deployment && phaseNamed(deployment, 'takeover')?.state === PhaseState.PHASE_FAILED
    if (state === TakeoverState.TAKEOVER_DEPLOYING || (hasFailed && !isEnding)) return
    if (this.#jobs.has(key) || this.#jobs.has(`${key}/copy`)) return
    this.#run(state === TakeoverState.TAKEOVER_COPYING ? `${key}/copy` : key, (signal) =>
      new TakeoverAttempt(this.modules, stack, takeover!, signal).run(),
    )
  }

  /** Begins to restore the jobs that a project's last rollback has left wrong. Returns whether it has any. */
  #beginJobRepair({ id: stack, manifest }: ProjectRecord): boolean {
    const { store, clock, logger, deploy } = this.modules
    const view = store.view()
    if (!manifest || runningDeployment(view, stack) || jobRepairSteps(view, stack).length === 0) return false
    if (!haveSameDefinitions(revisionsOf(view, stack).at(-1)!.services, specsOf(view, stack))) return false
    this.#run(`jobs/${stack}`, async (signal) => {
      try {
        const stored = { id: newObjectId(), stack, manifest, nowMs: clock.now() }
        await deploy({ ...storedRequest(view, { ...stored, change: (spec) => spec }), repairsJobs: true }, view)
        logger.info('restoring the jobs of the revision to which a project was rolled back', { stack })
      } catch (caught) {
        logger.warn('failed to restore the jobs of a project', { stack, error: ShoalError.from(caught).message })
      }
      await clock.sleep(REPAIR_RETRY_MS, signal)
    })
    return true
  }

  /** Gives a project the standby that has waited for its hosts. */
  #beginStandby({ id: stack, manifest }: ProjectRecord): void {
    const { store, clock, logger, deploy } = this.modules
    const view = store.view()
    const labels = liveLabels(dueLabels(view, stack, manifest))
    if (Object.keys(labels).length === 0 || runningDeployment(view, stack)) return
    // Any update runs such a job again, which only its user may decide.
    if (specsOf(view, stack).some((spec) => runsOnce(spec) && withDataLabels(spec, labels) !== spec)) return
    const last = revisionsOf(view, stack).at(-1)
    if (!last || !hasSucceeded(last) || !haveSameDefinitions(last.services, specsOf(view, stack))) return
    this.#run(`standby/${stack}`, async (signal) => {
      try {
        const pendingLabels = manifest!.pendingLabels.filter((key) => !(key in labels))
        await deploy(
          storedRequest(view, {
            id: newObjectId(),
            stack,
            manifest: { ...manifest!, pendingLabels },
            change: (spec) => withDataLabels(spec, labels),
            nowMs: clock.now(),
          }),
          view,
        )
      } catch (caught) {
        logger.debug('the standby of a project cannot begin yet', { stack, error: ShoalError.from(caught).message })
        await clock.sleep(STANDBY_RETRY_MS, signal)
      }
    })
  }

  /** Starts a job, unless one with this key is in progress. After an error, a later pass starts it again. */
  #run(key: string, job: (signal: AbortSignal) => Promise<void>): void {
    if (this.#jobs.has(key)) return
    const { clock, logger } = this.modules
    const abort = new AbortController()
    const ended = job(abort.signal)
      .catch(async (caught: unknown) => {
        if (abort.signal.aborted) return
        logger.debug('a step of a project is repeated', { step: key, error: ShoalError.from(caught).message })
        await clock.sleep(CHECK_INTERVAL_MS, abort.signal).catch(() => {})
      })
      .finally(() => {
        this.#jobs.delete(key)
        this.#loop.kick()
      })
    this.#jobs.set(key, { abort, ended })
  }
}

/** Returns the state of the phase in which a scheduled update would change production, while it has to wait. */
const waitingStep = ({ message }: Operation, elapsedMs: number): PhaseStep =>
  elapsedMs < UPDATE_WAIT_MS
    ? { state: PhaseState.PHASE_PENDING, message: `Waiting, since ${message}` }
    : { state: PhaseState.PHASE_FAILED, message: `timeout: ${message}\nNo service and no data was changed.` }

const hasOpenPhase = ({ project }: Deployment): boolean => project?.phases.some(isOpen) ?? false

/** Whether a phase has no purpose any more: the deployment has not succeeded, or a later one has followed it. */
function isReplaced(view: ReadView, deployment: Deployment, phase: DeploymentPhase): boolean {
  if (isDeploying(deployment)) return false
  const last = view.list('deployment').findLast(({ stack, stepCount }) => stack === deployment.stack && stepCount > 0)
  return deployment.state !== DeploymentState.DEPLOYMENT_SUCCEEDED || !isFollowUp(phase) || last?.id !== deployment.id
}
