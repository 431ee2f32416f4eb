import type { Readable } from 'node:stream'
import type { Int64, UserMaps } from '../common/index.js'
import type { Freezer } from './freezer.js'
import type { CopyIdentity, LocalVolumeCopies, VolumeCopies } from './volume/copies.js'
import type { ImageMonitor } from './volume/image-monitor.js'
import type { VolumeSources } from './volume/sources.js'

/** A digest: `sha256:` and 64 hexadecimal digits. */
export type Digest = string

/** A blob by its digest, as manifests name it. */
export interface Descriptor {
  readonly mediaType: string
  readonly digest: Digest
  readonly size: number
  readonly annotations?: Readonly<Record<string, string>>
  readonly platform?: ImagePlatform
}

/** What an image runs on. */
export interface ImagePlatform {
  readonly os: string
  readonly architecture: string
  readonly variant?: string
}

/** The configuration of an OCI image (image-spec config.md). Unknown members are kept. */
export interface ImageConfig {
  readonly architecture: string
  readonly os: string
  readonly variant?: string
  readonly created?: string
  readonly author?: string
  readonly config?: {
    readonly User?: string
    readonly ExposedPorts?: Readonly<Record<string, object>>
    readonly Env?: readonly string[]
    readonly Entrypoint?: readonly string[] | null
    readonly Cmd?: readonly string[] | null
    /** Docker's flag about the commands of a Dockerfile. */
    readonly ArgsEscaped?: boolean
    readonly Volumes?: Readonly<Record<string, object>> | null
    readonly WorkingDir?: string
    readonly Labels?: Readonly<Record<string, string>> | null
    readonly StopSignal?: string
    readonly Shell?: readonly string[]
    readonly OnBuild?: readonly string[] | null
    readonly Healthcheck?: {
      Test?: string[]
      Interval?: Int64
      Timeout?: Int64
      StartPeriod?: Int64
      StartInterval?: Int64
      Retries?: Int64
    }
  }
  /** Docker's fields about the container that a commit was made from, and how it was configured. */
  readonly container?: string
  readonly container_config?: Readonly<Record<string, unknown>>
  readonly rootfs: { readonly type: 'layers'; readonly diff_ids: readonly Digest[] }
  readonly history?: readonly {
    readonly created?: string
    readonly created_by?: string
    readonly author?: string
    readonly comment?: string
    readonly empty_layer?: boolean
  }[]
}

/** An image of this host, with the digest by which other nodes fetch it. */
export interface ImageIdentity {
  readonly id: Digest
  readonly digest: Digest
  readonly platforms?: readonly ImagePlatform[]
  /** Whether a registry is known to have the image under the requested name. */
  readonly isPublished?: boolean
  /** The stack or Compose project that it was built for. */
  readonly project?: string
}

/** One image as this host has it. `id` is the digest of its config. */
export interface Image {
  readonly id: Digest
  readonly config: ImageConfig
  /** The image's tags in docker's short form, such as "busybox:latest" for "docker.io/library/busybox:latest". */
  readonly repoTags: readonly string[]
  /** The image's digests, such as "busybox@sha256:...". */
  readonly repoDigests: readonly string[]
  /** The size of all unpacked layers together, in bytes. */
  readonly sizeBytes: number
  readonly createdMs: number
  readonly lastTaggedMs: number
  /**
   * The time at which the image was last pulled, loaded or built on this host. It is absent if an older version did
   * that.
   */
  readonly arrivedMs?: number
  readonly parent: Digest | null
  /** The exact bytes of the config blob. */
  readonly rawConfig: Uint8Array
  readonly manifest: Descriptor | null
  /** The size of each unpacked layer in bytes, the lowest first. */
  readonly layerSizes: readonly number[]
}

/** One JSON object of a pull, push, load or build stream, as docker prints it. */
export interface ProgressMessage {
  readonly status?: string
  readonly id?: string
  readonly progressDetail?: { readonly current?: number; readonly total?: number }
  readonly progress?: string
  readonly stream?: string
  /** Additional data. If it is a text, it contains bytes in base64. */
  readonly aux?: object | string
}
/** Gets the messages about progress. */
export type OnProgress = (message: ProgressMessage) => void

