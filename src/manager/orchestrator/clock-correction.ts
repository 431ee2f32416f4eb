// Corrects the times that a leader has stored while its clock was ahead. Plans order a slot's tasks by their creation,
// and measure delays and monitor periods from these times.
import type { Service, Task } from '#proto'
import { filterInSteps, forEachInSteps, type Steps } from '../../common/index.js'
import { createdMs, isInFuture, millis, statusMs, timestamp } from '../objects/index.js'
import type { ServiceDraft, Unit } from './service-draft.js'

/** When the service's unfinished update began, in ms; 0 if there is none. */
const updateStartedMs = ({ updateStatus }: Service): number =>
  updateStatus?.completedAt === null ? millis(updateStatus.startedAt) : 0

export const needsClockCorrection = (draft: ServiceDraft): boolean =>
  isInFuture(Math.max(draft.latestTaskEventMs, updateStartedMs(draft.service)), draft.nowMs)

/** Moves all times in the future to just before now, in their order. Delays and monitor periods then begin again. */
export function* planClockCorrection(draft: ServiceDraft): Steps {
  const { service, nowMs } = draft
  const tasks = yield* filterInSteps([...draft.tasks()], (t) => Math.max(createdMs(t), statusMs(t)) > nowMs)
  const times = new Set([updateStartedMs(service)])
  yield* forEachInSteps(tasks, (task) => times.add(createdMs(task)).add(statusMs(task)))
  const latestFirst = [...times].filter((ms) => ms > nowMs).sort((a, b) => b - a)
  const corrections = new Map(latestFirst.map((ms, i) => [ms, nowMs - 1 - i]))
  const corrected = (ms: number): number => corrections.get(ms) ?? ms
  yield* forEachInSteps(tasks, (task) => draft.addUnit(correctTask(task, corrected)))
  if (updateStartedMs(service) > nowMs)
    draft.changeService((present) => {
      const { updateStatus } = present
      const startedAt = updateStatus?.startedAt ? timestamp(corrected(millis(updateStatus.startedAt))) : null
      return { ...present, updateStatus: updateStatus && { ...updateStatus, startedAt } }
    })
  draft.wakeAt(nowMs + 1)
}

const correctTask =
  ({ id }: Task, corrected: (ms: number) => number): Unit =>
  (tx) => {
    const task = tx.get('task', id)
    if (task === null) return
    const correctedMs = corrected(createdMs(task))
    const startAfter = task.startAfter && timestamp(millis(task.startAfter) - createdMs(task) + correctedMs)
    const status = task.status && { ...task.status, appliedAt: timestamp(corrected(statusMs(task))) }
    tx.update('task', { ...task, startAfter, status }, timestamp(correctedMs))
  }
