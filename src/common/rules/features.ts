// What this release supports and the previous one does not. Nodes work together with the previous release only
// (docs/internals/contributing.md, "Compatibility").

/** The previous release, which is the oldest that may share a cluster with this one. */
export const PREVIOUS_RELEASE = '0.8.0'
const THIS_RELEASE = '0.9.0'

/** The features of this release. Each has one line, which says what it stands for. A name is never reused. */
const SINCE_0_9_0 = [
  'checkout-records', // the date and the user of a project's commit, and the digests of its variables
  'copy-recovery', // the present version of a database, which recovers its files on the copy of a rehearsal
  'loss-forecast', // the data stores in the record of a failover, and the barriers of stacks that share a network
  'migration-digests', // the migrations of a project's own code, which choose the method of a deploy
  'partial-cutover', // the services that keep running in a cutover, and those that start after it
  'project-health-checks', // the health checks that are advisory, and the ports of a service's first start
  'raft-format-5', // format 5 of the Raft log
  'stack-env', // the variables of `shoal env`
  'stream-barriers', // a gateway whose barriers cover the ends of streams, and late responses
  'subnet-routes', // containers have routes to the other subnets of their overlay network
] as const

/** The features that a leader of the previous release checks. This release only reports them. */
const CHECKED_BY_PREVIOUS_RELEASE = `
  gateway acme-eab gateway-route-options ingress-resize wireguard-data-path volume-homes device-requests alerts
  stack-history users stack-policy audit maintenance service-import backups backup-images backup-verify autoscale
  placement alternative-syntax discord-alerts backup-retention task-health min-available readiness operations
  stable-releases job-timeout replica-backups restore-into name-ownership quotas volume-size volume-standby
  volume-failover deployments stack-patterns container-grants audit-details ssh-names cluster-time timeline
  halt-until-update incidents domain-checks volume-groups gateway-health root-key-types large-stacks
  replaced-revisions deployment-cancel volume-writers volume-protection stored-incidents forecast former-copies
  backup-repair failover-after file-numbers extended-units volume-files acme-dns secret-env ipv6-data-path
  heartbeat-periods task-changes adopt-copy restore-points email-alerts deny-egress volume-sources
  restorable-backups image-tags log-retention service-access release-errors address-jobs former-admins
  image-owners volume-owners raft-format-2 image-mounts package-upgrade compose-options backup-prune
  standby-max-interval listening-ports request-holds project-records source-parts project-copies rehearsals
  image-updates source-reports group-dumps constant-hostnames stack-affinity frames auto-dumps stopped-deploys
  run-points spare-images project-releases raft-format-3 rehearsal-probes backup-removal retired-copy-restore
  operation-scopes protection-holds rehearse-setting safe-defaults data-releases cutover-without-copy barriers
  raft-format-4
`
  .trim()
  .split(/\s+/)

/** The last feature that the previous release has added. A node without it is older. */
const LAST_OF_PREVIOUS_RELEASE = 'raft-format-4'

/** The name of something that the previous release does not support. */
export type FeatureName = (typeof SINCE_0_9_0)[number]

/**
 * The features that each node reports in its description. With them, the leader can refuse a request whose state an
 * older manager would drop, or that an older worker cannot carry out.
 */
export const FEATURES: readonly string[] = [...CHECKED_BY_PREVIOUS_RELEASE, ...SINCE_0_9_0]

/** Whether a node that reports these features runs the previous release or a later one. */
export const isSupportedRelease = (features: readonly string[]): boolean => features.includes(LAST_OF_PREVIOUS_RELEASE)

/** The remedy for programs whose versions are too far apart. */
export const UPGRADE_REMEDY =
  'upgrade one minor version at a time, or stop all daemons, upgrade all hosts, and start them'

/** Returns the version that a feature needs, as messages name it: "Shoal 0.9.0 or later". */
export const versionNeededFor = (_: FeatureName): string => `Shoal ${THIS_RELEASE} or later`
