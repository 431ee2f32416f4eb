/** Every build before 0.2.0 calls itself 0.1.0, whichever of these it has. */
const SINCE_0_2_0: readonly string[] = [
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
]

const SINCE_0_3_0: readonly string[] = [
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
]

const SINCE_0_4_0: readonly string[] = [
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
]

const SINCE_0_5_0: readonly string[] = []

/** The features by the release that added them, the oldest first. */
const RELEASES: readonly (readonly [string, readonly string[]])[] = [
  ['0.2.0', SINCE_0_2_0],
  ['0.3.0', SINCE_0_3_0],
  ['0.4.0', SINCE_0_4_0],
  ['0.5.0', SINCE_0_5_0],
]

/**
 * What this version supports and older ones do not. Each node reports the list in its description, so that the leader
 * can refuse a request whose state an older manager would drop, or that an older worker cannot carry out.
 */
export const FEATURES: readonly string[] = RELEASES.flatMap(([, features]) => features)

/** For messages about what has no name in the list, because the other side's answer shows that it lacks it. */
export const SHOAL_0_2_0 = 'Shoal 0.2.0 or later'

/** For messages: "Shoal 0.2.0 or later". */
export function versionNeededFor(feature: string): string {
  const [version] = RELEASES.find(([, features]) => features.includes(feature)) ?? RELEASES.at(-1)!
  return `Shoal ${version} or later`
}
