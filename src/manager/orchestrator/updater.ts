import type { Node, Task } from '#proto'
import { type Service, TaskState, UpdateFailureAction, UpdateOrder, UpdateState, UpdateStatus } from '#proto'
import { filterInSteps, forEachInSteps, mapInSteps, type Steps, someInSteps } from '../../common/index.js'
import { isOfProject } from '../../common/rules/listening.js'
import {
  clusterMs,
  createdMs,
  errorOf,
  hasEndedByItself,
  holdsNode,
  isGlobal,
  isPaused,
  isReady,
  isRunning,
  isStable,
  isTerminal,
  isUnready,
  isUnschedulable,
  isUpdating,
  isWanted,
  monitorMsOf,
  type StopRefusal,
  serviceConstraints,
  stateOf,
  statusMs,
  type UpdateRules,
} from '../objects/index.js'
import { mayBeDeadlocked } from './deadlock.js'
import { restartsExhausted } from './restart.js'
import { runsOnce } from './runs-once.js'
import { progressOf, type ServiceDraft } from './service-draft.js'
import { automaticRollbackTarget, recordStableSpec } from './stable-spec.js'
import {
  type Blocked,
  failingReason,
  failureCause,
  pendingReason,
  reportBlocked,
  rollbackCompleted,
  unavailableNodeReason,
  unreadyReason,
} from './update-messages.js'
import { brokenFirst, isBroken } from './update-order.js'

/**
 * The leader's in-memory state of a rolling update. A new leader starts empty, and derives the updated slots from the
 * tasks.
 */
export interface UpdateProgress {
  /** Identifies the update, by the start in its status and the version of the specification. */
  update: string
  /** The slots to which this update has given a new task. */
  readonly updated: Set<string>
  /** From a slot to its latest failure. */
  readonly failed: Map<string, Failure>
  /** Whether a new task that exits with 0 has succeeded: see `runsOnce`. */
  runsOnce: boolean
  /** Until when removed terminal tasks stay listed, in ms of the wall clock; 0 if there are none. */
  lingerUntilMs: number
}

/** A new task that ended before it ran, or within the monitor period. */
interface Failure {
  readonly taskId: string
  readonly createdMs: number
  readonly error: string
  /** Whether an earlier task of this update failed in the same slot. */
  readonly isRepeated: boolean
  /** When the first of them did. */
  readonly sinceMs: number
}

/** The memory of a service without an update. */
export const newUpdateProgress = (): UpdateProgress => ({
  update: '',
  updated: new Set(),
  failed: new Map(),
  runsOnce: false,
  lingerUntilMs: 0,
})

interface SlotView {
  readonly key: string
  readonly clean: readonly Task[]
  readonly stale: readonly Task[]
  /** The up-to-date tasks that were created since the update began, also those that have ended. */
  readonly created: readonly Task[]
}

/**
 * One step of a rolling update. Which slots are done, busy or still to do is read from the tasks each time, so
 * another leader continues where this one stopped.
 *
 *   (no status) ─ dirty slot ─> UPDATING ── all done, monitored ──> COMPLETED
 *                                  │ failures above the ratio, or errors above shoal.domain.max-error-rate
 *                                  ├─ pause ────> PAUSED            (until a new spec comes)
 *                                  └─ rollback ─> ROLLBACK_STARTED ─> ROLLBACK_COMPLETED | ROLLBACK_PAUSED
 */
