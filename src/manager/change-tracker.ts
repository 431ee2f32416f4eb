import type { Node, Service, Task } from '#proto'
import type { Steps } from '../common/index.js'
import type { ServiceCondition } from '../common/rules/service-condition.js'
import { serviceCondition } from './derived-state/index.js'
import { equal, usesGateway } from './objects/index.js'
import { isDirty } from './orchestrator/index.js'
import type { Commit, Kind, ReadView, Store, StoreEvent } from './store/index.js'

/** In the order of delivery, so that a task's node and service come before it. */
const KINDS = ['node', 'service', 'task'] as const
type TrackedKind = (typeof KINDS)[number]

/** Changes of one kind of object. */
export interface Changes<T> {
  readonly updated: T[]
  readonly removed: string[]
}

/** The latest state of some objects that have changed. */
export interface ChangeBatch {
  /** A complete list begins: the first one, or another after a snapshot has replaced the store. */
  readonly beginsList: boolean
  readonly endsList: boolean
  readonly node: Changes<Node>
  readonly service: Changes<Service>
  readonly task: Changes<{ readonly task: Task; readonly isUpToDate: boolean }>
  /** The other kinds of objects that have changed. */
  readonly otherKinds: readonly Kind[]
}

/** A commit marks at most this many tasks of an updated service. With more, everything is listed again. */
const MARKED_TASKS_MAX = 10_000

/**
 * Lists the nodes, services and tasks of this manager's replica, and then reports their changes, at the reader's pace.
 * It keeps ids and not events, so its memory is bounded by the size of the cluster however slow the reader is.
 */
export class ChangeTracker {
  /** The ids that have changed, each with whether the reader may know the object. */
  readonly #pending = { node: new Map(), service: new Map(), task: new Map() } as Record<
    TrackedKind,
    Map<string, boolean>
  >
  readonly #otherKinds = new Set<Kind>()
  /** The rest of the list that is being delivered. */
  #list: Iterator<readonly [TrackedKind, string]> | null = null
  #needsList = true
  /** The ids of the services whose condition may have changed; null for all. */
  #outdated: Set<string> | null = null
  /** By service id, as of the last `updateConditions`. */
  readonly conditions = new Map<string, ServiceCondition>()
  readonly stop: () => void

  /** `onChange` is called within a commit, and must not do more than wake the reader. */
  constructor(
    private readonly store: Pick<Store, 'view' | 'onCommit'>,
    onChange: () => void,
  ) {
    this.stop = store.onCommit((commit) => {
      this.#record(commit)
      if (this.hasChanges) onChange()
    })
  }