/** The credentials for a registry: the decoded X-Registry-Auth header, and the client's name. */
export interface RegistryAuth {
  /** The client's own User-Agent, which is passed on to the registry. */
  readonly userAgent?: string
  readonly username?: string
  readonly password?: string
  readonly auth?: string
  readonly identitytoken?: string
  readonly registrytoken?: string
  readonly serveraddress?: string
}

/** How an image is pulled. */
export interface PullOptions {
  readonly platform?: ImagePlatform
  readonly auth?: RegistryAuth
  readonly allTags?: boolean
  readonly onProgress?: OnProgress
  readonly signal?: AbortSignal
  /**
   * A check of the estimated disk space of the missing layers, which replaces the store's `reclaimSpace`. It may refuse
   * the pull.
   */
  readonly checkSpace?: (bytes: number) => Promise<void>
}

/** What a registry has under a name. */
export interface RemoteImage {
  readonly descriptor: Descriptor
  readonly platforms: readonly ImagePlatform[]
}

/** An image of a registry for one platform, without its layers. */
export interface DescribedImage {
  /** The full name, with the digest that it stands for now. */
  readonly reference: string
  readonly manifest: Descriptor
  readonly id: Digest
  readonly config: ImageConfig
}

/** What a removal has done, as docker writes it. */
export type ImageDeletion = { readonly Untagged: string } | { readonly Deleted: string }

/** One result of a search. */
export interface SearchResult {
  readonly name: string
  readonly description: string
  readonly stars: number
  readonly isOfficial: boolean
}

