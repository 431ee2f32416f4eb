import {
  type Deployment,
  DeploymentStep,
  HostOptions,
  Schedule,
  type Service,
  type ServiceSpec,
  type StackRevision,
  StepAction,
  StepState,
} from '#proto'
import { isOfProject } from '../../../common/rules/listening.js'
import { hasRollback, isDeploying, isOneOffService, specName, stackOf } from '../../objects/index.js'
import type { ReadView, Store, Transaction } from '../../store/index.js'

/** How many services the error of a deployment names. */
const ERRORS_MAX = 50

export const nameOf = specName

export const servicesOf = (view: ReadView, stack: string): Service[] =>
  [...view.iterateServicesOfStack(stack)].filter((s) => !isOneOffService(s.spec))

/**
 * Returns the stack's service with this name. The result is null if there is none, or if a service outside the stack
 * has the name.
 */
export function serviceNamed(view: ReadView, stack: string, name: string): Service | null {
  const service = view.byName('service', name)
  return stackOf(service?.spec) === stack ? service : null
}

const specsByName = new WeakMap<StackRevision, ReadonlyMap<string, ServiceSpec>>()

export function specNamed(revision: StackRevision | undefined, name: string): ServiceSpec | undefined {
  if (!revision) return undefined
  if (!specsByName.has(revision)) specsByName.set(revision, new Map(revision.services.map((s) => [nameOf(s), s])))
  return specsByName.get(revision)!.get(name)
}

/** Returns the deployment that is in progress, or has made the stack's last change. */
export const currentDeployment = (view: ReadView, stack: string): Deployment | undefined =>
  view.list('deployment').find((d) => d.stack === stack && d.isCurrent)

export const runningDeployment = (view: ReadView, stack: string): Deployment | undefined =>
  view.list('deployment').find((d) => d.stack === stack && isDeploying(d))

/** Returns the steps of the deploy or, once that has begun, of its rollback. */
export const stepsOf = (view: ReadView, { id, firstStep, stepCount }: Deployment): DeploymentStep[] =>
  Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${firstStep + i}`)!)

/** Returns the steps of the deploy itself, also after its rollback has begun. */
export const deployStepsOf = (view: ReadView, deployment: Deployment): DeploymentStep[] =>
  stepsOf(view, hasRollback(deployment) ? { ...deployment, firstStep: 0, stepCount: deployment.firstStep } : deployment)

export const deploymentIdOf = (step: DeploymentStep): string => step.id.split('/')[0]!

export const isWaiting = ({ state }: DeploymentStep): boolean =>
  state === StepState.STEP_PENDING || state === StepState.STEP_RELEASING

export const isApplied = (step: DeploymentStep): boolean =>
  step.isWritten || (!isWaiting(step) && step.state !== StepState.STEP_SKIPPED)

export const hasFailed = ({ state }: DeploymentStep): boolean =>
  state === StepState.STEP_FAILED || state === StepState.STEP_SKIPPED

/** Returns the step that gives a service this specification, or removes it. */
export function stepTo(service: Service | null, spec: ServiceSpec | null): DeploymentStep {
  const previousSpec = service?.spec ?? null
  return DeploymentStep.create({
    name: nameOf(spec ?? previousSpec),
    action: actionOf(previousSpec, spec),
    spec,
    previousSpec,
  })
}

/** Returns a revision's specification for an update. A revision has no registry credentials. And an update keeps the extensions that are absent, instead of empty. */
export function restorable(spec: ServiceSpec, service: Service | null, change?: DeploymentStep): ServiceSpec {
  const container = spec.task!.container!
  const known = [service?.spec, change?.previousSpec, service?.stableSpec, service?.previousSpec].map(
    (s) => s?.task?.container,
  )
  const pullOptions = known.find((c) => c?.image === container.image && c.pullOptions)?.pullOptions ?? null
  return {
    ...spec,
    schedule: spec.schedule ?? Schedule.create(),
    task: { ...spec.task!, container: { ...container, pullOptions, host: container.host ?? HostOptions.create() } },
  }
}

function actionOf(from: ServiceSpec | null, to: ServiceSpec | null): StepAction {
  if (!from || !to) return to ? StepAction.STEP_CREATE : StepAction.STEP_REMOVE
  const isSameMode = (['global', 'replicatedJob', 'globalJob'] as const).every((m) => !from.mode?.[m] === !to.mode?.[m])
  return isSameMode ? StepAction.STEP_UPDATE : StepAction.STEP_REPLACE
}

/**
 * Stores the steps of a deployment. They have no effect until the deployment counts them, and those of an interrupted
 * attempt are overwritten.
 */
export const storeSteps = (
  store: Store,
  { id: owner, firstStep }: Deployment,
  steps: readonly DeploymentStep[],
): Promise<void> =>
  writeEach(store, steps, (tx, step, i) => {
    const id = `${owner}/${firstStep + i}`
    if (tx.get('deploymentStep', id)) tx.remove('deploymentStep', id)
    tx.create('deploymentStep', { ...step, id })
  })

/** Writes each item in a transaction of its own. @throws the first error */
export async function writeEach<T>(
  store: Store,
  items: readonly T[],
  write: (tx: Transaction, item: T, index: number) => void,
): Promise<void> {
  const error = (await store.batch(items.map((item, i) => (tx: Transaction) => write(tx, item, i)))).find(Boolean)
  if (error) throw error
}

/**
 * Returns a deployment's error text, with one line for each service that has failed by itself and not because of a
 * dependency.
 */
export function errorOfSteps(steps: readonly DeploymentStep[]): string {
  const lines = steps
    .filter((s) => s.state === StepState.STEP_FAILED || (hasFailed(s) && s.message))
    .toSorted((a, b) => Number(a.isStillStarting) - Number(b.isStillStarting))
    .map((s) => `service ${s.name}: ${s.message}`)
  const more = lines.splice(ERRORS_MAX).length
  return [...lines, ...(more > 0 ? [`and ${more} more services`] : [])].join('\n')
}

/** Whether these services are a project's, whose completed jobs are recorded. */
export const tracksJobs = (specs: readonly (ServiceSpec | null)[]): boolean =>
  specs.some((spec) => isOfProject(spec?.task))
