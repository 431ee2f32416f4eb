import type { ClusterMember } from '#proto'
import { udpPortsText } from '../../common/rules/data-path-probes.js'

/** Two nodes that exchange no overlay packets. */
export interface BrokenPath {
  readonly self: ClusterMember
  readonly peer: ClusterMember
  /** The UDP ports that the packets use. */
  readonly ports: readonly number[]
}

/**
 * Finds out why no packet arrives. `peerAnswers`: whether its host accepts or refuses a TCP connection. If so, it is up,
 * and something drops only the overlay's packets.
 */
export async function unreachableCause(
  { self, peer, ports: used }: BrokenPath,
  peerAnswers: () => Promise<boolean>,
): Promise<{ cause: string; remedy: string }> {
  const at = peer.dataPathAddress
  const ports = udpPortsText(used)
  if (Boolean(self.isBehindNat) !== Boolean(peer.isBehindNat)) {
    const [inside, outside] = self.isBehindNat ? [self, peer] : [peer, self]
    return {
      cause: `${inside.hostname} is behind NAT, and its packets do not get to ${outside.dataPathAddress} and back`,
      remedy: `open ${ports} on ${outside.hostname} for any source address, and let ${inside.hostname} send to them`,
    }
  }
  // Two private networks can have the same addresses.
  const answers = at !== self.dataPathAddress && (await peerAnswers())
  if (self.isBehindNat && !answers)
    return {
      cause: `they are behind different NATs: both joined with --behind-nat, and do not reach each other at ${self.dataPathAddress} and ${at}`,
      remedy: `keep all such nodes on one LAN, with ${ports} open between them, or run the cluster over a VPN such as Tailscale`,
    }
  const natAdvice = self.isBehindNat ? '; if the two are behind different NATs, run the cluster over a VPN' : ''
  return answers
    ? {
        cause: `${at} answers, but overlay packets do not get there and back`,
        remedy: `open ${ports} between all nodes, in both directions${natAdvice}`,
      }
    : {
        cause: `${at} does not answer`,
        remedy: `check that the node is up and routable; open ${ports} between all nodes`,
      }
}
