import { shortCapability } from './capabilities.js'

/** The UDP port for leases. Docker Swarm uses it too, so firewalls between hosts often have it open. */
export const LEASE_PORT = 7946
/** How long a home may answer clients after a request that was granted, in ms. */
export const LEASE_MS = 15_000
/** After this long without a grant, the standby claims the volume, in ms. A quicker reboot of the home loses nothing. */
export const CLAIM_AFTER_MS = 60_000
/** The shortest such wait, which `shoal volume failover` has: the lease, and a margin for clock drift and queued packets. */
export const CLAIM_AFTER_MS_MIN = LEASE_MS + 5_000

/** With these, a process can change the fence, leave its network namespace, or send by a packet socket. */
const BYPASSING_CAPABILITIES = ['ALL', 'NET_ADMIN', 'NET_RAW', 'SYS_ADMIN']

/** Why a fence would not hold for a container or service, to follow its name; "" if it would. */
export function fenceObstacle(container: {
  readonly networks: readonly string[]
  readonly isPrivileged: boolean
  readonly addedCapabilities: readonly string[]
}): string {
  if (container.networks.includes('host')) return "uses the host's network"
  if (container.networks.some((name) => name.startsWith('container:'))) return "uses another container's network"
  if (container.isPrivileged) return 'is privileged'
  const capability = container.addedCapabilities.map(shortCapability).find((c) => BYPASSING_CAPABILITIES.includes(c))
  return capability ? `has the capability ${capability}` : ''
}

/** Containers have NET_RAW by default. */
export const dropsRawSockets = (dropped: readonly string[]): boolean =>
  dropped.some((name) => ['ALL', 'NET_RAW'].includes(shortCapability(name)))
