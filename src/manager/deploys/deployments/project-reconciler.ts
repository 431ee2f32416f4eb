import type { ProjectRecord } from '#proto'
import { newObjectId, ShoalError, type Timer } from '../../../common/index.js'
import { hasSucceeded, runsOnce, WorkLoop } from '../../objects/index.js'
import { dueRestore } from '../../project-policy/index.js'
import type { StoreEvent } from '../../store/index.js'
import { isBeingCleared } from '../projects/copy-record.js'
import { dueLabels, liveLabels, withDataLabels } from '../projects/pending-protection.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { isObsolete } from '../projects/record.js'
import { storedRequest } from '../projects/stored-request.js'
import { mayDiscardWrites, watchConnections } from '../rehearsals/outbound-connections.js'
import { jobRepairSteps } from '../stacks/job-steps.js'
import { migrateRevisions, stacksToMigrate } from '../stacks/revision-migration.js'
import { updateWithSpecs } from '../stacks/revision-specs.js'
import { revisionsOf, specsOf } from '../stacks/revisions.js'
import { runningDeployment } from '../stacks/steps.js'
import { haveSameDefinitions } from '../stacks/stored-spec.js'
import { BackgroundJobs } from './background-jobs.js'
import { advanceRemoval } from './copy-removal.js'
import { storePresentData, withPresentData } from './present-data.js'
import { beginRestoreDeployment } from './restore-deployment.js'

/** How long after a change of the cluster the projects are checked, in ms. */
const CHECK_INTERVAL_MS = 1000
/** The delay before a pending standby that was refused is tried again, in ms. */
const STANDBY_RETRY_MS = 10_000
/** How long after one repair of a project's jobs the next may begin, in ms. */
const REPAIR_RETRY_MS = 10 * 60_000

/** Begins the deployments that the leader owes to projects, watches the connections of cutovers, and removes copies and obsolete records. Only on the leader. */
export class ProjectReconciler {
  readonly #loop: WorkLoop
  readonly #jobs: BackgroundJobs
  #timer: Timer | null = null
  /** Whether the state may have revisions from earlier versions: after an election, and after it was replaced. */
  #needsMigration = true

  constructor(private readonly modules: ProjectModules) {
    const { store } = modules
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#jobs = new BackgroundJobs(modules, () => this.#loop.kick())
    this.#loop.follow(
      store,
      () => {
        this.#needsMigration = true
        this.#loop.kick()
      },
      ({ events }) => {
        const records = store.view().list('projectRecord')
        const isDue = ({ kind }: StoreEvent): boolean =>
          kind === 'volume'
            ? records.some(({ id }) => dueRestore(store.view(), id))
            : kind === 'deployment' || kind === 'projectRecord'
        if (events.some(isDue)) this.#loop.kick()
        else if (records.length > 0 && events.some((e) => e.kind !== 'task' || e.object.jobIteration))
          this.#checkLater()
      },
    )
    this.#loop.kick()
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    await this.#jobs.stop()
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
    if (this.#needsMigration) {
      for (const stack of stacksToMigrate(store.view())) await store.update((tx) => migrateRevisions(tx, stack))
      this.#needsMigration = false
    }
    for (const deployment of store.view().list('deployment').filter(mayDiscardWrites))
      this.#jobs.start(`connections/${deployment.id}`, (signal) => watchConnections(this.modules, deployment, signal))
    for (const record of store.view().list('projectRecord')) {
      if (record.takeover) continue
      if (record.copy && isBeingCleared(record.copy))
        this.#jobs.start(`copy/${record.id}`, (signal) => advanceRemoval(this.modules, record.id, signal))
      else if (!isObsolete(store.view(), record)) {
        await this.#followData(record.id)
        if (!this.#beginJobRepair(record)) this.#beginStandby(record)
      } else
        await store.update((tx) => {
          const present = tx.get('projectRecord', record.id)
          if (present && isObsolete(tx, present)) tx.remove('projectRecord', record.id)
        })
    }
  }

  /** Stores the releases of a project's data, and the deployment of a restore that has closed it. */
  async #followData(stack: string): Promise<void> {
    const { store, clock } = this.modules
    if (dueRestore(store.view(), stack))
      await updateWithSpecs(store, specsOf(store.view(), stack), (tx) => beginRestoreDeployment(tx, stack))
    if (withPresentData(store.view(), stack, clock.now())) await store.update((tx) => storePresentData(tx, stack))
  }

  /** Begins to restore the jobs that a project's last rollback has left wrong. Returns whether it has any. */
  #beginJobRepair({ id: stack, manifest }: ProjectRecord): boolean {
    const { store, clock, logger, deploy } = this.modules
    const view = store.view()
    if (!manifest || runningDeployment(view, stack) || jobRepairSteps(view, stack).length === 0) return false
    if (!haveSameDefinitions(revisionsOf(view, stack).at(-1)!.services, specsOf(view, stack))) return false
    this.#jobs.start(`jobs/${stack}`, async (signal) => {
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
    this.#jobs.start(`standby/${stack}`, async (signal) => {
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
}
