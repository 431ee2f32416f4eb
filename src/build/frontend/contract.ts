import type { Int64 } from '../../common/int64.js'
import type { Descriptor, Digest, ImageConfig, ImagePlatform } from '../../runtime/index.js'
import type { BuildFile, BuildWarning, Plan, SourceRange } from '../graph.js'

/** What a client asks for, beside the build file. `frontendOptions` reads the names that buildx sends. */
export interface FrontendOptions {
  readonly target: string
  /** The platform of the image. There is a plan for each. */
  readonly platform: ImagePlatform
  /**
   * Whether the client has named no platform. An image that is based on one for another platform is then for that one
   * too.
   */
  readonly hasBasePlatform?: boolean
  /** Whether there are plans for other platforms too, so that the progress has to say which is which. */
  readonly hasOtherPlatforms?: boolean
  readonly buildArgs: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
  /** `true` for all stages, or the names of some. */
  readonly noCache: boolean | readonly string[]
  /**
   * Named contexts: `local:DIR`, `docker-image://REF`, `input:KEY`, or a git or HTTP URL. Each replaces a stage or an
   * image of that name.
   */
  readonly contexts: Readonly<Record<string, string>>
  /** The context: "" for the client's directory `context`, a URL, or `input:KEY`. */
  readonly context: string
  readonly extraHosts: readonly { readonly host: string; readonly ip: string }[]
  readonly shmSizeBytes: Int64 | null
  readonly ulimits: readonly { readonly name: string; readonly soft: Int64; readonly hard: Int64 }[]
  readonly cgroupParent: string
  /** The host name of the commands; by default docker's. */
  readonly hostname?: string
  readonly network: 'default' | 'none' | 'host'
  /** What the client permits (`--allow`), such as "network.host" for `RUN --network=host`. By default nothing. */
  readonly entitlements?: readonly string[]
  /** The platform that runs the commands; by default this host's. */
  readonly buildPlatform?: ImagePlatform
}

/** An image as a plan needs it. */
export interface ResolvedImage {
  readonly reference: string
  /** Null if the image is here, and `reference` is its id. */
  readonly manifest: Descriptor | null
  readonly id: Digest
  readonly config: ImageConfig
}

/** The lookups that planning needs. */
export interface FrontendSources {
  /** @param reference As the build file has it. */
  image(reference: string, platform: ImagePlatform): Promise<ResolvedImage>
  /** Finds an image in a layout of the client, as "FOLDER@sha256:..." or "FOLDER:TAG". */
  layout(place: string, platform: ImagePlatform): Promise<ResolvedImage>
  /** Reads a file of a client's directory, or of a remote context; null if it does not exist. At most `bytesMax`. */
  read(folder: string, path: string, bytesMax: number): Promise<Uint8Array | null>
  /** The plan of another target of the same call (`input:KEY`). It becomes a part of this one. */
  input(key: string): Promise<Plan>
}

/** Reads build files. */
export interface Frontend {
  /**
   * Makes a plan. @throws invalid for mistakes in the file, with the field `source` (SourceError). The field
   * `warnings`, if it exists, has what build checks found before; with "check=error=true" they are the error
   */
  plan(
    file: BuildFile,
    options: FrontendOptions,
    sources: FrontendSources,
  ): Promise<{ readonly plan: Plan; readonly warnings: readonly BuildWarning[] }>
  /** Runs only the build checks. Nothing is fetched that they do not need. @throws the errors of `plan` */
  check(file: BuildFile, options: FrontendOptions, sources: FrontendSources): Promise<readonly BuildWarning[]>
  /** `--call=targets` */
  targets(file: BuildFile): readonly Target[]
  /** Answers `--call=outline`. Nothing is fetched. */
  outline(file: BuildFile, options: FrontendOptions, sources: FrontendSources): Promise<Outline>
}

/** A target that can be built, with the description in the comment above it. */
export interface Target {
  readonly name: string
  readonly description: string
  /** The base as the build file names it. */
  readonly base: string
  readonly platform: string
  readonly isDefault: boolean
  readonly range: SourceRange
}

/** What a target takes, in the order of the lines. */
export interface Outline {
  readonly target: { readonly name: string; readonly description: string }
  readonly args: readonly {
    readonly name: string
    readonly description: string
    readonly value: string
    readonly range: SourceRange
  }[]
  readonly secrets: readonly { readonly name: string; readonly isRequired: boolean; readonly range: SourceRange }[]
  readonly ssh: Outline['secrets']
}