export function* planUpdate(draft: ServiceDraft, keys: readonly string[], memory: UpdateProgress): Steps {
  const { service } = draft
  const status = service.updateStatus
  if (isPaused(service)) {
    yield* forEachInSteps(keys, (key) => keepOldTask(draft, key))
    return
  }
  yield* forEachInSteps(keys, (key) => keepOneStale(draft, key))
  const isActive = isUpdating(service)
  const startedMs = isActive ? clusterMs(status?.startedAt) : draft.nowMs
  const slots = yield* mapInSteps(keys, (key) => viewSlot(draft, key, startedMs))
  const dirty = yield* filterInSteps(slots, (s) => s.clean.length === 0 && s.stale.length > 0)
  const mixed = yield* filterInSteps(slots, (s) => s.clean.length > 0 && s.stale.some(isWanted))
  if (!isActive) {
    if (dirty.length + mixed.length === 0) return yield* recordStableSpec(draft, keys)
    draft.setUpdateStatus(UpdateState.UPDATE_UPDATING, 'update in progress', { started: true })
  }
  const isRollback = status?.state === UpdateState.ROLLBACK_STARTED
  const rules = draft.updateRules(isRollback)
  yield* syncProgress(draft, slots, memory, startedMs)

  yield* forEachInSteps(mixed, ({ key }) => memory.updated.add(key))
  const failure = isActive ? yield* recordFailures(draft, slots, memory) : null
  const total = memory.updated.size + (yield* filterInSteps(dirty, (s) => !memory.updated.has(s.key))).length
  const { cause } = draft.errorLimit()
  if (cause) {
    yield* forEachInSteps(mixed, ({ key }) => cancelPreparation(draft, key))
    applyFailureAction(draft, UpdateFailureAction.FAILURE_ROLLBACK, isRollback, cause)
    return
  }
  if (failure !== null && rules.onFailure !== UpdateFailureAction.FAILURE_CONTINUE)
    if (memory.failed.size / Math.max(1, total) > rules.maxFailureRatio) {
      yield* forEachInSteps(mixed, ({ key }) => cancelPreparation(draft, key))
      applyFailureAction(draft, rules.onFailure, isRollback, failureCause(failure.taskId, failure.error))
      return
    }

  // Failed slots do not count as busy. When their tasks are retried, they must not all stop their old tasks at once.
  let down = (yield* filterInSteps(slots, (slot) => isSwitching(draft, slot))).length
  // A slot without a node may never get one. The others go on, as far as their old tasks stay until new ones fit.
  const unplaced = (yield* filterInSteps(slots, (s) => isUnplaced(s, memory))).length
  const refusals: StopRefusal[] = []
  const mayStop = (old: Task, isPrepared: boolean): boolean => {
    if (!isPrepared && unplaced > 0) return false
    const refusal = draft.stops.request(old, isRollback ? 'the rollback' : 'the update')
    if (refusal) refusals.push(refusal)
    return refusal === null && down++ < rules.parallelism
  }
  const overlapping = yield* filterInSteps(mixed, (slot) =>
    rules.order === UpdateOrder.STOP_FIRST && !hasStartedFirst(slot)
      ? !finishStopFirst(draft, slot, mayStop)
      : !finishStartFirst(draft, slot),
  )
  // A failed slot is dirty again if its old task was kept and the restart policy has given up on the new one.
  const remaining = yield* filterInSteps(dirty, (s) => !memory.failed.has(s.key))
  const todo = yield* filterInSteps(remaining, (s) => blockingNode(draft, s) === null)
  const isOverlapping = new Set(overlapping)
  let busy = 0
  for (const slot of slots) {
    yield
    if (
      !memory.failed.has(slot.key) &&
      (isOverlapping.has(slot) || isBusy(draft, slot, memory, rules, todo.length > 0))
    )
      busy++
  }
  const candidates = unplaced === 0 ? todo : yield* filterInSteps(todo, (s) => s.stale.every(isSafeToReplace))
  // Parallelism and delay protect a service that runs. A project's replicas that are all stopped start together.
  const isDown =
    isOfProject(service.spec?.task) &&
    !(yield* someInSteps(slots, ({ clean, stale }) => [...clean, ...stale].some(isRunning)))
  const free = isDown ? candidates.length : rules.parallelism - busy + unplaced
  // A slot that waits for the minimum may be waiting for the repair of a broken one.
  const batch = (yield* brokenFirst(service, candidates))
    .slice(0, Math.max(0, free + refusals.length))
    .filter((slot, i) => i < free || isBroken(slot.stale))
  for (const slot of batch) {
    memory.updated.add(slot.key)
    replace(draft, slot, rules)
    yield
  }
  if (!isActive) return
  if (remaining.length + mixed.length + busy === 0 && failure !== null && dirty.length > 0) {
    applyFailureAction(
      draft,
      UpdateFailureAction.FAILURE_PAUSE,
      isRollback,
      failureCause(failure.taskId, failure.error),
    )
    return
  }
  // A task that is stopping may be about to free what a pending one needs.
  if (!(yield* someInSteps(keys, (key) => draft.isStopping(key)))) {
    const node = todo.length === 0 && remaining[0] ? blockingNode(draft, remaining[0]) : null
    reportBlocked(
      draft,
      (yield* blockedReason(slots, overlapping, memory, refusals)) ?? (node && unavailableNodeReason(node)),
    )
  }
  if (dirty.length + mixed.length + busy === 0) yield* complete(draft, slots, memory, rules, isRollback)
}

