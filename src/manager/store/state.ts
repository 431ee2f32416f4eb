import type { Cluster, PortProtocol, Service, Task, Volume } from '#proto'
import { REPLICAS_MAX, requestedTasks } from '../objects/limits.js'
import type { Kind, ReadView, Tables } from '../objects/store-contract.js'
import { type Edit, Tree } from './btree.js'
import { KINDS, key, TABLES } from './tables.js'

interface Row<T> {
  readonly object: T
  /** Rises in order of creation. Snapshots keep it by the order of their objects. */
  readonly sequence: number
}

/** `index:value`, followed by the sequence, padded so that the order of texts is the order of creation. */
const entryKey = (k: string, sequence: number): string => [k, sequence.toString(36).padStart(10, '0')].join('\0')

const WALK_STEP = 64

/** A task has a few keys, but a service with a range of ports has thousands. */
function without(keys: readonly string[], others: readonly string[]): string[] {
  if (others.length <= 16) return keys.filter((k) => !others.includes(k))
  const excluded = new Set(others)
  return keys.filter((k) => !excluded.has(k))
}

/** The objects of one kind at one moment. It never changes; `put` and `drop` return another one. */
class TableState<K extends Kind> {
  #list: readonly Tables[K][] | null = null
  /** The objects that `byName` has found. */
  #named: Map<string, Tables[K]> | null = null

  private constructor(
    readonly kind: K,
    private readonly rows: Tree<string, Row<Tables[K]>>,
    private readonly order: Tree<number, string>,
    private readonly index: Tree<string, string>,
    private readonly next: number,
  ) {}

  static empty<K extends Kind>(kind: K): TableState<K> {
    return new TableState(kind, Tree.empty(), Tree.empty(), Tree.empty(), 1)
  }

  get size(): number {
    return this.rows.size
  }

  get(id: string): Tables[K] | null {
    return this.rows.get(id)?.object ?? null
  }

  list(): readonly Tables[K][] {
    if (this.#list === null) {
      const list: Tables[K][] = []
      this.order.scan(null, (_, id) => {
        list.push(this.rows.get(id)!.object)
        return true
      })
      this.#list = Object.freeze(list)
    }
    return this.#list
  }

  /** As `list`, but looked up a few at a time: for walking through all of a table while other work goes on. */
  *inOrder(): Generator<Tables[K]> {
    for (let from = 0; ;) {
      const some: Tables[K][] = []
      this.order.scan(from, (sequence, id) => {
        some.push(this.rows.get(id)!.object)
        from = sequence + 1
        return some.length < WALK_STEP
      })
      yield* some
      if (some.length < WALK_STEP) return
    }
  }

  find(k: string, limit = Number.POSITIVE_INFINITY): Tables[K][] {
    const found: Tables[K][] = []
    const start = `${k}\0`
    this.index.scan(start, (entry, id) => {
      if (!entry.startsWith(start) || found.length >= limit) return false
      found.push(this.rows.get(id)!.object)
      return true
    })
    return found
  }

  byName(name: string): Tables[K] | null {
    const known = this.#named?.get(name)
    if (known) return known
    const found = this.find(key.name(name), 1)[0] ?? null
    this.#named ??= new Map()
    if (found && this.#named.size < this.size) this.#named.set(name, found)
    return found
  }

  /** The objects with any of these keys, each once, in order of creation. */
  findAny(keys: readonly string[]): Tables[K][] {
    const found = new Set<Tables[K]>()
    for (const k of keys) for (const object of this.find(k)) found.add(object)
    return [...found].sort((a, b) => this.rows.get(a.id)!.sequence - this.rows.get(b.id)!.sequence)
  }

  /** As `find`, but looked up a few at a time. */
  *findInOrder(k: string): Generator<Tables[K]> {
    const start = `${k}\0`
    for (let from = start; ;) {
      const some: Tables[K][] = []
      this.index.scan(from, (entry, id) => {
        if (!entry.startsWith(start)) return false
        some.push(this.rows.get(id)!.object)
        if (some.length < WALK_STEP) return true
        from = `${entry}\0`
        return false
      })
      yield* some
      if (some.length < WALK_STEP) return
    }
  }

  count(k: string, limit: number): number {
    let count = 0
    const start = `${k}\0`
    this.index.scan(start, (entry) => entry.startsWith(start) && ++count < limit)
    return Math.min(count, limit)
  }

  byIdPrefix(prefix: string, limit: number): Tables[K][] {
    const found: Tables[K][] = []
    this.rows.scan(prefix, (id, row) => {
      if (!id.startsWith(prefix) || found.length >= limit) return false
      found.push(row.object)
      return true
    })
    return found
  }

  put(object: Tables[K], edit: Edit): TableState<K> {
    const old = this.rows.get(object.id)
    const sequence = old?.sequence ?? this.next
    const { keys, hasSameKeys } = TABLES[this.kind]
    let index = this.index
    if (!old || !hasSameKeys?.(old.object, object)) {
      const [now, before] = [keys(object), old ? keys(old.object) : []]
      for (const k of without(before, now)) index = index.delete(entryKey(k, sequence), edit)
      for (const k of without(now, before)) index = index.set(entryKey(k, sequence), object.id, edit)
    }
    return new TableState(
      this.kind,
      this.rows.set(object.id, { object, sequence }, edit),
      old ? this.order : this.order.set(sequence, object.id, edit),
      index,
      old ? this.next : this.next + 1,
    )
  }

  drop(id: string, edit: Edit): TableState<K> {
    const old = this.rows.get(id)
    if (!old) return this
    let index = this.index
    for (const k of (TABLES[this.kind].keys as (o: Tables[K]) => readonly string[])(old.object))
      index = index.delete(entryKey(k, old.sequence), edit)
    return new TableState(
      this.kind,
      this.rows.delete(id, edit),
      this.order.delete(old.sequence, edit),
      index,
      this.next,
    )
  }
}

/** Earlier versions accepted any number. It is capped, so that the sum stays exact. */
const requestedBy = (service: Service | null): number =>
  service === null || service.pendingDelete ? 0 : Math.min(requestedTasks(service.spec), REPLICAS_MAX)

type AllTables = { readonly [K in Kind]: TableState<K> }

/** All tables at one moment, and the version (Raft index) that made it. */
export class State implements ReadView {
  private constructor(
    private readonly tables: AllTables,
    readonly version: number,
    /** The sequence of the last proposal that was applied; see StoreChain. */
    readonly chain: number,
    private readonly requested: number,
  ) {}

