import { JobResult, RestartCondition, type Service, type ServiceStatus, type Task, TaskState } from '#proto'
import { closedPortText } from '../../common/rules/listening.js'
import { remedy, step } from '../../common/rules/remedy.js'
import type { ServiceCondition } from '../../common/rules/service-condition.js'
import { isStartingUp, isStartupOverdue, startupText } from '../../common/rules/startup.js'
import {
  closedDomainPort,
  createdMs,
  isAddressJob,
  isGlobal,
  isJob,
  isPaused,
  isRunning,
  isUnready,
  isUnschedulable,
  isUpdating,
  isWanted,
  millis,
  serves,
  stateOf,
  statusMs,
  TIMED_OUT_MESSAGE,
} from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import type { Problem } from './contract.js'
import {
  dependencyOutage,
  nodeFailure,
  resourceShortage,
  serviceFailure,
  serviceOutage,
  volumeOutage,
} from './problem-key.js'
import { projectOf } from './projects.js'
import { type Cause, type HistoryContext, TaskHistory } from './task-history.js'

/** The only kind of a service's problems that can end without a change of the store. */
export const CRASH_LOOP = 'crash_loop'

/** A service with its recent tasks. Each slot has its oldest task first. */
export interface ServiceState {
  readonly service: Service
  readonly status: ServiceStatus
  readonly slots: readonly (readonly Task[])[]
  /** The condition of all slots, even if `slots` is only a sample. */
  readonly condition: ServiceCondition
}

type Finding = Omit<Problem, 'subject' | 'taskId'> & { readonly task?: Task | undefined }

/** What a task waits for in each state before it runs. */
const BEFORE_START: ReadonlyMap<TaskState, string> = new Map([
  [TaskState.TASK_NEW, 'waiting for IP addresses'],
  [TaskState.TASK_PENDING, 'waiting for the scheduler'],
  [TaskState.TASK_ASSIGNED, 'waiting for the node to accept the task'],
  [TaskState.TASK_ACCEPTED, 'waiting for secrets or configs'],
  [TaskState.TASK_PREPARING, 'pulling the image and creating the container'],
  [TaskState.TASK_READY, 'waiting for the restart delay, for a dependency, or for the previous task to stop'],
  [TaskState.TASK_STARTING, 'waiting for the container to start and pass its health check'],
])

/** The problems of one service. */
export function serviceProblems(state: ServiceState, context: HistoryContext): Problem[] {
  const { service } = state
  // The failure of an address job is reported as address_job_failed.
  if (isAddressJob(service) && service.addressJob?.error) return []
  const history = new TaskHistory(state.slots, isJob(service), context)
  // A global service needs no task on a node that is down, unless that was its only one.
  const needsLostNodes = !service.spec?.mode?.global || state.condition.desired === 0
  const lostNodeIds = needsLostNodes ? history.lostNodeIds() : []
  const findings = [
    ...pausedUpdate(state, history),
    ...(service.halt?.all
      ? []
      : [
          ...blockedUpdate(service),
          ...failedRun(service),
          ...failedJob(state, context),
          ...taskFindings(state, history, lostNodeIds.length),
        ]),
  ]
  const subject = { type: 'service', name: serviceName(service) } as const
  const causedBy = [...lostNodeIds.flatMap(nodeFailure), volumeOutage(subject.name), resourceShortage(subject.name)]
  // A service's own update is a more likely cause than another service's outage.
  const likelyCausedBy = isUpdating(service) || isPaused(service) ? [] : dependencyOutage(service)
  const aliases = [serviceOutage(subject.name), ...(lostNodeIds.length > 0 ? dependencyOutage(service) : [])]
  // Only a task with a container has a log, and each log is shown once.
  return findings.map(({ task, ...finding }, i) => {
    const hasLog = task?.status?.container?.containerId && findings.findIndex((f) => f.task === task) === i
    return {
      ...finding,
      causedBy: [...causedBy, ...(finding.causedBy ?? [])],
      likelyCausedBy,
      subject,
      ...(finding.isCritical && { aliases }),
      ...(hasLog && { taskId: task.id }),
    }
  })
}

