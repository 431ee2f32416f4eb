// The phases of a deployment by their names, and how each of them is run (docs/internals/deployments.md, "The driver").

import { type Deployment, PhaseState, TakeoverState } from '#proto'
import type { PhaseName } from '../../../common/api/project-plan.js'
import { isKind, ShoalError } from '../../../common/index.js'
import { clusterMs, type Operation } from '../../objects/index.js'
import { awaitsRecordedPages, deploymentPart } from '../../project-policy/index.js'
import { advanceCopy } from '../copies/copy-phase.js'
import { advanceConversions } from '../projects/convert-phase.js'
import { advanceDomains } from '../projects/domains-phase.js'
import { importHostPaths } from '../projects/import-phase.js'
import { authorizeImport } from '../projects/imports.js'
import type { PhaseContext, PhaseStep, ProjectModules } from '../projects/phase-contract.js'
import { takeoverOf } from '../projects/phases.js'
import { advanceStandby, prepareFailoverImages } from '../projects/protection-phases.js'
import { updateRecord } from '../projects/record.js'
import { recordRootStatuses } from '../projects/root-statuses.js'
import { TakeoverAttempt } from '../projects/takeover.js'
import { UPDATE_WAIT_MS, updateBlocker } from '../projects/update-waits.js'
import { awaitsFlush } from '../rehearsals/cutover.js'
import { advanceMonitoring } from '../rehearsals/monitor-phase.js'
import { Verifier } from '../verification/verifier.js'
import type { Job } from './background-jobs.js'
import { check, flush, prepareStop, rehearse, runCutover } from './rehearsal-phases.js'
import type { StepRunner } from './step-runner.js'
import { callerOf, updatePhase } from './transactions.js'

export interface JobOptions {
  readonly phase: PhaseName
  /** Whether the job goes on when another action is due. Otherwise the driver aborts it then. */
  readonly mustComplete?: boolean
}

/** The services that the driver offers to the phases. */
export interface RunContext {
  readonly modules: ProjectModules
  readonly steps: StepRunner
  /** Starts a background job, unless the deployment with this id has one. After an error, a later pass starts it again. */
  readonly startJob: (id: string, options: JobOptions, job: Job) => void
}

/** Goes on with a running phase. The driver calls it in each pass, so at least once a second, and waits for it. */
type PhaseRunner = (context: RunContext, deployment: Deployment, phase: PhaseName) => Promise<void>

/**
 * The function that runs each phase. A plan puts the phases that it needs into their order. A failure adds `restore` or
 * `undo`.
 */
export const PHASE_RUNNERS: Readonly<Record<PhaseName, PhaseRunner>> = {
  rehearse: inBackground(rehearse),
  domains: inTransaction(advanceDomains),
  copy: inTransaction(advanceCopy),
  takeover: runTakeover,
  convert: inTransaction(advanceConversions),
  import: inBackground(importPaths),
  stop: runStop,
  services: runServices,
  check: inBackground(check),
  release: runCutover,
  monitor: runMonitor,
  cleanup: runTakeover,
  standby: inTransaction(advanceStandby),
  images: inBackground(copyImages),
  restore: runCutover,
  undo: runTakeover,
}

/** Starts a phase, unless a scheduled update has to wait for another operation. */
export async function startPhase(modules: ProjectModules, started: Deployment, name: PhaseName): Promise<void> {
  const { id, stack, project } = started
  if (project?.phases[0]?.name === name) await recordRootStatuses(modules, started)
  return updatePhase(modules, id, name, ({ tx, deployment }) => {
    const blocker = deploymentPart(tx, deployment, 'update') && updateBlocker(tx, stack, tx.now)
    if (blocker) return waitingStep(blocker, clusterMs(tx.now) - clusterMs(deployment.meta?.createdAt))
    const takeover = tx.get('projectRecord', stack)?.takeover
    if (name === 'cleanup' && takeover?.deploymentId === id)
      updateRecord(tx, stack, { takeover: { ...takeover, state: TakeoverState.TAKEOVER_REMOVING } })
    return { state: PhaseState.PHASE_RUNNING, message: '' }
  })
}

/** Returns the state of the phase in which a scheduled update would change production, while it has to wait. */
const waitingStep = ({ message }: Operation, elapsedMs: number): PhaseStep =>
  elapsedMs < UPDATE_WAIT_MS
    ? { state: PhaseState.PHASE_PENDING, message: `Waiting, since ${message}` }
    : { state: PhaseState.PHASE_FAILED, message: `timeout: ${message}\nNo service and no data was changed.` }

