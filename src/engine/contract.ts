import type { Socket } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import type { Int64, UserMaps } from '../common/index.js'
import type { NamedValue } from '../common/redact-output.js'
import type { SecretVariable } from '../common/rules/secret-env.js'
import type { StoreSettings } from '../common/rules/store-settings.js'
import type { EndpointRecord, NetworkService, PortPublication } from '../overlay/index.js'
import type { Digest, Image, ImageService, RootfsPlan, SnapshotService, VolumeService } from '../runtime/index.js'
import type {
  ContainerConfig,
  ContainerState,
  CreateContainerBody,
  EndpointSettings,
  EngineEvent,
  HostConfig,
} from './api-types.js'

/** A mount as it was resolved when the container was created (`Mounts` of docker inspect). */
export interface MountPoint {
  readonly type: 'bind' | 'volume' | 'tmpfs' | 'image'
  readonly name: string
  readonly source: string
  readonly destination: string
  readonly driver: string
  readonly mode: string
  readonly rw: boolean
  readonly propagation: string
}

/** How the caller of an exec's start is attached to it. */
export interface ExecAttach {
  readonly tty: boolean
  readonly detachKeys: string
  readonly consoleSize?: readonly [Int64, Int64]
}

/** Everything known about a container. The API builds the responses of inspect and ps from it. */
export interface ContainerView {
  readonly id: string
  /** Without the leading slash. */
  readonly name: string
  readonly createdMs: number
  readonly path: string
  readonly args: readonly string[]
  readonly image: Digest
  /** The image as the user wrote it. */
  readonly imageReference: string
  /** The user's configuration, merged with the image's. */
  readonly config: ContainerConfig
  /** The host configuration, with defaults filled in. */
  readonly hostConfig: HostConfig
  readonly state: ContainerState
  readonly restartCount: number
  readonly mounts: readonly MountPoint[]
  readonly networkMode: string
  /** By network name: the desired settings and, while the container runs, the actual ones. */
  readonly endpoints: ReadonlyMap<
    string,
    { readonly settings: EndpointSettings; readonly record: EndpointRecord | null }
  >
  readonly ports: readonly PortPublication[]
  readonly sandboxKey: string
  readonly logPath: string
  readonly hostnamePath: string
  readonly hostsPath: string
  readonly resolvConfPath: string
  readonly execIds: readonly string[]
  readonly lower: readonly string[]
  readonly upper: string
  readonly work: string
  readonly hasBeenStartedBefore: boolean
  readonly hasBeenManuallyStopped: boolean
  /** The profile of the last run; "" before the first start, and on a host without AppArmor. */
  readonly appArmorProfile: string
  /** The SELinux label of the processes; "" if they have none. */
  readonly processLabel: string
  readonly mountLabel: string
}

/** Everything that is known of an exec. */
export interface ExecView {
  readonly id: string
  readonly containerId: string
  readonly running: boolean
  readonly exitCode: number | null
  /** The process could not be started. The exit code says why, as a shell's would. */
  readonly neverRan: boolean
  readonly pid: number
  readonly tty: boolean
  readonly openStdin: boolean
  readonly openStdout: boolean
  readonly openStderr: boolean
  readonly privileged: boolean
  readonly user: string
  readonly entrypoint: string
  readonly arguments: readonly string[]
  readonly detachKeys: string
}

/** The command of an exec, and how to run it. */
export interface ExecConfig {
  readonly cmd: readonly string[]
  readonly env: readonly string[]
  readonly user: string
  readonly workingDir: string
  readonly tty: boolean
  readonly attachStdin: boolean
  readonly attachStdout: boolean
  readonly attachStderr: boolean
  readonly privileged: boolean
  readonly detachKeys: string
  readonly consoleSize?: readonly [Int64, Int64]
}

/** A piece of output with the stream that it came from. With a terminal there is only stdout. */
export interface OutputChunk {
  readonly stream: 'stdout' | 'stderr'
  readonly data: Uint8Array
}

/** A line of a container's log. */
export interface LogEntry extends OutputChunk {
  /** When the line was written, in RFC 3339 with nanoseconds. */
  readonly time: string
  readonly attributes: Readonly<Record<string, string>>
}

/** Selects lines of a log. */
export interface LogQuery {
  readonly stdout: boolean
  readonly stderr: boolean
  readonly follow: boolean
  readonly sinceMs: number | null
  readonly untilMs: number | null
  /** How many lines from the end; null: all. */
  readonly tail: number | null
}

