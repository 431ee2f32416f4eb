// Decides what a deployment does next (docs/internals/deployments.md). Pure.

import {
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  NodeState,
  type Service,
  type ServiceSpec,
  StepAction,
  type StepDependency,
  StepState,
  TaskState,
} from '#proto'
import { BLOCKED_TIMEOUT_MS, JOB_WAIT_MS, notAwaitedText } from '../../../common/api/deployment.js'
import { someOf } from '../../../common/list-of.js'
import { isOfProject } from '../../../common/rules/listening.js'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import {
  clusterMs,
  hostnameOf,
  isJob,
  isLostNode,
  isTerminal,
  runsOnce,
  stackOf,
  stateOf,
  usesGateway,
} from '../../objects/index.js'
import {
  activeCutover,
  DEPENDENCY_WAIT_MS,
  hasStartedLate,
  lateServicesOnCopy,
  ownerOfCopy,
  projectOrder,
  runsDataStore,
  startsWhenOpen,
  waitsForRelease,
} from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { type Conditions, judged } from './convergence.js'
import { awaitedCheckText, dependencyHealth, excusedDependency, withUnverifiedWarning } from './health-checks.js'
import { checkExits } from './repeated-exits.js'
import { withRequestWarnings } from './request-notes.js'
import { jobsText, runningJobs, stopsJob } from './running-jobs.js'
import {
  checkReportedStatuses,
  failedVerification,
  hasStartedOnCopy,
  lateStartError,
  startingTasks,
  withPagesWarning,
  withStartupWarning,
} from './starting-tasks.js'
import { deployStepsOf, hasFailed, isApplied, isWaiting, nameOf, serviceNamed } from './steps.js'
import { unattendedLimitMs } from './time-limit.js'
import { EndpointClaims } from './transfers.js'

/** The longest wait for the tasks of removed services, in ms. */
const SHUTDOWN_TIMEOUT_MS = 60_000
/** How many nodes a message names. */
const NAMES_MAX = 5
const COMPLETED = 'service_completed_successfully'

export interface PlanInput {
  readonly view: ReadView
  readonly deployment: Deployment
  readonly steps: readonly DeploymentStep[]
  /** The conditions of the services whose steps are releasing or applied. */
  readonly conditions: Conditions
  /** The cluster time, in ms. */
  readonly nowMs: number
  /** The time since the deploy or its rollback began, in ms. */
  readonly elapsedMs: number
  /** Returns how long a service has been blocked without progress, in ms. */
  readonly blockedMs: (name: string) => number
}

export interface Plan {
  /** The steps that have converged, failed or are skipped. */
  readonly ended: readonly DeploymentStep[]
  /** The steps to apply now. */
  readonly ready: readonly DeploymentStep[]
}

