// What one committed action does to the state. Each function adds its event to `events`.
import { Meta, type Task, type TaskChange, Version } from '#proto'
import type { StoreEvent } from '../objects/store-contract.js'
import type { Edit } from './btree.js'
import { withSharedParts } from './shared-parts.js'
import type { State } from './state.js'
import { type Change, freeze, withMeta } from './tables.js'
import { withTaskChange } from './task-changes.js'

/**
 * Deterministic and lenient: the creation of an object that exists replaces it, and an update or removal of one that is
 * gone does nothing. So one odd entry cannot stop every manager for good. The proposer has checked the change before.
 */
export function applyChange(state: State, change: Change, index: number, edit: Edit, events: StoreEvent[]): State {
  const { kind, object } = change
  const old = state.get(kind, object.id)
  if (change.action === 'remove') {
    if (!old) return state
    events.push({ action: 'remove', kind, object: old, old } as StoreEvent)
    return state.drop(kind, object.id, edit)
  }
  if (change.action === 'update' && !old) return state
  const meta = Meta.create({ ...object.meta, version: Version.create({ index }) })
  const previous = events.at(-1)
  const similar = (old ?? (previous?.kind === 'task' ? previous.object : null)) as Task | null
  const compact = kind === 'task' ? withSharedParts(object as Task, similar, state) : object
  const stored = withMeta(kind, compact, meta)
  events.push({ action: old ? 'update' : 'create', kind, object: stored, old } as StoreEvent)
  return state.put(kind, stored, edit)
}

export function applyTaskChange(
  state: State,
  change: TaskChange,
  index: number,
  edit: Edit,
  events: StoreEvent[],
): State {
  const old = state.get('task', change.id)
  if (!old) return state
  const task = withTaskChange(old, change, state)
  task.meta!.version = Version.create({ index })
  events.push({ action: 'update', kind: 'task', object: freeze(task), old })
  return state.put('task', task, edit)
}
