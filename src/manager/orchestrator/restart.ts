import type { Service, Task, TaskSpec } from '#proto'
import { RestartCondition, TaskEndReason, TaskState, UpdateOrder } from '#proto'
import type { Steps } from '../../common/index.js'
import { DEFAULT_RESTART_DELAY_MS } from '../../common/rules/spec-normal-form.js'
import {
  clusterMs,
  createdMs,
  endReason,
  hasEndedByItself,
  hasFinalExit,
  isInvalidNode,
  isJob,
  isMoving,
  isPaused,
  isReady,
  isStable,
  isTerminal,
  isWaitingForVolume,
  isWanted,
  NANOS_PER_MS,
  stateOf,
  statusMs,
  stopGraceMs,
} from '../objects/index.js'
import { isScheduledProjectJob } from '../project-policy/index.js'
import { keepsRunningForSuccessor } from './prepared-eviction.js'
import { attemptsBefore, endedWithoutShutdown } from './restart-history.js'
import type { ServiceDraft } from './service-draft.js'

/** How long a drain waits for a successor to be stable, in ms. A reboot must not time out on a longer monitor period. */
const DRAIN_MONITOR_MAX_MS = 5 * 60_000
/**
 * How long a replacement waits for its predecessor beyond that one's stop grace period, in ms. A node that hangs must
 * not hold a slot for ever.
 */
export const PREDECESSOR_TIMEOUT_MS = 60_000
/** How long a replacement with dependencies waits after a host has gone down, in ms. Its tasks' ends are reported one by one. */
const REPORTS_WAIT_MS = 2_000

/** A restart policy, with its defaults filled in. */
export interface RestartRules {
  readonly condition: RestartCondition
  readonly delayMs: number
  /** The maximum number of attempts, or 0 for no limit. */
  readonly maxAttempts: number
}

/** The rules for a task's specification. A job that succeeded is done, so for jobs "any" means "on-failure". */
export function restartRules(spec: TaskSpec | null, job: boolean): RestartRules {
  const policy = spec?.restart ?? null
  const condition = policy?.condition ?? RestartCondition.RESTART_ANY
  return {
    condition: job && condition === RestartCondition.RESTART_ANY ? RestartCondition.RESTART_ON_FAILURE : condition,
    delayMs: policy?.delay == null ? DEFAULT_RESTART_DELAY_MS : Number(policy.delay) / NANOS_PER_MS,
    maxAttempts: Number(policy?.maxAttempts ?? 0),
  }
}

/** Whether the slot may have another task after this one. */
export function mayRestart(task: Task, slot: readonly Task[], rules: RestartRules): boolean {
  if (rules.condition === RestartCondition.RESTART_NONE || hasFinalExit(task)) return false
  if (rules.condition === RestartCondition.RESTART_ON_FAILURE && stateOf(task) === TaskState.TASK_COMPLETE) return false
  return rules.maxAttempts === 0 || !hasEndedByItself(task) || attemptsBefore(task, slot) < rules.maxAttempts
}

/**
 * Whether the task is the only attempt of a scheduled run, also after a drain or the loss of its host: its project has
 * `restart: "no"` for it, and it may have begun its work.
 */
function isOnlyAttempt(service: Service, task: Task): boolean {
  const { container, restart } = task.spec ?? {}
  const isFinal = container?.host?.compose?.exitIsFinal || restart?.condition === RestartCondition.RESTART_NONE
  return isFinal && isScheduledProjectJob(service) && task.nodeId !== '' && stateOf(task) !== TaskState.TASK_REJECTED
}

/** Whether a slot's restarts are exhausted: its newest task is terminal, and the policy forbids another one. */
export const restartsExhausted = (draft: ServiceDraft) => {
  const job = isJob(draft.service)
  return (task: Task, slot: readonly Task[]): boolean =>
    isOnlyAttempt(draft.service, task) ||
    (task.replace === null && !mayRestart(task, slot, restartRules(task.spec, job)))
}

/**
 * Replaces tasks that have ended or lost their node. The replacement is made at once with the desired state READY, so
 * that its image is there when the delay is over. If the node was lost or drained, there is no delay, since the task
 * did nothing wrong. After a reboot there is only a delay that the service asks for.
 */
export function* planRestarts(draft: ServiceDraft): Steps {
  const job = isJob(draft.service)
  const wantedState = job ? TaskState.TASK_COMPLETE : TaskState.TASK_RUNNING
  for (const [key, slot] of draft.slots) {
    yield
    for (const [position, task] of [...slot].entries()) {
      if (!isWanted(task)) continue
      if (job && stateOf(task) === TaskState.TASK_COMPLETE) continue
      const node = draft.node(task.nodeId)
      const ended = isTerminal(task)
      const order = draft.evictionOrder(task)
      if (!ended && order === null) continue
      const rules = restartRules(task.spec, job)
      // A task that fails for lack of its database must not have used up its attempts when that returns.
      const keepsAttempts = !job && rules.maxAttempts > 0 && hasEndedByItself(task) && draft.hasUnavailableDependency()
      const isReplaced =
        !isOnlyAttempt(draft.service, task) &&
        (task.replace !== null || mayRestart(task, slot, keepsAttempts ? { ...rules, maxAttempts: 0 } : rules))
      if (order === UpdateOrder.START_FIRST && !job && isReplaced && stateOf(task) === TaskState.TASK_RUNNING) {
        handOver(draft, key, task, slot.slice(position + 1), rules)
        continue
      }
      // A task that fails before its own delay is over has to wait for that. Otherwise a bad image would be tried in a
      // tight loop.
      const startAfterMs = clusterMs(task.startAfter)
      if (ended && task.desiredState === TaskState.TASK_READY && startAfterMs > draft.nowMs) {
        draft.wakeAt(startAfterMs)
        continue
      }
      if (!draft.mayEvict(task)) continue
      if (isReplaced && keepsRunningForSuccessor(draft, key, task, slot.slice(position + 1))) continue
      draft.setDesired(task, TaskState.TASK_SHUTDOWN)
      const hasSuccessor = slot.slice(position + 1).some(isWanted)
      if (hasSuccessor || !isReplaced || draft.slot(key).some(isMoving)) continue
      const awaitsDependencies = draft.hasDependencies()
      const delayMs = ended && !isInvalidNode(node) ? restartDelayMs(task, rules, awaitsDependencies) : 0
      const predecessor = draft.predecessorOf(task)
      const mustWait = awaitsDependencies || predecessor !== undefined || draft.isStopping(key)
      draft.create({
        key,
        replaces: task,
        predecessor,
        awaitsDependencies,
        keepsAttempts,
        desiredState: delayMs > 0 || mustWait ? TaskState.TASK_READY : wantedState,
        ...(delayMs > 0 ? { startAfterMs: draft.nowMs + delayMs } : {}),
      })
    }
  }
}

