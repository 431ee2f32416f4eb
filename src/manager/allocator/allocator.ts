import { Endpoint, type Network, type NetworkAttachment, type Node, type Service, type Task, TaskState } from '#proto'
import type { Clock, Steps } from '../../common/index.js'
import { forEachInSteps } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { overlaps } from '../ipam/cidr.js'
import { addressesOfVip, isOverlay, subnetsOf } from '../ipam/networks.js'
import {
  equal,
  isWanted,
  keepsAddresses,
  networksOf,
  PENDING_STATUS,
  type PlannedWrite,
  stateOf,
  type TaskBatch,
  TaskQueue,
  WorkLoop,
  writePendingReason,
  writePlanned,
} from '../objects/index.js'
import type { Commit, Kind, ReadView, Store, StoreEvent, Tables } from '../objects/store-contract.js'
import { AllocationState, addressesOf, type Outcome } from './allocation-state.js'
import { planAttachments, planEndpoint, taskEndpoint } from './plan.js'
import { SlotAddresses } from './slot-addresses.js'

export interface AllocatorModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
}

interface Write extends PlannedWrite {
  /** Called when the write failed: brings the allocation state back in line with the store. */
  readonly undo: (view: ReadView) => void
}

/**
 * Allocates addresses, ports and indexes to networks, services, tasks and nodes. Its state is restored from the store
 * when the leader starts. From then on it is ahead of the store by the writes in flight, and is rolled back if one
 * fails.
 */
export class Allocator {
  readonly #modules: AllocatorModules
  readonly #loop: WorkLoop
  #allocations = new AllocationState()
  #slots = new SlotAddresses(() => this.#modules.store.view(), this.#allocations)
  readonly #nodes = new Set<string>()
  readonly #networks = new Set<string>()
  readonly #services = new Set<string>()
  #tasks = new TaskQueue(groupOf)
  /** Services and networks that wait for a resource to be released or created, with the reason. */
  readonly #waitingServices = new Map<string, string>()
  readonly #waitingNetworks = new Map<string, string>()
  readonly #deletingNetworks = new Set<string>()
  readonly #inFlight = new Set<string>()
  /** Tasks and services with a write in flight whose address has since gone to another owner. */
  readonly #revoked = new Set<string>()

