/** The features of 0.2.0. Every build before 0.2.0 calls itself 0.1.0, whichever of these it has. */
const SINCE_0_2_0 = [
  // Each feature has one line, which says what it stands for. A name is never removed or reused.
  'gateway', // the HTTPS gateway and its certificates
  'acme-eab', // external account binding at an ACME CA
  'gateway-route-options', // further labels of a domain's routes, such as access rules
  'ingress-resize', // a larger subnet for the ingress network
  'wireguard-data-path', // WireGuard for all traffic between containers
  'volume-homes', // a home for each volume, and moves
  'device-requests', // GPUs and other device requests of services
  'alerts', // receivers of alerts
  'stack-history', // the revisions of stacks
  'users', // users with roles
  'stack-policy', // what a deployer's stack may use, and grants
  'audit', // the audit log
  'maintenance', // rolling upgrades and reboots
  'service-import', // services that `migrate swarm` creates with their tasks' nodes
  'backups', // backup targets and schedules
  'backup-images', // images in the swarm's backup
  'backup-verify', // the verification of backups
  'autoscale', // the label shoal.autoscale
  'placement', // the labels shoal.placement.*
  'alternative-syntax', // further spellings of the values of labels
  'discord-alerts', // receivers in Discord's format
  'backup-retention', // pinned and manual backups in the retention
] as const

const SINCE_0_3_0 = [
  'task-health', // the health of a task in its status
  'min-available', // the label shoal.min-available
  'readiness', // unhealthy tasks that keep running without requests
  'operations', // stored operations that a client can follow and cancel
  'stable-releases', // a service's last stable specification
  'job-timeout', // the label shoal.job.timeout
  'replica-backups', // backups of one replica's volume for all
  'restore-into', // a restore into another volume
  'name-ownership', // the owners of names on shared networks
  'quotas', // the quotas of stacks
  'volume-size', // the label shoal.size
  'volume-standby', // the label shoal.standby
  'volume-failover', // the automatic failover, with leases
  'deployments', // deploys that the leader runs
  'stack-patterns', // patterns for the stacks of users and grants
  'container-grants', // grants for a container's settings
  'audit-details', // objects and flags in audit entries
  'ssh-names', // a user's own name for SSH keys
  'cluster-time', // the cluster's clock, which does not jump with a host's
  'timeline', // the history of problems, deploys and usage
  'halt-until-update', // a stop that the service's next update ends
  'incidents', // alerts that group the problems of one cause
  'domain-checks', // the label shoal.domain.check
] as const

const SINCE_0_4_0 = [
  'volume-groups', // the label shoal.group
  'gateway-health', // the gateways' health check for load balancers
  'root-key-types', // root CAs with other types of keys
  'large-stacks', // deploys and revisions that are stored in parts
  'replaced-revisions', // revisions that a later deploy has superseded
  'deployment-cancel', // the cancellation of one deployment by its id
  'volume-writers', // the label shoal.writers
  'volume-protection', // the stored protection of each volume
  'stored-incidents', // incidents in the timeline
  'forecast', // `node what-if`, and the label shoal.survive
  'former-copies', // the record of the copies that were a volume's data
  'backup-repair', // the repair of damaged backups
  'failover-after', // the label shoal.failover.after
  'file-numbers', // numeric owners and modes of secrets and configs
  'extended-units', // further units in the durations and sizes of labels
  'volume-files', // reading the files of a volume or a retired copy
  'acme-dns', // DNS-01 challenges
  'secret-env', // secrets as environment variables
  'ipv6-data-path', // IPv6 addresses between nodes
  'heartbeat-periods', // a heartbeat period that the leader chooses for each node
  'task-changes', // Raft entries with only the changed parts of tasks
] as const

