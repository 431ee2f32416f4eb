/**
 * The default pools for the subnets of bridge networks.
 *
 * They differ from dockerd's default pools (172.17.0.0 to 172.31.255.255, 192.168.0.0/16), so that neither engine
 * takes a subnet of the other one while that is not running. A /22 has as many addresses as a Linux bridge can have
 * ports.
 */
export const DEFAULT_ADDRESS_POOLS = [
  { base: '10.112.0.0/12', size: 22 },
  { base: '172.16.0.0/16', size: 22 },
]

/** The subnet of dockerd's default bridge. Many Compose files reach the host at 172.17.0.1. */
export const DOCKER_SUBNET = '172.17.0.0/16'
