// What the tasks of a project that are starting up mean for its deployment (docs/reference/projects.md, "Slow starts"). Pure.

import {
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  type Service,
  StepAction,
  StepState,
  type Task,
  TaskState,
  VerificationState,
} from '#proto'
import { secondsText } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { CHECK_LABEL } from '../../../common/rules/domain-labels.js'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import {
  awaitsResponse,
  failsCheck,
  hasBrokenRoot,
  isStartingStatus,
  isStartingUp,
  requiredPorts,
  rootText,
  startupRequests,
  startupText,
} from '../../../common/rules/startup.js'
import { isUnverified } from '../../../common/rules/verification.js'
import { storedDomainLabels } from '../../gateway/labels.js'
import {
  answeringSinceMs,
  clusterMs,
  DEFAULT_MONITOR_MS,
  isJob,
  isReady,
  isRunning,
  isUnready,
  isWanted,
  joinsGateway,
  listeningSinceMs,
  millis,
  stateOf,
  statusMs,
} from '../../objects/index.js'
import { activeCutover, judgesPages, ownerOfCopy, readyLimitMs, startLimitMs } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'

/** How long a ready task may answer "/" or its check with an error before its update has failed, in ms. */
const BROKEN_PAGE_MS = 30_000

/** Returns the service's tasks that run, but have not finished their start. */
export const startingTasks = (view: ReadView, service: Service): Task[] =>
  view.tasksOfService(service.id).filter((task) => isRunning(task) && (isStartingUp(task) || isUnverified(task)))

/** A deployment at one moment. `nowMs` is cluster time. */
interface Progress {
  readonly view: ReadView
  readonly deployment: Deployment
  readonly nowMs: number
}

/**
 * Whether a service on a rehearsal's copy has started, which is all that the copy's deployment waits for. The rehearsal judges its
 * ports and its monitor period, since it compares those failures with the present revision's.
 */
export function hasStartedOnCopy(
  { view, deployment, nowMs }: Progress,
  service: Service,
  { desired, completed }: ServiceCondition,
): boolean {
  if (!ownerOfCopy(view, deployment) || isJob(service)) return false
  const hasStarted = (task: Task): boolean =>
    isRunning(task) && !isUnready(task) && nowMs - statusMs(task) >= DEFAULT_MONITOR_MS
  return view.tasksOfService(service.id).filter(hasStarted).length + completed >= Math.max(1, desired)
}

/** Returns the error of a service that takes much longer to start in production than on the copy; otherwise "". */
export function lateStartError({ view, deployment, nowMs }: Progress, step: DeploymentStep, service: Service): string {
  const { probes, copyObstacle } = deployment.project?.rehearsal ?? {}
  if (deployment.state !== DeploymentState.DEPLOYMENT_RUNNING || !probes) return ''
  const isClosed = activeCutover(deployment) !== null
  const hasAnswered = isClosed && probes.answeringRoutes.some((route) => route.service === step.name)
  const awaitsHealth = (task: Task): boolean =>
    isWanted(task) && stateOf(task) === TaskState.TASK_STARTING && nowMs - statusMs(task) > readyLimitMs(deployment)
  if (hasAnswered && view.tasksOfService(service.id).some(awaitsHealth))
    return `after ${secondsText(readyLimitMs(deployment))}, a task has not passed its health check; if it needs longer, give a --wait-timeout`
  for (const task of startingTasks(view, service)) {
    if (!hasAnswered && requiredPorts(task).length === 0) continue
    const isLate = nowMs - statusMs(task) > readyLimitMs(deployment)
    const limitMs = isLate ? readyLimitMs(deployment) : startLimitMs(deployment)
    // Restarts must not keep the stack closed for a multiple of the limit.
    if (isLate || (isClosed && task.earlierFailures > 0 && nowMs - clusterMs(step.meta?.updatedAt) > limitMs))
      return `after ${secondsText(limitMs)}, a task ${startupText(task)}, unlike ${copyObstacle ? 'before' : 'on the copy'}; if it needs longer, give a --wait-timeout`
  }
  return ''
}