export function planDeployment(input: PlanInput): Plan {
  const { view, deployment, steps, conditions, elapsedMs } = input
  const byName = new Map(steps.map((step) => [step.name, step]))
  const awaited = steps.filter(isWaiting).flatMap((step) => step.dependencies)
  const required = new Set(awaited.filter((d) => !d.isOptional).map((d) => d.name))
  const toComplete = new Set(awaited.filter((d) => d.condition === COMPLETED).map((d) => d.name))
  const toBeHealthy = new Set(awaited.filter((d) => d.condition === 'service_healthy').map((d) => d.name))
  const hasFailure = steps.some((step) => step.state === StepState.STEP_FAILED)
  const results = steps.flatMap((step) => {
    if (step.state !== StepState.STEP_APPLIED || startsWhenOpen(deployment, step.name)) return []
    const judgement = checked(input, step, {
      isRequired: required.has(step.name),
      mustComplete: toComplete.has(step.name),
      mustBeHealthy: toBeHealthy.has(step.name),
      hasFailure,
    })
    const next = hasStartedLate(deployment, step.name) ? withLateResult(input, judgement) : judgement
    return next === step ? [] : next
  })
  // A project is up when all that it has started is ready together. Until then, a service that has converged may still fail.
  const isStarting = steps.some(
    (step) =>
      step.state === StepState.STEP_APPLIED &&
      isRestarted(input, step) &&
      !startsWhenOpen(deployment, step.name) &&
      !results.some(({ name }) => name === step.name),
  )
  const isMonitored = (step: DeploymentStep): boolean =>
    isStarting && step.state === StepState.STEP_CONVERGED && isRestarted(input, step)
  for (const step of results.filter(isMonitored)) byName.set(step.name, step)
  const ended = results.filter((step) => !isMonitored(step))

  const ready: DeploymentStep[] = []
  const skip = (step: DeploymentStep, message = ''): unknown =>
    ended.push({ ...step, state: StepState.STEP_SKIPPED, message })
  const removals = steps.filter((step) => isWaiting(step) && step.action === StepAction.STEP_REMOVE)
  // A renamed service has the volumes of its predecessor.
  const areVolumesInUse =
    removals.some((step) => hasMounts(step.previousSpec)) || hasStoppingTasks(view, deployment.stack)
  for (const step of steps.filter((s) => isWaiting(s) && s.action !== StepAction.STEP_REMOVE)) {
    const failed = step.dependencies.filter((d) => hasFailed(byName.get(d.name)!))
    const isHeld = step.action === StepAction.STEP_CREATE && areVolumesInUse
    const isDelayed =
      (isHeld && elapsedMs < SHUTDOWN_TIMEOUT_MS) ||
      (step.state === StepState.STEP_RELEASING && conditions.get(step.name)?.state === 'progressing')
    const isMet = (d: StepDependency): boolean =>
      failed.includes(d) ||
      (startsWhenOpen(deployment, d.name) && isApplied(byName.get(d.name)!)) ||
      meets(byName.get(d.name)!, conditions.get(d.name), d) ||
      hasDelayedRollback(input, byName.get(d.name)!)
    const health = dependencyHealth(input, step, () => isLate(input))
    if (failed.some((d) => !d.isOptional)) skip(step)
    else if (health.error) skip(step, health.error)
    else if (isDelayed && isLate(input)) skip(step, 'timeout: earlier tasks have not stopped')
    else if (
      !isDelayed &&
      !health.isPending &&
      step.dependencies.every(isMet) &&
      !awaitsDataStore(input, step) &&
      !startsLast(input, step)
    ) {
      const warnings = failed.map(({ name }) => {
        const why = byName.get(name)!.message || 'it was not deployed'
        return `optional dependency "${name.replace(`${deployment.stack}_`, '')}" failed to start: service ${name}: ${why}`
      })
      if (isHeld)
        warnings.push(
          `deploying although tasks of removed services did not stop within ${SHUTDOWN_TIMEOUT_MS / 1000} s`,
        )
      ready.push({ ...step, message: [...warnings, ...health.warnings].join('; ') })
    }
  }

  // A pruned service keeps serving its ports and domains until their new service is written.
  const readyNames = new Set(ready.map((step) => step.name))
  const later = new EndpointClaims(steps.filter((step) => isWaiting(step) && !readyNames.has(step.name)))
  const never = new EndpointClaims(steps.filter((step) => !isApplied(step) && hasFailed(step)))
  for (const step of removals) {
    const spec = hasMounts(step.previousSpec) ? null : (serviceNamed(view, deployment.stack, step.name)?.spec ?? null)
    if (never.takenFrom(spec, step).length > 0) skip(step)
    else if (later.takenFrom(spec, step).length === 0) ready.unshift(step)
  }
  return withoutStoppedJobs(input, { ended, ready })
}

/**
 * Keeps the steps of a project's deploy or rollback waiting that would stop a job which they have not started. It has begun to run
 * since the deployment was accepted.
 */
