import {
  EndpointMode,
  ManagerMessage,
  type Network,
  NetworkEndpoint,
  NetworkServiceEntry,
  NetworkUpdate,
  type Node,
  PublishMode,
  type Service,
  type Task,
  TaskState,
} from '#proto'
import { forEachInSteps, runAtOnce, STACK_LABEL, type Steps } from '../../common/index.js'
import { usesReadiness } from '../../common/rules/readiness.js'
import { awaitsResponse } from '../../common/rules/startup.js'
import { taskHostname } from '../../common/rules/task-template.js'
import { equal, isWanted, scopedAliases, taskName } from '../objects/index.js'
import type { ReadView, StoreEvent } from '../store/index.js'
import { LoadingVolumes } from './loading-volumes.js'
import { TargetPorts } from './target-ports.js'
import { type Availability, TaskAvailability } from './task-availability.js'

/** Settings of the mesh are labels of the service, so that Docker's own clients and stack files can set them. */
export const AFFINITY = 'shoal.affinity'
/** The label by which published ports prefer tasks on the host that the client asked. */
export const PREFER_LOCAL = 'shoal.prefer-local'

const plain = (cidr: string): string => cidr.split('/')[0] ?? ''
const isIpv4 = (cidr: string): boolean => !cidr.includes(':')

/** The networks that a node needs for this task, from its assignment until it has stopped. */
export function networksOf(task: Task | null): readonly string[] {
  if (!hasEndpoints(task)) return []
  return task.networks.flatMap((n) => (n.network ? [n.network.id] : []))
}

function hasEndpoints(task: Task | null): task is Task {
  if (!task || task.nodeId === '') return false
  const state = task.status?.state ?? TaskState.TASK_NEW
  const from = task.spec?.attachment ? TaskState.TASK_PENDING : TaskState.TASK_ASSIGNED
  return state >= from && state <= TaskState.TASK_RUNNING
}

/** Node descriptions by node id, for host name templates. */
type Descriptions = ReadonlyMap<string, Node['description']>

/** The names that the task's container has for itself. Without a host name in the spec, its short id is the host name. */
function hostNamesOf(task: Task, nodes: Descriptions): string[] {
  const hostname = taskHostname(task, { id: task.nodeId, description: nodes.get(task.nodeId) ?? null })
  return [hostname, task.status?.container?.containerId.slice(0, 12) ?? ''].filter(Boolean)
}

/** The task's endpoint on each network, by network id. */
function endpointsOf(
  task: Task | null,
  nodes: Descriptions,
  availability: Availability,
  targetPorts: Record<string, number> = {},
  loadingCopyId = '',
): Map<string, NetworkEndpoint> {
  const found = new Map<string, NetworkEndpoint>()
  if (!hasEndpoints(task) || availability === 'removed') return found
  const attachment = task.spec?.attachment ?? null
  // A task on a dead node stays "running", and must not keep the host name that its replacement has.
  // Nor does a prepared successor share it while the old task runs.
  const isStandby = task.predecessorId !== '' && task.desiredState === TaskState.TASK_READY
  const ownNames = isWanted(task) && !isStandby ? hostNamesOf(task, nodes) : []
  const stack = task.spec?.container?.hostname ? (task.serviceAnnotations?.labels[STACK_LABEL] ?? '') : ''
  const publishNotReady = task.desiredState === TaskState.TASK_RUNNING && usesReadiness(task.serviceAnnotations)
  for (const n of task.networks) {
    const address = n.addresses.find(isIpv4) ?? ''
    const ipv6Address = n.addresses.find((a) => !isIpv4(a)) ?? ''
    if (!n.network || (address === '' && ipv6Address === '')) continue
    const hostNames = ownNames.map((name) => (n.aliases.includes(`${name}@${stack}`) ? `${name}@${stack}` : name))
    const isExternal = Boolean(n.network.spec?.ingress || n.network.spec?.gateway)
    found.set(
      n.network.id,
      NetworkEndpoint.create({
        id: attachment?.containerId || task.id,
        serviceId: task.serviceId,
        nodeId: task.nodeId,
        address: plain(address),
        ipv6Address: plain(ipv6Address),
        name: taskName(task),
        aliases: n.aliases,
        ready: availability === 'ready' || (availability === 'internal' && !isExternal),
        targetPorts: n.network.spec?.ingress ? targetPorts : {},
        listening: n.network.spec?.gateway ? (task.status?.listening ?? null) : null,
        isStarting: n.network.spec?.gateway === true && awaitsResponse(task),
        isStopping: n.network.spec?.gateway === true && !isWanted(task),
        // The ingress and gateway networks have no DNS names, and their updates go to many nodes.
        ...(isExternal ? {} : { hostNames, stack, loadingCopyId, publishNotReady }),
      }),
    )
  }
  return found
}

