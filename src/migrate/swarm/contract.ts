import type { Clock } from '../../common/clock.js'
import type { Labels } from '../../common/rules/labels.js'
import type { Info, MountPoint, Volume } from './objects.js'
import type { Progress } from './progress.js'

export type Engine = 'docker' | 'shoal'
export type Method = 'GET' | 'POST' | 'DELETE'
export type Settings = Readonly<Record<string, unknown>>

/** A node of Docker's swarm, as the migration reaches it. */
export interface NodeAddress {
  readonly id: string
  readonly hostname: string
  readonly address: string
  /** Whether the command runs on this node. */
  readonly isLocal: boolean
}

/** What `plan` reads on a host, without Shoal and without changing anything. */
export interface HostFacts {
  readonly docker: Info
  /** Null if Shoal is not installed or does not run. */
  readonly shoal: Info | null
  /** Whether a version of Shoal is installed whose agent this command can talk to. */
  readonly hasAgent: boolean
  /** Absent if Shoal is not installed. */
  readonly shoalVersion?: string
  readonly hasWireGuard: boolean
  /** The unit file of docker.service; "" if systemd has none. */
  readonly unitFile: string
  /** dockerd's daemon.json. */
  readonly settings: Settings
  /** The addresses that the node joined Docker's swarm with; "" for defaults. */
  readonly listenAddress: string
  readonly dataPathAddress: string
  /** On the file system of Shoal's data root. */
  readonly freeBytes: number
  readonly volumes: readonly Volume[]
  /** By name, for the volumes that were asked for, and the anonymous ones of containers. */
  readonly usage: Readonly<Record<string, { readonly bytes: number; readonly isEmpty: boolean }>>
  readonly images: readonly { readonly id: string; readonly names: readonly string[]; readonly bytes: number }[]
  readonly shoalImageIds: readonly string[]
  /** The running containers. */
  readonly containers: readonly ContainerFacts[]
  /** The sources of their bind mounts that have been removed since. */
  readonly missingPaths: readonly string[]
}

export interface ContainerFacts {
  readonly name: string
  /** "" if it is no task. */
  readonly taskId: string
  readonly imageId: string
  readonly mounts: readonly MountPoint[]
  /** The size of its writable layer. */
  readonly layerBytes: number
}

/** The copy of a volume from one engine to the other, on one host. */
export interface VolumeCopy {
  readonly name: string
  readonly to: Engine
  readonly dockerRoot: string
  /** Identifies the switch. A copy that was finished under this ID is never made again. */
  readonly switchId: string
  /** What Shoal's volume gets beside Docker's labels. Version 0.2.0 ignores them; the mounts have them too. */
  readonly labels?: Labels
}

/** What the migration does on a host that has Shoal. Every operation is idempotent, and its values are JSON. */
export interface HostOperations {
  /** Calls the Engine API of one of the host's daemons. Rejects only if there is no response. */
  request(engine: Engine, method: Method, path: string, body?: object): Promise<{ status: number; body: unknown }>
  /** Adds these keys to Shoal's daemon.json, and restarts the daemon. */
  configureShoal(settings: Settings): Promise<void>
  /** Answers `probeUdp` on this port until it is called with null. */
  answerUdp(port: number | null): Promise<void>
  probeUdp(address: string, port: number): Promise<boolean>
  probeTcp(address: string, port: number): Promise<boolean>
  /** Copies those of the images that Docker has here into Shoal. Resolves with the reasons of failures. */
  importImages(dockerRoot: string, references: readonly string[]): Promise<string[]>
  /** Copies a volume that is in use, to a directory that no engine reads. The copy is discarded when the command ends. */
  precopyVolume(copy: VolumeCopy): Promise<void>
  /** Copies the rest, verifies the copy, and makes it the engine's volume. What had the name before is kept. */
  finishVolume(copy: VolumeCopy): Promise<void>
  isDockerRunning(dockerRoot: string): Promise<boolean>
  /** Rejects if the stopped dockerd could not start and rejoin its swarm. */
  checkDocker(dockerRoot: string, unitFile: string): Promise<void>
  /** Masks Docker's units, so that they stay stopped after a reboot, and begins to stop them. */
  stopDocker(): Promise<void>
  /** Waits until dockerd and its containers have exited. Then its socket and its published ports belong to Shoal. */
  replaceDocker(dockerRoot: string): Promise<void>
  /** Unmasks Docker's units, and begins to start them. */
  startDocker(dockerRoot: string): Promise<void>
  /** Copies the directory with Shoal's Raft state, which `swarm leave` deletes. Resolves with the copy's path. */
  saveShoalState(switchId: string): Promise<string>
}

export interface Host extends HostOperations {
  /** `volumes`: the names of those to measure. */
  facts(volumes: readonly string[]): Promise<HostFacts>
  /** Installs the package that the user has named. */
  install(): Promise<void>
}

/** Everything that the steps use of the world outside. */
export interface MigrationModules {
  readonly clock: Clock
  /** The host that the command runs on. */
  readonly local: Host
  /** The same object for each call with the same node. */
  host(node: NodeAddress): Host
  readonly progress: { load(): Promise<Progress | null>; save(progress: Progress): Promise<void> }
  /** The values of Docker's secrets by ID, from this manager's files. @throws as `readSecrets` */
  readSecrets(dockerRoot: string, unlockKey: string | null): Promise<ReadonlyMap<string, Buffer>>
  /** @throws invalid `badUnlockKey` */
  checkUnlockKey(dockerRoot: string, unlockKey: string): Promise<void>
  /** Asks the user once for Docker's unlock key. */
  unlockKey(): Promise<string>
  newId(): string
  log(line: string): void
  warn(line: string): void
}

export interface Ports {
  readonly manager: number
  readonly dataPath: number
}

/** What the user chooses. */
export interface MigrationOptions {
  /** The names of services that are not imported. */
  readonly skip: readonly string[]
  /** The names of services that may start without the files in their anonymous volumes. */
  readonly renewAnonVolumes?: readonly string[]
  /** By volume name: the node whose copy is used. */
  readonly homes: Readonly<Record<string, string>>
  readonly ports: Partial<Ports>
  readonly hasPackage: boolean
  readonly waitTimeoutMs: number
}