/** Whether a deployment has started the slot's new task beside the old one. The old one stays also if that deployment has ended. */
const hasStartedFirst = ({ clean, stale }: SlotView): boolean =>
  clean.some((task) => task.verification?.startsFirst && stale.every((old) => createdMs(old) <= createdMs(task)))

/** Whether an updated slot had no running task, and its new one has found no node or address. */
const isUnplaced = ({ key, clean, stale }: SlotView, memory: UpdateProgress): boolean =>
  memory.updated.has(key) &&
  !memory.failed.has(key) &&
  stale.length === 0 &&
  clean.length > 0 &&
  clean.every((t) => t.predecessorId === '' && isUnschedulable(t))

/** A task that is still starting would be stopped at once, for a replacement that may fit nowhere. */
const isSafeToReplace = (task: Task): boolean => isRunning(task) || isUnready(task) || !holdsNode(task)

/** A running task is not stopped for a replacement that its node would refuse. The other slots are updated meanwhile. */
function blockingNode(draft: ServiceDraft, slot: SlotView): Node | null {
  const serving = slot.stale.find(isRunning)
  return serving ? draft.blockingNode(serving) : null
}

/** Whether the task can be expected to run soon. */
const isStarting = (task: Task): boolean =>
  isWanted(task) && !isUnschedulable(task) && !isRunning(task) && !isUnready(task) && task.earlierFailures === 0

/** Why the update cannot proceed: an old task has to stay, or a new one is not ready, is pending or keeps failing. */
function* blockedReason(
  slots: readonly SlotView[],
  overlapping: readonly SlotView[],
  memory: UpdateProgress,
  refusals: readonly StopRefusal[],
): Steps<Blocked | null> {
  const [unready] = yield* filterInSteps(slots, (s) => memory.updated.has(s.key) && s.clean.some(isUnready))
  if (unready) return unreadyReason(unready.clean.find(isUnready)!)
  const refusal = refusals.find((r) => !r.isTransient)
  if (refusal && !(yield* someInSteps(slots, (s) => s.stale.length === 0 && s.clean.some(isStarting))))
    return { reason: 'min_available', message: refusal.message }
  // The old task of a slot that is being prepared may be about to free what a pending one needs.
  const isPreparing = (t: Task): boolean => t.predecessorId !== '' && holdsNode(t)
  if (yield* someInSteps(overlapping, (s) => !memory.failed.has(s.key) && s.clean.some(isPreparing))) return null
  for (const slot of slots) {
    yield
    if (!memory.updated.has(slot.key)) continue
    const pending = slot.clean.find((t) => isWanted(t) && isUnschedulable(t))
    if (pending) return pendingReason(pending, slot.stale.some(isRunning) && overlapping.includes(slot))
  }
  const failing = overlapping.map((s) => memory.failed.get(s.key)).find((f) => f?.isRepeated)
  return failing ? failingReason(failing.error) : null
}

/**
 * While an update is paused, a slot whose old task still runs has only that task. A failed successor would otherwise be
 * restarted beside it for ever, and get requests each time.
 */