/** Returns the step as failed if the verification of its service has, and the update cannot go on; otherwise null. */
export function failedVerification(
  { view, deployment }: Progress,
  step: DeploymentStep,
  service: Service,
): DeploymentStep | null {
  const { verification, options } = deployment
  if (!judgesPages(deployment) || verification?.failedService !== step.name) return null
  const { error: message, keepsRelease } = verification
  const isStuck = (task: Task): boolean =>
    isWanted(task) &&
    (task.verification?.state === VerificationState.VERIFICATION_FAILED ||
      (!isUnverified(task) && awaitsResponse(task)))
  if (keepsRelease && !view.tasksOfService(service.id).some(isStuck)) return null
  return { ...step, state: StepState.STEP_FAILED, message, isStillStarting: keepsRelease && options!.rollbackOnFailure }
}

/**
 * Judges "/" and `shoal.domain.check` by what the nodes of new tasks report, for an update without a verification: while a node
 * runs 0.9.0, and for `stack deploy`. The update has to wait while the result is pending.
 */
export function checkReportedStatuses(
  { view, deployment, nowMs }: Progress,
  service: Service,
): { readonly isPending: boolean; readonly error: string } {
  const { state, project, options, meta, dataRestore, verification } = deployment
  const applies =
    state === DeploymentState.DEPLOYMENT_RUNNING &&
    !options?.rollbackTo &&
    !dataRestore &&
    !project?.rehearsal?.cutover &&
    !verification
  // A first deploy has no earlier response, and neither has the update of a site that is failing.
  const tasks = (applies ? view.tasksOfService(service.id) : []).filter(
    (task) =>
      isReady(task) &&
      joinsGateway(task) &&
      (task.startupProbe?.rootStatus ?? null) !== null &&
      millis(task.meta!.createdAt) >= millis(meta!.createdAt),
  )
  const judgesRoot = Boolean(project?.manifest)
  const errorOf = ({ status, startupProbe }: Task): string => {
    const { rootStatus = null, checkStatus = null } = status!.startup ?? {}
    if (judgesRoot && hasBrokenRoot(rootStatus, startupProbe))
      return `${rootText(rootStatus)}, where the previous release had ${startupProbe!.rootStatus}`
    if (!failsCheck(checkStatus)) return ''
    return checkStatus ? `answers its ${CHECK_LABEL} with status ${checkStatus}` : `does not answer its ${CHECK_LABEL}`
  }
  const awaitsRequest = (task: Task): boolean =>
    (task.status!.startup?.rootStatus ?? null) === null && (judgesRoot || Boolean(startupRequests(task)?.check))
  const isLate = (task: Task): boolean =>
    nowMs - Math.max(statusMs(task), listeningSinceMs(task), answeringSinceMs(task)) > BROKEN_PAGE_MS
  const failed = tasks.find((task) => isLate(task) && errorOf(task))
  return {
    isPending: tasks.some((task) => !isLate(task) && (awaitsRequest(task) || errorOf(task))),
    error: failed ? `after ${secondsText(BROKEN_PAGE_MS)}, a task ${errorOf(failed)}` : '',
  }
}

/** Returns a converged step, with a warning if its service still shows a starting page. That may be its installer's. */
export function withStartupWarning(view: ReadView, step: DeploymentStep, service: Service): DeploymentStep {
  const statuses = view
    .tasksOfService(service.id)
    .flatMap((task) =>
      isReady(task) && task.status!.startup?.hasHealthCheck === false ? [task.status!.startup.rootStatus] : [],
    )
  if (step.action === StepAction.STEP_KEEP || statuses.length === 0 || !statuses.every(isStartingStatus)) return step
  const warning = `${step.name} runs, but ${rootText(statuses[0]!)}: see \`shoal service logs ${step.name}\``
  return { ...step, message: [step.message, warning].filter(Boolean).join('; ') }
}

/** Returns a converged step, with a warning if pages of its service's routes are not verified. */
export function withPagesWarning({ verification }: Deployment, step: DeploymentStep, service: Service): DeploymentStep {
  const labels = storedDomainLabels(service.spec!)
  const own = labels && 'routes' in labels ? labels.routes.map(({ name, path }) => name + path) : []
  const routes = own.filter((route) => verification?.incompleteRoutes.includes(route))
  if (routes.length === 0) return step
  const warning = `not all pages of ${listOf(routes)} were verified, since a gateway or the running release has not answered in time`
  return { ...step, message: [step.message, warning].filter(Boolean).join('; ') }
}
