import type { Task } from '#proto'
import { TaskState } from '#proto'
import { desiredReplicas, isWanted, stateOf } from '../objects/index.js'
import { sampleTask, volumeUses } from '../volumes/uses.js'
import { restartsExhausted } from './restart.js'
import { currentTasks, type ServiceDraft } from './service-draft.js'

interface Slot {
  readonly key: string
  readonly tasks: readonly Task[]
}

/**
 * Makes the number of slots right. New slots get the lowest free numbers. If there are too many, those on the fullest
 * nodes go first, and those that do not run before those that do; with a volume for each slot, the highest go first.
 * Returns the slots that stay, in order of their number.
 */
export function planReplicas(draft: ServiceDraft): readonly string[] {
  const replicas = desiredReplicas(draft.service)
  const isUsedUp = restartsExhausted(draft)
  const occupiedSlots: Slot[] = []
  const dead: string[] = []
  // A slot that was stopped by hand keeps its place.
  const halted = new Set(draft.service.halt?.places)
  for (const key of halted) occupiedSlots.push({ key, tasks: draft.slot(key).slice(-1) })
  for (const [key, slot] of draft.slots) {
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
      : sortForScaleDown(occupiedSlots)
    retained = ordered.slice(0, replicas).map((s) => s.key)
    for (const { key } of ordered.slice(replicas)) removeSlot(draft, key)
  }
  const taken = new Set(retained)
  const fresh: string[] = []
  for (let number = 1; taken.size < replicas; number++) {
    const key = String(number)
    if (taken.has(key)) continue
    taken.add(key)
    fresh.push(key)
    draft.fill(key)
  }
  for (const key of dead) if (!taken.has(key)) removeSlot(draft, key)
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
function sortForScaleDown(slots: readonly Slot[]): readonly Slot[] {
  const rank = slots.map((slot) => {
    const running = slot.tasks.find((t) => isWanted(t) && stateOf(t) === TaskState.TASK_RUNNING)
    const task = running ?? slot.tasks.at(-1)
    return { slot, isRunning: running !== undefined, nodeId: task?.nodeId ?? '', onNode: 0 }
  })
  rank.sort((a, b) => Number(b.isRunning) - Number(a.isRunning) || Number(a.slot.key) - Number(b.slot.key))
  const counts = new Map<string, number>()
  for (const r of rank) {
    r.onNode = counts.get(r.nodeId) ?? 0
    counts.set(r.nodeId, r.onNode + 1)
  }
  rank.sort(
    (a, b) =>
      Number(b.isRunning) - Number(a.isRunning) || a.onNode - b.onNode || Number(a.slot.key) - Number(b.slot.key),
  )
  return rank.map((r) => r.slot)
}
