// Runs the phases of rehearsed deployments (docs/internals/rehearsals.md). ./runner.ts starts them, and calls `pass`.
import { type Deployment, DeploymentState, PhaseState } from '#proto'
import type { PhaseName } from '../../common/api/project-plan.js'
import { isKind, newObjectId, ShoalError } from '../../common/index.js'
import { activeCutover, equal, isDeploying } from '../objects/index.js'
import type { PhaseContext, PhaseStep, ProjectModules } from '../projects/phase-contract.js'
import { currentPhase } from '../projects/phases.js'
import { openPorts } from '../rehearsals/closed-ports.js'
import { advanceCutover, beginCutover, failedToStop, stepsToRepeat, stopForCutover } from '../rehearsals/cutover.js'
import { mayDiscardWrites, watchConnections } from '../rehearsals/outbound-connections.js'
import { checkProduction } from '../rehearsals/probes.js'
import { isRehearsing, RehearsalAttempt, removeEndedCopies } from '../rehearsals/rehearsal-copies.js'
import { nameOf, writeEach } from '../stacks/steps.js'
import type { Transaction } from '../store/index.js'

/** What the loop of all projects does for these phases. */
export interface PhaseRunner {
  /** Starts a job, unless one with this key is in progress. */
  readonly run: (key: string, job: (signal: AbortSignal) => Promise<void>) => void
  readonly abort: (key: string) => void
  /** Stores one step of a phase that has not ended. */
  readonly update: (id: string, name: PhaseName, step: (context: PhaseContext) => PhaseStep) => Promise<void>
  readonly checkLater: () => void
}

const rehearsalKey = (id: string): string => `rehearse/${id}`

export class RehearsalPhases {
  /** The ids of the deployments whose phase "rehearse" this leader is running. */
  readonly #attempts = new Set<string>()

  constructor(
    private readonly modules: ProjectModules,
    private readonly runner: PhaseRunner,
  ) {}

  async pass(): Promise<void> {
    const { store } = this.modules
    const rehearsed = store
      .view()
      .list('deployment')
      .filter((d) => d.project?.rehearsal && isDeploying(d))
    if (rehearsed.length > 0) this.runner.checkLater()
    for (const deployment of rehearsed) await this.#advance(deployment)
    await openPorts(store)
    for (const id of this.#attempts)
      if (!isRehearsing(store.view().get('deployment', id))) this.runner.abort(rehearsalKey(id))
    // An attempt that is still storing its copy's objects would add them after the removal.
    await removeEndedCopies(this.modules, (id) => this.#attempts.has(id))
    // A restore of the swarm ends a deployment without its volumes.
    const marked = store
      .view()
      .list('volume')
      .filter(({ cutover }) => cutover)
    await writeEach(store, marked, (tx, { id }) => {
      const volume = tx.get('volume', id)
      const isActive = tx
        .list('deployment')
        .some((d) => activeCutover(d)?.volumes.some(({ name }) => name === nameOf(volume?.spec ?? null)))
      if (volume?.cutover && !isActive) tx.update('volume', { ...volume, cutover: null })
    })
  }

  async #advance(deployment: Deployment): Promise<void> {
    const { id, state } = deployment
    const phase = state === DeploymentState.DEPLOYMENT_RUNNING ? currentPhase(deployment) : undefined
    const running = phase?.state === PhaseState.PHASE_RUNNING ? phase.name : ''
    if (running === 'rehearse') return this.runner.run(rehearsalKey(id), (signal) => this.#rehearse(deployment, signal))
    if (running === 'check') this.runner.run(`check/${id}`, (signal) => this.#check(deployment, signal))
    if (mayDiscardWrites(deployment))
      this.runner.run(`connections/${id}`, (signal) => watchConnections(this.modules, deployment, signal))
    if (activeCutover(deployment)) return this.#advanceCutover(deployment)
    if (running !== 'stop') return
    await this.#ifUnchanged(deployment, (tx) => beginCutover(tx, deployment, newObjectId())).catch(
      (caught: unknown) => {
        if (!isKind(caught, 'conflict')) throw caught
        const failed = failedToStop(deployment, ShoalError.from(caught).message)
        return this.#ifUnchanged(deployment, (tx) => tx.update('deployment', failed))
      },
    )
  }

  async #rehearse(deployment: Deployment, signal: AbortSignal): Promise<void> {
    const { id } = deployment
    const attempt = new RehearsalAttempt(
      this.modules,
      deployment,
      (step, change) =>
        this.runner.update(id, 'rehearse', ({ deployment: { project } }) => ({
          ...step,
          project: { rehearsal: { ...project!.rehearsal!, ...change } },
        })),
      signal,
    )
    this.#attempts.add(id)
    await attempt.run().finally(() => this.#attempts.delete(id))
  }

  async #advanceCutover(deployment: Deployment): Promise<void> {
    const { store } = this.modules
    const isUnchanged = (tx: Transaction): boolean => tx.get('deployment', deployment.id)?.meta === deployment.meta
    await writeEach(store, stopForCutover(store.view(), deployment).writes, (tx, write) => isUnchanged(tx) && write(tx))
    await writeEach(
      store,
      stepsToRepeat(store.view(), deployment),
      (tx, step) => isUnchanged(tx) && tx.update('deploymentStep', step),
    )
    await this.#ifUnchanged(deployment, (tx) => {
      const next = advanceCutover(tx, deployment, newObjectId)
      if (!equal(next, deployment)) tx.update('deployment', next)
    })
  }

  /** A change of the deployment causes another pass. */
  #ifUnchanged(deployment: Deployment, write: (tx: Transaction) => void): Promise<void> {
    return this.modules.store.update((tx) => {
      if (tx.get('deployment', deployment.id)?.meta === deployment.meta) write(tx)
    })
  }

  async #check(deployment: Deployment, signal: AbortSignal): Promise<void> {
    const failure = await checkProduction(this.modules, deployment, signal)
    await this.runner.update(deployment.id, 'check', ({ deployment: { project } }) => ({
      state: failure ? PhaseState.PHASE_FAILED : PhaseState.PHASE_SUCCEEDED,
      message: failure?.message ?? '',
      ...(failure?.code === 'nodeFailed' && {
        project: { rehearsal: { ...project!.rehearsal!, isInterrupted: true } },
      }),
    }))
  }
}
