import { contains, formatCidr, parseCidr } from '../../common/ip.js'
import { gatewayRanges } from '../../common/rules/gateway.js'
import type { EndpointRecord } from '../contract.js'
import { setOf, type TableModel } from '../firewall/table-model.js'

type Endpoint = Pick<EndpointRecord, 'interfaceName' | 'ipv4Address' | 'ipv4PrefixLength'>

/** A container's endpoints on the overlay networks that the tasks of all stacks share. */
export interface SharedEndpoints {
  readonly ingress: Endpoint | null
  readonly gateway: Endpoint | null
  /** The ports that the routing mesh forwards to, as set elements such as "tcp . 80". */
  readonly targetPorts: readonly string[]
  /** The names of the interfaces that accept no new connections. */
  readonly closedInterfaces?: readonly string[]
}

/** Matches the TCP segments that cannot open a connection. */
export const NOT_TCP_SYN = 'tcp flags & (syn | ack) != syn'
/** Matches IPv4 fragments other than the first. They have no ports, and are useless without the first. */
const LATER_FRAGMENT = '@nh,48,16 & 0x1fff != 0'

/**
 * The table that admits only what the ingress and gateway networks are for, and ICMP for `network doctor`. It is in the
 * receiver's namespace, which a sender cannot change. Only closed interfaces need connection tracking. Pure.
 */
export function inboundTable(instance: string, endpoints: SharedEndpoints): TableModel {
  const { ingress, gateway, targetPorts, closedInterfaces = [] } = endpoints
  return {
    family: 'inet',
    name: `${instance}-inbound`,
    sets: { ports: setOf('type inet_proto . inet_service;', targetPorts) },
    chains: {
      ...(ingress && { 'from-ingress': ingressRules(ingress) }),
      ...(gateway && { 'from-gateway': gatewayRules(gateway) }),
      ...(closedInterfaces.length > 0 && { closed: closedRules(closedInterfaces) }),
      in: [
        'type filter hook prerouting priority raw; policy accept;',
        ...(ingress ? [`iifname "${ingress.interfaceName}" goto from-ingress`] : []),
        ...(gateway ? [`iifname "${gateway.interfaceName}" goto from-gateway`] : []),
      ],
    },
  }
}

/** The chain that drops new connections, so that clients try again. Replies to the container's own connections pass. */
const closedRules = (interfaces: readonly string[]): string[] => [
  'type filter hook prerouting priority mangle; policy accept;',
  ...interfaces.map((name) => `iifname "${name}" meta l4proto { tcp, udp, sctp } ct state new drop`),
]

/** The rules for the ingress network: only target ports accept connections. The routing mesh uses only IPv4. */
function ingressRules({ ipv4Address }: Endpoint): string[] {
  const toEndpoint = `ip daddr ${ipv4Address}`
  return [
    `${toEndpoint} meta l4proto . th dport @ports accept`,
    // Open connections outlast the removal of a published port.
    `${toEndpoint} ${NOT_TCP_SYN} accept`,
    `${toEndpoint} ${LATER_FRAGMENT} accept`,
    `${toEndpoint} meta l4proto icmp accept`,
    'meta l4proto icmpv6 accept',
    'drop',
  ]
}

/** The rules for the gateway network: only gateways can open connections. */
function gatewayRules({ ipv4Address, ipv4PrefixLength }: Endpoint): string[] {
  const subnet = parseCidr(`${ipv4Address}/${ipv4PrefixLength}`)!
  const { gateways } = gatewayRanges(formatCidr(subnet))
  return contains(gateways, subnet.address)
    ? ['tcp dport { 80, 443 } drop']
    : [`meta l4proto tcp ip saddr ${formatCidr(gateways)} accept`, 'meta l4proto != icmp drop']
}