/** Returns the runner of a phase that only reads and writes the store. An error fails the phase, and discards its writes. */
function inTransaction(step: (context: PhaseContext) => PhaseStep): PhaseRunner {
  return ({ modules }, { id }, phase) =>
    updatePhase(modules, id, phase, step).catch((caught: unknown) => {
      const { kind, code, message } = ShoalError.from(caught)
      if (kind === 'unavailable' || code === 'outOfSequence') throw caught
      return updatePhase(modules, id, phase, () => ({ state: PhaseState.PHASE_FAILED, message }))
    })
}

/** Returns the runner of a phase that waits for nodes. Its job stores the result. */
function inBackground(
  job: (modules: ProjectModules, deployment: Deployment, signal: AbortSignal) => Promise<void>,
): PhaseRunner {
  return async ({ modules, startJob }, deployment, phase) =>
    startJob(deployment.id, { phase }, (signal) => job(modules, deployment, signal))
}

/** Advances the steps of the services, and verifies their new tasks meanwhile. The running release's pages are recorded first. */
async function runServices(context: RunContext, deployment: Deployment, phase: PhaseName): Promise<void> {
  const { modules, steps, startJob } = context
  const { id, verification } = deployment
  if (verification && (verification.services.length > 0 || !verification.isFinished))
    startJob(id, { phase }, (signal) => new Verifier(modules, deployment, signal).run())
  if (!awaitsRecordedPages(deployment)) await steps.advance(deployment)
}

/** Asks the nodes what the stop needs, and then advances the cutover. */
async function runStop(context: RunContext, deployment: Deployment, phase: PhaseName): Promise<void> {
  const { preparation, cutover } = deployment.project!.rehearsal!
  if (!preparation && !cutover) return inBackground(prepareStop)(context, deployment, phase)
  if (awaitsFlush(context.modules.store.view(), deployment)) await inBackground(flush)(context, deployment, phase)
  return runCutover(context, deployment)
}

/** Advances the steps of the services that start when the stack opens, and then the phase. */
async function runMonitor(context: RunContext, deployment: Deployment, phase: PhaseName): Promise<void> {
  await context.steps.advance(deployment)
  return inTransaction(advanceMonitoring)(context, deployment, phase)
}

/** Carries out the present state of the deployment's takeover. */
async function runTakeover({ modules, startJob }: RunContext, deployment: Deployment, phase: PhaseName): Promise<void> {
  const takeover = takeoverOf(modules.store.view(), deployment)
  if (!takeover || takeover.state === TakeoverState.TAKEOVER_DEPLOYING) return
  // An aborted request to stop the containers could overtake the undo's request to start them.
  const mustComplete = takeover.state === TakeoverState.TAKEOVER_STOPPING
  startJob(deployment.id, { phase, mustComplete }, (signal) =>
    new TakeoverAttempt(modules, deployment.stack, takeover, signal).run(),
  )
}

async function importPaths(modules: ProjectModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const { id, stack, project } = deployment
  const store = (state: PhaseState, message: string): Promise<void> =>
    updatePhase(modules, id, 'import', () => ({ state, message }))
  try {
    const view = modules.store.view()
    for (const planned of project!.imports)
      authorizeImport(view, callerOf(modules, view, deployment), { ...planned, stack })
    const report = (message: string): Promise<void> => store(PhaseState.PHASE_RUNNING, message)
    await importHostPaths(modules, { deployment, signal, report })
  } catch (caught) {
    // A lost connection is a plain Error, whose kind is internal.
    const { kind, message } = ShoalError.from(caught)
    if (signal.aborted || kind === 'unavailable' || kind === 'internal') throw caught
    return store(PhaseState.PHASE_FAILED, message)
  }
  const copied = project!.imports.map(({ hostname, path, volume }) => `${hostname}:${path} to volume ${volume}`)
  await store(PhaseState.PHASE_SUCCEEDED, `Copied ${copied.join(', ')}`)
}

async function copyImages(modules: ProjectModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const { id, stack } = deployment
  const report = (state: PhaseState, message: string): Promise<void> =>
    updatePhase(modules, id, 'images', () => ({ state, message }))
  let errors: string[]
  try {
    const onProgress = (message: string): Promise<void> => report(PhaseState.PHASE_RUNNING, message)
    errors = await prepareFailoverImages(modules, { stack, signal, onProgress })
  } catch (caught) {
    if (signal.aborted || isKind(caught, 'unavailable')) throw caught
    errors = [ShoalError.from(caught).message]
  }
  await report(errors.length > 0 ? PhaseState.PHASE_FAILED : PhaseState.PHASE_SUCCEEDED, errors.join('\n'))
}
