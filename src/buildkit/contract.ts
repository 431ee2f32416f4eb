import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex, Readable } from 'node:stream'
import type { BuildScope, CacheRecord, Frontend, PruneOptions, Solver } from '../build/index.js'
import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { Digest, ImageService } from '../runtime/index.js'

/** BuildKit's services, as its clients expect them from an engine. */
export interface BuildKit {
  start(): Promise<void>
  /** Cancels the running builds, and resolves when nothing of them is left. */
  stop(): Promise<void>
  /**
   * Serves a client that calls the engine (`/grpc`). Everything written to the socket before must have been sent, as
   * with `attach`.
   */
  serve(
    socket: Duplex,
    client?: { readonly deployer?: Deployer | undefined; readonly supervise?: SuperviseBuild },
  ): void
  /**
   * Takes a connection over which the engine calls the client (`/session`), for the build that names this session.
   * @throws invalid `badSession`, already from `checkSession`
   */
  attach(headers: IncomingHttpHeaders, socket: Duplex, deployer?: Deployer): void
  checkSession(headers: IncomingHttpHeaders): void
  /**
   * Runs a build for a client that speaks no gRPC to the engine (`POST /build?version=2`). Resolves with the image's
   * id, or with null if the result went elsewhere. `onStatus` gets encoded `StatusResponse`s.
   */
  build(
    request: HttpBuild,
    options: { readonly onStatus: (status: Uint8Array) => Promise<void>; readonly signal: AbortSignal },
  ): Promise<Digest | null>
  /** Brings the tar for such a build, which asks for it by `id`. Resolves when the build has taken it. */
  upload(id: string, body: Readable, signal: AbortSignal): Promise<void>
  /** Cancels such a build by its id. Does nothing if there is none. */
  cancel(id: string): void
  usage(): Promise<readonly CacheRecord[]>
  prune(options: PruneOptions): Promise<readonly CacheRecord[]>
}

/** What a build is for, and what it is doing. */
export interface BuildSummary {
  /** The stack in the names of its image, or the project in its label; "" for none. */
  readonly stack: string
  readonly images: readonly string[]
  /** The steps that have begun and not ended. */
  readonly steps: readonly string[]
}

/** Runs a build of a connection, including the checks that may refuse it. It cancels the build by the signal. */
export type SuperviseBuild = <T>(summary: () => BuildSummary, build: (signal: AbortSignal) => Promise<T>) => Promise<T>

/** A user who may build only the images of their stacks. Their sessions, builds and results are their own. */
export interface Deployer {
  /** The same for all connections of one user with the same rights. */
  readonly id: string
  /** The stack of a build that names no image; null if the user can have several. */
  readonly defaultStack: string | null
  /** @throws forbidden if the user may not build for this stack on this host */
  policyOf(stack: string): Promise<BuildPolicy>
}

/** What a build for a deployer's stack may use. */
export interface BuildPolicy extends Omit<BuildScope, 'mayUseLocalImage'> {
  /** Returns the reference by which the build reads an image. @throws forbidden for an ID, and for another stack's image */
  resolveImage(reference: string): Promise<string>
}

/** A build for a client that speaks no gRPC to the engine. */
export interface HttpBuild {
  /** The id for `cancel` and `upload`; "" for none. */
  readonly id: string
  /** "" if the client has none. */
  readonly session: string
  /** The options, by the names that frontends use. */
  readonly attributes: Readonly<Record<string, string>>
  /** Whether the context is sent with `upload`. */
  readonly isUploaded: boolean
  /** The context, if it is the body of the build's own request. */
  readonly body?: Readable
  readonly exporters: readonly ExporterRequest[]
  readonly cacheFrom: readonly string[]
  readonly hasInlineCache: boolean
}

/** One `--output` of a build. */
export interface ExporterRequest {
  readonly type: string
  readonly attributes: Readonly<Record<string, string>>
}

/** Settings of BuildKit's services. */
export interface BuildKitOptions {
  /** The directory for what builds need only while they run. */
  readonly root: string
  /** The directory for the records of the last builds. */
  readonly history: string
  /** The absolute path of shoal-layer. */
  readonly layerTool: string
  readonly version: string
  /**
   * Whether the engine claims to keep images as containerd does. Only then do Docker's clients ask for images of
   * several platforms, for archives, and for caches elsewhere.
   */
  readonly hasContainerdStore: () => boolean
  /** The address for `--add-host NAME:host-gateway`; "" if there is none. */
  readonly hostGateway: () => string
}

/** The parts of the engine that builds use. */
export interface BuildKitModules {
  readonly frontend: Frontend
  readonly solver: Solver
  readonly images: Pick<ImageService, 'get' | 'describe'>
  readonly clock: Clock
  readonly logger: Logger
}
