import type { TableModel } from '../firewall/table-model.js'
import { type NameServer, REMOVED_SET, removedSet } from './container-table.js'

const DNS = 53

/**
 * The table of a container that is on no overlay network, and so has no virtual IPs. It redirects DNS queries to the
 * resolver's port by stateless rewriting: `dnat` would enable conntrack for the whole container, the largest per-packet
 * cost on its path.
 *
 * If the container uses conntrack itself, it sees port 53 in both directions: queries are rewritten after conntrack,
 * and responses before it.
 */
export function dnsRedirectTable(name: string, dns: NameServer | null): TableModel {
  const rewritePort = (which: 'sport' | 'dport', from: number, to: number): string[] =>
    ['udp', 'tcp'].map((protocol) => `${protocol} ${which} ${from} ${protocol} ${which} set ${to}`)
  // A container that has just left its last overlay network may still get updates about removed addresses.
  const sets = { [REMOVED_SET]: removedSet('ip') }
  if (!dns) return { family: 'ip', name, sets, chains: {} }
  const { address, port } = dns
  return {
    family: 'ip',
    name,
    sets,
    chains: {
      ask: [
        'type filter hook output priority filter; policy accept;',
        `ip daddr != ${address} accept`,
        ...rewritePort('dport', DNS, port),
      ],
      answer: [
        'type filter hook output priority raw; policy accept;',
        `ip saddr != ${address} accept`,
        ...rewritePort('sport', port, DNS),
      ],
    },
  }
}