  get hasChanges(): boolean {
    const hasPending = KINDS.some((kind) => this.#pending[kind].size > 0)
    return this.#needsList || this.#list !== null || hasPending || this.#otherKinds.size > 0
  }

  /** Evaluates the conditions that may have changed. A service with a new condition is reported as changed. */
  *updateConditions(): Steps {
    const view = this.store.view()
    const ids = this.#outdated ?? view.list('service').map(({ id }) => id)
    this.#outdated = new Set()
    for (const id of this.conditions.keys()) if (!visibleService(view, id)) this.conditions.delete(id)
    for (const id of ids) {
      const service = visibleService(view, id)
      const condition = service && (yield* serviceCondition(view, service))
      if (!condition || equal(condition, this.conditions.get(id))) continue
      this.conditions.set(id, condition)
      this.#mark('service', id, 'update')
    }
  }

  /** Takes the changes of at most `limit` objects. */
  take(limit: number): ChangeBatch {
    const view = this.store.view()
    const beginsList = this.#needsList
    if (beginsList) {
      this.#needsList = false
      for (const kind of KINDS) this.#pending[kind].clear()
      this.#list = listIds(view)
    }
    const isListing = this.#list !== null
    const ids = isListing ? this.#takeListed(limit) : this.#takePending(limit)
    const otherKinds = [...this.#otherKinds]
    this.#otherKinds.clear()
    const changes = <T>(kind: TrackedKind, find: (id: string) => T | null): Changes<T> => {
      const result: Changes<T> = { updated: [], removed: [] }
      for (const [of, id] of ids) {
        if (of !== kind) continue
        const found = find(id)
        if (found) result.updated.push(found)
        else if (!isListing) result.removed.push(id)
      }
      return result
    }
    return {
      beginsList,
      endsList: isListing && this.#list === null,
      node: changes('node', (id) => view.get('node', id)),
      service: changes('service', (id) => visibleService(view, id)),
      task: changes('task', (id) => {
        const task = view.get('task', id)
        const service = task && visibleService(view, task.serviceId)
        return task && service && { task, isUpToDate: !isDirty(task, service, view.get('node', task.nodeId)) }
      }),
      otherKinds,
    }
  }

  #takeListed(limit: number): (readonly [TrackedKind, string])[] {
    const ids: (readonly [TrackedKind, string])[] = []
    while (this.#list && ids.length < limit) {
      const next = this.#list.next()
      if (next.done) this.#list = null
      else ids.push(next.value)
    }
    return ids
  }

  #takePending(limit: number): (readonly [TrackedKind, string])[] {
    const ids: (readonly [TrackedKind, string])[] = []
    for (const kind of KINDS)
      for (const id of this.#pending[kind].keys()) {
        if (ids.length === limit) return ids
        this.#pending[kind].delete(id)
        ids.push([kind, id])
      }
    return ids
  }

  #record({ reset, events }: Commit): void {
    if (reset || events.some(({ kind }) => kind === 'node')) this.#outdated = null
    for (const { kind, object } of events)
      if (kind === 'service' || kind === 'task') this.#outdated?.add(kind === 'task' ? object.serviceId : object.id)
    if (reset) this.#needsList = true
    if (this.#needsList) return
    for (const event of events) {
      if (event.kind !== 'node' && event.kind !== 'service' && event.kind !== 'task') {
        this.#otherKinds.add(event.kind)
        continue
      }
      this.#mark(event.kind, event.object.id, event.action)
      if (event.kind === 'service' && event.action === 'update' && affectsTasks(event.old, event.object))
        this.#markTasksOf(event.object.id)
    }
  }

  #markTasksOf(serviceId: string): void {
    const view = this.store.view()
    if (view.countTasksOfService(serviceId, MARKED_TASKS_MAX + 1) > MARKED_TASKS_MAX) this.#needsList = true
    else for (const task of view.tasksOfService(serviceId)) this.#mark('task', task.id, 'update')
  }

  #mark(kind: TrackedKind, id: string, action: StoreEvent['action']): void {
    const pending = this.#pending[kind]
    const mayBeKnown = pending.get(id) ?? action !== 'create'
    if (action === 'remove' && !mayBeKnown) pending.delete(id)
    else pending.set(id, mayBeKnown)
  }
}

function* listIds(view: ReadView): Generator<readonly [TrackedKind, string]> {
  for (const node of view.list('node')) yield ['node', node.id]
  const services = view.list('service')
  for (const service of services) yield ['service', service.id]
  // By service, since a list of all tasks would be sorted in one step.
  for (const service of services) for (const task of view.iterateTasksOfService(service.id)) yield ['task', task.id]
}

/** A removed service stays in the store until its tasks have stopped. */
function visibleService(view: ReadView, id: string): Service | null {
  const service = view.get('service', id)
  return service?.pendingDelete ? null : service
}

/** Whether the update hides the service's tasks, or may change which of them are up to date. */
const affectsTasks = (before: Service, after: Service): boolean =>
  before.pendingDelete !== after.pendingDelete ||
  usesGateway(before) !== usesGateway(after) ||
  !equal(before.spec?.task, after.spec?.task) ||
  !equal(before.spec?.endpoint, after.spec?.endpoint)