function withoutStoppedJobs({ view, deployment, steps, elapsedMs }: PlanInput, plan: Plan): Plan {
  const { stack, project, options, dataRestore } = deployment
  const waits = (project || options?.rollbackTo) && !options?.interruptsJobs
  if (!waits || plan.ready.length === 0 || dataRestore || activeCutover(deployment)) return plan
  const isChange = (step: DeploymentStep): boolean => step.action !== StepAction.STEP_KEEP && isApplied(step)
  const own = new Set([...deployStepsOf(view, deployment), ...steps].filter(isChange).map(({ name }) => name))
  const limitMs = (isDeploy(deployment) ? options?.timeoutMs : null) ?? JOB_WAIT_MS
  const others = runningJobs(view, stack).filter(({ spec }) => !own.has(nameOf(spec)))
  const [ended, ready] = [[...plan.ended], [] as DeploymentStep[]]
  for (const step of plan.ready) {
    const jobs = others.filter((job) => stopsJob(view, stack, step, job))
    const text = jobsText(view, stack, jobs)
    const stored = view.get('deploymentStep', step.id)
    if (jobs.length === 0) ready.push(step.action === StepAction.STEP_REMOVE ? { ...step, message: '' } : step)
    else if (elapsedMs > limitMs) {
      const message = `timeout: it would stop ${text}: deploy again later, or add --interrupt-jobs`
      ended.push({ ...step, state: StepState.STEP_SKIPPED, message })
    } else if (stored?.message !== `Waiting for ${text}`) ended.push({ ...step, message: `Waiting for ${text}` })
  }
  return { ended, ready }
}

/** Whether the deployment starts the tasks of the step's service anew, and that is a project's and no job. */
function isRestarted({ view, deployment }: PlanInput, { name, action }: DeploymentStep): boolean {
  const service = serviceNamed(view, deployment.stack, name)
  if (!service || !isOfProject(service.spec?.task) || isJob(service)) return false
  return action !== StepAction.STEP_KEEP || Boolean(activeCutover(deployment) || deployment.dataRestore)
}

/** Whether the step is that of a late service on a rehearsal's copy, and the other services have yet to become ready without it. */
function startsLast({ view, deployment, steps, conditions }: PlanInput, { name }: DeploymentStep): boolean {
  const late = lateServicesOnCopy(view, deployment)
  const isSettled = (step: DeploymentStep): boolean => {
    const condition = step.spec && runsOnce(step.spec) ? COMPLETED : 'service_healthy'
    return hasFailed(step) || meets(step, conditions.get(step.name), { name: step.name, condition, isOptional: true })
  }
  return late.includes(name) && !steps.every((step) => late.includes(step.name) || isSettled(step))
}

/**
 * Whether the step is a job that waits for the restart of a data store, although its `depends_on` does not say so. Otherwise the
 * store would stop under the job. The wait ends when the store is ready, has exited, or takes too long.
 */
function awaitsDataStore(input: PlanInput, job: DeploymentStep): boolean {
  const { view, deployment, steps, conditions, nowMs } = input
  if (!job.spec || !runsOnce(job.spec) || job.isComplete || job.action === StepAction.STEP_KEEP) return false
  const specOf = ({ name, spec }: DeploymentStep): ServiceSpec | null =>
    spec ?? serviceNamed(view, deployment.stack, name)?.spec ?? null
  const isRestarting = (step: DeploymentStep): boolean => {
    if (step.action === StepAction.STEP_CREATE || step.action === StepAction.STEP_REMOVE) return false
    if (!isRestarted(input, step) || !runsDataStore({ spec: specOf(step)! })) return false
    if (step.state !== StepState.STEP_APPLIED) return isWaiting(step)
    const present = conditions.get(step.name)
    const isReady = meets(step, present, { name: step.name, condition: 'service_healthy', isOptional: true })
    return !isReady && !present?.lastError && nowMs - clusterMs(step.meta?.updatedAt) <= DEPENDENCY_WAIT_MS
  }
  const stores = steps.filter(isRestarting)
  if (stores.length === 0) return false
  const order = projectOrder(
    steps.flatMap((step) => {
      const spec = specOf(step)
      return spec ? { spec, dependsOn: step.dependencies.map(({ name }) => name) } : []
    }),
  )
  return stores.some(({ name }) => order.get(job.name)!.inferred.has(name))
}

