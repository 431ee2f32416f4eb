import { NodeAvailability, RestartCondition, type Service, type Task, TaskState, UpdateState } from '#proto'
import type { Steps } from '../../common/index.js'
import {
  awaitsPort,
  closedPortText,
  isOfProject,
  openPortsText,
  PORT_TIMEOUT_MS,
} from '../../common/rules/listening.js'
import {
  activityText,
  type ConditionReason,
  type ServiceCondition,
  stateOfReason,
  toleratedError,
} from '../../common/rules/service-condition.js'
import { awaitsResponse, isStartingUp, isStartupOverdue, startupText } from '../../common/rules/startup.js'
import { isUnverified } from '../../common/rules/verification.js'
import { awaitsAddresses, isAddressJob } from '../objects/address-job.js'
import { effectiveConstraints, matchesConstraints } from '../objects/constraints.js'
import { failuresInRow, isCrashLoop } from '../objects/crash-loop.js'
import { TIMED_OUT_MESSAGE } from '../objects/job-timeout.js'
import { isDirty } from '../objects/outdated-task.js'
import { desiredReplicas } from '../objects/replicas.js'
import { closedDomainPort, serves } from '../objects/serving.js'
import { isUpdating } from '../objects/stable-spec.js'
import type { ReadView } from '../objects/store-contract.js'
import {
  byCreation,
  isGlobal,
  isHalted,
  isInvalidNode,
  isJob,
  isLostNode,
  isTerminal,
  isWanted,
  stateOf,
} from '../objects/task.js'
import {
  errorOf,
  hasEndedByItself,
  hasFinalExit,
  isFromEarlierBoot,
  isReady,
  isRunning,
  isStable,
  isUnready,
  isUnschedulable,
  isWaitingForVolume,
} from '../objects/task-health.js'
import { excusingService } from '../project-policy/tolerated-exits.js'

const STATE_NAMES = new Map(
  Object.entries(TaskState).map(([name, state]) => [state, name.slice('TASK_'.length).toLowerCase()]),
)

type View = Pick<ReadView, 'get' | 'list' | 'iterateTasksOfService'>

export interface ConditionScope {
  /** Judges the tasks whatever their specification, and ignores the service's update and schedule. */
  readonly onlyTasks?: boolean
  /** Judges only this slot: its number or, for a global service, its node's id. */
  readonly slot?: string
}

/** Whether a service works, and if not, why. Pure. */
export function* serviceCondition(view: View, service: Service, scope: ConditionScope = {}): Steps<ServiceCondition> {
  const summary = new SlotSummary(view, service, scope)
  yield* summary.read()
  const [reason, message = ''] = judge(service, summary, scope)
  const { desired, serving, stopping, lastError } = summary
  // A job that has completed earlier has no tasks to count.
  const { started, running, stable, completed } = service.jobStatus?.imported
    ? { started: desired, running: desired, stable: desired, completed: desired }
    : summary
  const specVersion = service.specVersion?.index ?? 0
  return {
    state: stateOfReason(reason),
    reason,
    message,
    specVersion,
    desired,
    started,
    running,
    stable,
    serving,
    completed,
    stopping,
    lastError,
  }
}

function judge(service: Service, slots: SlotSummary, { onlyTasks }: ConditionScope): [ConditionReason, string?] {
  if (service.spec?.schedule && !onlyTasks) return ['scheduled']
  if (service.jobStatus?.imported) return ['completed']
  if (service.halt && slots.desired === 0) return ['stopped']
  if (awaitsAddresses(service)) return ['job_running', 'waiting for a gateway that serves and has a public address']
  if (service.jobStatus?.timedOut) return ['task_failed', TIMED_OUT_MESSAGE]
  const update = onlyTasks ? null : service.updateStatus
  if (update?.state === UpdateState.UPDATE_PAUSED) return ['update_paused', update.message]
  if (update?.state === UpdateState.ROLLBACK_PAUSED) return ['rollback_paused', update.message]
  // Only an automatic rollback leaves no previous specification.
  if (update?.state === UpdateState.ROLLBACK_COMPLETED && service.previousSpec === null)
    return ['rolled_back', update.message]
  if (update?.blockedReason) return [update.blockedReason as ConditionReason, update.blockedMessage]

  // During an update, its own settings decide about failures.
  const isInUpdate = update !== null && isUpdating(service)
  if (slots.failure && isAddressJob(service)) {
    const [reason, message] = slots.failure
    return [reason, `${message}; it is retried: see shoal service logs ${service.spec?.annotations?.name}`]
  }
  if (slots.failure && !isInUpdate && !slots.isOutdated) return slots.failure
  if (slots.blocked) return slots.blocked
  if (slots.desired === 0 && isGlobal(service)) return ['unschedulable', 'no suitable node']
  const activity = [activityText(slots.starting), slots.awaitedPort].filter(Boolean).join('; ')
  if (isInUpdate || slots.isOutdated) {
    const reason = update?.state === UpdateState.ROLLBACK_STARTED ? 'rolling_back' : 'updating'
    return [reason, activity || 'waiting for the update delay or the monitor period']
  }
  if (slots.runsToCompletion && slots.completed >= slots.desired) return ['completed']
  if (isJob(service)) return ['job_running', activity]
  if (slots.running < slots.desired) return ['starting', activity]
  return slots.stable < slots.desired ? ['monitoring', 'waiting for the monitor period'] : ['stable']
}

