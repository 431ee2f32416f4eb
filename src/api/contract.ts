import type { Readable } from 'node:stream'
import type { BackupImage, BackupRepository, BackupSnapshot, DiskStatus, RepositoryFinding } from '#proto'
import type { Builder } from '../build/index.js'
import type { BuildKit } from '../buildkit/index.js'
import type { VolumeFileJson } from '../common/api/cluster-volume.js'
import type { DockerdProject } from '../common/api/compose-host.js'
import type { PackageJson } from '../common/api/package.js'
import type { DomainCheckJson, PageJson, RoutePaths } from '../common/api/rehearsal.js'
import type { Clock, ProxySettings, Rng } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { ImageRestore } from '../common/rules/backup-images.js'
import type { Engine, PluginService } from '../engine/index.js'
import type { Finding } from '../host-check/index.js'
import type { AttachmentClient, ControlApi, Manager, Monitoring, NodeProxy, ReadView } from '../manager/index.js'
import type { InactiveCopy, OnProgress } from '../runtime/index.js'
import type { Authorizer } from './authorization.js'
import type { WebAccess } from './cross-origin.js'

/** This node's state in its swarm, in docker's words. */
export type LocalNodeState = 'inactive' | 'pending' | 'active' | 'error' | 'locked'

/** This node's place in a swarm, as `docker info` shows it. */
export interface ClusterState {
  readonly localNodeState: LocalNodeState
  readonly nodeId: string
  readonly nodeAddress: string
  /** The address of this node's data path. It is absent outside a swarm. */
  readonly dataPathAddress?: string
  readonly isBehindNat?: boolean
  readonly controlAvailable: boolean
  /** Whether the agent runs and has no session with a manager. */
  readonly isDisconnected?: boolean
  /** An address of this node that is on no interface, and since when, in ms since the epoch. */
  readonly missingAddress?: { readonly report: import('#proto').MissingAddress; readonly sinceMs: number }
  readonly error: string
  readonly remoteManagers: readonly { readonly nodeId: string; readonly address: string }[]
}

/** What `swarm init` asks for. */
export interface SwarmInitRequest {
  readonly listenAddress: string
  readonly advertiseAddress: string
  readonly dataPathAddress: string
  readonly dataPathPort: number
  /** The data path settings that the operator has given, without defaults. */
  readonly dataPath?: Partial<import('#proto').DataPath>
  readonly defaultAddressPool: readonly string[]
  readonly subnetSize: number
  readonly forceNewCluster: boolean
  /** Refuses `forceNewCluster` on a manager without a leader while another manager has one. */
  readonly requiresLostQuorum?: boolean
  readonly availability: import('#proto').NodeAvailability
  readonly spec: import('#proto').ClusterSpec
}

/** What `swarm join` asks for. */
export interface SwarmJoinRequest {
  readonly listenAddress: string
  readonly advertiseAddress: string
  readonly dataPathAddress: string
  readonly isBehindNat?: boolean
  readonly remoteAddresses: readonly string[]
  readonly token: string
  readonly availability: import('#proto').NodeAvailability
}

/** New addresses for this node. Those that are empty stay. */
export interface SwarmMoveRequest {
  readonly listenAddress: string
  readonly advertiseAddress: string
  readonly dataPathAddress: string
  /** The present addresses of the managers, for a node that no longer finds any. */
  readonly managers: readonly string[]
}

/** What `swarm restore` asks for. */
export interface SwarmRestoreRequest {
  readonly listenAddress: string
  readonly advertiseAddress: string
  readonly dataPathAddress: string
  /** Whether to leave the present swarm first. */
  readonly force: boolean
  /** The key that `swarm unlock-key` shows, for a backup of locked managers; empty for none. */
  readonly unlockKey: string
  readonly file: AsyncIterable<Uint8Array>
}

