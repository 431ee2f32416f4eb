/**
 * How many other nodes a node probes by each transport, plain VXLAN and WireGuard. It bounds the probes' cost, the size
 * of a node's report, and the number of nodes that report one that is down.
 */
export const PROBED_PEERS_MAX = 32
/** The interval of the probes, in ms. */
export const PROBE_INTERVAL_MS = 5000

/**
 * The payload with which `swarm create` and `node add` test a port. A node's firewall lets root send it to the VXLAN port,
 * since it cannot carry a frame: its first byte lacks VXLAN's I flag, and it is too short for UDP segmentation offload to
 * split a frame off it.
 */
export const PREFLIGHT_PAYLOAD = { prefix: 'shoal-probe', bytes: 40 } as const

/** The UDP ports that the problem of a broken path names: "UDP port 4789". */
export const udpPortsText = (ports: readonly number[]): string =>
  `UDP port${ports.length > 1 ? 's' : ''} ${ports.join(', ')}`

/** What to do on a host that routes packets for its own containers to another interface. */
export const DIVERTED_ROUTES_REMEDY =
  "see ip rule; turn off the VPN's exit node, or let the host's own routes come first: ip rule add priority 5200 lookup main suppress_prefixlength 0"
