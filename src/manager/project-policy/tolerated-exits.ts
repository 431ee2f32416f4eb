// Which exits of its new tasks a deployment tolerates (docs/reference/projects.md, "Starts and exits"). Pure.

import {
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  type Service,
  StartupWait,
  StepAction,
  type Task,
  TaskEndReason,
  TaskState,
} from '#proto'
import { awaitsPort, isOfProject } from '../../common/rules/listening.js'
import { nameInCopy } from '../../common/rules/sealed-copy.js'
import { failuresInRow, isCrashLoop } from '../objects/crash-loop.js'
import { isDirty } from '../objects/outdated-task.js'
import { isDeploying, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { createdMs, isJob, isTerminal, isWanted, listeningSinceMs, stateOf, statusMs } from '../objects/task.js'
import { endReason, hasEndedByItself, hasFailedByItself } from '../objects/task-health.js'
import { clusterMs } from '../objects/time.js'
import { closingDeployment, hasStartedLate, isClosing, waitsForRelease } from './cutover.js'
import { projectOrder } from './project-order.js'

/** How long a task that is not ready excuses the exits of others, in ms. */
const EXCUSE_MAX_MS = 5 * 60_000
/** How long a task without a health check is assumed to need once it runs or listens, in ms, and how long if it has data to recover. */
const START_MS = 5000
const RECOVERY_MS = 15_000
/** How long a task may take to exit after it has failed to connect, in ms. */
const EXIT_DELAY_MS = 10_000

type View = Pick<ReadView, 'get' | 'list' | 'iterateTasksOfService'>

/**
 * Whether an update goes on after this exit of one of its tasks. A cutover starts its services anew, as its rehearsal has done on the
 * copy. So they fail only by a crash loop, unless the task has been ready and the copy had no exit.
 */
export function isToleratedExit(view: View, service: Service, task: Task): boolean {
  if (excusingService(view, service, task) !== undefined) return true
  const stack = stackOf(service.spec)
  const closing =
    closingDeployment(view, stack) ??
    view.list('deployment').find((d) => d.stack === stack && isDeploying(d) && hasStartedLate(d, nameOf(service)))
  if (!closing || isCrashLoop(failuresInRow(task))) return false
  const isUnexpected =
    closing.state === DeploymentState.DEPLOYMENT_RUNNING &&
    closing.project?.rehearsal?.probes?.servicesWithoutExits.includes(nameOf(service))
  return !(isUnexpected && hasBeenReady(task))
}

/** Whether a task has shown that it was ready, by more than running. */
function hasBeenReady({ status }: Task): boolean {
  const startup = status?.startup
  return startup?.wait === StartupWait.STARTUP_DONE && (startup.hasHealthCheck || startup.ports.length > 0)
}

/**
 * Returns the name of a service that the same deployment has started, and that was not ready at an exit; undefined if there is none.
 * `last` is the task that has ended or, if the task history no longer has it, its replacement.
 */
export function excusingService(view: View, service: Service, last: Task): string | undefined {
  if (!isOfProject(last.spec) || isJob(service)) return undefined
  if (isTerminal(last) && endReason(last) !== TaskEndReason.END_EXITED) return undefined
  const stack = stackOf(service.spec)
  const deployment = view.list('deployment').find((d) => d.stack === stack && isDeploying(d))
  if (!deployment) return undefined
  const { id, firstStep, stepCount } = deployment
  const steps = Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${firstStep + i}`)!)
  const stepOf = (other: Service): DeploymentStep | undefined => steps.find(({ name }) => name === nameOf(other))
  const services = view.list('service').filter((other) => stackOf(other.spec) === stack && !other.pendingDelete)
  const exitMs = isTerminal(last) ? statusMs(last) : createdMs(last)
  const starting = services.filter((other) => {
    if (other.id === service.id || other.spec?.schedule?.cron || waitsForRelease(deployment, other)) return false
    const untilMs = startingUntilMs(view, deployment, other, stepOf(other))
    return createdMs(last) < untilMs && exitMs < untilMs + EXIT_DELAY_MS
  })
  if (starting.length === 0) return undefined
  const order = projectOrder(
    services.map((one) => ({ spec: one.spec!, dependsOn: stepOf(one)?.dependencies.map(({ name }) => name) ?? [] })),
  )
  return starting.map(nameOf).find((name) => !order.get(name)!.uses.has(nameOf(service)))
}

/** Returns until when a service had no ready task, in ms. It is 0 if the deployment has not started it, or if it has exited itself. */
function startingUntilMs(view: View, deployment: Deployment, service: Service, step?: DeploymentStep): number {
  const tasks = [...view.iterateTasksOfService(service.id)]
  const started = tasks.filter(
    (task) =>
      // A restore stops tasks before its deployment is stored.
      (createdMs(task) >= clusterMs(deployment.meta?.createdAt) ||
        (isClosing(view, deployment) && deployment.dataRestore && isWanted(task))) &&
      !isDirty(task, service, view.get('node', task.nodeId)),
  )
  const hasExited = isJob(service) ? hasFailedByItself : hasEndedByItself
  if (started.length === 0 || started.some((task) => hasExited(task) || task.earlierFailures > 0)) return 0
  const mustListen = hasData(service) && isFirstStart(view, service, step)
  const wanted = (isJob(service) ? started : tasks).filter((task) => isWanted(task) && task.replace === null)
  return wanted.length > 0 ? wanted.reduce((ms, task) => Math.min(ms, readyMs(task, service, mustListen)), Infinity) : 0
}

/** Returns when a task was ready for other services, or else until when it is awaited, in ms. A starting page does not count. */
function readyMs(task: Task, service: Service, mustListen: boolean): number {
  const { hasHealthCheck = false, wait } = task.status?.startup ?? {}
  const listeningMs = listeningSinceMs(task)
  const [sinceMs, latestMs] = [statusMs(task), statusMs(task) + EXCUSE_MAX_MS]
  if (isJob(service)) return isTerminal(task) ? sinceMs : latestMs
  if (stateOf(task) < TaskState.TASK_RUNNING || awaitsPort(task) || wait === StartupWait.STARTUP_PORT) return latestMs
  // The health check of a new database may pass against its temporary server.
  if (mustListen && listeningMs === 0) return latestMs
  if (hasHealthCheck) return mustListen ? Math.max(sinceMs, listeningMs) : sinceMs
  const isAwaited = mustListen || Boolean(task.startupProbe?.ports.length || task.status?.listening)
  return Math.min(
    latestMs,
    Math.max(sinceMs, isAwaited ? listeningMs : 0) + (hasData(service) ? RECOVERY_MS : START_MS),
  )
}

/** Whether the service is new, and may be a server. On a copy, that is so only if it listens in production. */
function isFirstStart(view: View, service: Service, step: DeploymentStep | undefined): boolean {
  if (step?.action !== StepAction.STEP_CREATE && !step?.starts) return false
  const stack = stackOf(service.spec)
  const source = view.get('projectRecord', stack)?.copy?.source
  if (!source) return true
  const original = view
    .list('service')
    .find((other) => stackOf(other.spec) === source && nameInCopy(nameOf(other), { source, stack }) === nameOf(service))
  return !original || [...view.iterateTasksOfService(original.id)].some((task) => task.status?.startup?.ports.length)
}

const nameOf = ({ spec }: Service): string => spec?.annotations?.name ?? ''

const hasData = ({ spec }: Service): boolean => spec?.task?.container?.mounts.some(({ readonly }) => !readonly) ?? false
