// Decides what deploys and rollbacks do with the jobs of a project (docs/internals/deployments.md, "The jobs of a
// project"). Pure.
import {
  type Deployment,
  type DeploymentStep,
  type ServiceSpec,
  type StackRevision,
  StepAction,
  StepState,
} from '#proto'
import { isEquivalent } from '../../../common/rules/spec-normal-form.js'
import { runsOnce } from '../../objects/index.js'
import { missingDependencies } from '../../orchestrator/index.js'
import type { ReadView } from '../../store/index.js'
import { differInImports } from '../../volume-model/index.js'
import {
  completedJobs,
  completedNow,
  describedRollback,
  findJob,
  type Jobs,
  jobDigest,
  jobState,
  recordedJobs,
  restoredJobs,
  tracksJobs,
  withRollback,
} from './completed-jobs.js'
import { revisionsOf, specsOf } from './revisions.js'
import { nameOf, restorable, serviceNamed, specNamed, stepsOf, stepTo } from './steps.js'
import { haveSameDefinitions, isRevised } from './stored-spec.js'

/** A return to a revision. */
export interface Rollback {
  readonly target: StackRevision
  /** Whether the data returns to the revision too. */
  readonly hasData: boolean
  /** Whether a cutover has stopped the stack's tasks. */
  readonly isStopped?: boolean
}

const serversOf = ({ services }: StackRevision): ServiceSpec[] => services.filter((spec) => !runsOnce(spec))

/** Whether a job has a path as an imported volume while a revision's servers have the host's own, or the reverse. */
const hasOtherData = (job: ServiceSpec, revision: StackRevision): boolean =>
  serversOf(revision).some((server) => differInImports(server, job))

const presentJobs = (view: ReadView, stack: string): Jobs =>
  completedJobs(view, { stack, services: specsOf(view, stack) }, revisionsOf(view, stack))

/**
 * Returns the steps of a rollback for the jobs of its revision. None of them runs a job. If the data stays, so does a
 * job that has completed on it or is still running. Any other returns as complete or, if it has not completed on that
 * data, stopped.
 */
export function jobRollbackSteps(view: ReadView, { target, hasData, isStopped }: Rollback): DeploymentStep[] {
  const { stack } = target
  const jobs = hasData ? restoredJobs(revisionsOf(view, stack), target) : presentJobs(view, stack)
  return target.services.filter(runsOnce).flatMap((spec) => {
    const service = serviceNamed(view, stack, nameOf(spec))
    const state = service && runsOnce(service.spec!) ? jobState(view, service) : null
    const stays = state === 'completed' ? !hasOtherData(service!.spec!, target) : state === 'running' && !isStopped
    if (!hasData && stays) return []
    const isComplete = findJob(jobs, spec) !== undefined
    const isSame = service !== null && !isRevised(service.spec!, spec)
    if (isSame ? isComplete === (state === 'completed') : !service && !isComplete) return []
    if (missingDependencies(spec, view).length > 0) return service && hasData ? stepTo(service, null) : []
    const starts = isComplete && Boolean(service?.halt?.untilDeploy)
    return { ...stepTo(service, restorable(spec, service)), isComplete, stops: !isComplete, starts }
  })
}

/** Marks the steps of a deploy whose version of a job has completed on the data: the present one, or one that a rollback has passed. */
export function withCompletedJobs(view: ReadView, stack: string, steps: readonly DeploymentStep[]): DeploymentStep[] {
  const isCandidate = ({ action, spec, previousSpec, isForced }: DeploymentStep): boolean =>
    action !== StepAction.STEP_KEEP &&
    !isForced &&
    spec !== null &&
    runsOnce(spec) &&
    !(previousSpec && jobDigest(previousSpec) === jobDigest(spec))
  const jobs = tracksJobs(specsOf(view, stack)) && steps.some(isCandidate) ? presentJobs(view, stack) : []
  const hasCompleted = (step: DeploymentStep): boolean =>
    isCandidate(step) ? findJob(jobs, step.spec!)?.isSuperseded === false : keepsResult(view, stack, step)
  return steps.map((step) => (hasCompleted(step) ? { ...step, isComplete: true } : step))
}

