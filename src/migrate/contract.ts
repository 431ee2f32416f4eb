/**
 * What another engine on this host has stored, in terms that Shoal can take over. Everything is only read: nothing here
 * may change a byte below the engine's data root.
 */
export const KINDS = ['images', 'volumes', 'networks', 'containers'] as const
/** The kinds of objects that can be migrated. */
export type Kind = (typeof KINDS)[number]

/** `sha256:` and 64 hexadecimal digits. */
export type Digest = string

/** A layer as the other engine has it. */
export interface LayerSource {
  /** The chain id (image-spec config.md, Layer ChainID). */
  readonly chainId: Digest
  /** The unpacked size in bytes. If only the packed layer is stored, it is the packed size. */
  readonly sizeBytes: number
  /** The packed layer that was stored with the image; null if the layer has to be packed again. */
  readonly blob: Digest | null
}

/** A layer that registries are known to have. */
export interface KnownLayer {
  readonly diffId: Digest
  readonly digest: Digest
  /** The repository, such as "docker.io/library/busybox". */
  readonly repository: string
}

/** An image of the other engine. */
export interface ImageSource {
  /** The digest of its configuration, which is its id in Shoal. */
  readonly id: Digest
  /** "busybox:latest", "localhost:5000/me/app:1" */
  readonly tags: readonly string[]
  /** "busybox@sha256:..." */
  readonly digests: readonly string[]
  /** The image that it was built or committed from; null if that is not stored here. */
  readonly parent: Digest | null
  /** The layers, the lowest first. */
  readonly layers: readonly LayerSource[]
  /** The digests under which registries have its layers. They are needed if the layers are not stored packed. */
  readonly known: readonly KnownLayer[]
  /** The image as an archive for `docker load`, without what Shoal has already. */
  archive(present: Present): Promise<Archive>
}

/** What Shoal has of images so far. */
export interface Present {
  readonly images: ReadonlySet<Digest>
  /** The layers' chain ids. */
  readonly layers: ReadonlySet<Digest>
  /** Packed layers that were already sent with an image. */
  readonly blobs: ReadonlySet<Digest>
}

/** An archive of images, as `docker load` takes it. */
export interface Archive {
  readonly bytes: number
  readonly tar: AsyncIterable<Uint8Array>
}

/** A volume of the other engine. */
export interface VolumeSource {
  readonly name: string
  readonly driver: string
  readonly labels: Readonly<Record<string, string>> | null
  readonly options: Readonly<Record<string, string>> | null
  readonly isAnonymous: boolean
  readonly createdMs: number
  /** The directory of its data; null if this host's own disk has none, as for plugins and mounted volumes. */
  readonly data: string | null
  /** What is not migrated; null if everything is. */
  readonly note: string | null
}

/** A network of the other engine. */
export interface NetworkSource {
  readonly id: string
  readonly name: string
  readonly driver: string
  readonly internal: boolean
  readonly attachable: boolean
  readonly ipv6: boolean
  readonly configOnly: boolean
  readonly configFrom: string
  readonly options: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
  readonly ipam: {
    readonly driver: string
    readonly options: Readonly<Record<string, string>>
    readonly pools: readonly PoolSource[]
  }
}

/** A subnet of such a network. */
export interface PoolSource {
  readonly subnet: string
  readonly range: string
  readonly gateway: string
  readonly reserved: Readonly<Record<string, string>>
  /** Whether the engine chose the subnet. Then nobody may rely on its addresses. */
  readonly isAutomatic: boolean
}

/** A mount of such a container. */
export interface MountSource {
  readonly type: 'bind' | 'volume'
  readonly name: string
  readonly source: string
  readonly destination: string
  readonly mode: string
  readonly rw: boolean
  readonly isAnonymous: boolean
}

/** A container of the other engine. */
export interface ContainerSource {
  readonly id: string
  readonly name: string
  /** The image, by its id in Shoal. */
  readonly image: Digest
  readonly createdMs: number
  /** The configuration in the form of the Engine API. */
  readonly config: Readonly<Record<string, unknown>>
  readonly hostConfig: HostConfig
  /** What the user asked for, by network. */
  readonly endpoints: Readonly<Record<string, Readonly<Record<string, unknown>>>>
  readonly mounts: readonly MountSource[]
  readonly state: ContainerState
  /** Whether the container would start with the engine. */
  readonly startsWithEngine: boolean
  /** The upper directory of its overlay. */
  readonly layer: string
  readonly logs: readonly string[]
  readonly note: string | null
}

/** The fields of HostConfig that name other objects. All others are passed on unchanged. */
export interface HostConfig {
  readonly NetworkMode?: string
  readonly PidMode?: string
  readonly IpcMode?: string
  readonly Links?: readonly string[] | null
  readonly VolumesFrom?: readonly string[] | null
  readonly Binds?: readonly string[] | null
  readonly Mounts?: readonly { readonly Type?: string; readonly Source?: string }[] | null
  readonly [field: string]: unknown
}

/** A container's state. Times are in milliseconds since 1970, and 0 means never. */
export interface ContainerState {
  readonly exitCode: number
  readonly oomKilled: boolean
  readonly error: string
  readonly startedMs: number
  readonly finishedMs: number
  readonly restartCount: number
  readonly hasBeenStartedBefore: boolean
  readonly hasBeenManuallyStopped: boolean
}

/** An object that cannot be migrated, and what to do about it. */
export interface Skipped {
  readonly kind: Kind | 'swarm' | 'plugins' | 'settings'
  readonly name: string
  readonly reason: string
}

/** Everything that was found at the other engine. */
export interface Inventory {
  /** Identifies the engine that the objects came from. It is stored with volumes. */
  readonly engine: string
  readonly images: readonly ImageSource[]
  readonly volumes: readonly VolumeSource[]
  readonly networks: readonly NetworkSource[]
  readonly containers: readonly ContainerSource[]
  readonly left: readonly Skipped[]
}