function keepOldTask(draft: ServiceDraft, key: string): void {
  cancelPreparation(draft, key)
  const wanted = draft.slot(key).filter(isWanted)
  const [old, ...successors] = wanted
  if (old === undefined || successors.length === 0 || !isRunning(old) || draft.evictionOrder(old) !== null) return
  if (wanted.some((t) => draft.isDirty(t))) for (const task of successors) draft.retire(task)
}

/** Stops a stop-first successor whose old task still runs. One without a node is deleted, to keep it out of the history. */
function cancelPreparation(draft: ServiceDraft, key: string): void {
  for (const task of draft.slot(key)) {
    if (!isWanted(task) || !draft.predecessorOf(task)) continue
    if (stateOf(task) < TaskState.TASK_ASSIGNED) draft.remove(task)
    else draft.setDesired(task, TaskState.TASK_SHUTDOWN)
  }
}

/**
 * If an update interrupts another one, a slot can have an old task and a half-started new one, and both are out
 * of date now. Only the one that has got further stays until it is the slot's turn.
 */
function keepOneStale(draft: ServiceDraft, key: string): void {
  const slot = draft.slot(key)
  if (slot.length < 2) return
  const stale = slot.filter((t) => isWanted(t) && draft.isDirty(t))
  if (stale.length < 2) return
  const best = stale.reduce((a, b) => (progressOf(b) > progressOf(a) ? b : a))
  for (const task of stale) if (task !== best) draft.retire(task)
}

function viewSlot(draft: ServiceDraft, key: string, startedMs: number): SlotView {
  const slot = draft.slot(key)
  const wanted = slot.filter(isWanted)
  const current = wanted.length > 0 ? wanted : slot.slice(-1)
  const clean: Task[] = []
  const stale: Task[] = []
  for (const task of current) (draft.isDirty(task) ? stale : clean).push(task)
  return { key, clean, stale, created: slot.filter((t) => createdMs(t) >= startedMs && !draft.isDirty(t)) }
}

/**
 * Brings the memory up to date with the store. Slots that have an older task beside an up-to-date one made since the
 * start were updated.
 */
function* syncProgress(
  draft: ServiceDraft,
  slots: readonly SlotView[],
  memory: UpdateProgress,
  startedMs: number,
): Steps {
  const update = `${startedMs}/${draft.service.specVersion?.index ?? ''}`
  if (memory.update !== update) {
    memory.update = update
    memory.updated.clear()
    memory.failed.clear()
    memory.runsOnce = yield* runsOnce(draft)
  }
  const present = new Set<string>()
  for (const { key, created } of slots) {
    yield
    present.add(key)
    if (created.length > 0 && draft.slot(key).some((t) => createdMs(t) < startedMs && draft.isDirty(t)))
      memory.updated.add(key)
  }
  for (const key of memory.updated) {
    yield
    if (present.has(key)) continue
    memory.updated.delete(key)
    memory.failed.delete(key)
  }
}

const hasSucceeded = (task: Task, memory: UpdateProgress): boolean =>
  memory.runsOnce && stateOf(task) === TaskState.TASK_COMPLETE

/** Records this update's tasks that ended before they were stable. Returns the latest. */
function* recordFailures(
  draft: ServiceDraft,
  slots: readonly SlotView[],
  memory: UpdateProgress,
): Steps<Failure | null> {
  let latest: Failure | null = null
  for (const { key, clean, created } of slots) {
    yield
    for (const task of created) {
      const known = memory.failed.get(key)
      if (known !== undefined && createdMs(task) <= known.createdMs) continue
      if (isStable(task) || hasSucceeded(task, memory)) continue
      // The loss of a host is no failure, unless the restart policy leaves the slot without a task.
      const isLast =
        !isWanted(task) &&
        clean.includes(task) &&
        task.replace === null &&
        restartsExhausted(draft)(task, draft.slot(key))
      if (!isLast && (!hasEndedByItself(task) || mayHaveBeenStable(task, draft) || draft.toleratesExit(task))) continue
      latest = {
        taskId: task.id,
        createdMs: createdMs(task),
        error: errorOf(task),
        isRepeated: known !== undefined,
        sinceMs: known?.sinceMs ?? statusMs(task),
      }
      memory.updated.add(key)
      memory.failed.set(key, latest)
    }
  }
  return latest ?? [...memory.failed.values()].at(-1) ?? null
}