/** What the swarm routes need of the daemon. */
export interface ClusterBackend {
  state(): ClusterState
  /** Creates a swarm, and returns this node's id. */
  init(request: SwarmInitRequest): Promise<string>
  join(request: SwarmJoinRequest): Promise<void>
  /** The file of `shoal swarm backup`. It contains all secrets of the cluster. */
  backup(): Promise<Iterable<Uint8Array>>
  /** Makes a cluster of this node alone from such a file. Resolves with the node's id. A bad file changes nothing. */
  restore(request: SwarmRestoreRequest): Promise<string>
  leave(force: boolean): Promise<void>
  /** Changes this node's addresses, or those of its managers. Its tasks keep running. */
  move(request: SwarmMoveRequest): Promise<void>
  unlock(key: string): Promise<void>
  /** The cluster's API. @throws unavailable, with Docker's message, if this node is not a manager */
  control(): ControlApi
  /** This manager's replica of the cluster's objects, which may lag behind the leader's. @throws as `control` does */
  view(): ReadView
  /** The managers' views of Raft. @throws as `control` does */
  raftInspector(): Manager['raftInspector']
  /** The gateway, volumes, backups and the manager's other features. @throws as `control` does */
  features(): Manager['features']
  /** The proxy to other nodes; null if this node is not a manager. */
  nodeProxy(): NodeProxy | null
  /** The cluster's problems and alerts; null if this node is not a manager. */
  monitoring(): Monitoring | null
  /**
   * Gets an image from the nodes that have it. `digest`: what the name stands for. @throws notFound `noSuchImage` if no
   * node has it
   */
  fetchImage(
    reference: string,
    options: { readonly digest: string; readonly onProgress: OnProgress; readonly signal: AbortSignal },
  ): Promise<void>
  /**
   * Returns the client that attaches standalone containers to swarm networks, or null while this node is not in a
   * swarm.
   */
  attachments(): { readonly client: AttachmentClient; readonly nodeId: string } | null
  /** The key that `docker swarm unlock-key` shows; empty without autolock. */
  unlockKey(): Promise<string>
}

/** What the backup routes need of the daemon. */
export interface BackupBackend {
  /** Reads a saved state of a swarm with this host's restic. `choose` gets null if there is no repository. */
  readState(
    repository: BackupRepository,
    choose: (all: readonly BackupSnapshot[] | null) => BackupSnapshot,
    signal: AbortSignal,
    onFinding?: (finding: RepositoryFinding) => void,
  ): Promise<{ readonly all: readonly BackupSnapshot[]; readonly snapshot: BackupSnapshot; readonly state: Uint8Array }>
  /** The entries of a directory in a backup. @throws notFound `noSuchPath` */
  listFiles(
    repository: BackupRepository,
    source: { readonly volume: string; readonly snapshot: BackupSnapshot; readonly path: string },
    signal: AbortSignal,
    onFinding?: (finding: RepositoryFinding) => void,
  ): Promise<VolumeFileJson[]>
  /** A file or directory of a backup, as a tar archive. `name` renames it. @throws notFound `noSuchPath` */
  readArchive(
    repository: BackupRepository,
    source: {
      readonly volume: string
      readonly snapshot: BackupSnapshot
      readonly path: string
      readonly name: string
    },
    signal: AbortSignal,
    onFinding?: (finding: RepositoryFinding) => void,
  ): Promise<Readable>
  /** Loads those of the images that the repository has into this host, and reports on all that need attention. */
  restoreImages(
    repository: BackupRepository,
    images: readonly BackupImage[],
    signal: AbortSignal,
    report: (restore: ImageRestore<BackupImage>) => void,
    onFinding?: (finding: RepositoryFinding) => void,
  ): Promise<void>
}

/** What this host offers containers. */
export interface HostSupport {
  readonly cgroupVersion: '1' | '2'
  readonly memoryLimit: boolean
  readonly swapLimit: boolean
  readonly oomKillDisable: boolean
  readonly cpuQuota: boolean
  readonly cpuShares: boolean
  readonly cpuset: boolean
  readonly pidsLimit: boolean
  readonly ipv4Forwarding: boolean
  /** The type of the data root's file system, by docker's name: "extfs", "xfs". */
  readonly backingFilesystem: string
  /** Security modules that confine containers here: "apparmor", "selinux". */
  readonly securityModules: readonly string[]
  /** Warnings about missing kernel features and insecure settings. */
  readonly warnings: readonly string[]
}

/** What `/info` and `/version` say of the host and the daemon. */
export interface SystemInfo {
  readonly id: string
  readonly name: string
  readonly version: string
  readonly gitCommit: string
  readonly buildTime: string
  readonly dataRoot: string
  /** What containers can use, if a cgroup may limit that to less than the machine has. */
  readonly resources?: { readonly nanoCpus: number; readonly memoryBytes: number }
  /** The cgroup that limits the memory, if one does. */
  readonly memoryCgroup?: string | null
  readonly labels: readonly string[]
  readonly debug: boolean
  readonly experimental: boolean
  readonly liveRestore: boolean
  readonly storageDriver: string
  readonly loggingDriver: string
  readonly cgroupDriver: 'cgroupfs' | 'systemd'
  /** Returns what the host supports. It reads that on each call, since the host can change while the daemon runs. */
  readonly host: () => Promise<HostSupport>
  readonly runtimes: Readonly<Record<string, { readonly path: string; readonly runtimeArgs?: readonly string[] }>>
  readonly defaultRuntime: string
  readonly insecureRegistries: readonly string[]
  readonly registryMirrors: readonly string[]
  readonly proxies: ProxySettings
  readonly defaultAddressPools: readonly { readonly base: string; readonly size: number }[]
  readonly initBinary: string
  readonly startedMs: number
  /** The seccomp profile: builtin, unconfined, or a file. */
  readonly seccompProfile: string
  readonly noNewPrivileges: boolean
  /** Whether containers run in user namespaces. */
  readonly usernsRemap: boolean
  readonly web: WebAccess
}

