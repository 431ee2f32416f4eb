// The record of a project, as the API serves it (docs/api.md, "Projects"). proto/projects.proto describes the fields.
import type { CurrentImageJson } from '../rules/project-images.js'

export interface ManifestJson {
  readonly Files: readonly string[]
  readonly EnvFiles: readonly string[]
  readonly OtherFiles: readonly string[]
  readonly Variables: readonly { readonly Name: string; readonly IsFromFile: boolean }[]
  readonly Profiles: readonly string[]
  readonly GitCommit: string
  readonly GitDirty: boolean
  readonly Settings: string
  readonly ShoalFile: string
  readonly ShoalFileText: string | null
  readonly Services: readonly ProjectServiceJson[]
  readonly Paths: readonly ProjectPathJson[]
  readonly Images: readonly ProjectImageJson[]
  readonly PendingLabels: readonly string[]
  /** A request may have this field only if the plan has `ComparesMigrations`. */
  readonly Code?: readonly ProjectCodeJson[]
}

export interface ProjectCodeJson {
  readonly Service: string
  readonly OwnsImage: boolean
  readonly SourcesDigest: string
  readonly ImageDigest: string
  readonly FileDigests: string
}

export interface ProjectServiceJson {
  readonly Name: string
  readonly Service: string
  readonly DependsOn: readonly { readonly Service: string; readonly Condition: string; readonly IsOptional: boolean }[]
  /** The service's Compose profiles. */
  readonly Profiles?: readonly string[] | undefined
  /** Whether the service has no `update_config.order`, and two of its tasks can run beside each other. */
  readonly MayStartFirst?: boolean | undefined
}

export interface ProjectPathJson {
  readonly Path: string
  readonly Kind: 'files' | 'volume' | 'host'
  readonly Source?: string
  readonly Version?: string
  readonly FileName?: string
  readonly SizeBytes?: number
  readonly Digest?: string
  readonly NodeID?: string
  readonly Hostname?: string
}

export interface ProjectImageJson {
  readonly Service: string
  readonly Name: string
  readonly ID: string
  readonly Digest: string
  readonly InputsDigest: string
  /** The manager that has built it. Empty or absent if 0.6.0 has recorded the image. */
  readonly NodeID?: string
}

/** What the next deploy needs to know about a checkout. Paths are relative to the project's directory. */
export interface CheckoutRecordJson {
  /** The commits without a parent, of the last checkout that had the whole history. */
  readonly GitRoots: readonly string[]
  /** The local Compose files and profiles that the checkout's deploys leave out. */
  readonly LeftOutFiles: readonly string[]
  readonly LeftOutProfiles: readonly string[]
  /** The profiles of earlier deploys whose services the stack still has. */
  readonly EarlierProfiles: readonly string[]
  /** The names of the images that only a login can pull. */
  readonly PrivateImages: readonly string[]
  readonly Inputs: readonly InputJson[]
}

/** What a build or a mounted directory has got of the files that differ between checkouts. */
export interface InputJson {
  /** The key of the service that is built, or the directory as in `ProjectPathJson.Path`. */
  readonly Name: string
  /** The .env* files that git ignores. */
  readonly EnvFiles: readonly string[]
  /** Of a build: six characters for each submodule and LFS file that it had, or "*" if those are too many. */
  readonly PresentPaths: string
  /** Of a build: six characters for each path that git had not checked out, or "*" if those are too many. */
  readonly MissingPaths: string
}

/** The response of `GET /shoal/stacks/NAME/project`. */
export interface ProjectRecordJson {
  readonly Name: string
  readonly Manifest: ManifestJson
  /** The checkout of the last deploy, with its `CheckoutJson.Origin` or "". A manager of 0.9.0 omits it. */
  readonly Checkout?: CheckoutRecordJson & { readonly Origin: string }
  /** The absolute paths that the project has mounted, also before `stack rm`. */
  readonly HostPaths: readonly ProjectPathJson[]
  /** The deployment whose takeover is in progress, or "". */
  readonly TakeoverID: string
  /** The images that the project's services have now. */
  readonly CurrentImages?: readonly CurrentImageJson[]
  /** The stacks that are or have been copies of the project. */
  readonly CopyNames?: readonly string[]
  /** The record of a sealed copy, or null for any other stack. */
  readonly Copy: ProjectCopyJson | null
}

/** The states of a copy, in the order of `ProjectCopyState` in proto/projects.proto. */
export const COPY_STATES = ['empty', 'ready', 'clearing', 'removing'] as const

export interface ProjectCopyJson {
  readonly Source: string
  readonly State: (typeof COPY_STATES)[number]
  readonly IsOpen: boolean
  /** The value of the label shoal.domain, by the service's key in the Compose file. */
  readonly Domains: Readonly<Record<string, string>>
  /** The instant of its data; "" without data. */
  readonly DataAt: string
  /** Why its removal cannot go on. */
  readonly Error: string
}

/** The field `Copy` of a deployment. */
export interface CopyRequestJson {
  readonly Source: string
  readonly Point: string
  readonly Opens: boolean
  readonly Domains: ProjectCopyJson['Domains']
  readonly IsDataOnly?: boolean
}