/** The service's entry on each network: by virtual address, or with dnsrr by the networks that it names. */
function entriesOf(service: Service | null): Map<string, NetworkServiceEntry> {
  const found = new Map<string, NetworkServiceEntry>()
  if (!service || service.pendingDelete) return found
  const mode = service.endpoint?.spec?.mode ?? service.spec?.endpoint?.mode ?? EndpointMode.VIP
  const labels = service.spec?.annotations?.labels ?? {}
  const options = {
    affinity: labels[AFFINITY] === 'client',
    preferLocal: labels[PREFER_LOCAL] === 'true',
    stack: labels[STACK_LABEL] ?? '',
  }
  const entry = (networkId: string, own: Partial<NetworkServiceEntry>): void => {
    const given = service.spec?.task?.networks.find((n) => n.target === networkId)?.aliases ?? []
    const aliases = scopedAliases(service, networkId, given)
    const name = service.spec?.annotations?.name ?? ''
    found.set(networkId, NetworkServiceEntry.create({ serviceId: service.id, name, aliases, mode, ...options, ...own }))
  }
  for (const n of service.spec?.task?.networks ?? []) if (mode === EndpointMode.DNSRR) entry(n.target, {})
  const published = (service.endpoint?.ports ?? []).filter((p) => p.publishMode === PublishMode.INGRESS)
  for (const v of service.endpoint?.virtualIps ?? []) {
    const named = service.spec?.task?.networks.some((n) => n.target === v.networkId) ?? false
    // The only network that a service does not name is the mesh's.
    entry(v.networkId, {
      virtualIp: plain(v.address),
      virtualIpv6: plain(v.ipv6Address),
      ports: named ? [] : published,
    })
  }
  return found
}

/** What a network has of one kind, by id, and which of it has changed since the last flush. */
class Entries<T> extends Map<string, T> {
  readonly changed = new Set<string>()

  override set(id: string, entry: T): this {
    this.changed.add(id)
    return super.set(id, entry)
  }

  override delete(id: string): boolean {
    if (this.has(id)) this.changed.add(id)
    return super.delete(id)
  }

  /** Adds the changes to an update. */
  appendChanges(present: T[], removed: string[]): void {
    for (const id of this.changed) {
      const entry = this.get(id)
      if (entry) present.push(entry)
      else removed.push(id)
    }
  }
}

class NetworkRecord {
  readonly endpoints = new Entries<NetworkEndpoint>()
  readonly services = new Entries<NetworkServiceEntry>()
  networkChanged = false
  version = 0
  /** The complete network at `version`, once a session has needed it. */
  fullMessage: ManagerMessage | null = null

  constructor(public network: Network) {}
}

/**
 * The endpoints and services of all networks, from this manager's copy of the store. Each commit costs only what it
 * changes. Each flush makes one update for each changed network, which is the same for all nodes on it. Versions are
 * Raft indexes, so they mean the same on every manager.
 */
export class NetworkState {
  readonly #networks = new Map<string, NetworkRecord>()
  readonly #nodes = new Map<string, Node['description']>()
  /** The attachment tasks of standalone containers, by container id and task id. */
  readonly #attachments = new Map<string, Map<string, Task>>()
  #loading = new LoadingVolumes()
  #targetPorts = new TargetPorts()
  #availability = new TaskAvailability((task) => this.#loading.isLoading(task))
  #dirty = new Set<string>()
  #hasUrgentChanges = false

  /** Rebuilds the state: at the start, and after a snapshot. */
  reset(view: ReadView, version: number): void {
    runAtOnce(this.load(view, version))
  }