/** Whether a project's rollback has waited for this dependency as long as it does. */
const hasDelayedRollback = (input: PlanInput, step: DeploymentStep): boolean =>
  (!isDeploy(input.deployment) || Boolean(input.deployment.options?.rollbackTo)) &&
  step.state === StepState.STEP_APPLIED &&
  isRestarted(input, step) &&
  input.nowMs - clusterMs(step.meta?.updatedAt) > DEPENDENCY_WAIT_MS

/** The facts about a deployment's other steps that matter to one that is applied. */
interface StepContext {
  /** This field and the next two say what the steps that wait for this step need from it. */
  readonly isRequired: boolean
  readonly mustComplete: boolean
  readonly mustBeHealthy: boolean
  /** Whether another step has failed. */
  readonly hasFailure: boolean
}

function checked(
  input: PlanInput,
  step: DeploymentStep,
  { isRequired, mustComplete, mustBeHealthy, hasFailure }: StepContext,
): DeploymentStep {
  const fail = (message: string): DeploymentStep => ({ ...step, state: StepState.STEP_FAILED, message })
  const condition = input.conditions.get(step.name)
  const service = serviceNamed(input.view, input.deployment.stack, step.name)
  if (!condition) return fail('it was removed during the deploy')
  // A tunnel, or a scheduled run that is due, waits for the end of the cutover.
  if (service && waitsForRelease(input.deployment, service)) return { ...step, state: StepState.STEP_CONVERGED }
  const excused = excusedDependency(input, step, condition)
  if (excused) return excused
  const { reason, message, lastError, running, desired } = condition
  if (reason === 'stopped' && isRequired) return fail(`it is stopped: run shoal service start ${step.name}`)
  if (reason === 'completed' && desired > 0 && service && isServer(service, mustBeHealthy))
    return fail('task: exited with status 0, but it is a server: it has a health check or a domain')
  if (service && hasStartedOnCopy(input, service, condition)) return { ...step, state: StepState.STEP_CONVERGED }
  const unverified = service && failedVerification(input, step, service)
  if (unverified) return unverified
  const next = judged(step, condition)
  const exits = service && next.state !== StepState.STEP_FAILED ? checkExits(input, step, service) : null
  if (exits?.error) return fail(exits.error)
  if (exits?.isPending && next.state === StepState.STEP_CONVERGED && !isLate(input)) return step
  const pages = service && checkReportedStatuses(input, service)
  if (pages?.error) return fail(pages.error)
  if (pages?.isPending && next.state === StepState.STEP_CONVERGED) return step
  const isIncomplete = mustComplete && (reason === 'job_running' || reason === 'stable')
  if (next !== step && !isIncomplete)
    return service && next.state === StepState.STEP_CONVERGED
      ? withRequestWarnings(
          input,
          withStartupWarning(
            input.view,
            withUnverifiedWarning(input.view, withPagesWarning(input.deployment, next, service), service),
            service,
          ),
          service,
        )
      : next
  const lateStart = service && lateStartError(input, step, service)
  if (lateStart) return fail(lateStart)
  if (!isDeploy(input.deployment) && activeCutover(input.deployment)?.isForced)
    return { ...step, state: StepState.STEP_CONVERGED, message: notAwaitedText(step.name) }
  const isBlocked = input.blockedMs(step.name) > BLOCKED_TIMEOUT_MS
  const hasTimeout = timeoutMsOf(input.deployment) < Number.POSITIVE_INFINITY
  const isStillStarting =
    (isBlocked ? reason === 'port_closed' || reason === 'no_response' : hasFailure && isDeploy(input.deployment)) &&
    service !== null &&
    !ownerOfCopy(input.view, input.deployment) &&
    startingTasks(input.view, service).length > 0
  // The rollback of another service's failure must not wait for a port, which may stay closed because of that failure.
  if (isStillStarting && (hasFailure || !hasTimeout)) return { ...fail(message), isStillStarting }
  if (isBlocked && !isStillStarting) return fail(message + downNodesText(input.view))
  const why = (lastError || message) + awaitedCheckText(input.view, service)
  return isLate(input) ? fail(`timeout: ${running} of ${desired} tasks are up${why && `: ${why}`}`) : step
}

