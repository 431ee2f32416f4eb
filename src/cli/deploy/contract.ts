// The interfaces between the steps of `shoal deploy`, which translates a Compose project into an ordinary stack.
import type { Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'

/** The flags of `shoal deploy` that decide what happens to local data. */
export interface DataFlags {
  /** Whether a new volume starts as a copy of its local path. If absent, a large copy needs a confirmation. */
  readonly data?: 'copy' | 'empty'
  /** Local paths that replace the cluster's data, which is kept as a former copy. */
  readonly replace?: readonly string[]
  readonly dryRun?: boolean
  readonly detach?: boolean
}

/** What every step of one deploy works with. */
export interface DeployContext {
  readonly context: Context
  readonly api: Api
  readonly progress: Progress
  readonly flags: DataFlags
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
}

/** A local file or directory that a service mounts writable, and the volume that it becomes. */
export interface DataSource {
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
}

/** A planned step of the translation. Planning changes nothing, so a dry run ends with it. */
export interface PlannedStep {
  /** The project with this step's changes, for the checks and a dry run. */
  readonly project: Project
  /** The lines that the deploy's plan prints for this step. */
  readonly lines: readonly string[]
  /**
   * Sends what the cluster needs before the deployment is submitted, and returns the project to submit.
   * It can be repeated after a failure.
   */
  apply(): Promise<Project>
  /** Runs after the deployment has succeeded. */
  finish?(): Promise<void>
  /** Reverts `apply` after a failure or Ctrl-C. If a step has this, Ctrl-C cancels the deployment first. */
  undo?(): Promise<void>
}