/** Images: blobs by digest, references, and layers as overlay snapshots. All names are docker's, and may be short. */
export interface ImageService {
  start(): Promise<void>
  stop(): Promise<void>
  /** Pulls an image, and returns when it is complete on disk and its reference is durable. */
  pull(reference: string, options: PullOptions): Promise<Image>
  push(
    reference: string,
    options: {
      readonly auth?: RegistryAuth
      readonly onProgress?: OnProgress
      readonly signal?: AbortSignal
      /** The only platform to push, if the image is for several. */
      readonly platform?: ImagePlatform | undefined
    },
  ): Promise<void>
  /** Returns what a registry has under a name (docker distribution inspect). */
  resolveRemote(
    reference: string,
    options: { readonly auth?: RegistryAuth; readonly signal?: AbortSignal },
  ): Promise<RemoteImage>
  /** The digest that a registry has under a tag. Registries do not count this as a pull. */
  remoteDigest(reference: string, options: Pick<PullOptions, 'auth' | 'signal'>): Promise<string>
  /** Describes the image that a pull would bring, and stores nothing. */
  describe(reference: string, options: Pick<PullOptions, 'platform' | 'auth' | 'signal'>): Promise<DescribedImage>
  /**
   * Checks whether a registry accepts the credentials. Returns the identity token that replaces them from now on, or
   * "".
   */
  login(host: string, options: { readonly auth: RegistryAuth; readonly signal?: AbortSignal }): Promise<string>
  /** The repositories of a registry ("host/term", or Docker Hub's) whose names or descriptions contain the term. */
  search(
    term: string,
    options: { readonly limit: number; readonly auth?: RegistryAuth | undefined },
  ): Promise<readonly SearchResult[]>
  /**
   * Creates an image with one layer from a tar, in any compression that libarchive reads. `changes`: instructions of a
   * Dockerfile (CMD ENV EXPOSE ...).
   */
  import(
    tar: Readable,
    options: {
      readonly reference?: string
      readonly message?: string
      readonly changes?: readonly string[]
      readonly platform?: ImagePlatform
    },
  ): Promise<Image>
  /** Loads a docker-archive or an OCI layout. Returns the references and ids. */
  load(
    tar: Readable,
    options: {
      readonly onProgress?: OnProgress
      readonly platform?: ImagePlatform
      /**
       * A check for an archive that is not trusted. It gets the names of each image before any is loaded, and throws to
       * refuse the archive. Nothing but these names is then changed of the images that exist.
       */
      readonly authorize?: (names: readonly string[]) => void
    },
  ): Promise<readonly string[]>
  /** Exports images as an archive. With a platform, images for several platforms are reduced to that one. */
  save(references: readonly string[], platform?: ImagePlatform): Promise<Readable>
  /** The files and links of an image's last layer, each with its `fileDigest`. That of a large file is of its contents, not its time. */
  topLayerFiles(reference: string): Promise<ReadonlyMap<string, string>>
  list(): Promise<readonly Image[]>
  /**
   * Finds an image by its reference, its id, or an unambiguous beginning of the id. With a platform, it is what the
   * name stands for there, which may only be here packed. @throws notFound `noSuchImage`, with docker's text "No such
   * image: X"
   */
  get(referenceOrId: string, platform?: ImagePlatform): Promise<Image>
  /** The same, unpacked for containers. */
  unpacked(referenceOrId: string, platform: ImagePlatform): Promise<Image>
  /** Whether the reference means this image now, on some platform. */
  isCalled(id: Digest, reference: string): boolean
  /**
   * The image that a reference or id means now, followed by those that it was made from here. Empty if there is none,
   * or for "".
   */
  lineageOf(referenceOrId: string): readonly Digest[]
  tag(source: string, target: string): Promise<void>
  /**
   * The digests under which registries have layers that another engine got from there, and that were packed again here.
   * Pushes and pulls need not transfer these again.
   */
  addLayerAliases(
    layers: readonly { readonly diffId: Digest; readonly digest: Digest; readonly repository: string }[],
  ): Promise<void>
  /**
   * Removes an image or one of its names. `inUse(id)`: names a container that uses the image, preferably a running one,
   * or null. A running container protects the image even with `force`. @throws conflict `imageInUse`
   */
  remove(
    reference: string,
    options: {
      readonly force: boolean
      readonly prune: boolean
      /** Removes the image only if it has exactly these platforms. @throws notFound `noSuchImage`, invalid `otherPlatforms` */
      readonly platforms?: readonly ImagePlatform[]
      readonly inUse: (id: Digest) => { readonly container: string; readonly running: boolean } | null
    },
  ): Promise<readonly ImageDeletion[]>
  /** Creates an image of a container's writable layer and the image below it. */
  commit(options: {
    readonly container: string
    readonly image: Digest
    readonly config: ImageConfig['config']
    readonly containerConfig?: NonNullable<ImageConfig['container_config']>
    /** What ran in the container, for the image's history. */
    readonly command: string
    readonly reference?: string
    readonly comment?: string
    readonly author?: string
  }): Promise<Image>
  /**
   * Creates an image for a builder: the first `layers` layers of the base (by default all of them), and a writable layer
   * on top. It gets no name.
   */
  derive(options: {
    readonly base: Digest | null
    readonly layers?: number
    /** The key of the writable layer; null if there is none. */
    readonly snapshot: string | null
    readonly parent: Digest | null
    /** Returns the new image's configuration. `diffId` is that of the new layer, or null if nothing was written. */
    readonly config: (diffId: Digest | null) => ImageConfig
    /** Whether a part of the image came from elsewhere. */
    readonly isForeign?: boolean
  }): Promise<Image>
  /**
   * The images that this host has built or committed from this one; null for those that were made from none. Pulled and
   * loaded images are never among them.
   */
  childrenOf(id: Digest | null): Promise<readonly Image[]>
  setParent(id: Digest, parent: Digest): Promise<void>
  onEvent(
    listener: (event: {
      readonly action: 'pull' | 'push' | 'tag' | 'untag' | 'delete' | 'import' | 'load' | 'save'
      readonly id: string
      readonly name: string
      /** The image's labels. */
      readonly labels: Readonly<Record<string, string>>
    }) => void,
  ): () => void
  /**
   * Finds the image that services mean by a reference. One with a digest finds it under any name. With `id`, an image's ID or
   * the digest of an index, it finds that image even if the name has moved to another. Null if this host lacks it.
   */
  identify(reference: string, id?: Digest): Promise<ImageIdentity | null>
  /** Returns how many bytes all layers take, and how many each image shares with others, for `system df`. */
  usage(): Promise<{ readonly layersBytes: number; readonly sharedBytes: ReadonlyMap<Digest, number> }>
}