/** Returns how long the replacement of a task that has ended waits, in ms. */
function restartDelayMs(task: Task, rules: RestartRules, awaitsDependencies: boolean): number {
  if (endReason(task) !== TaskEndReason.END_HOST_DOWN) return rules.delayMs
  return Math.max(task.spec?.restart?.delay == null ? 0 : rules.delayMs, awaitsDependencies ? REPORTS_WAIT_MS : 0)
}

/**
 * Lets the task continue until one of its successors in the slot works. Another successor is made unless the policy has
 * given up.
 */
function handOver(draft: ServiceDraft, key: string, task: Task, later: readonly Task[], rules: RestartRules): void {
  const successors = later.filter((t) => isWanted(t) && draft.evictionOrder(t) === null)
  const running = successors.find(isReady)
  if (running !== undefined) {
    // Only a task that is restarted by hand, with the same specification, does not wait for a stable successor.
    const isUpdate = draft.isDirty(task) && !draft.isDirty(running)
    const latestMs = task.replace === null ? statusMs(running) + DRAIN_MONITOR_MAX_MS : 0
    if (isStable(running) || (!isUpdate && latestMs <= draft.nowMs)) draft.handOver(task)
    else {
      draft.awaitedTasks.add(running.id)
      if (!isUpdate) draft.wakeAt(latestMs)
    }
  } else if (successors.length === 0) {
    // The failures of a paused update do not count against the old version.
    const last = later.findLast((t) => !isPaused(draft.service) || draft.isDirty(t) === draft.isDirty(task))
    if (last !== undefined && endedWithoutShutdown(last) && !mayRestart(last, later, rules)) return
    draft.create({ key, desiredState: TaskState.TASK_RUNNING, replaces: task })
  }
}

/**
 * Lets tasks run whose delay is over, whose predecessors in the slot have stopped or take too long to, and whose
 * dependencies have started.
 */
export function* planPromotions(draft: ServiceDraft): Steps {
  const wantedState = isJob(draft.service) ? TaskState.TASK_COMPLETE : TaskState.TASK_RUNNING
  for (const [key, slot] of draft.slots) {
    yield
    stopBlockingPredecessor(draft, slot)
    for (const task of slot) {
      if (task.desiredState !== TaskState.TASK_READY || isTerminal(task)) continue
      const startAfterMs = clusterMs(task.startAfter)
      if (startAfterMs > draft.nowMs) {
        draft.wakeAt(startAfterMs)
        continue
      }
      const predecessor = draft.predecessorOf(task)
      // Nothing stops a predecessor that has become up to date, or whose drain was cancelled.
      if (predecessor && !draft.isDirty(predecessor) && draft.evictionOrder(predecessor) !== UpdateOrder.STOP_FIRST)
        draft.setDesired(task, TaskState.TASK_SHUTDOWN)
      if (predecessor) continue
      const stopping = draft.stopping(key)
      // A second writer is worse than a slot that waits.
      if (stopping.some((t) => draft.isExclusiveWriter(t))) continue
      // A predecessor is stopped only after the pull, however long that took.
      const sinceMs = Math.max(createdMs(task), ...stopping.map((t) => clusterMs(t.meta?.updatedAt)))
      const giveUpMs = sinceMs + Math.max(0, ...stopping.map(({ spec }) => stopGraceMs(spec))) + PREDECESSOR_TIMEOUT_MS
      if (stopping.length > 0 && giveUpMs > draft.nowMs) draft.wakeAt(giveUpMs)
      else if (!draft.waitsForDependency(task)) draft.setDesired(task, wantedState)
    }
  }
}

/**
 * Stops an old task whose volume keeps its successor from starting. Only a node knows that two tasks cannot run beside
 * each other, as two database servers cannot. A start-first successor would then wait for ever.
 */
function stopBlockingPredecessor(draft: ServiceDraft, slot: readonly Task[]): void {
  const successor = slot.findLast(isWanted)
  if (!successor || !isWaitingForVolume(successor) || isPaused(draft.service)) return
  const old = slot.find((t) => t.status?.container?.containerId === successor.status!.blockingContainerId)
  if (old && isWanted(old) && !draft.stops.request(old, 'the replacement'))
    draft.setDesired(old, TaskState.TASK_SHUTDOWN)
}