/** Whether the step changes only the labels, resources or placement of a project's job that has completed. */
function keepsResult(view: ReadView, stack: string, { action, spec, previousSpec, isForced }: DeploymentStep): boolean {
  if (action !== StepAction.STEP_UPDATE || isForced || !tracksJobs([previousSpec]) || !runsOnce(spec!)) return false
  const workOf = ({ mode, task }: ServiceSpec): object => ({
    mode,
    container: {
      ...task!.container,
      labels: {},
      pullOptions: null,
      mounts: task!.container!.mounts.map((mount) => ({ ...mount, volumeLabels: {} })),
    },
    forceUpdate: task!.forceUpdate,
  })
  return completedNow(view, stack, [spec!]).length > 0 && isEquivalent(workOf(spec!), workOf(previousSpec!))
}

/** Returns the completed jobs after a deployment that is a rollback, or has been rolled back. */
export function jobsAfterRollback(view: ReadView, deployment: Deployment, { target, hasData }: Rollback): Jobs {
  const { stack, baseRevision, firstStep } = deployment
  const revisions = revisionsOf(view, stack).filter(({ number }) => number <= baseRevision)
  const present = completedNow(view, stack, specsOf(view, stack))
  if (hasData) return withRollback(restoredJobs(revisions, target), present, target)
  const deployed = stepsOf(view, { ...deployment, firstStep: 0, stepCount: firstStep }).flatMap(
    ({ action, state, spec, stops }) =>
      action !== StepAction.STEP_KEEP && state === StepState.STEP_CONVERGED && !stops ? (spec ?? []) : [],
  )
  const undone = stepsOf(view, deployment).flatMap(({ previousSpec: job }) =>
    job && runsOnce(job) && hasOtherData(job, target) ? job : [],
  )
  const jobs = withRollback(recordedJobs(revisions), [...deployed.filter(runsOnce), ...present], target).filter(
    (job) => !undone.some((spec) => findJob([job], spec)),
  )
  // A job that goes together with a server or a volume has to run again, since its result may be gone too.
  const removed = stepsOf(view, deployment).flatMap(({ spec, action, previousSpec }) =>
    action === StepAction.STEP_REMOVE && !spec ? (previousSpec ?? []) : [],
  )
  const kept = new Set(target.services.flatMap(sourcesOf))
  const keepsResults = removed.every((spec) => runsOnce(spec) && sourcesOf(spec).every((source) => kept.has(source)))
  return keepsResults ? jobs : jobs.filter(({ service }) => !removed.some((spec) => nameOf(spec) === service))
}

/** Returns the sources of a service's writable mounts. */
const sourcesOf = ({ task }: ServiceSpec): string[] =>
  (task?.container?.mounts ?? []).flatMap(({ source, readonly }) => (readonly ? [] : source))

/**
 * Returns the steps that complete a project's last rollback. Before 0.7.0, a rollback left a job that had failed, and
 * one with data removed the jobs that differed. A job that was still running at the rollback can also fail later.
 */
export function jobRepairSteps(view: ReadView, stack: string): DeploymentStep[] {
  const revisions = revisionsOf(view, stack)
  const index = revisions.findLastIndex((revision, i) => describedRollback(revision, revisions.slice(0, i)))
  if (index < 0) return []
  const made = revisions[index]!
  const { target, hasData } = describedRollback(made, revisions.slice(0, index))!
  const isLeft = (spec: ServiceSpec): boolean => {
    const service = serviceNamed(view, stack, nameOf(spec))
    const since = revisions.slice(index).map((revision) => specNamed(revision, nameOf(spec)))
    if (!service) return hasData && since.every((other) => !other)
    return (
      runsOnce(service.spec!) &&
      isRevised(service.spec!, spec) &&
      since.every((other) => other && !isRevised(other, service.spec!)) &&
      jobState(view, service) === 'failed' &&
      !findJob(recordedJobs(revisions), service.spec!)
    )
  }
  const left = target.services.filter((spec) => runsOnce(spec) && isLeft(spec))
  if (left.length === 0 || !tracksJobs(left) || !haveSameDefinitions(serversOf(made), serversOf(target))) return []
  return jobRollbackSteps(view, { target: { ...target, services: left }, hasData: false }).filter((s) => s.isComplete)
}