/** The directories that the shim mounts (docs/internals/shim-protocol.md, "shim.json"). They are absolute. */
export interface RootfsPlan {
  readonly lower: readonly string[]
  readonly upper: string
  readonly work: string
  /**
   * Mounts the overlay `volatile`: neither fsync nor unmount flushes. The upper directory cannot be mounted as such
   * again.
   */
  readonly isVolatile?: boolean
}

/** The kind of a change, by the Engine API's numbers. */
export type ChangeKind = 0 | 1 | 2 // modified, added, deleted, as the Engine API numbers them

/** Writable layers of containers over an image's snapshots. */
export interface SnapshotService {
  /**
   * Creates a writable layer. Idempotent for each key. Without an image the tree is empty. A bare one lacks the mount
   * points that containers need. One that is not synced may be lost in a power failure, with everything in it.
   */
  prepare(
    containerId: string,
    image: Digest | null,
    options?: { readonly isBare?: boolean; readonly isSynced?: boolean },
  ): Promise<RootfsPlan>
  get(containerId: string): Promise<RootfsPlan>
  remove(containerId: string): Promise<void>
  /**
   * Removes any directory; it need not exist. Several that are named in one turn of the event loop take little longer
   * than one.
   */
  removeTree(path: string): Promise<void>
  /** The size of the writable layer, in bytes. */
  usage(containerId: string): Promise<number>
  changes(containerId: string): Promise<readonly { readonly path: string; readonly kind: ChangeKind }[]>
  /**
   * Runs `fn` with the merged tree mounted in a private place, to write to it. The container must not have a process
   * meanwhile, since that could not write any more.
   */
  withMounted<T>(containerId: string, fn: (root: string) => Promise<T>): Promise<T>
  /**
   * The same for reading, which is possible while the container runs. Whether changes made meanwhile are seen is not
   * certain.
   */
  withView<T>(containerId: string, fn: (root: string) => Promise<T>): Promise<T>
  /**
   * Reads a file of the merged tree without mounting it. Removed files and links are handled inside the root. Null if
   * the file does not exist. It returns at most `maxBytes`.
   */
  readFile(plan: RootfsPlan, path: string, maxBytes: number): Promise<Uint8Array | null>
  list(): Promise<readonly string[]>
}

/** A volume. */
export interface VolumeRecord {
  readonly name: string
  readonly driver: string
  readonly mountpoint: string
  /** The volume's labels. Null means that none were given, as opposed to an empty set. */
  readonly labels: Readonly<Record<string, string>> | null
  readonly options: Readonly<Record<string, string>> | null
  readonly createdMs: number
  readonly anonymous: boolean
  /** What the plugin says; local if it is absent. */
  readonly scope?: 'local' | 'global'
  readonly status?: Readonly<Record<string, unknown>>
  /** The identity of this copy, once the volume has had a home in a swarm. */
  readonly cluster?: CopyIdentity
  /** Whether `shoald --repair` has rebuilt this record, so that it has lost its labels and `cluster`. */
  readonly isRebuilt?: boolean
  /** The attempt to move the volume for which it is sealed. Nothing can mount it meanwhile. */
  readonly sealedBy?: string
  /** Whether this retired copy was a standby whose volume the managers no longer knew. */
  readonly isOrphaned?: boolean
  /** The members of a group, which are directories of its data. Containers mount only members. */
  readonly members?: Readonly<Record<string, Pick<VolumeRecord, 'labels' | 'createdMs'>>>
  /** The name of a member's group, whose `cluster` and `sealedBy` the member shows. */
  readonly group?: string
}