/**
 * Turns the failure of a service that has started after its stack opened into a warning, unless its new version has failed by
 * itself. A rollback would leave the earlier revision on the new data, and would repair neither a node nor an unchanged service.
 */
function withLateResult({ deployment, conditions }: PlanInput, step: DeploymentStep): DeploymentStep {
  if (step.state !== StepState.STEP_FAILED || !isDeploy(deployment)) return step
  const { state, reason } = conditions.get(step.name) ?? {}
  if (step.action !== StepAction.STEP_KEEP && (state === 'failed' || reason === 'not_ready')) return step
  const message = `${step.name} has not started (${step.message}): see \`shoal service explain ${step.name}\``
  return { ...step, state: StepState.STEP_CONVERGED, isStillStarting: false, message }
}

/** Whether a service of a project has to keep running for its deploy to succeed. */
function isServer(service: Service, mustBeHealthy: boolean): boolean {
  const task = service.spec?.task
  if (!isOfProject(task) || isJob(service) || task?.container?.host?.compose?.mayComplete) return false
  const [check = 'NONE'] = task?.container?.healthcheck?.test ?? []
  return mustBeHealthy || check !== 'NONE' || usesGateway(service)
}

const isDeploy = ({ state }: Deployment): boolean => state === DeploymentState.DEPLOYMENT_RUNNING

/** Returns the timeout that the client has set. It does not apply to the rollback. */
const timeoutMsOf = (deployment: Deployment): number =>
  (isDeploy(deployment) ? deployment.options?.timeoutMs : null) ?? Number.POSITIVE_INFINITY

const isLate = ({ view, deployment, elapsedMs }: PlanInput): boolean =>
  elapsedMs > Math.min(timeoutMsOf(deployment), unattendedLimitMs(view, deployment))

function meets(step: DeploymentStep, present: ServiceCondition | undefined, { condition }: StepDependency): boolean {
  if (step.state === StepState.STEP_CONVERGED) return true
  if (step.state !== StepState.STEP_APPLIED || !present || condition === COMPLETED) return false
  const { state, reason, started, running, stable, serving, desired } = present
  if (step.action === StepAction.STEP_KEEP && (step.wasStable ? serving > 0 : stable > 0 && state === 'blocked'))
    return true
  if (state !== 'progressing' || reason === 'rolling_back') return false
  return condition === 'service_started' ? started >= desired : running >= desired && reason !== 'updating'
}

const hasMounts = (spec: ServiceSpec | null): boolean => Boolean(spec?.task?.container?.mounts.length)

/** Tasks on a node that is down cannot report their end. */
const hasStoppingTasks = (view: ReadView, stack: string): boolean =>
  view
    .list('service')
    .filter((s) => s.pendingDelete && stackOf(s.spec) === stack && hasMounts(s.spec))
    .flatMap((s) => view.tasksOfService(s.id))
    .some((t) => stateOf(t) >= TaskState.TASK_STARTING && !isTerminal(t) && !isLostNode(view.get('node', t.nodeId)))

function downNodesText(view: ReadView): string {
  const names = view
    .list('node')
    .filter((node) => node.status?.state === NodeState.NODE_DOWN)
    .map(hostnameOf)
  if (names.length <= 1) return names.map((name) => `; node ${name} is down`).join()
  return `; nodes ${someOf(names, NAMES_MAX)} are down`
}