const SINCE_0_5_0 = [
  'adopt-copy', // the adoption of a retired copy by its id
  'restore-points', // the label shoal.restore-points
  'email-alerts', // receivers by SMTP
  'deny-egress', // address ranges that tasks cannot reach
  'volume-sources', // volumes that a project's paths fill
  'restorable-backups', // the record of which backups can be restored
  'image-tags', // stored names of images that no registry has
  'log-retention', // logs that outlive their task
  'service-access', // `service forward` and `service run`
  'release-errors', // the error rate of a release
  'address-jobs', // jobs that move clients between gateways
  'former-admins', // the record of users who have been admins
  'image-owners', // the project that has built an image
  'volume-owners', // the stored stack of each volume
  'raft-format-2', // format 2 of the Raft log
  'image-mounts', // mounts of images, which carry a project's files
  'package-upgrade', // `swarm upgrade --package`
  'compose-options', // Compose's settings of a task, such as hooks and shared namespaces
  'backup-prune', // the label shoal.backup.prune
  'standby-max-interval', // the label shoal.standby.max-interval
] as const

const SINCE_0_6_0 = [
  'listening-ports', // the ports on which a task accepts connections
  'request-holds', // the label shoal.domain.hold
  'project-records', // a project's record, and the leader's plan
  'source-parts', // a version that replaces only some files of a path
  'project-copies', // sealed copies of projects
  'rehearsals', // `deploy --rehearse`
  'image-updates', // `protect --updates`
  'source-reports', // a home's report of the version that it has installed
  'group-dumps', // dumps in a group's backup
  'constant-hostnames', // one host name for all tasks of a single replica
  'stack-affinity', // services that stay on one node with their project
  'frames', // the common framing on the tunnels for backups and logs
] as const

const SINCE_0_7_0 = [
  'auto-dumps', // the value auto of the label shoal.dump
  'stopped-deploys', // the pending alert about a deploy of a stopped project, in its record
  'run-points', // restore points before one-off containers, which have their own retention
  'spare-images', // a node keeps spare copies of the images that run on one other node
  'project-releases', // a project's images, jobs and rollback target in its record
  'raft-format-3', // format 3 of the Raft log
  'rehearsal-probes', // a rehearsal's probes of ports and pages, and the phase monitor
  'backup-removal', // `backup rm`
  'retired-copy-restore', // a retired copy is restored into another volume
  'operation-scopes', // stack cancel --force, the volumes that a cutover does not restore, and repeated backups
  'protection-holds', // gateways hold requests while a deployment changes the protection of data
  'rehearse-setting', // `protect --rehearse`, and the published ports and tunnels that a cutover closes
] as const

const SINCE_0_8_0 = [
  'safe-defaults', // a project's stored choices about ports, paths and images
  'ordered-restarts', // the order in which a project's services stop and start, and their readiness
  'data-releases', // the release that belongs to a volume's data, and cutovers without a copy
] as const

/** The features by the release that added them, the oldest first. */
const RELEASES = [
  ['0.2.0', SINCE_0_2_0],
  ['0.3.0', SINCE_0_3_0],
  ['0.4.0', SINCE_0_4_0],
  ['0.5.0', SINCE_0_5_0],
  ['0.6.0', SINCE_0_6_0],
  ['0.7.0', SINCE_0_7_0],
  ['0.8.0', SINCE_0_8_0],
] as const

/** The name of something that older versions do not support. */
export type FeatureName = (typeof RELEASES)[number][1][number]

/**
 * What this version supports and older ones do not. Each node reports the list in its description, so that the leader
 * can refuse a request whose state an older manager would drop, or that an older worker cannot carry out.
 */
export const FEATURES: readonly FeatureName[] = RELEASES.flatMap(([, features]) => features)

/**
 * The version that messages name for a feature which is not in the list, because the other side's answer shows that it
 * is missing.
 */
export const SHOAL_0_2_0 = 'Shoal 0.2.0 or later'

/** Returns the release that added a feature, such as "0.2.0". */
export function releaseOf(feature: FeatureName): string {
  const [version] = RELEASES.find(([, features]) => features.some((name) => name === feature)) ?? RELEASES.at(-1)!
  return version
}

/** Returns the version that a feature needs, as messages name it: "Shoal 0.2.0 or later". */
export const versionNeededFor = (feature: FeatureName): string => `Shoal ${releaseOf(feature)} or later`