  static empty(): State {
    return new State(Object.fromEntries(KINDS.map((k) => [k, TableState.empty(k)])) as unknown as AllTables, 0, 0, 0)
  }

  get objectCount(): number {
    return KINDS.reduce((sum, kind) => sum + this.tables[kind].size, 0)
  }

  at(version: number, chain: number): State {
    return new State(this.tables, version, chain, this.requested)
  }

  put<K extends Kind>(kind: K, object: Tables[K], edit: Edit): State {
    const requested = kind === 'service' ? this.#requestedWith(object.id, object as Service) : this.requested
    const table = (this.tables[kind] as unknown as TableState<K>).put(object, edit)
    return new State({ ...this.tables, [kind]: table }, this.version, this.chain, requested)
  }

  drop(kind: Kind, id: string, edit: Edit): State {
    const requested = kind === 'service' ? this.#requestedWith(id, null) : this.requested
    return new State({ ...this.tables, [kind]: this.tables[kind].drop(id, edit) }, this.version, this.chain, requested)
  }

  #requestedWith(serviceId: string, service: Service | null): number {
    return this.requested - requestedBy(this.get('service', serviceId)) + requestedBy(service)
  }

  get<K extends Kind>(kind: K, id: string): Tables[K] | null {
    return this.#table(kind).get(id)
  }

  list<K extends Kind>(kind: K): readonly Tables[K][] {
    return this.#table(kind).list()
  }

  iterate<K extends Kind>(kind: K): Iterable<Tables[K]> {
    return this.#table(kind).inOrder()
  }

  byName<K extends Exclude<Kind, 'task'>>(kind: K, name: string): Tables[K] | null {
    return this.#table(kind).byName(name)
  }

  byIdPrefix<K extends Kind>(kind: K, prefix: string, limit: number): readonly Tables[K][] {
    return this.#table(kind).byIdPrefix(prefix, limit)
  }

  tasksOfService(serviceId: string): readonly Task[] {
    return this.tables.task.find(key.service(serviceId))
  }

  iterateTasksOfService(serviceId: string): Iterable<Task> {
    return this.tables.task.findInOrder(key.service(serviceId))
  }

  countTasksOfService(serviceId: string, limit: number): number {
    return this.tables.task.count(key.service(serviceId), limit)
  }

  requestedTasks(): number {
    return this.requested
  }

  tasksOfNode(nodeId: string): readonly Task[] {
    return this.tables.task.find(key.node(nodeId))
  }

  tasksOfSlot(serviceId: string, slot: number): readonly Task[] {
    return this.tables.task.find(key.slot(serviceId, slot))
  }

  servicesUsingNetwork(networkId: string): readonly Service[] {
    return this.tables.service.find(key.network(networkId))
  }

  servicesUsingSecret(secretId: string): readonly Service[] {
    return this.tables.service.find(key.secret(secretId))
  }

  servicesUsingConfig(configId: string): readonly Service[] {
    return this.tables.service.find(key.config(configId))
  }

  tasksUsingNetwork(networkId: string): readonly Task[] {
    return this.tables.task.find(key.network(networkId))
  }

  countTasksWithAddresses(networkId: string): number {
    return this.tables.task.count(key.addressIn(networkId), Number.POSITIVE_INFINITY)
  }

  servicesPublishing(protocol: PortProtocol, publishedPort: number): readonly Service[] {
    return this.tables.service.find(key.port(protocol, publishedPort))
  }

  servicesUsingVolumes(names: readonly string[]): readonly Service[] {
    return this.tables.service.findAny(names.map(key.volume))
  }

  iterateServicesOfStack(stack: string): IteratorObject<Service> {
    return this.tables.service.findInOrder(key.stack(stack))
  }

  iterateRemovedServicesOfStack(stack: string): IteratorObject<Service> {
    return this.tables.service.findInOrder(key.removedFromStack(stack))
  }

  tasksUsingVolumes(names: readonly string[]): readonly Task[] {
    return this.tables.task.findAny(names.map(key.volume))
  }

  volumesInGroup(name: string): readonly Volume[] {
    return this.tables.volume.find(key.group(name))
  }

  volumesWithPointRequests(): readonly Volume[] {
    return this.tables.volume.find(key.pointRequested)
  }

  cluster(): Cluster | null {
    return this.tables.cluster.list()[0] ?? null
  }

  #table<K extends Kind>(kind: K): TableState<K> {
    return this.tables[kind] as unknown as TableState<K>
  }
}