  constructor(modules: AllocatorModules) {
    this.#modules = modules
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.#modules.store,
      (view) => this.#rebuild(view),
      (commit) => this.#onCommit(commit),
    )
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
  }

  /** Restores all allocations from the store, before anything new is allocated. */
  *#rebuild(view: ReadView): Steps {
    const allocations = new AllocationState()
    this.#allocations = allocations
    this.#slots = new SlotAddresses(() => this.#modules.store.view(), allocations)
    for (const set of [this.#nodes, this.#networks, this.#services, this.#inFlight]) set.clear()
    this.#tasks = new TaskQueue(groupOf)
    this.#revoked.clear()
    this.#waitingServices.clear()
    this.#waitingNetworks.clear()
    this.#deletingNetworks.clear()
    const cluster = view.cluster()
    if (cluster) allocations.restoreCluster(cluster)
    for (const node of view.list('node')) this.#observeNode(node)
    for (const network of view.list('network')) this.#observeNetwork(network)
    yield* forEachInSteps(view.iterate('service'), (service) => this.#observeService(service))
    yield* forEachInSteps(view.iterate('task'), (task) => {
      this.#observeTask(task)
      // Tasks come in the order of their creation. A standalone container may have chosen its address.
      if (task.serviceId !== '') allocations.continueAfter(addressesOf(task))
    })
    yield* forEachInSteps(view.iterate('task'), (task) => this.#slots.restore(task))
    this.#kick()
  }

  #kick(): void {
    if (this.#nodes.size + this.#networks.size + this.#services.size > 0 || this.#tasks.isDue) this.#loop.kick()
  }

  #onCommit(commit: Commit): void {
    for (const event of commit.events) this.#onEvent(event)
    if (this.#slots.expire(commit)) this.#retryWaiting()
    if (this.#deletingNetworks.size > 0) this.#loop.kick()
    this.#kick()
  }

  #onEvent(event: StoreEvent): void {
    switch (event.kind) {
      case 'cluster':
        this.#allocations.restoreCluster(event.object)
        break
      case 'node':
        if (event.action === 'remove') this.#allocations.removeNode(event.object.id)
        else this.#observeNode(event.object)
        break
      case 'network':
        if (event.action === 'remove') {
          this.#allocations.removeNetwork(event.object.id)
          this.#deletingNetworks.delete(event.object.id)
          this.#waitingNetworks.delete(event.object.id)
        } else this.#observeNetwork(event.object)
        this.#retryWaiting()
        break
      case 'service':
        if (event.action === 'remove') {
          this.#allocations.releaseAddresses(event.object.id)
          this.#allocations.releasePorts(event.object.id)
          this.#waitingServices.delete(event.object.id)
          this.#services.delete(event.object.id)
          this.#retryWaiting()
        } else {
          this.#observeService(event.object)
          // Another service may be waiting for a port that this one had.
          if (event.old && !equal(event.old.endpoint?.ports, event.object.endpoint?.ports)) this.#retryWaiting()
        }
        break
      case 'task':
        if (this.#slots.observe(event)) this.#tasks.retry()
        if (event.action === 'remove') this.#release(event.object)
        else this.#observeTask(event.object)
        break
    }
  }

  #observeNode(node: Node): void {
    if (node.ingressIndex === 0) this.#nodes.add(node.id)
    else this.#allocations.restoreNode(node)
  }

  #observeNetwork(network: Network): void {
    if (network.pendingDelete) this.#deletingNetworks.add(network.id)
    if (network.driverState === null) this.#networks.add(network.id)
    else this.#allocations.restoreNetwork(network)
  }

  #observeService(service: Service): void {
    if (!this.#inFlight.has(service.id)) {
      const vips = (service.endpoint?.virtualIps ?? []).flatMap((v) =>
        addressesOfVip(v).map((address) => [v.networkId, address] as const),
      )
      this.#revoke(service.id, this.#allocations.setAddresses(service.id, vips))
      this.#allocations.setPorts(service.id, service.endpoint?.ports ?? [])
    }
    if (!service.pendingDelete) this.#services.add(service.id)
  }

  #observeTask(task: Task): void {
    if (!keepsAddresses(task)) {
      this.#release(task)
      return
    }
    if (task.networks.length > 0 && !this.#inFlight.has(task.id))
      this.#revoke(task.id, this.#allocations.setAddresses(task.id, addressesOf(task)))
    if (stateOf(task) === TaskState.TASK_NEW && isWanted(task)) {
      if (!this.#inFlight.has(task.id)) this.#tasks.set(task)
    } else this.#tasks.delete(task)
  }

  /**
   * A write with an unknown outcome was applied after all, with an address that has been reallocated since. The later
   * owner's write is cancelled. If it is in the store already, both keep the address and an error is logged.
   */
  #revoke(owner: string, losers: readonly string[]): void {
    for (const loser of losers) {
      if (this.#inFlight.has(loser)) this.#revoked.add(loser)
      else this.#modules.logger.error('address is allocated twice in the store', { owner, loser })
    }
  }

  #release(task: Task): void {
    this.#tasks.delete(task)
    if (!this.#slots.isKept(task.id) && this.#allocations.releaseAddresses(task.id)) this.#retryWaiting()
  }

  #retryWaiting(): void {
    this.#tasks.retry()
    for (const id of this.#waitingServices.keys()) this.#services.add(id)
    for (const id of this.#waitingNetworks.keys()) this.#networks.add(id)
  }

  async #pass(): Promise<void> {
    const { store, logger } = this.#modules
    const view = store.view()
    const writes: Write[] = []
    this.#planNodes(view, writes)
    const networks = this.#planNetworks(view, writes)
    // Services and tasks of this pass have to see the networks that it has just completed.
    let list: readonly Network[] | null = null
    const reads = {
      get: ((kind: 'network', id: string) => networks.get(id) ?? view.get(kind, id)) as ReadView['get'],
      byName: ((kind: 'network', name: string) => {
        const found = view.byName(kind, name)
        return found ? (networks.get(found.id) ?? found) : null
      }) as ReadView['byName'],
      list: ((kind: 'network') => {
        list ??= view.list(kind).map((n) => networks.get(n.id) ?? n)
        return list
      }) as ReadView['list'],
    }
    const endpoints = this.#planServices(view, reads, writes)
    this.#planTasks(view, reads, endpoints, writes)
    for (const id of this.#deletingNetworks) {
      if (!isUnused(id, view)) continue
      writes.push({
        write: (tx) => {
          if (tx.get('network', id)?.pendingDelete && isUnused(id, tx)) tx.remove('network', id)
          return true
        },
        undo: () => {},
      })
    }
    if (writes.length === 0) {
      if (this.#tasks.isDue) this.#loop.continueLater()
      return
    }
    const refused = await writePlanned(store, writes)
    this.#inFlight.clear()
    this.#revoked.clear()
    const after = store.view()
    for (const { planned, error } of refused) {
      if (error !== null) logger.warn('failed to commit allocation, retrying', { error: error.message })
      planned.undo(after)
    }
    if (refused.length > 0) this.#loop.requeue()
    else this.#kick()
  }

  #planNodes(view: ReadView, writes: Write[]): void {
    for (const id of this.#nodes) {
      const node = view.get('node', id)
      if (node === null || node.ingressIndex !== 0) continue
      const index = this.#allocations.allocateIndex(id)
      if (index === null) {
        this.#modules.logger.error('failed to allocate ingress index: none is free', { nodeId: id })
        continue
      }
      const write = change('node', id, {
        to: (present) => (present.ingressIndex === 0 ? { ...present, ingressIndex: index } : null),
        undo: (present) => {
          this.#allocations.removeNode(id)
          if (present) this.#observeNode(present)
        },
      })
      writes.push(write)
    }
    this.#nodes.clear()
  }

  #planNetworks(view: ReadView, writes: Write[]): Map<string, Network> {
    const planned = new Map<string, Network>()
    const pending = [...this.#networks].flatMap((id) => view.get('network', id) ?? [])
    // Requested subnets go first, so that no automatic subnet overlaps them.
    for (const network of pending.sort((a, b) => subnetsOf(b).length - subnetsOf(a).length)) {
      if (network.driverState !== null) continue
      const { id } = network
      const result = this.#allocations.allocateNetwork(network, isOverlay(network))
      if (!result.ok) {
        if (this.#waitingNetworks.get(id) !== result.reason)
          this.#modules.logger.warn('failed to allocate network', { networkId: id, reason: result.reason })
        this.#waitingNetworks.set(id, result.reason)
        continue
      }
      this.#waitingNetworks.delete(id)
      this.#allocations.restoreNetwork(result.value)
      planned.set(id, result.value)
      const { driverState, ipam, vnis } = result.value
      const write = change('network', id, {
        to: (present, tx) =>
          present.driverState === null && !overlapsNewerNetwork(result.value, view, tx)
            ? { ...present, driverState, ipam, vnis }
            : null,
        undo: (present) => {
          this.#allocations.removeNetwork(id)
          this.#allocations.releaseNetwork(result.value)
          if (present) this.#observeNetwork(present)
        },
      })
      writes.push(write)
    }
    this.#networks.clear()
    return planned
  }

  #planServices(
    view: ReadView,
    reads: Pick<ReadView, 'get' | 'byName' | 'list'>,
    writes: Write[],
  ): Map<string, Endpoint> {
    const planned = new Map<string, Endpoint>()
    // An update that came while a service was being written may have removed ports. They are free for this pass.
    for (const id of this.#services) {
      const service = view.get('service', id)
      if (service) this.#allocations.setPorts(id, service.endpoint?.ports ?? [])
    }
    for (const id of this.#services) {
      const service = view.get('service', id)
      if (service === null || service.pendingDelete) continue
      const result = planEndpoint(service, reads, this.#allocations)
      // The service's tasks show the reason why it waits, and continue when it has none any more.
      if (this.#waitingServices.get(id) !== (result.ok ? undefined : result.reason)) this.#tasks.retry()
      if (!result.ok) {
        this.#waitingServices.set(id, result.reason)
        continue
      }
      this.#waitingServices.delete(id)
      // If nothing is allocated for a service, it is not written, so that it stays as its client read it.
      if (equal(service.endpoint ?? Endpoint.create(), result.value)) continue
      planned.set(id, result.value)
      this.#inFlight.add(id)
      const write = change('service', id, {
        to: (present) => {
          if (present.pendingDelete || this.#revoked.has(id)) return null
          if (!equal(present.spec?.endpoint, service.spec?.endpoint)) return null
          if (!equal(networksOf(present.spec), networksOf(service.spec))) return null
          return { ...present, endpoint: result.value }
        },
        undo: (present) => {
          this.#allocations.releaseAddresses(id)
          this.#allocations.releasePorts(id)
          if (present) this.#observeService(present)
        },
      })
      writes.push(write)
    }
    this.#services.clear()
    return planned
  }

  #planTasks(
    view: ReadView,
    reads: Pick<ReadView, 'get' | 'byName' | 'list'>,
    endpoints: ReadonlyMap<string, Endpoint>,
    writes: Write[],
  ): void {
    this.#slots.beginPass()
    for (const { task, batch } of tasksOf(this.#tasks.batches())) {
      const { id } = task
      const service = task.serviceId === '' ? null : view.get('service', task.serviceId)
      if (service === null && task.serviceId !== '') {
        this.#tasks.delete(task)
        continue
      }
      const blocked = service === null ? undefined : this.#waitingServices.get(service.id)
      const result: Outcome<NetworkAttachment[]> = blocked
        ? { ok: false, reason: blocked }
        : this.#slots.allocate(task, () => planAttachments(task, service, reads, this.#allocations))
      if (!result.ok) {
        const preemption = result.fullNetworkId && this.#slots.preempt(task, result.fullNetworkId)
        // A replacement in a later batch may succeed.
        if (!this.#slots.hasAnyFor(task.serviceId)) batch.endRetry()
        if (preemption) writes.push({ write: preemption, undo: () => this.#tasks.retry() })
        else if (task.status?.err !== result.reason)
          writes.push({
            write: writePendingReason({ taskId: id, state: TaskState.TASK_NEW, reason: result.reason }),
            undo: () => {},
          })
        continue
      }
      const endpoint = service === null ? null : (endpoints.get(service.id) ?? service.endpoint)
      this.#tasks.delete(task)
      this.#inFlight.add(id)
      const write = change('task', id, {
        to: (present) => {
          if (present.status === null || stateOf(present) !== TaskState.TASK_NEW || !isWanted(present)) return null
          if (this.#revoked.has(id)) return null
          return {
            ...present,
            networks: result.value,
            endpoint: endpoint === null ? present.endpoint : taskEndpoint(present, endpoint),
            status: {
              ...present.status,
              timestamp: this.#modules.store.now(),
              ...PENDING_STATUS,
              err: '',
            },
          }
        },
        undo: (present) => {
          this.#allocations.releaseAddresses(id)
          this.#slots.keepFor(task)
          if (present) this.#observeTask(present)
        },
      })
      writes.push(write)
    }
  }
}

/** Tasks of one service and version need addresses in the same networks. */
const groupOf = (task: Task): string =>
  task.serviceId === '' ? task.id : `${task.serviceId}/${task.specVersion?.index ?? task.id}`

function* tasksOf(batches: Iterable<TaskBatch>): Generator<{ readonly task: Task; readonly batch: TaskBatch }> {
  for (const batch of batches) for (const task of batch.tasks) yield { task, batch }
}

/**
 * The write that changes one object. `to` gets the object as it then is, and returns null if the plan was made for
 * another state of it. `undo` gets it too, or null if it is gone.
 */
const change = <K extends Kind>(
  kind: K,
  id: string,
  how: {
    readonly to: (present: Tables[K], tx: ReadView) => Tables[K] | null
    readonly undo: (present: Tables[K] | null) => void
  },
): Write => ({
  write: (tx) => {
    const present = tx.get(kind, id)
    const changed = present && how.to(present, tx)
    if (changed !== null) tx.update(kind, changed)
    return changed !== null
  },
  undo: (after) => how.undo(after.get(kind, id)),
})

/** Whether a network that was created after the plan's view asks for a part of the planned subnets. */
function overlapsNewerNetwork(planned: Network, view: ReadView, tx: ReadView): boolean {
  const newer = tx.list('network').filter((network) => view.get('network', network.id) === null)
  return newer.flatMap(subnetsOf).some((theirs) => subnetsOf(planned).some((own) => overlaps(own, theirs)))
}

const isUnused = (networkId: string, view: Pick<ReadView, 'servicesUsingNetwork' | 'tasksUsingNetwork'>): boolean =>
  view.servicesUsingNetwork(networkId).length === 0 &&
  view.tasksUsingNetwork(networkId).every((t) => !keepsAddresses(t))