/** The options of an attach request. */
export interface AttachOptions {
  readonly stdin: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** Whether to deliver what is in the log first. */
  readonly logs: boolean
  /** Whether to continue with new output. */
  readonly stream: boolean
  /** The keys that detach the client, such as "ctrl-p,ctrl-q"; "" for the default. */
  readonly detachKeys: string
  /** Whether the process waits without limit for a client that does not read. Otherwise that client loses output. */
  readonly lossless?: boolean
}

/** A client's connection to a process. */
export interface Attachment {
  readonly tty: boolean
  readonly stdin: Writable | null
  /** Ends with the process, or when the detach keys were typed. */
  readonly output: AsyncIterable<OutputChunk>
  /** Resolves to true if the client detached by keys. */
  readonly detached: Promise<boolean>
  close(): void
}

/** The counters of a container at one moment, with docker's names. */
export interface StatsSample {
  readonly readMs: number
  readonly cpuTotalNs: number
  readonly cpuUserNs: number
  readonly cpuKernelNs: number
  readonly cpuPerCoreNs: readonly number[]
  readonly systemCpuNs: number
  readonly onlineCpus: number
  readonly throttling: { readonly periods: number; readonly throttledPeriods: number; readonly throttledNs: number }
  readonly memoryUsageBytes: number
  readonly memoryMaxUsageBytes: number
  readonly memoryLimitBytes: number
  readonly memoryStats: Readonly<Record<string, number>>
  readonly pidsCurrent: number
  readonly pidsLimit: number
  readonly blkio: readonly {
    readonly major: number
    readonly minor: number
    readonly op: string
    readonly bytes: number
    readonly ops: number
  }[]
  readonly networks: readonly import('../overlay/index.js').InterfaceStats[]
}

/** With `usage`, only CPU time, memory in use and traffic are read, which takes a quarter of the files. */
export type StatsScope = 'all' | 'usage'

/** What a client waits for: the container is not running, exits next, or is removed. */
export type WaitCondition = 'not-running' | 'next-exit' | 'removed'

/** A stopped container migrated from another engine. It becomes visible once it is completely on disk. */
export interface MigratedContainer {
  readonly id: string
  readonly image: Digest
  readonly createdMs: number
  /** The mounts as that engine resolved them, including anonymous volumes and those of `--volumes-from`. */
  readonly mounts: readonly (Pick<MountPoint, 'type' | 'name' | 'source' | 'destination' | 'mode' | 'rw'> & {
    readonly isAnonymous: boolean
  })[]
  readonly state: Pick<ContainerState, 'exitCode' | 'oomKilled' | 'error' | 'startedAtMs' | 'finishedAtMs'> &
    Pick<ContainerView, 'restartCount' | 'hasBeenStartedBefore' | 'hasBeenManuallyStopped'>
  /** The upper directory of the container's overlay. */
  readonly layer: string
  /** Log files of the driver json-file. They keep their names. */
  readonly logs: readonly string[]
  readonly signal?: AbortSignal
  readonly onBytes?: (bytes: number) => void
}

/**
 * The container operations of the Engine API. References are full ids, names or unique id prefixes. Every durable
 * change is on disk before its promise resolves. @throws notFound `noSuchContainer` ("No such container: X")
 */
