// The interfaces between the parts of `shoal deploy`, which translates a Compose project into an ordinary stack.
import type { MountPoint } from '../../common/directory-tree.js'
import type { Api } from '../api.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import type { TrackedPath } from './git.js'

/** The flags for a sealed copy. */
export interface CopyFlags {
  /** The stack whose data replaces this one's. */
  readonly copyOf?: string | undefined
  readonly point?: string | undefined
  readonly open?: boolean | undefined
  /** The domains of the copy, each in the form SERVICE=ROUTES. */
  readonly domain?: readonly string[] | undefined
}

/** Compose files, relative to the project's directory, and profiles. */
export interface LocalSettings {
  readonly files: readonly string[]
  readonly profiles: readonly string[]
}

/** The flags of `shoal deploy` that `stack deploy` lacks. */
export interface DataFlags extends CopyFlags {
  /** The services that the command names. Without any, it deploys all. */
  readonly services?: readonly string[]
  /** Whether to start the services. It is false with `--no-start`. */
  readonly start?: boolean
  /** Whether a new volume starts as a copy of its local path. If absent, a large copy needs a confirmation. */
  readonly data?: 'copy' | 'empty'
  /** The local paths that replace the cluster's data, which is kept as a retired copy. */
  readonly replace?: readonly string[]
  /** Paths and volumes whose data in the cluster a takeover may replace with that of the containers. */
  readonly takeOver?: readonly string[]
  /** Files and paths of the last deploy that this one does without. */
  readonly allowMissing?: readonly string[]
  /** The local settings that a person has declined for a first deploy. No flag sets this. */
  readonly declined?: LocalSettings
  /** Whether the checkout may lack a commit that another has deployed, or be of another project. */
  readonly allowStale?: boolean
  /** Whether removals are accepted without a confirmation. */
  readonly yes?: boolean
  /** Whether to rehearse the deploy. If the flag is absent, the project's setting decides. */
  readonly rehearse?: boolean
  /** Whether to leave out the rehearsal's copy, and keep the undo. */
  readonly skipCopy?: boolean
  readonly json?: boolean
  readonly dryRun?: boolean
  readonly detach?: boolean
}

/** The context that all parts of one deploy share. */
export interface DeployContext {
  readonly context: Context
  readonly api: Api
  readonly progress: Progress
  readonly flags: DataFlags
  /** A signal that Ctrl-C aborts. */
  readonly signal: AbortSignal
}

/** The files that a deploy does not send of a mounted directory, and what git says about the others. */
export interface OmittedFiles {
  /** Relative paths: the LFS pointers, an override file that is left out, and with stored variables the .env* files that git ignores. */
  readonly omitted?: ReadonlySet<string>
  /** All .env* files that git ignores, whether they are sent or not. */
  readonly envFiles?: readonly string[]
  /** Null outside a repository. */
  readonly tracked?: readonly TrackedPath[] | null
}

/** A local file or directory that a service mounts writable, and the volume that it becomes. */
export interface DataSource extends OmittedFiles {
  /** The absolute path on the client's machine. It need not exist. */
  readonly path: string
  /** The path for messages, such as `./data/db`. */
  readonly displayPath: string
  /** The volume's key in `Project.volumes`. */
  readonly volumeKey: string
  /** The file's name in the volume, or null if the source is a directory and becomes the volume's root. */
  readonly fileName: string | null
  /** Directories below the source that services mount, relative to it. A missing one is created empty. */
  readonly subdirectories?: readonly string[]
  /** Files below the source on which others are mounted, relative to it. A missing one is created empty. */
  readonly placeholderFiles?: readonly string[]
  /** Those of them that count as empty, whatever the local files have. */
  readonly mountPoints?: readonly MountPoint[]
}
