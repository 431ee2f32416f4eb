import {
  CutoverState,
  type Deployment,
  type DeploymentStep,
  type Service,
  type StackRevision,
  StepAction,
  type StepDependency,
} from '#proto'
import { isOfProject } from '../../../common/rules/listening.js'
import { equal, hasSucceeded, isPaused, isWanted, runsOnce, withPayloadIds } from '../../objects/index.js'
import { activeCutover, hasUnreleasedCutover } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { changesFilesOf } from '../../volume-model/index.js'
import { keepOrResumeStep, keepStep } from './convergence.js'
import { jobRollbackSteps, type Rollback } from './job-steps.js'
import { revisionsOf } from './revisions.js'
import {
  isApplied,
  nameOf,
  restorable,
  serviceNamed,
  servicesOf,
  specNamed,
  stepsOf,
  stepTo,
  tracksJobs,
} from './steps.js'
import { isRevised, storedSpec } from './stored-spec.js'

/**
 * Returns the revision to which a failed deployment returns: the last that has succeeded or, in a cutover, that of the
 * data.
 */
export const fallbackRevision = (view: ReadView, deployment: Deployment): StackRevision | undefined =>
  revisionsOf(view, deployment.stack).findLast(
    (r) => r.number <= deployment.baseRevision && (hasUnreleasedCutover(deployment) || hasSucceeded(r)),
  )

/** Returns the rollback that follows the failure of a project's deployment, or null for any other stack. */
function projectRollback(view: ReadView, deployment: Deployment): Rollback | null {
  const { dataRestore, project } = deployment
  const target = fallbackRevision(view, deployment)
  if (!target || !tracksJobs(target.services)) return null
  const { cutover, restoreObstacle } = project?.rehearsal ?? {}
  const isUndone = cutover?.state === CutoverState.CUTOVER_ROLLING_BACK && restoreObstacle === ''
  return { target, hasData: isUndone || Boolean(dataRestore?.committedAt), isStopped: hasUnreleasedCutover(deployment) }
}

/**
 * Returns the services outside a deployment that differ from its fallback revision. A deploy of only some services
 * neither rolls them back nor shows that they work.
 */
export function changedOutside(view: ReadView, deployment: Deployment): string[] {
  const fallback = fallbackRevision(view, deployment)
  const own = new Set(stepsOf(view, deployment).map(({ name }) => name))
  const present = new Map(servicesOf(view, deployment.stack).map(({ spec }) => [nameOf(spec), spec!]))
  return [...new Set([...present.keys(), ...(fallback?.services ?? []).map(nameOf)])].filter((name) => {
    const [then, now] = [specNamed(fallback, name), present.get(name)]
    return !own.has(name) && (!then || !now || isRevised(then, now))
  })
}

/**
 * Returns the steps from a failed deployment to the last revision that worked, or else to what the stack was before.
 */
export function rollbackSteps(view: ReadView, deployment: Deployment): DeploymentStep[] {
  const { stack } = deployment
  const services = servicesOf(view, stack)
  const changes = new Map(
    stepsOf(view, deployment)
      .filter((s) => s.action !== StepAction.STEP_KEEP)
      .map((s) => [s.name, s]),
  )
  const revision = fallbackRevision(view, deployment)
  const target = revision?.services ?? [
    ...services.flatMap(({ spec }) => (changes.has(nameOf(spec)) ? [] : spec!)),
    ...[...changes.values()].flatMap((step) => step.previousSpec ?? []),
  ]
  const names = new Set(target.map(nameOf))
  const isStopped = activeCutover(deployment) !== null
  const ofProject = projectRollback(view, deployment)
  const jobs = ofProject ? jobRollbackSteps(view, ofProject) : []
  const restored = target.flatMap((spec) => {
    // Running the previous job again would not undo what the new one did. If the revision is no project's, a cutover has
    // to run it, since the new job must not stay on the restored data.
    if (runsOnce(spec) && (ofProject || !isStopped)) return []
    const service = serviceNamed(view, stack, nameOf(spec))
    const change = changes.get(nameOf(spec))
    const keep = isOfProject(spec.task) ? keepOrResumeStep : keepStep
    if (service && !isRevised(service.spec!, spec) && !(change && isApplied(change)))
      return (isStopped || changesFilesOf(view, spec, revision)) && !runsOnce(spec) ? keep(view, service) : []
    // What the deploy has started after `--no-start` stops again.
    const stops = change?.starts ?? false
    if (service && equal(storedSpec(service.spec!), storedSpec(spec))) return { ...keep(view, service), stops }
    return { ...stepTo(service, restorable(spec, service, change)), stops }
  })
  const removed = services.filter((s) => !names.has(nameOf(s.spec))).map((s) => stepTo(s, null))
  const steps = [...removed, ...restored, ...jobs].filter((step) => !deployment.updatedByOthers.includes(step.name))
  const needs = new Map(stepsOf(view, deployment).map(({ name, dependencies }) => [name, dependencies]))
  return isStopped || target.some(({ task }) => isOfProject(task)) ? withStartOrder(steps, needs) : steps
}

