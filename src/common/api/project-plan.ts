// Describes what `shoal deploy` tells the leader about a checkout, and the plan that it gets back (docs/api.md,
// "Projects").
import type { Labels } from '../rules/labels.js'
import type { CheckoutRecordJson } from './project.js'
import type { UpdateSafetyJson } from './update-safety.js'

/** What only one deploy needs to know beside the manifest. Only the fields for the record are stored. Local paths are as in the manifest. */
export interface CheckoutJson extends Partial<CheckoutRecordJson> {
  /** The project's absolute directory. */
  readonly Directory: string
  /** The manager that the command is connected to, which sets this field. */
  readonly NodeID: string
  /** Whether the command runs on that manager. */
  readonly IsLocal: boolean
  /** The command that adds a manager, for use in messages. */
  readonly AddManagerCommand: string
  /** Whether `-f` or COMPOSE_FILE has chosen the Compose files. */
  readonly NamesFiles: boolean
  /** The optional files that the project names, and that do not exist. */
  readonly MissingFiles: readonly string[]
  /** The missing files that were read from the project's record. */
  readonly KeptFiles: readonly string[]
  readonly UnsetVariables: readonly string[]
  /** The `Version` of the stored variables that the command has read. Absent if the stack has none. */
  readonly EnvVersion?: number
  /** The values of `--allow-missing`, `--data` and `--take-over`. The last are names of volumes. */
  readonly AllowMissing: readonly string[]
  readonly Data: '' | 'copy' | 'empty'
  readonly TakeOver: readonly string[]
  /** Whether the command names services, and whether it has `--no-start`. */
  readonly IsPartial?: boolean
  readonly NoStart?: boolean
  /** Identifies the checkout. This field and the next two need the capability `CheckoutOrigins`. */
  readonly Origin?: string
  /** The mounted directories in which git tracks every file, as it does after a clone or `git clean`. */
  readonly FullyTrackedPaths?: readonly string[]
  /** The directories that are known to have a new or changed file other than a placeholder. Only those that lack files matter. */
  readonly ChangedPaths?: readonly string[]
  /**
   * Those of `FullyTrackedPaths` that git has checked out completely, with their submodules. This field and the next need the
   * capability `CompletePaths`.
   */
  readonly CompletePaths?: readonly string[]
  /** The directories that lack a file that was sent, since the checkout is sparse or lacks a submodule. */
  readonly IncompletePaths?: readonly string[]
  /**
   * What the plan says if the code of a service decides the method, by the name of the swarm's service: the migration file that
   * has changed since the last deploy, or why none is recognized. It is sent with `Manifest.Code`.
   */
  readonly CodeNotes?: Readonly<Record<string, string>>
  /** The committer date of the checkout's commit, in seconds since 1970. */
  readonly CommitTime?: number
  /** The checkout's own commit, and those of `DeployedCommits`. If another one has been deployed since, the deployment gets 423. */
  readonly ComparedCommits?: readonly string[]
  /** A digest of the value of each of `Manifest.Variables`, by its name. */
  readonly VariableDigests?: Readonly<Record<string, string>>
  /** Whether the request has the fields of `CheckoutRecordJson`, and the next three. They need a plan with `RecordsLocalFiles`. */
  readonly HasLocalFiles?: boolean
  /** A digest of each Compose file after the first, by its path. */
  readonly FileDigests?: Readonly<Record<string, string>>
  /** Those of the files that git does not track, and that `-f` does not name. They have to be as the record has them. */
  readonly UntrackedFiles?: readonly string[]
  /** A digest of each variable in the local .env, unless the stack has stored variables. */
  readonly EnvFileDigests?: Readonly<Record<string, string>>
  /** Whether `DeployedCommits` should also have those of this checkout. It needs a record with `Checkout`. */
  readonly IsCiJob?: boolean
  /** The labels of x-shoal.volume_labels. */
  readonly VolumeLabels: Labels
  readonly Services: readonly CheckoutService[]
  readonly Volumes: readonly CheckoutVolume[]
  readonly Sources: readonly CheckoutSource[]
  readonly Files: readonly CheckoutFiles[]
  readonly HostPaths: readonly CheckoutHostPaths[]
  readonly Imports: readonly CheckoutImport[]
  /** The IDs of the removals that the user has seen. A deployment with any other is refused. */
  readonly AcceptedRemovals: readonly string[]
}