/** Nobody has timed a task that ended under an older leader. If it may have been stable, its replacement decides. */
const mayHaveBeenStable = (task: Task, draft: ServiceDraft): boolean =>
  task.monitor === null && statusMs(task) - createdMs(task) > monitorMsOf(draft.service)

function applyFailureAction(
  draft: ServiceDraft,
  action: UpdateFailureAction,
  isRollback: boolean,
  cause: string,
): void {
  const target = action === UpdateFailureAction.FAILURE_ROLLBACK ? automaticRollbackTarget(draft.service) : null
  const rolledBack = (service: Service): Service => ({
    ...service,
    ...automaticRollbackTarget(service),
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: UpdateStatus.create({
      state: UpdateState.ROLLBACK_STARTED,
      startedAt: draft.now,
      message: `update rolled back ${cause}`,
    }),
  })
  const obstacle = target && draft.rollbackObstacle(rolledBack(draft.service))
  if (isRollback) draft.setUpdateStatus(UpdateState.ROLLBACK_PAUSED, `rollback paused ${cause}`)
  else if (obstacle !== null)
    draft.setUpdateStatus(UpdateState.UPDATE_PAUSED, `update paused ${cause}; it is not rolled back, since ${obstacle}`)
  else if (target !== null) draft.changeService(rolledBack)
  else draft.setUpdateStatus(UpdateState.UPDATE_PAUSED, `update paused ${cause}`)
}

/** Whether the slot's old task was stopped for a new one that does not run yet. */
const isSwitching = (draft: ServiceDraft, slot: SlotView): boolean =>
  slot.clean.some(
    (t) => t.predecessorId !== '' && isWanted(t) && stateOf(t) < TaskState.TASK_RUNNING && !draft.predecessorOf(t),
  )

/**
 * Stops the old task of a slot when the new one is prepared: it has a node, its image and its container. `mayStop` is
 * asked then. Returns false if the old task stays for now.
 */
function finishStopFirst(
  draft: ServiceDraft,
  slot: SlotView,
  mayStop: (old: Task, isPrepared: boolean) => boolean,
): boolean {
  const successor = slot.clean.find((t) => draft.predecessorOf(t))
  if (successor !== undefined) {
    // `planPromotions` sets the timer for a restart delay.
    const isPrepared = stateOf(successor) === TaskState.TASK_READY && clusterMs(successor.startAfter) <= draft.nowMs
    if (isPrepared && draft.waitsForClients()) return false
    if (!(isPrepared || mayBeDeadlocked(draft, successor)) || !mayStop(draft.predecessorOf(successor)!, isPrepared))
      return false
  } else if (!slot.clean.some(holdsNode)) {
    // The order was changed while a successor waited for room. It would start beside the old task.
    for (const task of slot.clean) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
    replaceStopFirst(draft, slot)
    return !slot.stale.some(isRunning)
  } else if (slot.stale.some((task) => draft.stops.request(task, 'the update'))) return false
  for (const task of slot.stale) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
  return true
}

/** Stops the old task of a slot when the new one has run for the monitor period. Returns false if it stays for now. */
function finishStartFirst(draft: ServiceDraft, slot: SlotView): boolean {
  const prepared = slot.clean.find((t) => draft.predecessorOf(t))
  if (prepared !== undefined) {
    // The order was changed. This task may have been placed where there is no room for both.
    draft.setDesired(prepared, TaskState.TASK_SHUTDOWN)
    draft.create({ key: slot.key, desiredState: TaskState.TASK_RUNNING })
    return false
  }
  const successor = slot.clean.find(isReady)
  if (successor === undefined || (!isStable(successor) && slot.stale.some(isRunning))) return false
  for (const task of slot.stale) draft.handOver(task)
  return true
}