  /** Rebuilds the state in steps. Nothing else may be called until the last one. */
  *load(view: ReadView, version: number): Steps {
    this.#networks.clear()
    this.#nodes.clear()
    this.#attachments.clear()
    this.#loading = new LoadingVolumes()
    this.#targetPorts = new TargetPorts()
    this.#availability = new TaskAvailability((task) => this.#loading.isLoading(task))
    for (const job of view.list('backupJob')) this.#loading.updateJob(job, false)
    for (const node of view.list('node')) this.#node(node, false)
    for (const network of view.list('network')) this.#networks.set(network.id, new NetworkRecord(network))
    yield* forEachInSteps(view.iterate('service'), (service) => this.#service(null, service))
    yield* forEachInSteps(view.iterate('task'), (task) => this.#task(null, task))
    for (const record of this.#networks.values()) {
      this.#clearChanges(record)
      record.version = version
    }
    this.#dirty.clear()
    this.#hasUrgentChanges = false
  }

  /** Returns whether the event has to be sent to nodes. */
  handleEvent(event: StoreEvent): boolean {
    if (event.kind === 'task') this.#task(event.old, event.action === 'remove' ? null : event.object)
    else if (event.kind === 'service') this.#service(event.old, event.action === 'remove' ? null : event.object)
    else if (event.kind === 'network') this.#network(event)
    else if (event.kind === 'node') this.#node(event.object, event.action === 'remove')
    else if (event.kind === 'backupJob')
      for (const task of this.#loading.updateJob(event.object, event.action === 'remove')) this.#task(task, task)
    return this.#dirty.size > 0
  }

  /** Whether anything but removals of services has changed since the last flush. */
  get hasUrgentChanges(): boolean {
    return this.#hasUrgentChanges
  }

  ids(): Iterable<string> {
    return this.#networks.keys()
  }

  /**
   * The mesh's networks, which every node follows. There can be two: a new one, and the old one that waits for its last
   * tasks.
   */
  ingressNetworks(): readonly string[] {
    return [...this.#networks].flatMap(([id, record]) => (record.network.spec?.ingress ? [id] : []))
  }

  /** The updates since the last flush, by network. */
  flush(version: number): Map<string, NetworkUpdate> {
    const updates = new Map<string, NetworkUpdate>()
    for (const id of this.#dirty) {
      const record = this.#networks.get(id)
      if (!record) continue
      const update = NetworkUpdate.create({ networkId: id, fromVersion: record.version, toVersion: version })
      if (record.networkChanged) update.network = record.network
      record.endpoints.appendChanges(update.endpoints, update.removedEndpoints)
      record.services.appendChanges(update.services, update.removedServices)
      this.#clearChanges(record)
      record.version = version
      updates.set(id, update)
    }
    this.#dirty = new Set()
    this.#hasUrgentChanges = false
    return updates
  }

  /**
   * The complete network; to be called only right after a flush. Null if the network does not exist (any more), or has
   * no addresses yet.
   */
  full(networkId: string): NetworkUpdate | null {
    const record = this.#networks.get(networkId)
    if (!record || record.network.driverState === null) return null
    return NetworkUpdate.create({
      networkId,
      toVersion: record.version,
      full: true,
      network: record.network,
      endpoints: [...record.endpoints.values()],
      services: [...record.services.values()],
    })
  }

  /**
   * Returns the result of `full` as a message. All sessions get the same one until the network changes, so it is
   * encoded once.
   */
  fullMessage(networkId: string): ManagerMessage | null {
    const record = this.#networks.get(networkId)
    if (!record || record.fullMessage) return record?.fullMessage ?? null
    const network = this.full(networkId)
    record.fullMessage = network && ManagerMessage.create({ network })
    return record.fullMessage
  }

  #clearChanges(record: NetworkRecord): void {
    record.fullMessage = null
    record.endpoints.changed.clear()
    record.services.changed.clear()
    record.networkChanged = false
  }

  #network(event: StoreEvent & { kind: 'network' }): void {
    if (event.action === 'remove') {
      this.#networks.delete(event.object.id)
      return
    }
    const record = this.#networks.get(event.object.id)
    if (record) {
      record.network = event.object
      record.networkChanged = true
    } else this.#networks.set(event.object.id, new NetworkRecord(event.object))
    this.#dirty.add(event.object.id)
    this.#hasUrgentChanges = true
  }

  #node(node: Node, isRemoved: boolean): void {
    if (isRemoved) this.#nodes.delete(node.id)
    else this.#nodes.set(node.id, node.description)
    for (const task of this.#availability.updateNode(node, isRemoved)) this.#endpoints(task, task)
  }

  #task(old: Task | null, now: Task | null): void {
    const id = (now ?? old)!.id
    this.#loading.updateTask(id, hasEndpoints(now) ? now : null)
    this.#targetPorts.updateTask((now ?? old)!, hasEndpoints(now))
    const others = this.#availability.updateTask(id, hasEndpoints(now) ? now : null)
    this.#endpoints(old, now)
    for (const task of others) this.#endpoints(task, task)
    this.#attachment((now ?? old)!, hasEndpoints(now))
  }

  /**
   * A container that starts again can get its new attachment before the old one is released. Both have its id as that of
   * their endpoint, so the new endpoint has to be restored when the old one is removed.
   */
  #attachment(task: Task, isActive: boolean): void {
    const containerId = task.spec?.attachment?.containerId
    if (!containerId) return
    const tasks = this.#attachments.get(containerId) ?? new Map<string, Task>()
    if (isActive) tasks.set(task.id, task)
    else if (tasks.delete(task.id)) for (const other of tasks.values()) this.#endpoints(other, other)
    if (tasks.size > 0) this.#attachments.set(containerId, tasks)
    else this.#attachments.delete(containerId)
  }

