// The record of a project, as the API serves it (docs/api.md, "Projects"). proto/projects.proto describes the fields.

/** The name in `common/rules/features.ts`. */
export const PROJECT_RECORDS = 'project-records'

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
}

export interface ProjectServiceJson {
  readonly Name: string
  readonly Service: string
  readonly DependsOn: readonly { readonly Service: string; readonly Condition: string; readonly IsOptional: boolean }[]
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
}

/** The response of `GET /shoal/stacks/NAME/project`. */
export interface ProjectRecordJson {
  readonly Name: string
  readonly Manifest: ManifestJson
  /** The absolute paths that the project has mounted, also before `stack rm`. */
  readonly HostPaths: readonly ProjectPathJson[]
  /** The deployment whose takeover is in progress, or "". */
  readonly TakeoverID: string
}