/**
 * Whether the slot occupies one of the places of `parallelism`: its task does not run yet, or not yet for as long as
 * the delay.
 */
function isBusy(
  draft: ServiceDraft,
  slot: SlotView,
  memory: UpdateProgress,
  rules: UpdateRules,
  moreToDo: boolean,
): boolean {
  if (!memory.updated.has(slot.key) || slot.clean.length === 0) return false
  const running = slot.clean.find((t) => isReady(t) || hasSucceeded(t, memory))
  if (running === undefined) return slot.clean.some(isWanted) && (moreToDo || !slot.created.some(isStable))
  if (!moreToDo || rules.delayMs === 0) return false
  const freeMs = statusMs(running) + rules.delayMs
  draft.wakeAt(freeMs)
  return freeMs > draft.nowMs
}

function replace(draft: ServiceDraft, slot: SlotView, rules: UpdateRules): void {
  const running = slot.stale.filter((t) => isWanted(t) && !isTerminal(t))
  if (rules.order === UpdateOrder.START_FIRST && running.length > 0)
    draft.create({ key: slot.key, desiredState: TaskState.TASK_RUNNING })
  else replaceStopFirst(draft, slot)
}

/** An old task that runs stays until the new one is prepared. Any other is stopped at once. */
function replaceStopFirst(draft: ServiceDraft, slot: SlotView): void {
  const predecessor = slot.stale.find(isRunning)
  if (predecessor !== undefined) {
    draft.create({ key: slot.key, desiredState: TaskState.TASK_READY, predecessor })
    return
  }
  for (const task of slot.stale) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
  const mustWait = draft.isStopping(slot.key)
  draft.create({ key: slot.key, desiredState: mustWait ? TaskState.TASK_READY : TaskState.TASK_RUNNING })
}

/** Ends the update when each slot with a new task has had a stable one, or a tolerated failure a monitor period ago. */
function* complete(
  draft: ServiceDraft,
  slots: readonly SlotView[],
  memory: UpdateProgress,
  rules: UpdateRules,
  isRollback: boolean,
): Steps {
  // The nodes of a global service are all away, so nothing shows that the update works.
  if (slots.length === 0 && isGlobal(draft.service) && draft.hasNodeFor(serviceConstraints(draft.service))) return
  let endMs = 0
  for (const { key, clean, created } of slots) {
    yield
    const failure = memory.failed.get(key)
    if (failure) endMs = Math.max(endMs, failure.sinceMs + rules.monitorMs)
    if (failure || created.length === 0) continue
    // A replica that was added meanwhile may never find a node.
    if (!memory.updated.has(key) && clean.every(isUnschedulable)) continue
    if (![...created, ...clean].some((t) => isStable(t) || hasSucceeded(t, memory))) return
    // As in Swarm, a delay that is longer than the monitor period also follows the last task, except in a project.
    if (rules.monitorMs < rules.delayMs && !isOfProject(draft.service.spec?.task) && isRunning(created[0]!))
      endMs = Math.max(endMs, statusMs(created[0]!) + rules.delayMs + 1_000)
  }
  if (endMs > draft.nowMs) return draft.wakeAt(endMs)
  if (
    draft.errorLimit().isPending &&
    (yield* someInSteps(slots, ({ created, clean }) => [...created, ...clean].some(isStable)))
  )
    return
  yield* recordStableSpec(
    draft,
    slots.map((slot) => slot.key),
  )
  if (isRollback) {
    const message = rollbackCompleted(draft.service)
    draft.setUpdateStatus(UpdateState.ROLLBACK_COMPLETED, message, { completed: true })
  } else draft.setUpdateStatus(UpdateState.UPDATE_COMPLETED, 'update completed', { completed: true })
}
