// Most updates of a task change only its status, node or desired state. They are replicated without the rest of it.
import { Meta, Task, type TaskChange } from '#proto'
import { equal } from '../objects/equal.js'
import type { ReadView } from '../objects/store-contract.js'
import { withSharedStatusParts } from './shared-parts.js'

const CHANGEABLE: readonly (keyof Task)[] = ['meta', 'status', 'nodeId', 'desiredState']
const OTHER_FIELDS = (Object.keys(Task.create()) as (keyof Task)[]).filter((field) => !CHANGEABLE.includes(field))

/** What makes `task` of `old`; null if a `TaskChange` cannot express that. */
export function taskChangeOf(old: Task, task: Task): TaskChange | null {
  for (const field of OTHER_FIELDS) if (!equal(old[field], task[field])) return null
  if ((old.status && !task.status) || (old.nodeId && !task.nodeId) || (old.desiredState && !task.desiredState))
    return null
  return {
    id: task.id,
    updatedAt: task.meta?.updatedAt ?? null,
    status: task.status === old.status ? null : task.status,
    nodeId: task.nodeId === old.nodeId ? '' : task.nodeId,
    desiredState: task.desiredState === old.desiredState ? 0 : task.desiredState,
  }
}

/** The task after the change. Its node's id is the string that is in memory already. */
export function withTaskChange(old: Task, change: TaskChange, view: Pick<ReadView, 'get'>): Task {
  const task = Task.create(old)
  task.meta = Meta.create({ createdAt: old.meta?.createdAt ?? null, updatedAt: change.updatedAt })
  task.status = change.status ? withSharedStatusParts(change.status, old.status) : old.status
  if (change.nodeId !== '') task.nodeId = view.get('node', change.nodeId)?.id ?? change.nodeId
  task.desiredState = change.desiredState || old.desiredState
  return task
}