/** What the restores of a project's data ask for. */
interface RestoredRelease {
  readonly stack: string
  /** The revision that belongs to the data, if the project returns to it. */
  readonly target: StackRevision | undefined
  /** Otherwise, the names of the jobs to run. */
  readonly jobs: readonly string[]
}

/** Returns the steps that start a project on restored data. */
export function restoreSteps(view: ReadView, { stack, target, jobs }: RestoredRelease): DeploymentStep[] {
  const services = servicesOf(view, stack)
  const present = services.flatMap((service) => {
    const { spec } = service
    if (runsOnce(spec!)) return jobs.includes(nameOf(spec)) ? { ...stepTo(service, spec), isForced: true } : []
    // The data is checked only against the present image, so an update that has left another one has to go on.
    return isPaused(service) && !runsOtherImage(view, service) ? [] : keepOrResumeStep(view, service)
  })
  if (!target) return inRecordedOrder(view, stack, present)
  const restored = target.services.flatMap((spec) => {
    const service = serviceNamed(view, stack, nameOf(spec))
    if (runsOnce(spec)) return []
    if (service && !isRevised(service.spec!, spec)) return keepOrResumeStep(view, service)
    return stepTo(service, withPayloadIds(view, restorable(spec, service)))
  })
  const removed = services.filter(({ spec }) => !specNamed(target, nameOf(spec))).map((s) => stepTo(s, null))
  return inRecordedOrder(view, stack, [...removed, ...restored, ...jobRollbackSteps(view, { target, hasData: true })])
}

const runsOtherImage = (view: ReadView, { id, spec }: Service): boolean =>
  view.tasksOfService(id).some((task) => isWanted(task) && task.spec?.container?.image !== spec!.task?.container?.image)

/** Gives steps the dependencies that their project's record has. A revision has none. */
export function inRecordedOrder(view: ReadView, stack: string, steps: readonly DeploymentStep[]): DeploymentStep[] {
  const needs = (view.get('projectRecord', stack)?.manifest?.services ?? []).map(
    ({ service, dependsOn }) =>
      [service, dependsOn.map(({ service: name, condition }) => ({ name, condition, isOptional: true }))] as const,
  )
  return withStartOrder(steps, new Map(needs))
}

/**
 * Gives the steps of a project's rollback the dependencies that `needs` has by name. They are optional, so that all services start. A
 * dependency without a step, such as a job, is replaced by its own.
 */
export function withStartOrder(
  steps: readonly DeploymentStep[],
  needs: ReadonlyMap<string, readonly StepDependency[]>,
): DeploymentStep[] {
  const names = new Set(steps.flatMap(({ name, action }) => (action === StepAction.STEP_REMOVE ? [] : name)))
  return steps.map((step) => {
    const dependencies: StepDependency[] = []
    const visited = new Set([step.name])
    for (const name of visited)
      for (const dependency of needs.get(name) ?? [])
        if (names.has(dependency.name)) dependencies.push({ ...dependency, isOptional: true })
        else visited.add(dependency.name)
    return { ...step, dependencies }
  })
}