/** A volume migrated from another engine. It becomes visible when its data is complete and on disk. */
export interface MigratedVolume {
  readonly createdMs: number
  readonly isAnonymous: boolean
  /** The engine that had it, which is shown with the volume. */
  readonly engine: string
  /** The directory whose contents are copied; null for none, as with volumes that are mounted. */
  readonly data: string | null
  /**
   * Whether `data` is a complete copy on disk, in a directory `.tmp-*` of the volume root. It is renamed instead of
   * copied, and an existing volume of the name becomes a retired copy.
   */
  readonly isStaged?: boolean
  readonly signal?: AbortSignal
  readonly onBytes?: (bytes: number) => void
}

/** The volumes of this host. */
export interface VolumeService {
  readonly sources: VolumeSources
  readonly copies: VolumeCopies & {
    readonly operations: LocalVolumeCopies['operations']
    readonly readActive: LocalVolumeCopies['readActive']
    readonly monitor: Pick<ImageMonitor, 'start' | 'check' | 'stop'>
  }
  /** The freezer of a volume's writers for its snapshots, which the container runtime needs. */
  readonly freezer: Freezer
  start(): Promise<void>
  /**
   * Creates a volume, or returns the existing one if name and driver agree. An empty name gives an anonymous volume with
   * 64 hexadecimal digits. If a plugin has lost its volume, it is made again, unless `isHeld` says that a container
   * relies on it. @throws conflict if the driver differs, or if an `inherited` volume's name exists; notFound
   * `noVolumeDriver` if there is no such plugin
   */
  create(spec: {
    readonly name?: string
    readonly driver?: string
    readonly labels?: Readonly<Record<string, string>>
    readonly options?: Readonly<Record<string, string>>
    readonly isHeld?: (name: string) => boolean
    readonly inherited?: MigratedVolume
    /** Whether the volume is for a container that has no record yet. Until `keep`, `sweep` may remove it. */
    readonly isUnclaimed?: boolean
  }): Promise<VolumeRecord>
  /** The container that an unclaimed volume was made for has its record now. */
  keep(name: string): Promise<void>
  /**
   * Removes the volumes that the last daemon created for containers whose creation never finished. Call it after a
   * restart.
   */
  sweep(isUsed: (name: string) => boolean): Promise<void>
  /** Calls the listener for each new volume before `create` resolves. Returns a function that unsubscribes. */
  onCreate(listener: (volume: VolumeRecord) => void): () => void
  /** Returns a volume. It asks plugins too, also about volumes that were not made here. */
  get(name: string): Promise<VolumeRecord>
  has(name: string): Promise<boolean>
  /** Lists the volumes, including all that plugins list. `onWarning` is called for plugins that do not respond. */
  list(onWarning?: (text: string) => void): Promise<readonly VolumeRecord[]>
  /**
   * Removes a volume, and returns it. `force`: returns null if there was none, and removes the record even if the
   * plugin refuses. `users`: is called under the volume's lock.
   */
  remove(
    name: string,
    options: { readonly force: boolean; readonly users?: (name: string) => readonly string[] },
  ): Promise<VolumeRecord | null>
  /**
   * Creates a volume usable for a container (mounts nfs, tmpfs and binds, or asks the plugin). Idempotent. Returns the
   * path to bind.
   */
  mount(name: string, containerId: string): Promise<string>
  /** Unmounts a volume for a container. If a plugin refuses, that is logged, and the container ends all the same. */
  unmount(name: string, containerId: string): Promise<void>
  /** Unmounts volumes in the background for containers of the last daemon that are gone. Call it after a restart. */
  settle(isLive: (containerId: string) => boolean): void
  /** The size in bytes; −1 for a plugin's volume. */
  usage(name: string): Promise<number>
  users(name: string): readonly string[]
  /** The names of all present drivers. */
  drivers(): Promise<readonly string[]>
  /** The names of the drivers of recorded volumes. */
  driversInUse(): ReadonlySet<string>
}

// ------------------------------------------------------------------------------------------------ containers and shims

/** OCI runtime-spec config.json; typed loosely, since the native side validates it. */
export type OciSpec = Record<string, unknown>

