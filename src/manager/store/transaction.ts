import {
  type Cluster,
  Meta,
  type PortProtocol,
  type Service,
  type Task,
  type Timestamp,
  Version,
  type Volume,
} from '#proto'
import { conflict, notFound } from '../../common/index.js'
import type { Kind, ReadView, Specified, Tables, Transaction } from '../objects/store-contract.js'
import type { State } from './state.js'
import { type Change, TABLES, withMeta } from './tables.js'

/** Reads a state that changes with the transaction's own writes. */
export class StagedTransaction implements Transaction {
  readonly #edit = {}
  readonly changes: Change[] = []

  constructor(
    private state: State,
    /**
     * Stands for the version until the change is applied. It is greater than any Raft index, and differs in each
     * transaction.
     */
    private readonly provisional: number,
    readonly now: Timestamp,
    /** Whether a client that has read this version knows the specification of `staged`. */
    private readonly isCurrent: (kind: Specified, staged: Tables[Specified], read: Version | null) => boolean,
  ) {}

  /** Ends the transaction, and returns the state with its writes. */
  staged(): State {
    return this.state
  }

  create<K extends Kind>(kind: K, object: Tables[K]): void {
    if (this.state.get(kind, object.id))
      throw conflict('exists', `${kind} ${object.id} exists already`, { kind, id: object.id })
    this.#nameIsFree(kind, object)
    this.#put(kind, object, undefined, this.now)
  }

  update<K extends Kind>(kind: K, object: Tables[K], options?: { readonly keepsUpdatedAt: boolean }): void {
    const stored = this.state.get(kind, object.id)
    if (!stored) throw notFound(`${kind}NotFound`, `${kind} ${object.id} not found`, { kind, id: object.id })
    if (stored.meta?.version?.index !== object.meta?.version?.index)
      throw conflict('outOfSequence', 'update out of sequence', {
        kind,
        id: object.id,
        stored: stored.meta?.version?.index,
        given: object.meta?.version?.index,
      })
    this.#nameIsFree(kind, object)
    const updatedAt = options?.keepsUpdatedAt ? stored.meta?.updatedAt : null
    this.#put(kind, object, stored, updatedAt ?? this.now)
  }

  updateAsRead<K extends Specified>(kind: K, object: Tables[K], read: Version | null): void {
    const stored = this.state.get(kind, object.id)
    const version = stored && this.isCurrent(kind, stored, read) ? stored.meta!.version : read
    this.update(kind, { ...object, meta: Meta.create({ version }) })
  }

  remove(kind: Kind, id: string): void {
    const stored = this.state.get(kind, id)
    if (!stored) throw notFound(`${kind}NotFound`, `${kind} ${id} not found`, { kind, id })
    this.changes.push({ action: 'remove', kind, object: stored })
    this.state = this.state.drop(kind, id, this.#edit)
  }

  #put<K extends Kind>(kind: K, object: Tables[K], old: Tables[K] | undefined, updatedAt: Timestamp): void {
    const createdAt = old?.meta?.createdAt ?? this.now
    const meta = Meta.create({ version: Version.create({ index: this.provisional }), createdAt, updatedAt })
    const stored = withMeta(kind, object, meta)
    this.changes.push({ action: old ? 'update' : 'create', kind, object: stored, old })
    this.state = this.state.put(kind, stored, this.#edit)
  }

  #nameIsFree<K extends Kind>(kind: K, object: Tables[K]): void {
    const name = (TABLES[kind].uniqueName as (o: Tables[K]) => string | null)(object)
    if (name === null) return
    const holder = this.state.byName(kind as Exclude<Kind, 'task'>, name)
    if (holder && holder.id !== object.id)
      throw conflict('nameInUse', `name conflicts with an existing object: ${kind} ${name} already exists`, {
        kind,
        name,
        id: holder.id,
      })
  }

  get<K extends Kind>(kind: K, id: string): Tables[K] | null {
    return this.state.get(kind, id)
  }

  list<K extends Kind>(kind: K): readonly Tables[K][] {
    return this.state.list(kind)
  }

  iterate<K extends Kind>(kind: K): Iterable<Tables[K]> {
    return this.state.iterate(kind)
  }

  byName<K extends Exclude<Kind, 'task'>>(kind: K, name: string): Tables[K] | null {
    return this.state.byName(kind, name)
  }

  byIdPrefix<K extends Kind>(kind: K, prefix: string, limit: number): readonly Tables[K][] {
    return this.state.byIdPrefix(kind, prefix, limit)
  }

  tasksOfService(serviceId: string): readonly Task[] {
    return this.state.tasksOfService(serviceId)
  }

  iterateTasksOfService(serviceId: string): Iterable<Task> {
    return this.state.iterateTasksOfService(serviceId)
  }

  countTasksOfService(serviceId: string, limit: number): number {
    return this.state.countTasksOfService(serviceId, limit)
  }

  requestedTasks(): number {
    return this.state.requestedTasks()
  }

  tasksOfNode(nodeId: string): readonly Task[] {
    return this.state.tasksOfNode(nodeId)
  }

  tasksOfSlot(serviceId: string, slot: number): readonly Task[] {
    return this.state.tasksOfSlot(serviceId, slot)
  }

  servicesUsingNetwork(networkId: string): readonly Service[] {
    return this.state.servicesUsingNetwork(networkId)
  }

  servicesUsingSecret(secretId: string): readonly Service[] {
    return this.state.servicesUsingSecret(secretId)
  }

  servicesUsingConfig(configId: string): readonly Service[] {
    return this.state.servicesUsingConfig(configId)
  }

  tasksUsingNetwork(networkId: string): readonly Task[] {
    return this.state.tasksUsingNetwork(networkId)
  }

  countTasksWithAddresses(networkId: string): number {
    return this.state.countTasksWithAddresses(networkId)
  }

  servicesPublishing(protocol: PortProtocol, publishedPort: number): readonly Service[] {
    return this.state.servicesPublishing(protocol, publishedPort)
  }

  servicesUsingVolumes(names: readonly string[]): readonly Service[] {
    return this.state.servicesUsingVolumes(names)
  }

  iterateServicesOfStack(stack: string): IteratorObject<Service> {
    return this.state.iterateServicesOfStack(stack)
  }

  iterateRemovedServicesOfStack(stack: string): IteratorObject<Service> {
    return this.state.iterateRemovedServicesOfStack(stack)
  }

  tasksUsingVolumes(names: readonly string[]): readonly Task[] {
    return this.state.tasksUsingVolumes(names)
  }

  volumesInGroup(name: string): readonly Volume[] {
    return this.state.volumesInGroup(name)
  }

  volumesWithPointRequests(): readonly Volume[] {
    return this.state.volumesWithPointRequests()
  }

  cluster(): Cluster | null {
    return this.state.cluster()
  }
}

/** A transaction that is never proposed, on a view of the store or on another transaction that makes no further write. */
export function fork(view: ReadView, now: Timestamp): Transaction {
  const state = view instanceof StagedTransaction ? view.staged() : (view as State)
  return new StagedTransaction(state, Number.MAX_SAFE_INTEGER, now, () => false)
}

/** Returns the writes that a transaction has made so far, in order. Other views never change, and have none. */
export const changesOf = (view: ReadView): readonly Change[] => (view instanceof StagedTransaction ? view.changes : [])
