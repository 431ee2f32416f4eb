// The choice between a release and data that belongs to another (docs/reference/project-rollbacks.md, "Data of another release").
import { invalid } from '../errors.js'

/** The key in x-shoal by which a project says that its releases work on the data of later ones. */
export const KEEP_DATA_KEY = 'keep_data'

/** The flags of a restore, which are also its query parameters. */
export interface ReleaseFlags {
  readonly withRelease?: boolean | undefined
  readonly runJobs?: boolean | undefined
  readonly keepData?: boolean | undefined
}

/** The fields of a restore's response about the release of its data. */
export interface ReleaseOutcomeJson {
  /** The stack that gets a deployment after the restore. */
  readonly DeployedStack?: string | undefined
}

/** Checks that at most one choice is given. @throws invalid `conflictingOptions` */
export function requireOneChoice({ withRelease, runJobs, keepData }: ReleaseFlags): void {
  const given = [withRelease && '--with-release', runJobs && '--run-jobs', keepData && '--keep-data'].filter(Boolean)
  if (given.length > 1) throw invalid('conflictingOptions', `give only one of ${given.join(', ')}`)
}

/** Whether a project's manifest has the setting. Settings that cannot be read count as none. */
export function hasKeepDataSetting(manifest: { readonly settings: string } | null | undefined): boolean {
  try {
    return JSON.parse(manifest?.settings ?? '')[KEEP_DATA_KEY] === true
  } catch {
    // The project has no settings, or another client has sent invalid ones.
    return false
  }
}