/** The destination to which the shim sends lines, in addition to the file (docs/internals/shim-protocol.md, "Logs"). */
export interface ShimForward {
  readonly driver: 'syslog' | 'journald' | 'gelf' | 'fluentd'
  readonly network: 'udp' | 'tcp' | 'unix' | 'unixgram'
  /** An IP address or an absolute path. */
  readonly address: string
  readonly port: number
  /** The settings for TLS: the program shoal-tls, the name that the server has to prove, and further arguments. */
  readonly tls?: { readonly program: string; readonly name: string; readonly arguments: readonly string[] } | null
  readonly format: 'unix' | 'rfc3164' | 'rfc5424' | 'rfc5424micro'
  /** The syslog facility, from 0 to 23. */
  readonly facility: number
  readonly tag: string
  readonly hostname: string
  /** How much output is kept while the server does not take any, in bytes. */
  readonly bufferBytes: number
  /** The same in lines; 0 or absent for no such limit. */
  readonly bufferLines?: number
  /** Fields that are sent with each line: those of the journal, of GELF, or of Fluentd's record. */
  readonly fields: Readonly<Record<string, string>>
  /** The compression of GELF over UDP. Its level is from -1 to 9. */
  readonly compression?: 'gzip' | 'zlib' | 'none'
  readonly compressionLevel?: number
  /**
   * Whether Fluentd gets times with nanoseconds. The next field says whether a message is kept until Fluentd has
   * acknowledged it.
   */
  readonly subSecond?: boolean
  readonly acknowledged?: boolean
  /** Whether the container starts even if the server does not answer. */
  readonly async?: boolean
  /**
   * The pause between attempts to reach the server, in ms. After `retriesMax` failed attempts in a row, waiting lines
   * are dropped (0: never).
   */
  readonly retryMs?: number
  readonly retriesMax?: number
}

/** How the shim writes a container's log. */
export interface ShimLog {
  readonly driver: 'json-file'
  /** The log file, or null if the lines go only to `forward` or `plugin`. */
  readonly path: string | null
  readonly maxSizeBytes: number
  readonly maxFiles: number
  /** The program that compresses rotated files; null if they stay as they are. */
  readonly compressor?: string | null
  readonly mode: 'blocking' | 'non-blocking'
  readonly bufferBytes: number
  readonly extra: Readonly<Record<string, string>> | null
  readonly forward?: ShimForward | null
  /** Whether lines also go to the FIFO of `connectLog`. */
  readonly plugin?: boolean
}

/** Everything that the shim has to know to run a container. */
export interface LaunchSpec {
  readonly id: string
  readonly spec: OciSpec
  /** Whether the environment has values of secrets, so that the run directory must be in memory. */
  readonly hasSecrets?: boolean
  readonly rootfs: RootfsPlan | null
  /** The SELinux label of all files; "" or absent to keep their own. */
  readonly mountLabel?: string
  /** The ids with which files are shown, by mapped mounts; absent to show their own. */
  readonly users?: UserMaps | null
  readonly tty: boolean
  readonly stdin: boolean
  readonly stdinOnce: boolean
  readonly log: ShimLog | null
  /** The path of the container's group below each cgroup mount. */
  readonly cgroup: string
  /** The compiled filter; null for none. */
  readonly seccomp: Uint8Array | null
  readonly initPath: string | null
  readonly runtime: string | null
  /**
   * How the shim ends the container when the host goes down without a daemon. By default it is SIGTERM and 10 s;
   * negative means without a limit.
   */
  readonly stop?: { readonly signal: number; readonly timeoutSeconds?: Int64 | null }
}

/** How a container has ended. */
export interface ExitRecord {
  readonly exitCode: number
  readonly signal: number
  readonly oomKilled: boolean
  /** The OOM killer has acted although the container had not reached its own memory limit. */
  readonly oomBelowLimit?: boolean
  readonly error: string
  readonly finishedAtMs: number
}

