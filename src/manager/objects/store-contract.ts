import type {
  AlertState,
  AuditEvent,
  BackupJob,
  BackupTarget,
  Cluster,
  Config,
  Deployment,
  DeploymentStep,
  Domain,
  ImageTag,
  Incident,
  Network,
  Node,
  PortProtocol,
  ProjectRecord,
  RevisionSpec,
  Secret,
  Service,
  ServiceRelease,
  StackAllowlist,
  StackEnv,
  StackQuota,
  StackRevision,
  StoreAction,
  Task,
  Timestamp,
  Version,
  Volume,
  VolumeOwner,
} from '#proto'
import type { DiskPressure, ProposalOptions, ProposalOutcome } from '../../raft/index.js'

/** The types of the store's tables. Each object is plain and frozen; to change one, it is replaced. */
export interface Tables {
  readonly cluster: Cluster
  readonly alertState: AlertState
  readonly imageTag: ImageTag
  readonly serviceRelease: ServiceRelease
  readonly volumeOwner: VolumeOwner
  readonly incident: Incident
  readonly stackRevision: StackRevision
  readonly revisionSpec: RevisionSpec
  readonly projectRecord: ProjectRecord
  readonly deployment: Deployment
  readonly deploymentStep: DeploymentStep
  readonly stackQuota: StackQuota
  readonly stackEnv: StackEnv
  readonly stackAllowlist: StackAllowlist
  readonly auditEvent: AuditEvent
  readonly node: Node
  readonly service: Service
  readonly task: Task
  readonly network: Network
  readonly domain: Domain
  readonly secret: Secret
  readonly config: Config
  readonly volume: Volume
  readonly backupTarget: BackupTarget
  readonly backupJob: BackupJob
}
/** The name of a table. */
export type Kind = keyof Tables

/** Kinds whose objects hold, beside the spec that clients write, status that managers write. */
export type Specified = 'cluster' | 'node' | 'service'

/** A consistent snapshot. Lists are in order of creation (version index, then id) unless stated. */
export interface ReadView {
  get<K extends Kind>(kind: K, id: string): Tables[K] | null
  list<K extends Kind>(kind: K): readonly Tables[K][]
  /** As `list`, but looked up a few at a time, for work that runs in slices. */
  iterate<K extends Kind>(kind: K): Iterable<Tables[K]>
  /**
   * Finds an object by its name, without regard to case. Tasks have no names. A node's name is its host name; of
   * several nodes with the same one, the oldest is returned. Removed services that still have tasks are not found.
   */
  byName<K extends Exclude<Kind, 'task'>>(kind: K, name: string): Tables[K] | null
  /** At most `limit` objects whose ids begin with the prefix. */
  byIdPrefix<K extends Kind>(kind: K, prefix: string, limit: number): readonly Tables[K][]
  tasksOfService(serviceId: string): readonly Task[]
  /** As `tasksOfService`, but looked up a few at a time. */
  iterateTasksOfService(serviceId: string): Iterable<Task>
  /** How many tasks the service has, or `limit` if that is less. The cost grows with the result. */
  countTasksOfService(serviceId: string, limit: number): number
  /** The replicas and completions of all services that are not removed. It costs nothing. */
  requestedTasks(): number
  tasksOfNode(nodeId: string): readonly Task[]
  tasksOfSlot(serviceId: string, slot: number): readonly Task[]
  /** The services that refer to the network. */
  servicesUsingNetwork(networkId: string): readonly Service[]
  servicesUsingSecret(secretId: string): readonly Service[]
  servicesUsingConfig(configId: string): readonly Service[]
  tasksUsingNetwork(networkId: string): readonly Task[]
  /** How many tasks keep addresses in the network. It does not read the tasks, nor visit those that wait for one. */
  countTasksWithAddresses(networkId: string): number
  /** Services that publish this port in either mode, as their specification wants it or as it was allocated. */
  servicesPublishing(protocol: PortProtocol, publishedPort: number): readonly Service[]
  /** The services whose specification mounts one of these local volumes, or asks for one as a group. Without removed ones. */
  servicesUsingVolumes(names: readonly string[]): readonly Service[]
  /** The stack's services without removed ones, looked up a few at a time. */
  iterateServicesOfStack(stack: string): IteratorObject<Service>
  /** The same for its removed services, which wait for their tasks to stop. */
  iterateRemovedServicesOfStack(stack: string): IteratorObject<Service>
  /** The tasks in any state that mount one of these local volumes. */
  tasksUsingVolumes(names: readonly string[]): readonly Task[]
  /** The members of the group. */
  volumesInGroup(name: string): readonly Volume[]
  /** The volumes with an open request for a restore point. */
  volumesWithPointRequests(): readonly Volume[]
  /** The one cluster object; null until the first manager has written it. */
  cluster(): Cluster | null
}