export interface CheckoutService {
  /** The service's key in the Compose file. */
  readonly Name: string
  readonly Constraints: readonly string[]
  /** The service's mounts. `Source` is a volume's name or an absolute path. */
  readonly Mounts: readonly Readonly<Record<'Source' | 'Target' | 'Subpath', string>>[]
}

export interface CheckoutVolume {
  readonly Name: string
  /** The name of its group, or "". */
  readonly Group: string
}

/** A local path that a service mounts. */
export interface LocalPathJson {
  readonly Path: string
  readonly Exists: boolean
  /** The name of the file, or "" if the path is a directory. */
  readonly FileName: string
  readonly SizeBytes: number
  /** How many files it has, without empty ones and placeholders. */
  readonly FileCount: number
}

/** A writable path. */
export interface CheckoutSource extends LocalPathJson {
  readonly Volume: string
  /** The way from the project's directory to it. */
  readonly RelativePath: string
  /** The id of the version that this deploy would make. */
  readonly NewVersion: string
  /** Why the path cannot be read, or "". */
  readonly Error: string
  readonly DiskBytes: number
  /**
   * This field and the next three are as in `VersionInfo`. A large path has a digest only if nothing else tells whether
   * it has changed.
   */
  readonly Digest: string
  readonly Permissions: string
  readonly Fingerprint: string
  readonly Origin: string
  /** The first of the volume's files that the path lacks, or "". */
  readonly MissingFile: string
  /** Whether `--replace` names it. */
  readonly Replaces: boolean
  /** Whether the new version has been uploaded. */
  readonly IsSent: boolean
  readonly Parts: readonly CheckoutPart[]
  readonly Followed: readonly CheckoutFollowed[]
  /** Whether the home knows all files that were sent, so that `Parts` has the changed ones. */
  readonly HasFileList: boolean
  /** Whether the path has too many files to list, so that `Parts` has only those that git tracks. It needs a record with `Checkout`. */
  readonly ListsTrackedFiles?: boolean
}

/** A path below a writable one that `--replace` names, or a file that differs from the one that was sent. */
export interface CheckoutPart {
  /** The part's path, relative to the writable path. */
  readonly Name: string
  /**
   * Why the part is listed. With `follow` it is in a followed path. With `changed` it is in none. Of those that were
   * never sent and that git does not track, only the first are listed.
   */
  readonly Reason: 'replace' | 'follow' | 'changed'
  /** The `fileDigest` here, and when it was sent; "" if it is or was no file. `Digest` may be a `contentDigest` instead. */
  readonly Digest: string
  readonly SentDigest: string
  readonly IsRemoved: boolean
  readonly SizeBytes: number
}

/** A path of x-shoal.follow_paths, and what was sent of it. */
export interface CheckoutFollowed extends LocalPathJson {
  /** The followed path, relative to the writable path, or "" for all of it. */
  readonly Name: string
  readonly SentBytes: number
  readonly SentCount: number
}

/** A path of x-shoal.import_paths that a service mounts. */
export interface CheckoutImport {
  readonly Path: string
  readonly Volume: string
}

/** What a node has at an absolute path. */
export interface HostPathJson {
  readonly Kind: 'directory' | 'file' | 'other' | 'missing'
  readonly SizeBytes: number
}

/** A read-only path. */
export interface CheckoutFiles extends LocalPathJson {
  readonly Repository: string
  /** The images that the cluster has of this path, and those of them that have the local contents. */
  readonly StoredVersions: readonly string[]
  readonly SameVersions: readonly string[]
}

/** Absolute paths that have to be on one node, with their services and the volumes of those. */
export interface CheckoutHostPaths {
  readonly Paths: readonly string[]
  readonly Services: readonly string[]
  readonly Volumes: readonly string[]
}

/** The parts of a project's deployment. Each can occur once. */
export const PHASES = [
  'rehearse',
  'stop',
  'check',
  'release',
  'monitor',
  'restore',
  'copy',
  'takeover',
  'convert',
  'import',
  'services',
  'cleanup',
  'standby',
  'images',
  'undo',
  'domains',
] as const
export type PhaseName = (typeof PHASES)[number]
/** The states of a phase, in the order of `PhaseState` in proto/projects.proto. */
export const PHASE_STATES = ['pending', 'running', 'succeeded', 'failed', 'skipped'] as const