function pausedUpdate(state: ServiceState, history: TaskHistory): Finding[] {
  const { service } = state
  if (!isPaused(service)) return []
  const { message } = service.updateStatus!
  const failure = history.lastFailure()
  const isNamed = !failure || message.includes(failure.task?.status?.err ?? '')
  return [
    {
      kind: 'update_paused',
      causedBy: serviceFailure(serviceName(service)),
      cause: isNamed ? message : `${message}; ${failure.text}`,
      ...remedy(
        projectOf(service)
          ? step`correct the project and repeat shoal deploy`
          : step`correct the service with shoal service update ${serviceName(service)}`,
      ),
      suspectedUpdate: {},
      task: failure?.task,
    },
  ]
}

function blockedUpdate(service: Service): Finding[] {
  const cause = service.updateStatus?.message ?? ''
  // An update that the minimum blocks is reported as `stop_blocked`.
  if (service.updateStatus?.blockedReason === 'min_available') return []
  // An older leader stores no reason.
  if (!service.updateStatus?.blockedReason && !cause.includes('; blocked: ')) return []
  return [
    {
      kind: 'update_blocked',
      cause,
      causedBy: serviceFailure(serviceName(service)),
      ...remedy(step`see shoal service explain ${serviceName(service)}`),
    },
  ]
}

function failedRun(service: Service): Finding[] {
  const run = service.jobStatus?.runs.findLast(
    (r) => r.result !== JobResult.RUN_UNDER_WAY && r.result !== JobResult.RUN_SKIPPED,
  )
  if (run?.result !== JobResult.RUN_FAILED && run?.result !== JobResult.RUN_MISSED) return []
  const name = serviceName(service)
  const isMissed = run.result === JobResult.RUN_MISSED
  const runNow = step`to run it now: shoal service restart ${name}`
  return [
    {
      kind: 'job_failed',
      cause: `its last run ${isMissed ? 'was missed' : run.timedOut ? 'timed out' : 'failed'}: see shoal service runs ${name}`,
      ...(isMissed ? remedy(runNow) : remedy(step`see shoal service logs ${name}`, runNow)),
      sinceMs: millis(run.ended ?? run.due) || undefined,
    },
  ]
}

/** Reports a failed job. A job without a schedule has no runs, so only its tasks show that it has failed. */
function failedJob({ service, slots, condition }: ServiceState, context: HistoryContext): Finding[] {
  if (!isJob(service) || condition.reason !== 'task_failed') return []
  const failed = slots.filter((slot) => !slot.some(isWanted))
  const name = serviceName(service)
  const exit = new TaskHistory(failed, true, context).lastExit()
  return [
    {
      kind: 'job_failed',
      cause: `the job has failed: ${service.jobStatus?.timedOut ? TIMED_OUT_MESSAGE : (exit?.text ?? 'a task was stopped before it completed, and is not restarted')}`,
      ...remedy(
        step`see shoal service logs ${name}`,
        step`to run it again: shoal service restart ${name}`,
        'or remove it',
      ),
      task: exit?.task,
    },
  ]
}

