// The leader's loop that rolls back a release which fails after its deploy (docs/internals/alerts.md, "Automatic rollbacks").
import { AutomaticRollback, DeployedService, type Deployment, DeploymentOptions, DeployRequest } from '#proto'
import { STACK_BUSY } from '../../../common/api/deployment.js'
import { isKind, newObjectId, ShoalError, type Timer } from '../../../common/index.js'
import { truncated } from '../../../common/printable.js'
import { problemText } from '../../../common/rules/incidents.js'
import { callerNamed } from '../../access/index.js'
import type { ApiModules } from '../../feature/index.js'
import { clusterMs, runsOnce, WorkLoop } from '../../objects/index.js'
import type { ActiveProblem } from '../../problems/contract.js'
import { isWithinErrorLimit } from '../../releases/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { updateRecord } from '../projects/record.js'
import { revisionsOf } from '../stacks/revisions.js'
import { nameOf, restorable, serviceNamed } from '../stacks/steps.js'
import { isRevised } from '../stacks/stored-spec.js'
import { hasOpenRollbackWindow } from './rollback-window.js'

/** How often the problems are checked while a rollback window is open, in ms. */
const CHECK_INTERVAL_MS = 5000
const CAUSE_LENGTH_MAX = 500

export interface AutomaticRollbackModules
  extends Pick<ApiModules, 'store' | 'clock' | 'logger' | 'status'>,
    Pick<ProjectModules, 'deploy'> {}

/** Follows the advice to roll back while the rollback window of a deployment is open. Only on the leader. */
export class AutomaticRollbacks {
  readonly #loop: WorkLoop
  #timer: Timer | null = null

  constructor(private readonly modules: AutomaticRollbackModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#loop.follow(
      modules.store,
      () => this.#loop.kick(),
      ({ events }) => {
        const isDue = events.some((event) =>
          event.kind === 'deployment' ? event.object.rollbackWindow?.openedAt : event.kind === 'serviceRelease',
        )
        if (isDue) this.#loop.kick()
      },
    )
    this.#loop.kick()
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  async #pass(): Promise<void> {
    const { store, clock, status } = this.modules
    const isOpen = (deployment: Deployment | null): boolean =>
      deployment !== null && hasOpenRollbackWindow(store.view(), deployment, clusterMs(store.now()))
    const open = store.view().list('deployment').filter(isOpen)
    this.#timer?.cancel()
    if (open.length === 0) return
    this.#timer = clock.after(CHECK_INTERVAL_MS, () => this.#loop.kick())
    const { problems } = status()
    for (const deployment of open) {
      const problem = problems.find((one) => isCauseOfRollback(store.view(), deployment, one))
      // The request of another stack may have taken a while.
      if (problem && isOpen(store.view().get('deployment', deployment.id))) await this.#rollBack(deployment, problem)
    }
  }

  async #rollBack(deployment: Deployment, problem: ActiveProblem): Promise<void> {
    const { store, clock, logger, deploy } = this.modules
    const { id, stack, baseRevision } = deployment
    const view = store.view()
    const cause = truncated(problemText(problem), CAUSE_LENGTH_MAX)
    try {
      await deploy(rollbackRequest(view, deployment, { cause, nowMs: clock.now() }), view)
      logger.info('rolling back a release that has failed after its deploy', { stack, revision: baseRevision, cause })
    } catch (caught) {
      const { code, message } = ShoalError.from(caught)
      // The next pass decides again. A job that the rollback would stop may have ended by then.
      if (code === STACK_BUSY || code === 'outOfSequence' || isKind(caught, 'unavailable')) return
      logger.warn('failed to begin an automatic rollback', { stack, error: message })
      // The problem stays, and is alerted with its advice.
      await store.update((tx) => {
        const present = tx.get('deployment', id)
        if (present) tx.update('deployment', { ...present, rollbackWindow: null })
      })
    }
  }
}

/** Whether the remedy of a problem offers to return to the revision that ran just before the deployment. */
function isCauseOfRollback(view: ReadView, { stack, baseRevision }: Deployment, problem: ActiveProblem): boolean {
  const service = problem.advisedRevision === baseRevision && serviceNamed(view, stack, problem.subject.name)
  if (!service) return false
  return problem.kind !== 'release_failing' || !isWithinErrorLimit(view, service)
}

/** Builds the request that `stack rollback` would send, with the rights of the deployer. @throws if that user was removed */
function rollbackRequest(
  view: ReadView,
  { stack, baseRevision, author }: Deployment,
  { cause, nowMs }: { readonly cause: string; readonly nowMs: number },
): DeployRequest {
  const target = revisionsOf(view, stack).find(({ number }) => number === baseRevision)!
  // The steps of the jobs follow from the revision.
  const services = target.services.flatMap((spec) => {
    const service = serviceNamed(view, stack, nameOf(spec))
    if (!service || runsOnce(spec)) return []
    if (!isRevised(service.spec!, spec))
      return DeployedService.create({ spec: service.spec, unchangedAt: service.meta!.version })
    // The service keeps its replicas, which an autoscaler may have changed.
    const restored = restorable({ ...spec, mode: service.spec!.mode }, service)
    return DeployedService.create({ spec: restored })
  })
  return DeployRequest.create({
    id: newObjectId(),
    stack,
    caller: author === '' ? null : callerNamed(view, author, nowMs),
    options: DeploymentOptions.create({ rollbackTo: baseRevision, rollbackCause: cause }),
    services,
  })
}

/** Notes an automatic rollback in its project's record, in the transaction that stores its deployment. */
export function recordAutomaticRollback(
  tx: Transaction,
  { stack, options }: DeployRequest,
  failedRevision: number,
): void {
  if (!options?.rollbackCause) return
  const { rollbackTo: targetRevision, rollbackCause: cause } = options
  updateRecord(tx, stack, { automaticRollback: AutomaticRollback.create({ failedRevision, targetRevision, cause }) })
}