export interface ContainerService {
  /**
   * Creates a container. @throws conflict `nameInUse`, with Docker's message; notFound `noSuchImage` ("No such image:
   * X:tag"), on which clients pull the image
   */
  create(
    body: CreateContainerBody,
    /** `onNothing`: creates the container without an image (FROM scratch), for a builder. */
    options: {
      readonly name: string
      readonly platform?: string
      readonly onNothing?: boolean
      readonly inherited?: MigratedContainer
      /** Another container replaces this one after a power failure, so nothing of it has to be flushed to the disk. */
      readonly isReplaceable?: boolean
      /** For a task: variables of all its processes, with the host's files that have their values. */
      readonly secretEnv?: readonly (SecretVariable & { readonly path: string })[]
      /** For a task: the host's files that have its secrets, whose values are left out of messages. */
      readonly secretFiles?: readonly { readonly name: string; readonly path: string }[]
      /** Submounts of read-only mounts stay writable unless a mount says otherwise, as before API 1.44. */
      readonly hasWritableSubmounts?: boolean
    },
  ): Promise<{ readonly id: string; readonly warnings: readonly string[] }>
  /** @throws if a migrated container needs anything that this engine does not support, regardless of current state */
  checkMigrated(body: CreateContainerBody): Promise<void>
  /**
   * @throws notModified if it runs already; invalid with fields {exitCode: 126 | 127} and docker's words if the program
   * cannot be run
   */
  start(reference: string): Promise<void>
  /** Replaces the host configuration of a container that does not run. Does nothing if it runs. */
  configure(reference: string, host: HostConfig): Promise<void>
  /**
   * `timeoutSeconds`: −1 means to wait for ever; without it, the container's own time or 10 s. @throws notModified if
   * it is stopped already
   */
  stop(reference: string, options?: { readonly signal?: string; readonly timeoutSeconds?: number }): Promise<void>
  restart(reference: string, options?: { readonly signal?: string; readonly timeoutSeconds?: number }): Promise<void>
  kill(reference: string, signal: string): Promise<void>
  pause(reference: string): Promise<void>
  unpause(reference: string): Promise<void>
  /** Runs the health check of a container that has not passed it yet, beside its interval. Only a pass counts. */
  checkHealthEarly(reference: string): Promise<void>
  rename(reference: string, name: string): Promise<void>
  update(reference: string, changes: HostConfig): Promise<{ readonly warnings: readonly string[] }>
  remove(
    reference: string,
    options: { readonly force: boolean; readonly volumes: boolean; readonly link: boolean },
  ): Promise<void>
  /** Waits from the moment of the call: nothing that happens later is missed. */
  wait(
    reference: string,
    condition: WaitCondition,
    signal: AbortSignal,
  ): Promise<{ readonly exitCode: number; readonly error: string }>
  get(reference: string): ContainerView
  list(): readonly ContainerView[]
  /** A container that uses the image, preferably a running one, including those being created; null if none. */
  userOfImage(id: Digest): { readonly container: string; readonly running: boolean } | null
  size(reference: string): Promise<{ readonly rw: number; readonly rootFs: number }>
  logs(reference: string, query: LogQuery, signal: AbortSignal): AsyncIterable<LogEntry>
  /** The files of a container's log; null if its log driver leaves none on this host. */
  localLog(reference: string): LocalLog | null
  attach(reference: string, options: AttachOptions): Promise<Attachment>
  resize(reference: string, width: number, height: number): Promise<void>
  /** The output of ps for the container's processes, as the host sees them. */
  top(
    reference: string,
    psArgs: string,
  ): Promise<{ readonly titles: readonly string[]; readonly processes: readonly (readonly string[])[] }>
  /** When the data stores in a running container write what they have acknowledged. Null if it has neither a volume nor Redis. */
  storeSettings(reference: string): Promise<StoreSettings[] | null>
  /** The values of a task's secrets, for redacting the output of its commands. Callers must not store or log them. */
  secretValues(reference: string): Promise<NamedValue[]>
  stats(reference: string, scope?: StatsScope): Promise<StatsSample>
  changes(reference: string): Promise<readonly { readonly path: string; readonly kind: 0 | 1 | 2 }[]>
  export(reference: string): Promise<Readable>
  statPath(reference: string, path: string): Promise<PathStat>
  getArchive(reference: string, path: string): Promise<{ readonly stat: PathStat; readonly tar: Readable }>
  putArchive(
    reference: string,
    path: string,
    tar: Readable,
    options: { readonly noOverwriteDirNonDir: boolean; readonly copyUidGid: boolean },
  ): Promise<void>

  execCreate(reference: string, config: ExecConfig): Promise<string>
  /**
   * `attach`: null for a detached exec. @throws invalid with fields {exitCode: 126 | 127} if the command cannot be run
   */
  execStart(execId: string, attach: ExecAttach | null): Promise<Attachment | null>
  /** @throws what `execStart` would refuse at once: conflict `execEnded`, `execRunning`, `paused`, `notRunning` */
  execCheckStart(execId: string): void
  execResize(execId: string, width: number, height: number): Promise<void>
  execInspect(execId: string): ExecView
  /** Kills the exec's process and its descendants, if it still runs. @throws notFound `noSuchExec` */
  execKill(execId: string): Promise<void>

  connect(reference: string, networkId: string, settings: EndpointSettings | null): Promise<void>
  disconnect(reference: string, networkId: string, force: boolean): Promise<void>
  commit(
    reference: string,
    options: {
      readonly reference?: string
      readonly comment?: string
      readonly author?: string
      readonly changes: readonly string[]
      readonly pause: boolean
      readonly config?: ContainerConfig
    },
  ): Promise<Digest>
}

/** What `docker cp` has to know of a path. */
export interface PathStat {
  readonly name: string
  readonly size: number
  /** The mode with the bits of Go's os.FileMode. */
  readonly mode: number
  readonly mtime: string
  readonly linkTarget: string
}