function taskFindings(state: ServiceState, history: TaskHistory, lostNodes: number): Finding[] {
  const { service, condition, slots } = state
  const name = serviceName(service)
  const { running, wanted } = taskCounts(state, lostNodes)
  const waiting = slots
    .flat()
    .filter((t) => isWanted(t) && stateOf(t) !== TaskState.TASK_RUNNING && stateOf(t) !== TaskState.TASK_COMPLETE)
  // A job may run for any time, so only what keeps it from running is a problem.
  const isShort = isJob(service) ? waiting.some((t) => t.status?.err) : running < wanted
  const count = `${running} of ${wanted} tasks run: `
  const shortage = waiting.some((t) => t.startAfter !== null) ? 'restarting' : 'starting'
  const loop = history.crashLoop()
  const serving = condition.serving + history.withoutDaemon().filter((task) => serves(task, service)).length
  const isCritical = !isJob(service) && serving <= (loop ? history.runningInLoop() : 0)
  const crashing = (cause: Cause, prefix = ''): Finding => ({
    kind: CRASH_LOOP,
    cause: prefix + cause.text,
    causeId: CRASH_LOOP,
    ...remedy(step`see shoal service logs ${name}`),
    suspectedUpdate: {},
    isCritical,
    task: cause.task,
  })
  const missing = ({ id, text, task, isFinal }: Cause, isStuck = isFinal): Finding => ({
    kind: 'tasks_missing',
    cause: count + text,
    causeId: id ?? text.replace(/\d+/g, ''),
    ...remedy(
      isFinal ? step`to start it again: shoal service restart ${name}` : step`see shoal service explain ${name}`,
    ),
    task,
    shortage,
    isCritical,
    ...(isCritical && isStuck && { needsOperator: true }),
  })
  if (!isShort) return loop ? [crashing(loop)] : []
  const blocked = mostFrequent(waiting.flatMap((t) => (BEFORE_START.has(stateOf(t)) && t.status?.err) || []))
  // The problem of a volume says whether that comes back by itself.
  const isStuck = waiting.every(isUnschedulable) && !/\bvolume /.test(blocked ?? '')
  if (blocked) return [missing({ text: blocked }, isStuck), ...(loop ? [crashing(loop)] : [])]
  if (loop) return [{ ...crashing(loop, count), shortage }]
  const exit = history.lastExit()
  const closed = slots
    .flat()
    .find((t) => isRunning(t) && (isStartingUp(t) || closedDomainPort(t, service) !== undefined))
  const isOverdue = closed !== undefined && isStartupOverdue(closed)
  if (closed && (isOverdue || !exit)) {
    const port = closedDomainPort(closed, service)
    const text = `a task runs, but ${port === undefined ? startupText(closed) : closedPortText(closed, port)}`
    const cause = `${running} of ${wanted} tasks are ready: ${text}`
    return [
      {
        ...missing({ id: 'not ready', text, task: closed }, isOverdue),
        cause,
        progressMs: updateProgressMs(state, [closed]),
      },
    ]
  }
  if (exit) return [missing(exit, exit.isFinal || history.keepsBeingRejected())]
  if (condition.desired === 0) return [missing({ text: 'its nodes are down' }, true)]
  const unreachable = waiting.length === 0 && history.unreachable()
  if (unreachable && serving > condition.serving)
    return [{ ...missing(unreachable), cause: `${running} of ${wanted} tasks report their state: ${unreachable.text}` }]
  if (unreachable) return [missing(unreachable)]
  const stage = mostFrequent(waiting.map(stateOf))
  const text = stage === undefined ? 'the missing tasks are being created' : BEFORE_START.get(stage)
  return [{ ...missing({ text: text ?? 'a task has stopped' }), progressMs: updateProgressMs(state, waiting) }]
}

/** A task that runs but is not ready has a problem of its own. The condition of a job counts its completions. */
function taskCounts(
  { service, status, slots, condition }: ServiceState,
  lostNodes: number,
): { running: number; wanted: number } {
  if (isJob(service)) return { running: condition.serving, wanted: status.desiredTasks }
  const running = condition.serving + slots.filter((slot) => slot.some((t) => isRunning(t) && isUnready(t))).length
  // A server that exits with status 0 is down all the same, so only a task that is meant to run once may complete.
  const runsOnce =
    service.spec?.task?.container?.host?.compose?.mayComplete ||
    (service.spec?.task?.restart?.condition === RestartCondition.RESTART_NONE && !service.spec.endpoint?.ports.length)
  if (!isGlobal(service) && !runsOnce) return { running, wanted: condition.desired }
  return {
    running,
    wanted:
      condition.reason === 'unschedulable' && condition.desired === 0
        ? lostNodes
        : condition.desired - condition.completed,
  }
}

/**
 * Returns the time of a rolling update's last progress, or undefined without an update. An update lacks a task all the
 * time. It makes progress for as long as new tasks start to run and none is stuck. Tasks that are only created are no
 * progress.
 */
function updateProgressMs({ service, slots }: ServiceState, waiting: readonly Task[]): number | undefined {
  if (!isUpdating(service)) return undefined
  const running = slots.flat().filter((t) => stateOf(t) === TaskState.TASK_RUNNING)
  const lastStartMs = running.reduce((latest, t) => Math.max(latest, statusMs(t)), 0)
  return waiting.reduce((oldest, t) => Math.min(oldest, createdMs(t)), lastStartMs)
}

function mostFrequent<T>(values: readonly T[]): T | undefined {
  const counts = new Map<T, number>()
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1)
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0]
}
