/**
 * What this version supports and older ones do not. Each node reports the list in its description, so that the leader
 * can refuse a request whose state an older manager would drop, or that an older worker cannot carry out.
 */
export const FEATURES: readonly string[] = [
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
  'backups',
  'backup-images',
  'backup-verify',
  'autoscale',
  'placement',
  'alternative-syntax',
  'discord-alerts',
  'backup-retention',
]