/** One client's view of a process's streams. */
export interface AttachedStreams {
  /** The process's standard input, which `end` closes. It is null if the client has not asked for it. */
  readonly stdin: NodeJS.WritableStream | null
  /** The chunks of both streams in order. It ends when the process is gone and everything was delivered. */
  readonly output: AsyncIterable<{ readonly stream: 'stdout' | 'stderr'; readonly data: Uint8Array }>
  close(): void
}

/** The streams that a client wants. */
export interface AttachRequest {
  readonly stdin: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** Whether the process waits without limit for a client that does not read. Otherwise that client loses output. */
  readonly lossless?: boolean
}

/** A command in a running container. */
export interface ExecSpec {
  readonly id: string
  /** The process, as the OCI runtime specification describes it. */
  readonly process: Record<string, unknown>
  readonly tty: boolean
  readonly stdin: boolean
}

/** An exec whose process exists, and may be started. */
export interface ExecHandle {
  readonly pid: number
  attach(request: AttachRequest): Promise<AttachedStreams>
  /** Starts the process. It rejects with the stage `exec` if the command was not found. */
  start(): Promise<void>
  readonly exited: Promise<number>
  resize(width: number, height: number): Promise<void>
  signal(signal: number): Promise<void>
}

/** A container whose shim runs. It survives the daemon, and `adopt` finds it again. */
export interface LiveContainer {
  readonly id: string
  readonly pid: number
  /** The time of the container's start, or 0 until it was started. */
  readonly startedAtMs: number
  readonly cgroup: string
  /** Whether the container is frozen, as far as the shim knows. */
  readonly isPaused: boolean
  /**
   * Runs the process. To miss no output, call `attach` before. If it fails, the error has the fields {stage, errno}:
   * ENOENT and EACCES at the stage `exec` mean 127 and 126.
   */
  start(): Promise<void>
  /** The container's exit record, once that is durable in exit.json. The promise never rejects. */
  readonly exited: Promise<ExitRecord>
  attach(request: AttachRequest): Promise<AttachedStreams>
  exec(spec: ExecSpec): Promise<ExecHandle>
  resize(width: number, height: number): Promise<void>
  signal(signal: number, options?: { readonly all?: boolean }): Promise<void>
  pause(): Promise<void>
  resume(): Promise<void>
  /** Sends the log to a plugin's FIFO, beginning with the entries that were not read from the previous one. */
  connectLog(fifo: string): Promise<void>
  update(resources: Record<string, unknown>): Promise<void>
  onOom(listener: () => void): () => void
  /** Calls back when the container is frozen for a snapshot, at once if it is now, and when it is thawed. */
  onFreeze(listener: (isFrozen: boolean) => void): () => void
  /** Null if the container was deleted meanwhile. */
  isolation(): Promise<Isolation | null>
}

/** What a container was created with, whatever its processes or the daemon's settings have changed since. */
export interface Isolation {
  readonly noNewPrivileges: boolean
  /** The user namespace, with a path that is valid while the container runs; null for the host's. */
  readonly users: (UserMaps & { readonly path: string }) | null
}

/** Runs containers behind shims. */
export interface ContainerRuntime {
  /**
   * Writes the run directory and starts a shim. Resolves when the container is created, and its process does not run
   * yet. If it fails, nothing is left.
   */
  create(spec: LaunchSpec): Promise<LiveContainer>
  /**
   * Finds a container after a restart of the daemon. Returns the running container, its exit record, or null if there
   * is no trace of it.
   */
  adopt(id: string): Promise<LiveContainer | ExitRecord | null>
  /**
   * Kills what is still running, and removes the cgroup and the run directory. The latter tells how the container has
   * ended, so it stays until `recorded` resolves. Idempotent.
   */
  delete(id: string, recorded?: Promise<unknown>): Promise<void>
  /** The ids of all run directories, for the check at the start. */
  list(): Promise<readonly string[]>
  /** Whether the container's process was started and has not ended. The shim is not asked. */
  isRunning(id: string): Promise<boolean>
}

/** Whether the container has ended. */
export const isExitRecord = (x: LiveContainer | ExitRecord | null): x is ExitRecord => x !== null && 'exitCode' in x
