import type { Readable } from 'node:stream'
import type { Clock } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Engine, HostConfig } from '../../engine/index.js'
import type { Digest, ImagePlatform, ProgressMessage, RegistryAuth, SnapshotService } from '../../runtime/index.js'

/** What `POST /build` asks for. Only the types were checked. */
export interface BuildRequest {
  /** A git or HTTP URL; "" if the body is the context. */
  readonly remote: string
  /** A tar, possibly compressed. It is read completely before the response starts. */
  readonly body: Readable
  /** The path of the Dockerfile in the context; "" for Dockerfile or dockerfile. */
  readonly dockerfile: string
  readonly target: string
  readonly tags: readonly string[]
  readonly labels: Readonly<Record<string, string>>
  /** Null for an argument without a value. */
  readonly buildArgs: Readonly<Record<string, string | null>>
  readonly cacheFrom: readonly string[]
  readonly noCache: boolean
  readonly pull: boolean
  /** Whether containers are removed after successful steps. */
  readonly remove: boolean
  /** Whether they are removed after a failure too. */
  readonly forceRemove: boolean
  /** Whether the image gets only one layer above the base image. */
  readonly squash: boolean
  readonly platform: ImagePlatform | null
  /** Settings of the containers: resources, network, hosts and the like. */
  readonly host: HostConfig
  /** Credentials by registry host, as X-Registry-Config has them. */
  readonly auths: Readonly<Record<string, RegistryAuth>>
  readonly userAgent: string | null
  /** The id by which the build can be cancelled; "" for none. */
  readonly buildId: string
}

/** One message of the response stream. `stream` is text for the user, and `aux` contains a stage's image. */
export type BuildMessage = ProgressMessage

/** Builds images by the classic builder. */
export interface Builder {
  /** Removes what a killed daemon has left. It has to run before the first build. */
  start(): Promise<void>
  /** Cancels the running builds, and waits for their cleanup. */
  stop(): Promise<void>
  /**
   * Resolves with the image's id when the image is durable and has its names. If the signal aborts, the running
   * container is killed and removed first. @throws invalid for mistakes in the request or the Dockerfile, before the
   * first message; `commandFailed` with field `exitCode` for a failed RUN; cancelled
   */
  build(
    request: BuildRequest,
    options: { readonly onMessage: (message: BuildMessage) => void; readonly signal: AbortSignal },
  ): Promise<Digest>
  /** Cancels the build with this id, if there is one. */
  cancel(buildId: string): void
}

/** Where and how the builder works. */
export interface BuildOptions {
  /** The directory for contexts while they are used. */
  readonly root: string
  /** The absolute path of shoal-layer. */
  readonly layerTool: string
  /** The largest size and number of entries of an unpacked context. */
  readonly contextBytesMax?: number
  readonly contextEntriesMax?: number
}

/** What the builder needs of the daemon. */
export interface BuildModules {
  readonly engine: Engine
  readonly snapshots: SnapshotService
  readonly clock: Clock
  readonly logger: Logger
}