/** The other parts of the daemon that the API calls. */
export interface ApiModules {
  /** Compiles the pattern of a search in logs. @throws invalid `badPattern` */
  readonly checkLogPattern?: (pattern: string) => Promise<void>
  /** The plugins that every request needs the permission of, in this order. */
  readonly authorizers: () => readonly Authorizer[]
  readonly engine: Engine
  readonly builder: Builder
  readonly buildkit: BuildKit
  readonly plugins: PluginService
  readonly cluster: ClusterBackend
  readonly facts: SystemInfo
  /** The backend of the backup routes, which are not registered without it. */
  readonly backups?: BackupBackend
  /** The ids of the images that services need, which a prune keeps. */
  readonly serviceImages?: () => Promise<ReadonlySet<string>>
  /** Whether a backup has stopped the container, and will start it again. A prune keeps it. */
  readonly isStoppedForBackup?: (containerId: string) => boolean
  /** This node's volumes that have a home in its swarm. */
  readonly volumeHomes?: {
    hasHome(name: string): boolean
    /** Whether the volume has a home here, or may have one in a swarm that this host has left. A prune keeps it. */
    isProtected(name: string): boolean
    /** Asks the managers to forget the volume's home. @throws conflict if a service names the volume */
    removeHome(name: string): Promise<void>
    unusedCopies(): readonly InactiveCopy[]
    standbyAges(): readonly { readonly copyId: string; readonly ageMs: number }[]
    /** Lets the containers of an armed volume answer without a lease. */
    unfence(name: string): Promise<void>
    transfers(): readonly { readonly name: string; readonly receivedBytes: number; readonly totalBytes: number }[]
  }
  /** The packages that were uploaded to this node for an upgrade, by digest. */
  readonly packageUploads: {
    /** Describes a stored package. @throws notFound `noSuchPackage` */
    inspect(digest: string): Promise<PackageJson>
    read(digest: string): NodeJS.ReadableStream
    /** Stores a package. @throws invalid `badPackage`; unavailable `diskFull` */
    store(digest: string, sizeBytes: number, content: AsyncIterable<Uint8Array>): Promise<PackageJson>
  }
  /**
   * Returns the path at which this process finds the source of a bind mount. By default that is the path itself; a
   * simulated host has its own root.
   */
  readonly hostPath?: (path: string) => string
  /** Looks for a Compose project in the data root of a dockerd on this host. */
  readonly findDockerdProject?: (project: string) => Promise<DockerdProject | null>
  /** The fullest file system of the data root. */
  readonly diskStatus?: () => DiskStatus | null
  /** Finds what keeps containers from working on this host. */
  readonly checkHost: () => Promise<readonly Finding[]>
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  /**
   * How many bytes that were written to a unix socket its reader has not taken (SIOCOUTQ of unix(7), with the kernel's
   * own overhead).
   */
  readonly unreadBytes: (fd: number) => number
  /** Returns the response to a domain's check in place of a request, for containers without a network namespace. Null for a closed port. */
  readonly checkContainer?: (
    container: { readonly id: string },
    check: DomainCheckJson,
    signal: AbortSignal,
  ) => Promise<{ readonly status: number; readonly page?: PageJson } | null>
  /** Returns the TCP sockets on which a running container listens on loopback, such as "127.0.0.1:80". */
  readonly containerLoopbackSockets?: (container: {
    readonly id: string
    readonly state: { readonly pid: number }
  }) => Promise<readonly string[]>
  /** Returns the TCP ports on which a running container listens, other than on loopback. */
  readonly containerPorts?: (container: {
    readonly id: string
    readonly state: { readonly pid: number }
  }) => Promise<readonly number[]>
  /** Returns the paths of the Unix sockets on which a running container listens. */
  readonly containerUnixSockets?: (container: { readonly state: { readonly pid: number } }) => Promise<string[]>
  /** Makes the Redis servers in a task's container save their data. Returns a message if they have not. */
  readonly saveRedis?: (container: { readonly id: string }) => Promise<readonly string[]>
  /** Returns the paths that visitors have requested most often from this node's gateway. */
  readonly visitedPaths?: () => Promise<readonly RoutePaths[]>
}

/** The newest version of Docker's API that is served. */
export const API_VERSION = '1.55'
/** The oldest version of Docker's API that is served. */
export const MIN_API_VERSION = '1.12'
