// Declares the parts of the deployments in progress (docs/internals/operations.md). Pure.

import {
  type Cutover,
  CutoverState,
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  PhaseState,
  PreparationState,
  type Service,
  StepAction,
  StepState,
  type Task,
} from '#proto'
import { groupOf } from '../../common/rules/volume-kind.js'
import { type DeploymentPartKind, type Operation, type TaskHold, volumeClaims } from '../objects/operation-contract.js'
import { isDirty } from '../objects/outdated-task.js'
import { hasRollback, isDeploying, isScheduledUpdate, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { isJob } from '../objects/task.js'
import { databaseUpdates, storedSteps } from './client-stops.js'
import { activeCutover, hasSameCopies, hasUnreleasedCutover, isClosing, waitsForRelease } from './cutover.js'
import { RESTORE_WAIT_REASON, stoppedForRestore } from './data-restores.js'
import {
  cutoverStep,
  outageStep,
  preparationStep,
  rehearsalStep,
  restoreStep,
  scheduledRolloutStep,
} from './deployment-deadlines.js'
import { operationPhaseState } from './phases.js'
import { isScheduledProjectJob } from './running-work.js'
import { isWorker } from './stop-order.js'

type View = Pick<ReadView, 'get' | 'list' | 'byName' | 'tasksOfService'>
/**
 * A function that returns what a part of a deployment declares beside its identity, or null while the part does not
 * run. `phase` is the state of the phase that begins the part.
 */
type Declaration = (view: View, deployment: Deployment, phase: PhaseState | undefined) => Partial<Operation> | null

const { PHASE_PENDING, PHASE_RUNNING, PHASE_SUCCEEDED } = PhaseState
const APPLIED: readonly StepState[] = [StepState.STEP_APPLIED, StepState.STEP_CONVERGED, StepState.STEP_FAILED]

const PARTS: Readonly<Record<DeploymentPartKind, Declaration>> = {
  cutover,
  dataRestore,
  import: importPaths,
  conversion,
  rollout,
  update,
  rehearsal: (view, deployment, phase) =>
    phase === PHASE_RUNNING ? { claims: [], step: rehearsalStep(view, deployment) } : null,
  // The nodes stop the containers, which are no tasks.
  takeover: (_view, _deployment, phase) => (phase === PHASE_RUNNING ? {} : null),
  copy: (_, deployment, phase) =>
    phase === PHASE_RUNNING ? { claims: volumeClaims([deployment.project!.copy!.volume]) } : null,
}

/** Returns the running parts of all deployments. */
export const deploymentParts = (view: View): Operation[] =>
  view
    .list('deployment')
    .filter(isDeploying)
    .flatMap((deployment) =>
      (Object.keys(PARTS) as DeploymentPartKind[]).flatMap((kind) => deploymentPart(view, deployment, kind) ?? []),
    )

/** Returns one part of a deployment, or null if it is not running. By default a part claims the stack. */
export function deploymentPart(view: View, deployment: Deployment, kind: DeploymentPartKind): Operation | null {
  const { id, stack } = deployment
  const declared = isDeploying(deployment) ? PARTS[kind](view, deployment, operationPhaseState(deployment, kind)) : null
  const message = `stack ${stack} is being deployed`
  return declared && { id, kind, subject: stack, state: 'running', message, claims: [`stack/${stack}`], ...declared }
}

/** Returns the ids of the existing services that a deployment changes or removes. */
export const changedServiceIds = (view: View, deployment: Deployment): string[] => [
  ...stepsByService(view, deployment, isChange).keys(),
]

const isChange = ({ action }: DeploymentStep): boolean => action !== StepAction.STEP_KEEP

/** Returns the chosen steps by the ids of their services. It leaves out those whose service does not exist. */
function stepsByService(
  view: View,
  deployment: Deployment,
  isChosen: (step: DeploymentStep) => boolean,
): Map<string, DeploymentStep> {
  const entries = storedSteps(view, deployment).flatMap((step) => {
    const service = isChosen(step) && view.byName('service', step.name)
    return service ? [[service.id, step] as const] : []
  })
  return new Map(entries)
}

/** Whether the task lacks the present specification of its service. A one-off task never does. */
export function isOutdatedTask(view: Pick<View, 'get'>, task: Task): boolean {
  const service = view.get('service', task.serviceId)
  return service !== null && isDirty(task, service, view.get('node', task.nodeId))
}

/** Keeps the tasks of the chosen steps' services pending, until these have their new specifications. */
function holdUntilUpdated(
  view: View,
  deployment: Deployment,
  { reason, isChosen }: { readonly reason: string; readonly isChosen: (step: DeploymentStep) => boolean },
): TaskHold {
  const steps = stepsByService(view, deployment, isChosen)
  const mayStart = (task: Task): boolean => {
    const { state } = steps.get(task.oneOff?.serviceId ?? task.serviceId)!
    return state === StepState.STEP_APPLIED ? !isOutdatedTask(view, task) : state !== StepState.STEP_PENDING
  }
  return { reason, serviceIds: [...steps.keys()], mayStart }
}

function update(view: View, deployment: Deployment): Partial<Operation> | null {
  const isReady =
    operationPhaseState(deployment, 'rehearsal') === PHASE_SUCCEEDED &&
    operationPhaseState(deployment, 'rollout') === PHASE_PENDING &&
    // Backups must not wait for a long job.
    deployment.project!.rehearsal?.preparation?.state !== PreparationState.PREPARATION_WAITING
  return isReady && !activeCutover(deployment) && isScheduledUpdate(view, deployment) ? {} : null
}

function rollout(view: View, deployment: Deployment, phase: PhaseState | undefined): Partial<Operation> | null {
  if (phase === PHASE_PENDING || hasUnreleasedCutover(deployment) || deployment.dataRestore) return null
  const { stack, paths } = deployment
  if (paths.length === 0 && !storedSteps(view, deployment).some(isChange)) return null
  return {
    claims: [`stack/${stack}`, ...volumeClaims(paths.map(({ volume }) => volume))],
    ...(isScheduledUpdate(view, deployment) && { step: scheduledRolloutStep(deployment) }),
    ...clientStops(view, deployment),
  }
}

/** Declares the clients that stop before their database is replaced. They start again with their new specifications. */
function clientStops(view: View, deployment: Deployment): Pick<Operation, 'stops' | 'holds'> {
  const updates = databaseUpdates(view, deployment)
  const names = new Set(updates.flatMap(({ clients }) => clients.map(({ step }) => step.name)))
  if (names.size === 0) return {}
  const reason = 'its database is being updated'
  return {
    stops: { taskIds: updates.flatMap(({ isPrepared, oldTasks }) => (isPrepared ? oldTasks.map(({ id }) => id) : [])) },
    holds: holdUntilUpdated(view, deployment, { reason, isChosen: ({ name }) => names.has(name) }),
  }
}

/** Declares what a cutover delays and stops while the stack is still open: new runs, and then the background services. */
function preparation(view: View, { stack, project }: Deployment): Partial<Operation> | null {
  const { state, since = null } = project?.rehearsal?.preparation ?? {}
  if (state === undefined || state === PreparationState.PREPARATION_WAITING) return null
  const stopsWorkers = state === PreparationState.PREPARATION_STOPPING_WORKERS
  const isKept = ({ spec }: Service): boolean => project!.rehearsal!.keptServices.includes(spec!.annotations!.name)
  const services = stopsWorkers ? view.list('service').filter((s) => stackOf(s.spec) === stack && !isKept(s)) : []
  const serviceIds = services.filter((service) => !isJob(service) && isWorker(view, service)).map(({ id }) => id)
  const mayStart = (task: Task): boolean =>
    !task.oneOff && !serviceIds.includes(task.serviceId) && !isScheduledProjectJob(view.get('service', task.serviceId))
  return {
    stops: { serviceIds },
    holds: { stack, reason: `stack ${stack} is being updated`, mayStart },
    step: preparationStep(view, { stack, since, serviceIds: stopsWorkers ? serviceIds : null }),
  }
}

function cutover(view: View, deployment: Deployment, phase: PhaseState | undefined): Partial<Operation> | null {
  const active = activeCutover(deployment)
  if (!active) return phase === PHASE_RUNNING ? preparation(view, deployment) : null
  const { stack } = deployment
  const { state, networkIds } = active
  const { keptServices } = deployment.project!.rehearsal!
  const volumes = active.volumes.map(({ name }) => name)
  const waiting = mayRunServices(view, deployment, active)
    ? stepsByService(view, deployment, (step) => !APPLIED.includes(step.state))
    : null
  const mayStart = (task: Task): boolean => {
    // A one-off task has no service.
    const service = view.get('service', task.serviceId)
    if (!waiting || !service || stackOf(service.spec) !== stack || waitsForRelease(deployment, service)) return false
    return !waiting.has(service.id) && !isOutdatedTask(view, task)
  }
  return {
    claims: [`stack/${stack}`, ...volumeClaims(volumes)],
    ...(state === CutoverState.CUTOVER_STOPPING && { stops: { stack, volumes, keptServices } }),
    // Those that have kept running have the undone revision's writes in their memory.
    ...(state === CutoverState.CUTOVER_RESTORING && { stops: { stack, volumes } }),
    // A pending task of the new revision would start on the restored data when the deployment ends.
    ...(state === CutoverState.CUTOVER_ROLLING_BACK && { stops: { stack, isOutdatedOnly: true } }),
    holds: { stack, volumes, networkIds, reason: `stack ${stack} is being updated`, mayStart },
    step: cutoverStep(view, deployment, active),
  }
}

/** Whether the data belongs to the revision of the deployment's present steps, so that their services may start. */
function mayRunServices(view: View, deployment: Deployment, active: Cutover): boolean {
  const { state } = active
  // The data is restored. The steps are those of the failed revision until the rollback has stored its own.
  if (state === CutoverState.CUTOVER_ROLLING_BACK) return hasRollback(deployment)
  // The data has no restore point yet, or is being restored.
  if (state !== CutoverState.CUTOVER_UPDATING && state !== CutoverState.CUTOVER_SYNCING) return false
  // After a failover the data may be the earlier revision's, and the deployment has yet to react.
  return hasSameCopies(view, active)
}

/**
 * Declares the operation of a deployment that restores data. It applies to all tasks of a project. In any other stack it applies
 * to the changed services, since those could reach the data over the network.
 */
function dataRestore(view: View, deployment: Deployment): Partial<Operation> | null {
  const { stack, dataRestore: restore, paths } = deployment
  if (!restore) return null
  const common = {
    claims: [`stack/${stack}` as const, ...volumeClaims([...restore.volumes, ...paths.map(({ volume }) => volume)])],
    message: `the data of stack ${stack} is being restored`,
    step: restoreStep(view, deployment),
  }
  const isProject = isClosing(view, deployment)
  const scope = isProject ? { stack } : { serviceIds: changedServiceIds(view, deployment) }
  const holds = { ...scope, reason: RESTORE_WAIT_REASON }
  if (!restore.isComplete)
    return { ...common, ...(isProject ? stoppedForRestore(view, stack) : { stops: scope, holds }) }

  const steps = stepsByService(view, deployment, () => true)
  const isStarting = [...steps.values()].some(({ state, isForced }) =>
    isForced ? state <= StepState.STEP_APPLIED : state < StepState.STEP_APPLIED,
  )
  const mayStart = (task: Task): boolean => {
    if (task.oneOff || view.get('service', task.serviceId)?.spec?.schedule?.cron) return false
    const step = steps.get(task.serviceId)
    return step ? APPLIED.includes(step.state) && !(isChange(step) && isOutdatedTask(view, task)) : !isStarting
  }
  return { ...common, holds: { ...holds, mayStart } }
}

function importPaths(view: View, deployment: Deployment, phase: PhaseState = PHASE_PENDING): Partial<Operation> | null {
  const { state, project, meta } = deployment
  if (state !== DeploymentState.DEPLOYMENT_RUNNING || phase === PHASE_PENDING) return null
  const names = project!.imports.flatMap(({ services }) => services)
  const reason = 'its path on the host is being copied into a volume'
  const holds = holdUntilUpdated(view, deployment, { reason, isChosen: ({ name }) => names.includes(name) })
  if (phase !== PHASE_RUNNING) return { claims: [], holds }
  return {
    claims: volumeClaims(project!.imports.map(({ volume }) => volume)),
    stops: { serviceIds: names.flatMap((name) => view.byName('service', name)?.id ?? []) },
    holds,
    // Each report of its progress changes the deployment.
    step: outageStep(view, { name: 'importing the data', since: meta?.updatedAt ?? null }, []),
  }
}

/**
 * Declares the operation of a conversion, which keeps the changed services from starting twice. The moves that convert
 * the volumes stop the tasks.
 */
function conversion(view: View, deployment: Deployment): Partial<Operation> | null {
  const moveIds = deployment.project?.conversions.map(({ moveId }) => moveId) ?? []
  if (deployment.state !== DeploymentState.DEPLOYMENT_RUNNING || moveIds.length === 0) return null
  // The present revision runs on the converted data until the new one has passed its rehearsal.
  if (deployment.project!.rehearsal) return { claims: [] }
  const converted = view
    .list('volume')
    .filter(({ lastMove }) => lastMove?.error === '' && moveIds.includes(lastMove.id))
  const names = new Set(converted.map(({ spec }) => spec?.annotations?.name))
  const isConverted = (name: string): boolean => names.has(groupOf(view.byName('volume', name)) ?? name)
  const isChosen = (step: DeploymentStep): boolean =>
    isChange(step) &&
    (view.byName('service', step.name)?.spec?.task?.container?.mounts ?? []).some(({ source }) => isConverted(source))
  const reason = 'its data has been converted, and the service is being updated'
  return { claims: [], holds: holdUntilUpdated(view, deployment, { reason, isChosen }) }
}