export interface PhaseJson {
  readonly Name: PhaseName
  readonly State: (typeof PHASE_STATES)[number]
  readonly Message: string
}

export type WarningCode =
  | 'checkout'
  | 'service'
  | 'file_deleted'
  | 'path_kept'
  | 'path_conflict'
  | 'volume_unavailable'
  | 'variable_unset'
  | 'hosts_unreachable'
  | 'takeover_mount_left'
  | 'compose_containers'
  | 'standby_pending'
  | 'failover_pending'
  | 'restore_unavailable'
  | 'volume_not_restored'
  | 'clients_may_write'
  | 'one_off_running'
  | 'job_running'
  | 'failover_disarmed'

export interface PlanWarning {
  readonly Code: WarningCode
  readonly Message: string
}

/** A protection, domain or piece of data that the stack has, and loses by a deploy or rollback. */
export interface Removal {
  /** The same in each plan that has it. */
  readonly ID: string
  readonly Kind: 'backup' | 'standby' | 'failover' | 'restore_points' | 'dump' | 'domain' | 'access_rule' | 'data'
  /** The text that follows the word "Remove" in the plan. */
  readonly Message: string
  /** Whether a flag or a setting names what is replaced or removed, so that a script needs no `--yes`. */
  readonly IsRequested?: boolean
}

/** A file, path or service that the checkout lacks, and that stays as it was deployed. */
export interface Kept {
  readonly Kind: 'file' | 'path' | 'service'
  readonly Name: string
  /** The text that follows the word "Keep" in the plan. */
  readonly Message: string
}

/** A commit that another checkout has deployed. */
export interface DeployedCommit {
  readonly Commit: string
  readonly IsDirty: boolean
  /** Its committer date, in seconds since 1970; 0 if that is not recorded. */
  readonly CommitTime: number
  /** The user who has deployed it, or a text such as "an admin on m1". "" if that is not recorded. */
  readonly User: string
  readonly IsInProgress: boolean
}

export interface VariableChange {
  readonly Name: string
  readonly Change: 'added' | 'changed' | 'removed'
}

/** What a deploy does with a local path. */
export interface PathPlan {
  readonly Path: string
  readonly Kind: 'files' | 'volume'
  /** The volume, or the repository of the project files. */
  readonly Source: string
  /** What the deploy does with the path. All actions but `keep` and `take_over` need an upload. */
  readonly Action: 'keep' | 'copy' | 'update' | 'replace' | 'empty' | 'parts' | 'take_over'
  /** The value of the label shoal.source, or the image. "" for project files that have not been sent. */
  readonly Version: string
  readonly FileName: string
  readonly Message: string
  /** The relative paths that the action `parts` changes. Nothing else in the volume changes. */
  readonly Parts?: readonly PartPlan[]
  /**
   * The relative paths of the added, changed and deleted files in `Parts` that the deploy leaves out. It is absent if the
   * deploy is known to leave out no change.
   */
  readonly UnsentFiles?: readonly string[]
  /** Those of `UnsentFiles` that the volume has as they were sent. */
  readonly LocalOnlyChanges?: readonly string[]
}

export interface PartPlan {
  readonly Name: string
  readonly Action: 'send' | 'remove' | 'empty_file' | 'empty_directory'
  /** Whether only git has chosen it, so that it must not replace what a container writes meanwhile. */
  readonly IsTracked?: boolean
}

/** What a deploy does with an imported path. */
export interface ImportPlan extends CheckoutImport {
  /** The name of the file, or "" if the path is a directory. */
  readonly FileName: string
  /** The node from which the phase "import" copies it; "" if it does not. */
  readonly NodeID: string
  readonly Message: string
}

export interface Upload {
  readonly Path: string
  readonly SizeBytes: number
  /** Whether it is the first large copy, which needs `--data` or a confirmation. */
  readonly NeedsConfirmation: boolean
}

/** The node for one entry of `CheckoutJson.HostPaths`. */
export interface HostPathsPlan {
  readonly Paths: readonly string[]
  readonly NodeID: string
  readonly Hostname: string
  readonly Constraint: string
}

export interface TakeoverPlan {
  readonly Hostname: string
  /** The node that has to be the home of the project's data; "" if the cluster has the data elsewhere. */
  readonly HomeNodeID: string
  readonly Containers: readonly string[]
  /** The host name that the engine has given each service's only container, by service. */
  readonly ContainerHostnames: Readonly<Record<string, string>>
  /** The volumes that get a copy of a container's mount, and what that is. */
  readonly Copies: readonly { readonly Volume: string; readonly From: string }[]
}