/** Reads see the transaction's own writes. If the function throws, none of its writes happens. */
export interface Transaction extends ReadView {
  /** When it began, as the `meta` of its writes has it. */
  readonly now: Timestamp
  /** The version is filled in when the change is applied. @throws conflict `nameInUse` | `exists` */
  create<K extends Kind>(kind: K, object: Tables[K]): void
  /**
   * @throws conflict `outOfSequence` ("update out of sequence") unless meta.version is the stored one; notFound if the
   * object is gone. `keepsUpdatedAt` is for a status that is derived from other objects
   */
  update<K extends Kind>(kind: K, object: Tables[K], options?: { readonly keepsUpdatedAt: boolean }): void
  /**
   * The same for a client, by the version that it has read. What only managers have written since does not matter, but
   * another specification does.
   */
  updateAsRead<K extends Specified>(kind: K, object: Tables[K], read: Version | null): void
  remove(kind: Kind, id: string): void
}

/** One change of the store. */
export type StoreEvent = {
  readonly [K in Kind]:
    | { readonly action: 'create'; readonly kind: K; readonly object: Tables[K]; readonly old: null }
    | { readonly action: 'update'; readonly kind: K; readonly object: Tables[K]; readonly old: Tables[K] }
    | { readonly action: 'remove'; readonly kind: K; readonly object: Tables[K]; readonly old: Tables[K] }
}[Kind]

/**
 * The changes of one commit, in order, with the version that they made. After a snapshot has replaced everything,
 * `reset` is set.
 */
export interface Commit {
  readonly version: number
  readonly events: readonly StoreEvent[]
  readonly reset: boolean
}

/** The cluster's state on one manager. */
export interface Store {
  /** The Raft index that was applied last. */
  readonly version: number
  /** The wall time and the cluster time. Read them with `millis` and `clusterMs`. */
  now(): Timestamp
  /** The applied state. It costs nothing, and does not change when later commits come. */
  view(): ReadView
  /**
   * Runs `fn` at once against the applied state and the transactions in flight, proposes its writes, and resolves with
   * the value of `fn` when they are applied here. `fn` is synchronous, and may be run only once. @throws unavailable
   * `notLeader` if this member does not lead, `outcomeUnknown` if the writes may or may not happen
   */
  update<T>(fn: (tx: Transaction) => T): Promise<T>
  /**
   * Makes many small writes. Each `fn` is a transaction of its own, but they are packed into few entries. If one
   * throws, only that one fails. One that writes nothing succeeds or fails with the writes in flight, which it has read.
   * Other writes may come between those of a long batch.
   */
  batch(fns: readonly ((tx: Transaction) => void)[]): Promise<readonly (Error | null)[]>
  /** A transaction on the applied state that is never proposed. It stays usable while later commits come. */
  dryRun(): Transaction
  /** The listener is called within apply, when the commit is visible in view(). */
  onCommit(listener: (commit: Commit) => void): () => void
  /** A snapshot of now and every commit after it, with nothing lost in between. */
  viewAndWatch(listener: (commit: Commit) => void): { readonly view: ReadView; readonly stop: () => void }
}

/** What the store needs of Raft; `RaftNode` satisfies it. */
export interface Proposer {
  propose(actions: readonly StoreAction[], options?: ProposalOptions): Promise<ProposalOutcome>
  diskPressure?(): DiskPressure
}

/** The key under which `tasksOfService` finds the one-off tasks, which have no service id. No service can have it. */
export const ONE_OFF_TASKS = 'one-off'
