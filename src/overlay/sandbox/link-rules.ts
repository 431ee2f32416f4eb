import type { NetworkRecord } from '../contract.js'
import type { LinkRule } from '../firewall/host-table.js'
import { contains, parseCidr, parseIp } from '../ip.js'
import { poolsOf } from '../ipam/subnet-allocator.js'
import type { SandboxRecord } from './sandbox-state.js'

/** The rules that let a sandbox reach the ports of its legacy links on the same bridge. */
export function linkRulesOf(s: SandboxRecord, networkOf: (id: string) => NetworkRecord | null): LinkRule[] {
  return s.attachments.flatMap(({ record: { networkId, ipv4Address } }) => {
    const network = networkOf(networkId)
    if (network?.driver !== 'bridge' || ipv4Address === '') return []
    const block = parseCidr(poolsOf(network.ipam.pools, 4)[0]!.subnet)!
    return (s.spec.links ?? [])
      .filter(({ address }) => contains(block, parseIp(address)!))
      .flatMap(({ address, ports }) => ports.map((p) => ({ ...p, fromIp: ipv4Address, toIp: address })))
  })
}
