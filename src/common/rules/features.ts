/** Every build before 0.2.0 calls itself 0.1.0, whichever of these it has. */
const SINCE_0_2_0 = [
  // One line for each. A name is never removed or reused.
  'gateway',
  'acme-eab',
  'gateway-route-options',
  'ingress-resize',
  'wireguard-data-path',
  'volume-homes',
  'device-requests',
  'alerts',
  'stack-history',
  'users',
  'stack-policy',
  'audit',
  'maintenance',
  'service-import',
  'backups',
  'backup-images',
  'backup-verify',
  'autoscale',
  'placement',
  'alternative-syntax',
  'discord-alerts',
  'backup-retention',
] as const

const SINCE_0_3_0 = [
  'task-health',
  'min-available',
  'readiness',
  'operations',
  'stable-releases',
  'job-timeout',
  'replica-backups',
  'restore-into',
  'name-ownership',
  'quotas',
  'volume-size',
  'volume-standby',
  'volume-failover',
  'deployments',
  'stack-patterns',
  'container-grants',
  'audit-details',
  'ssh-names',
  'cluster-time',
  'timeline',
  'halt-until-update',
  'incidents',
  'domain-checks',
] as const

const SINCE_0_4_0 = [
  'volume-groups',
  'gateway-health',
  'root-key-types',
  'large-stacks',
  'replaced-revisions',
  'deployment-cancel',
  'volume-writers',
  'volume-protection',
  'stored-incidents',
  'forecast',
  'former-copies',
  'backup-repair',
  'failover-after',
  'file-numbers',
  'extended-units',
  'volume-files',
  'acme-dns',
  'secret-env',
  'ipv6-data-path',
  'heartbeat-periods',
  'task-changes',
] as const

const SINCE_0_5_0 = [
  'adopt-copy',
  'restore-points',
  'email-alerts',
  'deny-egress',
  'volume-sources',
  'restorable-backups',
  'image-tags',
  'log-retention',
  'service-access',
  'release-errors',
  'address-jobs',
  'former-admins',
  'image-owners',
  'volume-owners',
  'raft-format-2',
  'image-mounts',
  'package-upgrade',
  'compose-options',
  'backup-prune',
  'standby-max-interval',
] as const

const SINCE_0_6_0 = [
  'listening-ports',
  'request-holds',
  'project-records',
  'source-parts',
  'project-copies',
  'rehearsals',
  'image-updates',
  'source-reports',
  'group-dumps',
  'constant-hostnames',
  'stack-affinity',
] as const

/** The features by the release that added them, the oldest first. */
const RELEASES = [
  ['0.2.0', SINCE_0_2_0],
  ['0.3.0', SINCE_0_3_0],
  ['0.4.0', SINCE_0_4_0],
  ['0.5.0', SINCE_0_5_0],
  ['0.6.0', SINCE_0_6_0],
] as const

/** The name of something that older versions do not support. */
export type FeatureName = (typeof RELEASES)[number][1][number]

/**
 * What this version supports and older ones do not. Each node reports the list in its description, so that the leader
 * can refuse a request whose state an older manager would drop, or that an older worker cannot carry out.
 */
export const FEATURES: readonly FeatureName[] = RELEASES.flatMap(([, features]) => features)

/** For messages about what has no name in the list, because the other side's answer shows that it lacks it. */
export const SHOAL_0_2_0 = 'Shoal 0.2.0 or later'

/** Returns the release that added a feature, such as "0.2.0". */
export function releaseOf(feature: FeatureName): string {
  const [version] = RELEASES.find(([, features]) => features.some((name) => name === feature)) ?? RELEASES.at(-1)!
  return version
}

/** For messages: "Shoal 0.2.0 or later". */
export const versionNeededFor = (feature: FeatureName): string => `Shoal ${releaseOf(feature)} or later`