/** The engine's events, as /events sends them. */
export interface EventService {
  publish(event: Omit<EngineEvent, 'timeMs'>): void
  /**
   * Delivers buffered events since `sinceMs`, then new ones until `untilMs` or until the signal aborts. At least the
   * last 256 events are buffered.
   */
  subscribe(options: {
    readonly sinceMs: number | null
    readonly untilMs: number | null
    readonly signal: AbortSignal
  }): AsyncIterable<EngineEvent>
  /** Calls a component of the daemon with each new event, until the returned function is called. It must not throw. */
  listen(listener: (event: EngineEvent) => void): () => void
  /** How many subscribers wait for new events. */
  readonly readers: number
}

/** A container's json-file log. */
export interface LocalLog {
  readonly path: string
  readonly maxFiles: number
  /** What the log options add to each line. */
  readonly attributes: Record<string, string>
}

/** Settings for containers that do not choose their own. They are read at each create and start. */
export interface ContainerDefaults {
  readonly shmBytes: number
  readonly ipcMode: string
  /** "private" or "host"; "" means private on cgroup v2 and host on v1. */
  readonly cgroupnsMode: string
  readonly noNewPrivileges: boolean
  /** "default" is docker's profile. */
  readonly seccomp: 'default' | 'unconfined' | object
  /** The network of containers that name none. */
  readonly network: string
}

/** The engine's directories and container settings. */
export interface EngineOptions {
  readonly dataRoot: string
  /** The id of the data root, which run directories name. */
  readonly dataRootId?: string
  readonly execRoot: string
  /** The absolute path of build/native. */
  readonly nativeDir: string
  /** The parent of every container's cgroup: "/shoal", or a slice of systemd's. */
  readonly cgroupParent: string
  /** Set if that cgroup has limits, which reserve resources for the system. */
  readonly reservation?: {
    /** The cgroup parent of the gateway, outside of the limits. */
    readonly systemCgroupParent: string
    /** For containers without a limit of their own. */
    readonly pidsLimit: number
  }
  /** The directories with CDI spec files; later ones take precedence. Without any, CDI is disabled. */
  readonly cdiSpecDirs?: readonly string[]
  readonly defaultRuntime: string
  readonly runtimes: Readonly<Record<string, { readonly path: string; readonly runtimeArgs?: readonly string[] }>>
  readonly logDriver: string
  readonly logOptions: Readonly<Record<string, string>>
  readonly defaultUlimits: readonly { readonly Name: string; readonly Soft: Int64; readonly Hard: Int64 }[]
  readonly init: boolean
  readonly defaults?: Partial<ContainerDefaults>
  /** Whether containers get SELinux labels, on a host with SELinux. */
  readonly selinux?: boolean
  /** The ids of the user namespaces that containers run in, except for those that ask for the host's. */
  readonly users?: UserMaps | null
  readonly shutdownTimeoutSeconds: number
  readonly liveRestore: boolean
  /** The engine is stopping because the host shuts down. Containers with a restart policy start again at boot. */
  readonly isHostShuttingDown?: boolean
  readonly dns: {
    readonly servers: readonly string[]
    readonly search: readonly string[]
    readonly options: readonly string[]
  }
}

/** The other parts of the daemon that the engine needs. */
export interface EngineModules {
  readonly clock: import('../common/index.js').Clock
  readonly rng: import('../common/index.js').Rng
  readonly logger: import('../common/log.js').Logger
  readonly images: ImageService
  readonly snapshots: SnapshotService
  readonly volumes: VolumeService
  readonly networks: NetworkService
  readonly plugins: import('../runtime/index.js').Plugins
  readonly fences?: ContainerFences
  /** The labels that the swarm has for a volume with a home. They may be newer than those that it was created with. */
  readonly clusterVolumeLabels?: (name: string) => Readonly<Record<string, string>> | undefined
}

/** Fences the containers of volumes with automatic failover (docs/internals/failover.md). */
export interface ContainerFences {
  /** A volume for which the container is fenced, or may be later; null if it has none. */
  fencedVolume(container: ContainerView): string | null
  /** Before anything is mounted. @throws conflict if it needs a fence and cannot have one */
  validate(container: ContainerView): void
  /** Installs the fence, when the container has its network namespace and its process is about to start. */
  admit(container: ContainerView): Promise<void>
}

