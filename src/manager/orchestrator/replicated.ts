import type { Task } from '#proto'
import { TaskState } from '#proto'
import { forEachInSteps, mapInSteps, type Steps } from '../../common/index.js'
import { desiredReplicas, isWanted, REPLICAS_MAX, stateOf } from '../objects/index.js'
import { sampleTask, volumeUses } from '../volumes/uses.js'
import { restartsExhausted } from './restart.js'
import { currentTasks, NEW_SLOTS_PER_PLAN, type ServiceDraft } from './service-draft.js'

interface Slot {
  readonly key: string
  readonly tasks: readonly Task[]
}

/**
 * Makes the number of slots right. New slots get the lowest free numbers. If there are too many, those on the fullest
 * nodes go first, and those that do not run before those that do; with a volume for each slot, the highest go first.
 * Returns the slots that stay, in order of their number.
 */
export function* planReplicas(draft: ServiceDraft): Steps<readonly string[]> {
  const replicas = desiredReplicas(draft.service)
  const isUsedUp = restartsExhausted(draft)
  const occupiedSlots: Slot[] = []
  const dead: string[] = []
  // A slot that was stopped by hand keeps its place.
  const halted = new Set(draft.service.halt?.places)
  for (const key of halted) occupiedSlots.push({ key, tasks: draft.slot(key).slice(-1) })
  for (const [key, slot] of draft.slots) {
    yield
    if (halted.has(key)) continue
    const tasks = currentTasks(slot, isUsedUp)
    if (tasks.length > 0) occupiedSlots.push({ key, tasks })
    else if (slot.some((t) => t.desiredState !== TaskState.TASK_REMOVE)) dead.push(key)
  }
  let retained = occupiedSlots.map((s) => s.key)
  if (retained.length > replicas) {
    const hasSlotVolumes = volumeUses(sampleTask(draft.service)).some((use) => use.isPerSlot)
    const ordered = hasSlotVolumes
      ? occupiedSlots.sort((a, b) => Number(a.key) - Number(b.key))
      : yield* sortForScaleDown(occupiedSlots)
    retained = ordered.slice(0, replicas).map((s) => s.key)
    yield* forEachInSteps(ordered.slice(replicas), ({ key }) => removeSlot(draft, key))
  }
  const taken = new Set<string>()
  yield* forEachInSteps(retained, (key) => taken.add(key))
  // Earlier versions accepted services above the limit. They keep their tasks, and do not grow.
  const target = Math.min(replicas, REPLICAS_MAX)
  const fresh: string[] = []
  for (let number = 1; taken.size < target && fresh.length < NEW_SLOTS_PER_PLAN; number++) {
    yield
    const key = String(number)
    if (taken.has(key)) continue
    taken.add(key)
    fresh.push(key)
    draft.fill(key)
  }
  // While slots are missing, the next plan may still use a dead one.
  for (const key of taken.size < target ? [] : dead) {
    if (!taken.has(key)) removeSlot(draft, key)
    yield
  }
  return retained
    .filter((key) => !halted.has(key))
    .concat(fresh)
    .sort((a, b) => Number(a) - Number(b))
}

function removeSlot(draft: ServiceDraft, key: string): void {
  for (const task of [...draft.slot(key)]) draft.setDesired(task, TaskState.TASK_REMOVE)
}

/**
 * Sorts slots: running ones come first, then those that share their node with the fewest of the kept ones. So the last
 * slots are on the fullest nodes.
 */
function* sortForScaleDown(slots: readonly Slot[]): Steps<readonly Slot[]> {
  const rank = yield* mapInSteps(slots, (slot) => {
    const running = slot.tasks.find((t) => isWanted(t) && stateOf(t) === TaskState.TASK_RUNNING)
    const task = running ?? slot.tasks.at(-1)
    return { slot, number: Number(slot.key), isRunning: running !== undefined, nodeId: task?.nodeId ?? '', onNode: 0 }
  })
  rank.sort((a, b) => Number(b.isRunning) - Number(a.isRunning) || a.number - b.number)
  const counts = new Map<string, number>()
  for (const r of rank) {
    r.onNode = counts.get(r.nodeId) ?? 0
    counts.set(r.nodeId, r.onNode + 1)
    yield
  }
  rank.sort((a, b) => Number(b.isRunning) - Number(a.isRunning) || a.onNode - b.onNode || a.number - b.number)
  return rank.map((r) => r.slot)
}
