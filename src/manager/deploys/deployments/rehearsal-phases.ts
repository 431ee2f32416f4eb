// Runs the phases of rehearsed deployments (docs/internals/rehearsals.md).

import { type Deployment, PhaseState, StopPreparation, type Volume } from '#proto'
import { isKind, newObjectId, ShoalError } from '../../../common/index.js'
import { equal } from '../../objects/index.js'
import { activeCutover } from '../../project-policy/index.js'
import type { ReadView, Store, Transaction } from '../../store/index.js'
import { lacksDeployData } from '../../volume-model/index.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { advanceCutover, beginCutover, failedToStop, stepsToRepeat, stopForCutover } from '../rehearsals/cutover.js'
import { withCutover } from '../rehearsals/cutover-state.js'
import { waitReporter } from '../rehearsals/domain-checks.js'
import { flushDataStores } from '../rehearsals/flush-data-stores.js'
import { checkProduction, observeProduction } from '../rehearsals/production-checks.js'
import { recordPages } from '../rehearsals/recorded-pages.js'
import { RehearsalAttempt } from '../rehearsals/rehearsal-copies.js'
import { advancePreparation } from '../rehearsals/stop-preparation.js'
import { fetchImages, observeActivity } from '../rehearsals/stop-requests.js'
import { nameOf, writeEach } from '../stacks/steps.js'
import { updatePhase } from './transactions.js'

/** Runs the phase "rehearse", which tries the new revision on a copy. */
export function rehearse(modules: ProjectModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const { id } = deployment
  const attempt = new RehearsalAttempt(
    modules,
    deployment,
    (step, change) =>
      updatePhase(modules, id, 'rehearse', ({ deployment: { project } }) => ({
        ...step,
        project: { rehearsal: { ...project!.rehearsal!, ...change } },
      })),
    signal,
  )
  return attempt.run()
}

/** Runs the phase "check", which sends requests to the domains of the updated services. */
export async function check(modules: ProjectModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const onWait = waitReporter((message) =>
    updatePhase(modules, deployment.id, 'check', () => ({ state: PhaseState.PHASE_RUNNING, message })),
  )
  const failure = await checkProduction(modules, deployment, { onWait, signal })
  if (failure?.pages)
    await modules.store.update((tx) => {
      const stored = tx.get('deployment', deployment.id)
      if (stored?.verification)
        tx.update('deployment', { ...stored, verification: { ...stored.verification, failures: [...failure.pages!] } })
    })
  await updatePhase(modules, deployment.id, 'check', ({ deployment: { project } }) => ({
    state: failure ? PhaseState.PHASE_FAILED : PhaseState.PHASE_SUCCEEDED,
    message: failure?.message ?? '',
    ...(failure?.code === 'nodeFailed' && {
      project: { rehearsal: { ...project!.rehearsal!, isInterrupted: true } },
    }),
  }))
}

/** Runs the first part of the phase "stop", in which production is not changed. */
export async function prepareStop(modules: ProjectModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const { id, stack } = deployment
  const state = PhaseState.PHASE_RUNNING
  const onProgress = (message: string): Promise<void> => updatePhase(modules, id, 'stop', () => ({ state, message }))
  await fetchImages(modules, deployment, { signal, onProgress })
  const { listeningServices, nonListeningServices, connections } = await observeActivity(modules, stack, signal)
  await recordPages(modules, deployment, signal)
  const { copyObstacle, probes: ofCopy } = deployment.project!.rehearsal!
  const probes = copyObstacle ? await observeProduction(modules, deployment, signal) : ofCopy
  await updatePhase(modules, id, 'stop', ({ tx, deployment: { project } }) => {
    const preparation = StopPreparation.create({
      listeningServices,
      nonListeningServices,
      since: tx.now,
      inboundServices: [...connections.inbound],
      outboundServices: [...connections.outbound],
    })
    return { state, message: '', project: { rehearsal: { ...project!.rehearsal!, preparation, probes } } }
  })
}

/** Runs the part of the phase "stop" in which the services that keep running write their data. One that fails to is stopped. */
export async function flush(modules: ProjectModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const unsaved = await flushDataStores(modules, deployment, signal)
  await updatePhase(modules, deployment.id, 'stop', ({ deployment: present }) => {
    const rehearsal = withCutover(present, { isFlushed: true }).project!.rehearsal!
    const keptServices = rehearsal.keptServices.filter((name) => !unsaved.has(name))
    return {
      state: PhaseState.PHASE_RUNNING,
      message: [...unsaved].map(([name, error]) => `Stopping ${name} too, so that it saves: ${error}`).join('\n'),
      project: { rehearsal: { ...rehearsal, keptServices } },
    }
  })
}

/** Runs the phases "stop", "release" and "restore": it begins the cutover, or makes its next transition. */
export async function runCutover(
  { modules: { store } }: { readonly modules: ProjectModules },
  deployment: Deployment,
): Promise<void> {
  // Any change of the deployment causes another pass.
  const isCurrent = (tx: Transaction): boolean => tx.get('deployment', deployment.id)?.meta === deployment.meta
  const update = (write: (tx: Transaction) => void): Promise<void> =>
    store.update((tx) => {
      if (isCurrent(tx)) write(tx)
    })
  await writeEach(store, stopForCutover(store.view(), deployment).writes, (tx, write) => isCurrent(tx) && write(tx))
  if (!activeCutover(deployment))
    return update((tx) => {
      const next = advancePreparation(tx, deployment)
      if (!next) beginCutover(tx, deployment, newObjectId())
      else if (!equal(next, deployment)) tx.update('deployment', next)
    }).catch((caught: unknown) => {
      if (!isKind(caught, 'conflict')) throw caught
      return update((tx) => tx.update('deployment', failedToStop(deployment, ShoalError.from(caught).message)))
    })
  const repeated = stepsToRepeat(store.view(), deployment)
  await writeEach(store, repeated, (tx, step) => isCurrent(tx) && tx.update('deploymentStep', step))
  await update((tx) => {
    const next = advanceCutover(tx, deployment, newObjectId)
    if (!equal(next, deployment)) tx.update('deployment', next)
  })
}

/** Removes the marks of cutovers that have ended from their volumes, as a restore of the swarm leaves them, and from standbys that have caught up. */
export async function unmarkVolumes(store: Store): Promise<void> {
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
  const hasCaughtUp = (view: ReadView, volume: Volume): boolean =>
    Boolean(volume.standby?.pendingCutoverId) && !lacksDeployData(view, volume)
  const view = store.view()
  const caughtUp = view.list('volume').filter((volume) => hasCaughtUp(view, volume))
  await writeEach(store, caughtUp, (tx, { id }) => {
    const volume = tx.get('volume', id)
    if (volume && hasCaughtUp(tx, volume))
      tx.update('volume', { ...volume, standby: { ...volume.standby!, pendingCutoverId: '' } })
  })
}
