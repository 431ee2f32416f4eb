import type { Duplex } from 'node:stream'
import type { Registry } from 'prom-client'
import type {
  Alert,
  AlertReceiver,
  AlertReceiverStatus,
  AlertSilence,
  AlertSilenceRequest,
  AttachNetworkRequest,
  AttachNetworkResponse,
  Caller,
  CreateRequest,
  CreateResponse,
  FindImageResponse,
  GetRequest,
  GetResponse,
  ListRequest,
  ListResponse,
  Network,
  Node,
  OperateRequest,
  RemoveRequest,
  ServiceLogsRequest,
  ServiceLogsResponse,
  ServiceStatusRequest,
  ServiceStatusResponse,
  UpdateRequest,
  UpdateResponse,
  WatchEvent,
  WatchRequest,
} from '#proto'
import type { Accept, TlsIdentity } from '../common/grpc/index.js'
import type { Clock, Rng, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { RaftNodeStatus } from '../raft/index.js'
import type { ManagerTime } from './ca/clock-skew.js'
import type { ChangeTracker } from './change-tracker.js'
import type { ServiceVerdict } from './explain/explain.js'
import type { FeatureApis } from './features.js'
import type { ManagerIo } from './io.js'
import type { SubnetUsage } from './ipam/usage.js'
import type { TaskContainer } from './node-proxy/task-containers.js'
import type { StatusSource } from './problems/contract.js'
import type { RaftInspector } from './raft-inspector.js'
import type { ReadView } from './store/index.js'

/**
 * The control API (proto/control.proto) for the Engine API's routes. A follower forwards each call to the leader.
 * Changes take the request's `caller`, and the leader checks a deployer's (stack-policy/authorize.ts). Without a caller
 * they have all rights.
 * @throws unavailable `noLeader`, with Docker's message, after 10 s without a leader
 */
export interface ControlApi {
  list(request: ListRequest): Promise<ListResponse>
  get(request: GetRequest): Promise<GetResponse>
  create(request: Pick<CreateRequest, 'spec'> & Partial<CreateRequest>, caller?: Caller | null): Promise<CreateResponse>
  update(request: UpdateRequest, caller?: Caller | null): Promise<UpdateResponse>
  remove(request: RemoveRequest, caller?: Caller | null): Promise<void>
  serviceStatuses(request: ServiceStatusRequest): Promise<ServiceStatusResponse>
  attachNetwork(request: AttachNetworkRequest): Promise<AttachNetworkResponse>
  /**
   * Restarts, stops or starts a service or some of its tasks. @throws notFound `taskNotFound`; invalid `serviceStopped`
   */
  operate(request: OperateRequest, caller?: Caller | null): Promise<void>
  /**
   * Explains why a service's tasks are where they are, or nowhere. `place`: a slot number or, for global services, a
   * node.
   */
  explain(reference: string, place: string | null): Promise<ServiceVerdict>
  /** The addresses of a network (by its full id), and how many are in use. */
  networkUsage(id: string): Promise<readonly SubnetUsage[]>
  watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<WatchEvent>
  logs(request: ServiceLogsRequest, signal: AbortSignal): AsyncIterable<ServiceLogsResponse>
}

/** The calls by which any node attaches its standalone containers to attachable networks. */
export interface AttachmentClient {
  /** Finds a network by id or name; null if the cluster has no such network. */
  network(reference: string): Promise<Network | null>
  /** Gets an address on the network. @throws forbidden `notAttachable` for networks that only services may use */
  attach(request: AttachNetworkRequest): Promise<AttachNetworkResponse>
  /** Releases the address. Idempotent. */
  detach(taskId: string): Promise<void>
  /** Whether the Compose project of this name is deployed as a stack, so that it must get no containers. */
  isProjectDeployed(name: string): Promise<boolean>
}

/** A node's key and certificates (PEM), and what the certificate says. */
export interface NodeIdentity extends TlsIdentity {
  readonly nodeId: string
  readonly clusterId: string
  readonly role: 'manager' | 'worker'
  readonly validFromMs: number
  readonly expiresAtMs: number
  /** When the root that has issued it expires. That may be before `expiresAtMs`. */
  readonly rootExpiresAtMs?: number
}

/** The settings of a new cluster. */
export interface ClusterInit {
  /** IPv4 ranges that networks' subnets are taken from; 10.0.0.0/8 by default. */
  readonly defaultAddressPool: readonly string[]
  readonly subnetSize: number
  /** The ranges that the first host routes, in CIDR notation. The ingress network avoids them. */
  readonly hostRoutes?: readonly string[]
  readonly dataPathPort: number
  readonly dataPath?: import('#proto').DataPath | null
  readonly spec: import('#proto').ClusterSpec
  readonly availability: import('#proto').NodeAvailability
}

/** Where a manager runs, and how it comes into its cluster. */
export interface ManagerOptions {
  /** <data-root>/swarm. The manager keeps its log in `raft` below it. */
  readonly dir: string
  readonly identity: NodeIdentity
  readonly listenAddress: string
  readonly advertiseAddress: string
  readonly bootstrap:
    | { readonly kind: 'restart' }
    /** A new cluster. `root` comes from `CaClient.createRoot`, and the identity was issued by it. */
    | {
        readonly kind: 'create'
        readonly init: ClusterInit
        readonly root: { readonly cert: string; readonly key: string }
      }
    /** An existing cluster, by any of these managers; the first one is asked first. */
    | { readonly kind: 'join'; readonly remotes: readonly string[] }
    | { readonly kind: 'forceNewCluster' }
  readonly unlockKey: Uint8Array | null
  readonly tickMs: number
}

/** One end of the tunnel that a host tests before it joins. */
type TunnelEnd = Pick<import('#proto').AddJoiningPeerResponse, 'publicKey' | 'dataPathAddress'>

export interface ManagerModules {
  /** Lets a joining host complete a WireGuard handshake with this one, and returns this end. Without it, joins test nothing. */
  readonly addJoiningPeer?: (peer: TunnelEnd) => Promise<TunnelEnd>
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  /**
   * Encrypts the node's private key on disk with this from now on; null: stores it in plaintext. Resolves when that is
   * done.
   */
  readonly sealNodeKey: (secret: Uint8Array | null) => Promise<void>
  /** Without it, this host has no plugins for secrets. */
  readonly secretDriver?: SecretDriver
  /** By default that of the host. */
  readonly io?: ManagerIo
  /** Without it, a busy manager is slow to accept connections. */
  readonly accept?: Accept
  /** Where the managers of one process, one after another, keep the alerts that they have sent without a commit. */
  readonly announcedAlerts?: Map<string, Alert>
  /** The listener is called when this node has been demoted. This manager has stopped by then, maybe long before. */
  readonly onDemoted?: (listener: () => void) => void
}

/** The request to a secret driver plugin. The field names are those of the plugin API. */
export interface SecretQuery {
  readonly SecretName: string
  readonly SecretLabels: Readonly<Record<string, string>>
  readonly ServiceID: string
  readonly ServiceName: string
  readonly ServiceLabels: Readonly<Record<string, string>>
  readonly ServiceHostname: string
  readonly TaskID: string
  readonly TaskName: string
  readonly TaskImage: string
  readonly NodeID: string
}

/** Gets a secret's data from a plugin of this host. */
export type SecretDriver = (plugin: string, query: SecretQuery) => Promise<Uint8Array>

/** A manager's access to other nodes: their containers and images. */
export interface NodeProxy {
  /** Finds a task by its container's id or name, or in short as "web.1"; null if no task has such a container. */
  task(reference: string): TaskContainer | null
  /**
   * Connects to the node's Engine API, for containers of its tasks. @throws unavailable if the node is unreachable.
   * With `signal`, waits for a node that is switching managers until the signal aborts.
   */
  connect(nodeId: string, signal?: AbortSignal): Promise<Duplex>
  /** Calls `find` now and after each commit on this replica, and resolves with its first result that is not null. */
  until<T>(find: (view: ReadView) => T | null, signal: AbortSignal): Promise<T>
  /** The image that nodes have under this name; `digest` is empty if none has one. */
  queryImage(reference: string): Promise<FindImageResponse>
  /** Permits nodes to fetch an image that none of their tasks needs yet. */
  permitImage(reference: string, nodeIds: readonly string[]): Promise<void>
  /** The connected nodes; with a service only those that run tasks of it. */
  nodes(
    serviceId?: string,
  ): readonly { readonly nodeId: string; readonly hostname: string; readonly isReady: boolean }[]
}

/** What a manager reports about the cluster. */
export interface Monitoring {
  readonly status: StatusSource
  readonly alerts: AlertApi
  /** Lists nodes, services and tasks, then their changes. The caller stops the tracker. */
  trackChanges(onChange: () => void): ChangeTracker
  /** The metrics of this manager's Raft member. */
  readonly metrics: Registry
}

/** The receivers of alerts. A follower forwards each call to the leader. */
export interface AlertApi {
  /** @throws invalid `badName` | `badUrl`; conflict `nameInUse` | `managersTooOld` */
  add(receiver: AlertReceiver): Promise<void>
  /** @throws notFound `noReceiver` */
  remove(name: string): Promise<void>
  list(): Promise<readonly AlertReceiverStatus[]>
  /** Sends a test message and a heartbeat from the leader. @throws conflict `testFailed` with the reason */
  test(name: string): Promise<void>
  /** @throws invalid `badSilence` | `tooManySilences`; notFound for an unknown node, service or stack */
  silence(request: AlertSilenceRequest): Promise<AlertSilence>
  /** @throws notFound `noSilence` */
  unsilence(id: string): Promise<void>
  /** Ends the problems of the past failovers of a volume or group. @throws notFound `noFailover` */
  acknowledgeFailover(volume: string): Promise<void>
  /** Those that have not expired. */
  silences(): Promise<readonly AlertSilence[]>
}

export type BackupApi = FeatureApis['backups']

/** A running manager of the cluster. */
export interface Manager {
  readonly control: ControlApi
  readonly nodeProxy: NodeProxy
  readonly features: FeatureApis
  readonly monitoring: Monitoring
  readonly raftInspector: Pick<RaftInspector, 'own' | 'all'>
  /** Starts to listen, and joins or creates the cluster. Resolves when this member may vote and a leader is known. */
  start(): Promise<void>
  /** Stops the manager. A leader transfers leadership first. */
  stop(): Promise<void>
  /** The log has been read; from here on `status` and `control` can be used. */
  readonly isStarted: boolean
  /** Whether the leader's components run here. Raft elects a leader before that. */
  readonly isLeading: boolean
  status(): RaftNodeStatus
  /** If this manager has no leader: the address of another manager that has one, with a quorum. Otherwise null. */
  findQuorumElsewhere(): Promise<string | null>
  /** Uses the renewed certificate for new connections. */
  setIdentity(identity: NodeIdentity): void
  /** Fires when the other managers have removed this one. The owner then stops it and removes its directory. */
  onRemoved(listener: () => void): () => void
  /**
   * Fires when a log write has failed and this manager has left Raft. The owner stops it, and may restart it from disk.
   */
  onFailed(listener: (error: ShoalError) => void): () => void
  /**
   * Issues a new key and certificate for this node if it is the only manager, so that no other can renew its expired
   * certificate. @throws unavailable `notAlone` if there are other managers
   */
  renewAlone(): Promise<NodeIdentity>
  /** The keys that may encrypt the data key on this disk now, the likeliest first; empty if it is not encrypted. */
  unlockKeys(): readonly Uint8Array[]
  /** The local copy of the store. */
  view(): ReadView
  /** This node's object in the local copy of the store. */
  self(): Node | null
  /** The leader's host:port; null if none is known. */
  leaderAddress(): string | null
  /**
   * The file of `shoal swarm backup`, in chunks. It contains everything that was acknowledged before the call,
   * including all secrets of the cluster, which are encrypted with the unlock key if the managers are locked.
   */
  backup(): Promise<Iterable<Uint8Array>>
  /** The unlock key that all managers of the cluster share; empty if they are not locked. */
  unlockKey(): Promise<Uint8Array>
}

/** The client of the cluster's CA (proto/ca.proto), for a node that joins or renews its certificate. */
export interface CaClient {
  /** The root of a new cluster: the one that `config` names, or a new one. */
  createRoot(config?: import('#proto').CAConfig | null): Promise<{ readonly cert: string; readonly key: string }>
  issueFirst(
    root: { readonly cert: string; readonly key: string },
    options: {
      readonly clusterId: string
      readonly nodeId: string
      readonly expiryMs: number
      readonly config?: import('#proto').CAConfig | null
    },
  ): Promise<NodeIdentity>
  /** Validates the token, fetches the root CA, verifies its digest, and requests a certificate. */
  join(options: {
    readonly remote: string
    readonly token: string
    readonly availability: import('#proto').NodeAvailability
    /** The node's old identity, if its certificate expired while it was off: it then rejoins under its id. */
    readonly previous?: NodeIdentity
    /**
     * The key to use (PEM, P-256); by default a new one. A node that asks again with the same key, since it lost the
     * answer, is taken for the same node.
     */
    readonly key?: string
    /** The managers check these against the cluster's data path. */
    readonly hasWireGuard?: boolean
    readonly isBehindNat?: boolean
    /**
     * Called before the request if the cluster has the WireGuard data path. If it rejects, the cluster gets no node.
     * `addPeer` gives the manager this end of the tunnel.
     */
    readonly checkTunnel?: (
      addPeer: (own: TunnelEnd) => Promise<import('#proto').AddJoiningPeerResponse>,
    ) => Promise<void>
  }): Promise<NodeIdentity>
  /** Removes the node that `join` has created, if it has never registered. */
  cancelJoin(options: { readonly remote: string; readonly identity: NodeIdentity }): Promise<void>
  /** Renews the certificate. The answer has the role that the cluster wants now. */
  renew(options: {
    readonly remotes: readonly string[]
    readonly identity: NodeIdentity
    readonly signal?: AbortSignal
  }): Promise<NodeIdentity>
  /**
   * Requests a certificate with an expired one as proof. Only a recently recovered cluster accepts that. @throws
   * `wrongToken` otherwise
   */
  readmit(options: {
    readonly remotes: readonly string[]
    readonly identity: NodeIdentity
    readonly signal?: AbortSignal
  }): Promise<{ readonly identity: NodeIdentity; readonly remote: string }>
  /** What a manager's clock says, even if its certificate is not trusted; null if it does not answer. */
  timeOf(remote: string): Promise<ManagerTime | null>
}