  #endpoints(old: Task | null, now: Task | null): void {
    const before = endpointsOf(old, this.#nodes, 'notReady')
    const availability = now ? this.#availability.availabilityOf(now.id) : 'removed'
    const loadingCopyId = now && isWanted(now) ? this.#loading.copyIdOf(now) : ''
    const after = endpointsOf(now, this.#nodes, availability, now ? this.#targetPorts.of(now) : {}, loadingCopyId)
    for (const [networkId, endpoint] of after) {
      const was = this.#networks.get(networkId)?.endpoints.get(endpoint.id)
      if (was && sameEndpoint(was, endpoint)) continue
      this.#touch(networkId, (r) => r.endpoints.set(endpoint.id, endpoint))
    }
    for (const [networkId, endpoint] of before)
      if (!after.has(networkId)) this.#touch(networkId, (r) => r.endpoints.delete(endpoint.id))
  }

  #service(old: Service | null, now: Service | null): void {
    const before = entriesOf(old)
    const after = entriesOf(now)
    for (const [networkId, entry] of after) {
      const was = before.get(networkId)
      if (was && Buffer.compare(NetworkServiceEntry.encode(was), NetworkServiceEntry.encode(entry)) === 0) continue
      this.#touch(networkId, (r) => r.services.set(entry.serviceId, entry))
    }
    for (const [networkId, entry] of before)
      if (!after.has(networkId))
        this.#touch(networkId, (r) => r.services.delete(entry.serviceId), now !== null && !now.pendingDelete)
    for (const task of this.#targetPorts.updateService((now ?? old)!.id, now)) this.#endpoints(task, task)
  }

  #touch(networkId: string, change: (record: NetworkRecord) => void, isUrgent = true): void {
    const record = this.#networks.get(networkId)
    // The reference names a network of the node itself, or one that was removed in the same commit.
    if (!record) return
    change(record)
    this.#dirty.add(networkId)
    this.#hasUrgentChanges ||= isUrgent
  }
}

const sameEndpoint = (a: NetworkEndpoint, b: NetworkEndpoint): boolean =>
  a.ready === b.ready &&
  a.isStarting === b.isStarting &&
  a.isStopping === b.isStopping &&
  a.publishNotReady === b.publishNotReady &&
  a.address === b.address &&
  a.ipv6Address === b.ipv6Address &&
  a.nodeId === b.nodeId &&
  a.name === b.name &&
  a.serviceId === b.serviceId &&
  a.stack === b.stack &&
  a.loadingCopyId === b.loadingCopyId &&
  equal(a.targetPorts, b.targetPorts) &&
  equal(a.listening, b.listening) &&
  a.hostNames.join('\0') === b.hostNames.join('\0') &&
  a.aliases.join('\0') === b.aliases.join('\0')
