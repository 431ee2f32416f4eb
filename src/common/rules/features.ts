// What this release supports and the previous one does not. Nodes work together with the previous release only
// (docs/internals/contributing.md, "Compatibility").

/** The previous release, which is the oldest that may share a cluster with this one. */
export const PREVIOUS_RELEASE = '0.9.0'
const THIS_RELEASE = '0.10.0'

/** The features of this release. Each has one line, which says what it stands for. A name is never reused. */
const SINCE_0_10_0 = [
  'automatic-rollback', // the rollback of a project's release after its deploy has succeeded
  'gateway-site-options', // the routes' headers, rate limits, compression, redirects to URLs, stacks and maintenance mode
  'local-files', // a project's root commits, and the files and profiles that only its last checkout has
  'raft-format-6', // format 6 of the Raft log
  'verified-updates', // the pages that an update has to answer, and the tasks that get no connections until then
] as const

/** The features that a leader of the previous release checks. This release only reports them. */
const CHECKED_BY_PREVIOUS_RELEASE = `
  log-retention raft-format-4 checkout-records copy-recovery loss-forecast migration-digests partial-cutover
  project-health-checks raft-format-5 stack-env stream-barriers subnet-routes
`
  .trim()
  .split(/\s+/)

/** The last feature that the previous release has added. A node without it is older. */
const LAST_OF_PREVIOUS_RELEASE = 'subnet-routes'

/** The name of something that the previous release does not support. */
export type FeatureName = (typeof SINCE_0_10_0)[number]

/**
 * The features that each node reports in its description. With them, the leader can refuse a request whose state an
 * older manager would drop, or that an older worker cannot carry out.
 */
export const FEATURES: readonly string[] = [...CHECKED_BY_PREVIOUS_RELEASE, ...SINCE_0_10_0]

/** Whether a node that reports these features runs the previous release or a later one. */
export const isSupportedRelease = (features: readonly string[]): boolean => features.includes(LAST_OF_PREVIOUS_RELEASE)

/** The remedy for programs whose versions are too far apart. */
export const UPGRADE_REMEDY =
  'upgrade one minor version at a time, or stop all daemons, upgrade all hosts, and start them'

/** Returns the version that a feature needs, as messages name it: "Shoal 0.10.0 or later". */
export const versionNeededFor = (_: FeatureName): string => `Shoal ${THIS_RELEASE} or later`