/** The data that a sealed copy gets. */
export interface CopyPlan {
  readonly Source: string
  /** The volume or group that is copied, and the node that gets it. Both are "" if there is no data. */
  readonly Volume: string
  readonly Hostname: string
  /** The time of an earlier restore point; "" for a new one. */
  readonly PointCreatedAt: string
  /** The volumes that the services mount, and that get no data of the source. */
  readonly EmptyVolumes: readonly string[]
}

export interface ConversionPlan {
  /** The group or volume that results. */
  readonly Name: string
  /** The text that follows the word "Convert" in the plan. */
  readonly Message: string
  /** The size of the data, or null if the volume's node does not answer. */
  readonly DataBytes: number | null
}

/** The ways in which production gets a release, the quickest first. `rehearsal` begins with a copy. */
export const DEPLOY_METHODS = ['rolling', 'cutover', 'rehearsal'] as const
export type DeployMethod = (typeof DEPLOY_METHODS)[number]

/** What a deploy or rollback of a project does. Without services in the request, it has only what their specifications depend on. */
export interface PlanJson {
  readonly Paths: readonly PathPlan[]
  readonly Uploads: readonly Upload[]
  readonly HostPaths: readonly HostPathsPlan[]
  readonly Imports: readonly ImportPlan[]
  /** The keys of x-shoal.volume_labels that wait for more hosts. */
  readonly PendingLabels: readonly string[]
  readonly Takeover: TakeoverPlan | null
  /** `Forced`: the service restarts or runs, whether or not it has changed. */
  readonly Services: readonly { readonly Name: string; readonly Action: string; readonly Forced?: boolean }[]
  /** The services that `--no-start` creates, and those of an earlier such deploy that this one starts. */
  readonly CreatedStopped: readonly string[]
  readonly Started: readonly string[]
  /** The services whose tasks are replaced since these labels of their volumes change. */
  readonly Restart: { readonly Services: readonly string[]; readonly Labels: readonly string[] } | null
  readonly Conversions: readonly ConversionPlan[]
  /** The plan of the copy's data, with `--copy-of`. */
  readonly Copy?: CopyPlan
  readonly Phases: readonly PhaseName[]
  readonly Kept: readonly Kept[]
  /** The plan of a `--rehearse`, which says whether a failure in production also restores the data. Without the phase `rehearse`, it has no copy. */
  readonly Rehearsal?: {
    readonly RestoresData: boolean
    /** Whether published ports are closed until the checks have passed, and the services that start only then. */
    readonly ClosesPorts?: boolean
    readonly DeferredServices?: readonly string[]
    /** The services that keep running, and those that are rehearsed and start when the stack opens. */
    readonly KeptServices?: readonly string[]
    readonly LateServices?: readonly string[]
  }
  /** The method that the setting `rehearse` has chosen, and what has decided that, as text that follows "since". */
  readonly Method?: { readonly Name: DeployMethod; readonly Cause: string; readonly RollingCause?: string | undefined }
  /** Whether the request should describe the project's own code, in `Manifest.Code`. */
  readonly ComparesMigrations?: boolean
  /** Whether the request should have `MayStartFirst` in `Manifest.Services`. */
  readonly VerifiesUpdates?: boolean
  /** Sentences that say how the services are replaced, and what a failed page leads to. */
  readonly VerificationNotes?: readonly string[]
  /** Always true. The command of 0.9.0 reads it. */
  readonly RecordsCheckout?: boolean
  /** Whether the request should have `Checkout.HasLocalFiles`. */
  readonly RecordsLocalFiles?: boolean
  /** The commits of other checkouts that the deploy replaces: the one that runs, and one whose deploy is in progress. */
  readonly DeployedCommits?: readonly DeployedCommit[]
  /** The variables of the Compose files whose values differ from those of the last deploy. */
  readonly ChangedVariables?: readonly VariableChange[]
  /** Why the setting `rehearse` does not apply to this deploy of a new image. It follows the word "since". */
  readonly NotRehearsed?: string
  /** The protection of this update if it is rehearsed, or of later ones if the settings ask for rehearsals. */
  readonly UpdateSafety?: UpdateSafetyJson
  readonly Removals: readonly Removal[]
  readonly Warnings: readonly PlanWarning[]
}
