import type { Task } from '#proto'
import { TaskState } from '#proto'
import { forEachInSteps, mapInSteps, type Steps } from '../../common/index.js'
import { desiredReplicas, isReady, REPLICAS_MAX } from '../objects/index.js'
import { importedSlots, preferenceValue } from '../placement/index.js'
import { sampleTask, volumeUses } from '../volume-model/index.js'
import { restartsExhausted } from './restart.js'
import { currentTasks, NEW_SLOTS_PER_PLAN, type PlanView, type ServiceDraft } from './service-draft.js'

interface Slot {
  readonly key: string
  readonly tasks: readonly Task[]
}

/**
 * Makes the number of slots right. New slots get the lowest free numbers. If there are too many, those that do not run
 * go first, then those in the fullest zones and nodes; with a volume for each slot, the highest go first.
 * Returns the slots that stay, in order of their number.
 */
export function* planReplicas(draft: ServiceDraft, view: PlanView): Steps<readonly string[]> {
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
      : yield* sortForScaleDown(draft, occupiedSlots)
    retained = ordered.slice(0, replicas).map((s) => s.key)
    yield* forEachInSteps(ordered.slice(replicas), ({ key }) => removeSlot(draft, key))
    forgetHalts(draft, new Set(ordered.slice(replicas).flatMap(({ key }) => (halted.has(key) ? key : []))))
  }
  const taken = new Set<string>()
  yield* forEachInSteps(retained, (key) => taken.add(key))
  // Earlier versions accepted services above the limit. They keep their tasks, and do not grow.
  const target = Math.min(replicas, REPLICAS_MAX)
  const fresh: string[] = []
  const numbers = slotNumbers(draft, view)
  while (taken.size < target && fresh.length < NEW_SLOTS_PER_PLAN) {
    yield
    const key = String(numbers.next().value)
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

/** Docker's slots may have gaps, and an imported service keeps their numbers. */
function* slotNumbers(draft: ServiceDraft, view: PlanView): Generator<number, never> {
  yield* importedSlots(view.list('node'), draft.service.spec?.annotations?.name ?? '').keys()
  for (let number = 1; ; number++) yield number
}

/** A stopped slot that was scaled away would otherwise take the place of one that is to run. */
function forgetHalts(draft: ServiceDraft, removed: ReadonlySet<string>): void {
  if (removed.size === 0) return
  draft.changeService((service) => {
    if (service.halt === null || service.halt.all) return service
    const places = service.halt.places.filter((key) => !removed.has(key))
    return { ...service, halt: places.length > 0 ? { ...service.halt, places } : null }
  })
}

function removeSlot(draft: ServiceDraft, key: string): void {
  for (const task of [...draft.slot(key)]) draft.setDesired(task, TaskState.TASK_REMOVE)
}

/**
 * Sorts slots so that the first ones are spread as the scheduler would spread them: over the values of each placement
 * preference, and then over nodes. Slots that do not run come last.
 */
function* sortForScaleDown(draft: ServiceDraft, slots: readonly Slot[]): Steps<readonly Slot[]> {
  const preferences = draft.service.spec?.task?.placement?.preferences ?? []
  const ranked = yield* mapInSteps(slots, (slot) => {
    const running = slot.tasks.find(isReady)
    const nodeId = (running ?? slot.tasks.at(-1))?.nodeId ?? ''
    const node = draft.node(nodeId)
    const path = [...preferences.map((p) => (node ? preferenceValue({ node }, p.spreadOver) : '')), nodeId]
    return { slot, isRunning: running !== undefined, path, position: Number(slot.key) }
  })
  // The sort is stable, so each pass interleaves the groups of one level, and keeps the order within them.
  const sort = (): unknown =>
    ranked.sort((a, b) => Number(b.isRunning) - Number(a.isRunning) || a.position - b.position)
  sort()
  for (let depth = preferences.length + 1; depth > 0; depth--) {
    const counts = new Map<string, number>()
    for (const r of ranked) {
      const group = r.path.slice(0, depth).join('\0')
      r.position = counts.get(group) ?? 0
      counts.set(group, r.position + 1)
      yield
    }
    sort()
  }
  return ranked.map((r) => r.slot)
}