/** Counts a service's slots. `ServiceCondition` explains the counts. */
class SlotSummary {
  desired = 0
  started = 0
  running = 0
  stable = 0
  serving = 0
  completed = 0
  stopping = 0
  lastError = ''
  /** Whether a task of another specification still has to be replaced. */
  isOutdated = false
  failure: [ConditionReason, string] | null = null
  blocked: [ConditionReason, string] | null = null
  /** How many tasks are in each state before running. */
  readonly starting: Record<string, number> = {}
  /** The message about a running task that has not finished its start. */
  awaitedPort = ''
  readonly runsToCompletion: boolean

  constructor(
    private readonly view: View,
    private readonly service: Service,
    private readonly scope: ConditionScope,
  ) {
    const restart = service.spec?.task?.restart?.condition ?? RestartCondition.RESTART_ANY
    this.runsToCompletion = isJob(service) || restart !== RestartCondition.RESTART_ANY
  }

  *read(): Steps {
    const { view, service, scope } = this
    const slots = new Map<string, Task[]>()
    for (const task of view.iterateTasksOfService(service.id)) {
      yield
      const key = isGlobal(service) ? task.nodeId : String(task.slot)
      if (!this.#isInScope(key)) continue
      if (task.desiredState === TaskState.TASK_REMOVE) {
        if (!isTerminal(task) && !this.#isLost(task)) this.stopping++
      } else if ((task.jobIteration?.index ?? 0) === (service.jobStatus?.jobIteration ?? 0)) {
        slots.getOrInsert(key, []).push(task)
      }
    }
    if (isGlobal(service)) return yield* this.#readNodes(slots)
    const replicas = service.spec?.mode?.replicatedJob?.totalCompletions ?? desiredReplicas(service)
    const wanted = service.halt?.all ? 0 : Math.max(0, replicas - (service.halt?.places.length ?? 0))
    // Without a task history, a slot can be empty for a moment. A scale-down can leave any numbers.
    const hasSlot = (key: string): boolean => this.#isInScope(key) && (slots.size > 0 || Number(key) <= replicas)
    this.desired = scope.slot ? Math.min(wanted, Number(hasSlot(scope.slot))) : wanted
    this.stopping += Math.max(0, slots.size - this.desired)
    for (const slot of slots.values()) yield this.#add(slot)
    // The orchestrator is about to remove slots, which may be those that do not work.
    if (slots.size > this.desired && !isJob(service)) this.failure = this.blocked = null
  }

  *#readNodes(slots: ReadonlyMap<string, Task[]>): Steps {
    const { jobStatus } = this.service
    const chosen = new Set(jobStatus?.nodes?.ids)
    const nodes = this.view.list('node')
    const constraints = effectiveConstraints(this.service, nodes)
    for (const node of nodes) {
      yield
      const slot = slots.get(node.id) ?? []
      const getsTask =
        this.#isInScope(node.id) &&
        !isInvalidNode(node) &&
        node.spec?.availability === NodeAvailability.ACTIVE &&
        (!jobStatus || chosen.has(node.id) || slot.length > 0) &&
        matchesConstraints(constraints, node)
      if (!getsTask && !slot.some(isWanted)) continue
      this.desired++
      this.#add(slot)
    }
  }

  #add(slot: Task[]): undefined {
    slot.sort(byCreation)
    const live = slot.filter((t) => isWanted(t) && !isTerminal(t) && !(isRunning(t) && this.#isLost(t)))
    if (live.some((t) => serves(t, this.service))) this.serving++
    this.isOutdated ||= live.some((t) => !this.#isUpToDate(t))
    const current = live.filter((t) => this.#isCurrent(t))
    const newest = slot.at(-1)
    const isComplete =
      newest && this.runsToCompletion && stateOf(newest) === TaskState.TASK_COMPLETE && this.#isCurrent(newest)
    if (isComplete) this.completed++
    if (isComplete || current.some((t) => isStable(t) && !isUnready(t))) this.stable++
    if (isComplete || current.some((t) => stateOf(t) >= TaskState.TASK_STARTING && !isWaitingForVolume(t)))
      this.started++
    // Docker's commands do not wait for a port, so only those of a project do.
    if (isComplete || current.some((t) => (isOfProject(t.spec) ? serves(t, this.service) : isReady(t)))) this.running++
    else if (newest) this.#explain(slot, current.at(-1))
  }

  /** Notes why a slot has no running task. `next` is the one that is meant to run. */
  #explain(slot: readonly Task[], next: Task | undefined): void {
    const last = slot.findLast((t) => t !== next)
    const failed = last && hasEndedByItself(last) && this.#isCurrent(last) ? last : null
    const error = failed ? errorOf(failed) || 'its task has failed' : ''
    const failures = next?.earlierFailures ?? (failed ? failuresInRow(failed) : 0)
    const starting = failures > 0 && excusingService(this.view, this.service, failed ?? next!)
    this.lastError ||= starting && next ? toleratedError(error || 'its task has exited', starting) : error
    const newest = slot.at(-1)!
    const restart = newest.spec?.restart
    const isLastAttempt =
      hasFinalExit(newest) ||
      (restart?.condition === RestartCondition.RESTART_NONE && !isGlobal(this.service)) ||
      (newest === failed && (restart?.condition === RestartCondition.RESTART_NONE || !!restart?.maxAttempts))
    // A task is shut down in the same transaction that creates its replacement.
    if (isLastAttempt && !slot.some(isWanted) && this.#isCurrent(newest))
      this.failure = ['task_failed', error || errorOf(newest) || 'its task was stopped, and is not restarted']
    else if (isCrashLoop(failures) && !starting)
      this.failure ??= ['crash_loop', error || `${failures} tasks have ended`]
    if (!next?.status) return
    const { state, err } = next.status
    const name = state === TaskState.TASK_READY && next.startAfter ? 'restarting' : STATE_NAMES.get(state)!
    this.starting[name] = (this.starting[name] ?? 0) + 1
    // A task of its own slot is about to be stopped for it.
    const isBlockedBy = (t: Task): boolean => t.status?.container?.containerId === next.status!.blockingContainerId
    if (isWaitingForVolume(next) && !slot.some(isBlockedBy)) this.blocked ??= ['volume_in_use', err]
    if (isUnready(next)) this.blocked ??= ['not_ready', `a task is ${err}`]
    if (isUnschedulable(next)) this.blocked ??= [state === TaskState.TASK_NEW ? 'no_address' : 'unschedulable', err]
    const port = isRunning(next) && isOfProject(next.spec) ? closedDomainPort(next, this.service) : undefined
    if (port === undefined) {
      this.#explainStartup(next)
      return
    }
    const closed = `a task ${closedPortText(next, port)}`
    // The task does not wait for the port if it started long ago, and only the domain's label has changed since.
    if (!awaitsPort(next)) this.blocked ??= ['port_closed', closed]
    else if (next.status.listening?.isOverdue)
      this.blocked ??= ['port_closed', `${closed} after ${PORT_TIMEOUT_MS / 60_000} minutes`]
    else this.awaitedPort ||= `waiting for a task to accept connections on port ${port}${openPortsText(next)}`
  }

  /** Notes what a running task waits for whose domains have open ports. */
  #explainStartup(task: Task): void {
    if (isUnverified(task) && task.verification!.message && !isStartupOverdue(task))
      this.awaitedPort ||= `waiting for the pages of a new task: ${task.verification!.message}`
    if (!isStartingUp(task)) return
    const text = startupText(task)
    const remedy = awaitsResponse(task) ? ' (if that is intended, name a path that answers in shoal.domain.check)' : ''
    if (isStartupOverdue(task))
      this.blocked ??= ['no_response', `a task ${text} after ${PORT_TIMEOUT_MS / 60_000} minutes${remedy}`]
    else this.awaitedPort ||= `waiting for a task that ${text}${remedy}`
  }

  #isInScope(key: string): boolean {
    return (!this.scope.slot || key === this.scope.slot) && !isHalted(this.service, key)
  }

  #isLost(task: Task): boolean {
    const node = this.view.get('node', task.nodeId)
    return isLostNode(node) || isFromEarlierBoot(task, node)
  }

  /**
   * Whether a task counts for the service's present spec. A job is not run again for a new value of a secret, so its
   * iteration alone says which tasks count.
   */
  #isUpToDate(task: Task): boolean {
    const { service } = this
    return this.scope.onlyTasks || isJob(service) || !isDirty(task, service, this.view.get('node', task.nodeId))
  }

  #isCurrent(task: Task): boolean {
    return task.replace === null && this.#isUpToDate(task)
  }
}