/** A build command. It runs like a container, but is not listed and emits no events. */
export interface BuildCommand {
  readonly rootfs: RootfsPlan
  readonly args: readonly string[]
  readonly env: readonly string[]
  readonly workingDir: string
  /** The user, written as for a container; empty for root. */
  readonly user: string
  /** Further mounts, in the form of the OCI document. They follow those that every container has. */
  readonly mounts: readonly object[]
  readonly network: 'default' | 'none' | 'host'
  /** Lines of /etc/hosts, as "NAME:ADDRESS". */
  readonly extraHosts: readonly string[]
  /** The size of /dev/shm; null for the usual one. */
  readonly shmBytes: Int64 | null
  readonly ulimits: readonly { readonly name: string; readonly soft: Int64; readonly hard: Int64 }[]
  /** The parent cgroup; "" for the engine's. */
  readonly cgroupParent: string
  /** The host name. The default is BuildKit's, which users see in their prompts and logs. */
  readonly hostname?: string
  /** Set in a deployer's build. */
  readonly limits?: BuildLimits
}

/** The limits of the commands in a deployer's build. */
export interface BuildLimits {
  /** The stack whose network policy applies. */
  readonly stack: string
  /** Memory and swap together. */
  readonly memoryBytes: number
  /** The memory of all deployers' commands on this host together. */
  readonly sharedMemoryBytes: number
  /** 0 for no limit. */
  readonly nanoCpus: number
}

/** How a build's command has ended. */
export interface BuildCommandExit {
  readonly exitCode: number
  /** If the OOM killer has killed one of its processes: whose memory was exhausted. */
  readonly exhausted?: 'own' | 'shared' | 'host'
}

/** The `oom_score_adj` of builds. It is the highest, so the kernel kills a build before any task. */
export const BUILD_OOM_SCORE_ADJ = 1000

/** A network namespace for the downloads of a deployer's build. It reaches what the build's commands reach. */
export interface BuildNetwork extends AsyncDisposable {
  /** Opens a TCP connection to an IP address. */
  connect(address: string, port: number): Promise<Socket>
}

/** The Linux security modules that confine containers on this host. */
export interface Confinement {
  readonly modules: readonly ('apparmor' | 'selinux')[]
  /** Why containers that should be confined are not. */
  readonly warnings: readonly string[]
}

/** The devices that containers on this host can request by name. */
export interface DeviceInventory {
  readonly specDirs: readonly string[]
  /** Each CDI device with its fully qualified name, and the paths of its own device nodes on the host. */
  readonly devices: readonly { readonly name: string; readonly nodes: readonly string[] }[]
  /** The names of the CDI devices that are one GPU each. */
  readonly gpus: readonly string[]
  /** Whether a request for GPUs can be served, by CDI or by NVIDIA's hook. */
  readonly hasGpuDriver: boolean
  /** Why spec files or devices were left out. */
  readonly warnings: readonly string[]
}

/** The container engine of one host. */
export interface Engine {
  readonly containers: ContainerService
  readonly events: EventService
  readonly images: ImageService
  readonly volumes: VolumeService
  readonly networks: NetworkService
  confinement(): Promise<Confinement>
  /** Reads an image's /etc/passwd and /etc/group. Null stands for a missing file. */
  imageAccounts(image: Pick<Image, 'id'>): Promise<{ readonly passwd: string | null; readonly group: string | null }>
  /** Returns the SHA-256 of some of an image's files and links, by their paths without the first slash. */
  imageFiles(image: Pick<Image, 'id'>, selection: FileSelection): Promise<Map<string, string>>
  /** The built-in log drivers and the enabled log plugins. */
  logDrivers(): Promise<readonly string[]>
  /** Reads the CDI spec files, as far as they have changed. */
  devices(): Promise<DeviceInventory>
  /**
   * Resolves when the command has ended. If the signal aborts, the command is killed. When the promise settles,
   * nothing of it is left.
   *
   * @throws invalid `execFailed` with field `exitCode` for a program that cannot be run
   */
  runBuildCommand(
    command: BuildCommand,
    options: {
      readonly onOutput: (stream: 'stdout' | 'stderr', data: Uint8Array) => void
      readonly signal: AbortSignal
    },
  ): Promise<BuildCommandExit>
  /** Creates a network namespace with the network policy of a stack. */
  openBuildNetwork(stack: string): Promise<BuildNetwork>
  /**
   * Loads the records, adopts running containers, completes or rolls back operations interrupted by a crash, starts the
   * networks, and applies restart policies.
   */
  start(): Promise<void>
  /** Stops all containers gracefully within the timeout, unless live-restore is on. */
  stop(): Promise<void>
}

/** Selects files by their paths. Two selections with the same key select the same files. */
export interface FileSelection {
  readonly key: string
  readonly includes: (path: string) => boolean
}
