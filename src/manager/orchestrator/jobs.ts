import type { Node, Task } from '#proto'
import { JobResult, NodeAvailability, TaskState } from '#proto'
import { forEachInSteps, type Steps } from '../../common/index.js'
import {
  hasFailedByItself,
  isOfEarlierRun,
  isTerminal,
  isWanted,
  millis,
  REPLICAS_MAX,
  stateOf,
} from '../objects/index.js'
import { eligibleNodes } from './global.js'
import { planRestarts, restartsExhausted } from './restart.js'
import type { Outcome } from './scheduled-jobs.js'
import { NEW_SLOTS_PER_PLAN, type ServiceDraft } from './service-draft.js'

const isCurrent = (draft: ServiceDraft, task: Task): boolean => !isOfEarlierRun(task, draft.service)

/**
 * Removes the tasks of earlier iterations: an update reruns the job, and their results no longer count. Those that have
 * failed, or were stopped in a run that has failed, stay with their logs, within the task history limit.
 */
export function* planOldIterations(draft: ServiceDraft): Steps {
  const runs = draft.service.jobStatus?.runs ?? []
  const failedRuns = new Set(runs.filter((run) => run.result === JobResult.RUN_FAILED).map((run) => run.iteration))
  const isKept = (task: Task): boolean =>
    hasFailedByItself(task) ||
    (stateOf(task) !== TaskState.TASK_COMPLETE && failedRuns.has(task.jobIteration?.index ?? 0))
  for (const task of draft.tasks()) {
    if (!isCurrent(draft, task)) draft.setDesired(task, isKept(task) ? TaskState.TASK_SHUTDOWN : TaskState.TASK_REMOVE)
    yield
  }
}

/** Gives the slot a task. It waits for one that is still stopping, so that two never work on the same data. */
function start(draft: ServiceDraft, key: string): void {
  draft.create({ key, desiredState: draft.isStopping(key) ? TaskState.TASK_READY : TaskState.TASK_COMPLETE })
}

type Progress = 'open' | 'active' | 'complete' | 'exhausted'

/** The outcome of a job, from the progress of its slots. A job without slots has failed, since nothing ran. */
function outcomeOfAll(slots: readonly Progress[]): Outcome {
  if (slots.some((p) => p === 'open' || p === 'active')) return 'open'
  return slots.length > 0 && slots.every((p) => p === 'complete') ? 'complete' : 'failed'
}

/** Returns how far a slot has come in the present iteration. */
function progressOf(
  draft: ServiceDraft,
  slot: readonly Task[],
  isUsedUp: ReturnType<typeof restartsExhausted>,
): Progress {
  const current = slot.filter((t) => isCurrent(draft, t) && t.desiredState !== TaskState.TASK_REMOVE)
  if (current.some((t) => stateOf(t) === TaskState.TASK_COMPLETE)) return 'complete'
  if (current.some((t) => isWanted(t) && !isTerminal(t))) return 'active'
  const newest = current.at(-1)
  if (newest === undefined) return 'open'
  // The task has failed, and its successor waits for the restart delay.
  if (isWanted(newest)) return 'active'
  return isUsedUp(newest, slot) ? 'exhausted' : 'open'
}

/**
 * Plans a job that runs until `totalCompletions` slots have completed, with at most `maxConcurrent` at a time. A slot
 * whose task failed for good is not tried again; the others continue. Slots count from 0, as in Swarm, since Docker's
 * progress looks for them there.
 */
export function* planReplicatedJob(draft: ServiceDraft): Steps<Outcome> {
  const job = draft.service.spec?.mode?.replicatedJob
  const total = job?.totalCompletions ?? 0
  const concurrent = job?.maxConcurrent || total
  yield* planOldIterations(draft)
  yield* planRestarts(draft)
  const isUsedUp = restartsExhausted(draft)
  const open: string[] = []
  const slots: Progress[] = []
  for (let number = 0; number < Math.min(total, REPLICAS_MAX); number++) {
    yield
    const key = String(number)
    const isHalted = draft.isHalted(key)
    const progress = isHalted ? 'open' : progressOf(draft, draft.slot(key), isUsedUp)
    slots.push(progress)
    if (progress === 'open' && !isHalted) open.push(key)
  }
  // Earlier versions accepted jobs above the limit. Their further slots are not run.
  if (total > REPLICAS_MAX) slots.push('open')
  const active = slots.filter((p) => p === 'active').length
  for (const [key, slot] of draft.slots) {
    if (Number(key) >= total) for (const task of [...slot]) draft.setDesired(task, TaskState.TASK_REMOVE)
    yield
  }
  const starting = open.slice(0, Math.min(NEW_SLOTS_PER_PLAN, Math.max(0, concurrent - active)))
  yield* forEachInSteps(starting, (key) => start(draft, key))
  return total === 0 ? 'complete' : outcomeOfAll(slots)
}

/**
 * Plans a job that runs once on each node that was in the cluster and fitted when the iteration began, and is still
 * eligible.
 */
export function* planGlobalJob(draft: ServiceDraft, nodes: readonly Node[]): Steps<Outcome> {
  yield* planOldIterations(draft)
  const eligible = yield* eligibleNodes(draft, nodes)
  for (const [nodeId, slot] of [...draft.slots])
    if (!eligible.has(nodeId))
      for (const task of slot) if (isWanted(task) && !isTerminal(task)) draft.setDesired(task, TaskState.TASK_SHUTDOWN)
  yield* planRestarts(draft)
  const isUsedUp = restartsExhausted(draft)
  const begunMs = millis(draft.service.jobStatus?.lastExecution ?? draft.service.meta?.createdAt ?? null)
  const chosen = draft.service.jobStatus?.nodes
  const chosenIds = chosen ? new Set(chosen.ids) : null
  const slots: Progress[] = []
  for (const node of eligible.values()) {
    yield
    if (draft.isHalted(node.id)) continue
    if (chosenIds ? !chosenIds.has(node.id) : millis(node.meta?.createdAt ?? null) > begunMs) continue
    const progress = progressOf(draft, draft.slot(node.id), isUsedUp)
    // A paused node gets no new task, but the result of one that it has counts.
    if (progress === 'open' && node.spec?.availability !== NodeAvailability.ACTIVE) continue
    slots.push(progress)
    if (progress === 'open') start(draft, node.id)
  }
  return outcomeOfAll(slots)
}
