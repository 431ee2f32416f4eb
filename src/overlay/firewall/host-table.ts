import { meshLink } from '../interface-name.js'
import { isV6 } from '../ip.js'
import { PASS_CHAINS, PASS_PRIORITY } from './pass-mark.js'
import { formatPortRange, type HostPortRange, portsOf } from './port-ranges.js'
import { mapOf, type SetModel, setOf, type TableModel } from './table-model.js'

/** How the containers of a bridge are reached from outside, for one address family. */
export const GATEWAY_MODES = ['nat', 'nat-unprotected', 'routed', 'isolated'] as const
export type GatewayMode = (typeof GATEWAY_MODES)[number]

/** What the host's table needs to know about a bridge. */
export interface BridgeState {
  readonly bridge: string
  /** "" if the bridge has no IPv4. */
  readonly subnet: string
  /** "" if the bridge has no IPv6. */
  readonly subnet6: string
  readonly masquerade: boolean
  /** The source address that masquerading uses; "" for the address of the interface through which a packet leaves. */
  readonly sourceAddress: string
  readonly sourceAddress6?: string
  /** "nat" by default. */
  readonly gatewayMode4?: GatewayMode
  readonly gatewayMode6?: GatewayMode
  readonly internal: boolean
  /** Whether endpoints of the bridge may reach each other directly. Otherwise they only can through published ports. */
  readonly interConnected: boolean
}

/** A published port, or a range of ports on all addresses that map to the same numbers in the container. */
export interface PortForward extends HostPortRange {
  readonly protocol: 'tcp' | 'udp' | 'sctp'
  /** "" for all addresses of the host in the target's family. */
  readonly hostIp: string
  /** An address of the same family as `hostIp`. */
  readonly targetIp: string
  readonly targetPort: number
}

/** A published port that is reached at the container's own address, on a bridge in the gateway mode "routed". */
export interface RoutedPort {
  readonly protocol: 'tcp' | 'udp' | 'sctp'
  readonly address: string
  readonly port: number
}

/**
 * Lets one endpoint use one port of another on the same bridge, although the bridge's endpoints cannot reach each
 * other.
 */
export interface LinkRule {
  readonly protocol: 'tcp' | 'udp' | 'sctp'
  readonly fromIp: string
  readonly toIp: string
  readonly port: number
}

/** A published port of IPv6 whose connections the relay accepts (relay-supervisor.ts). */
export interface RelayedPort extends HostPortRange {
  readonly protocol: 'tcp' | 'udp'
  /** "" for all addresses. */
  readonly hostIp: string
}

/** Everything that the table is made from. */
export interface HostState {
  readonly bridges: readonly BridgeState[]
  readonly forwards: readonly PortForward[]
  readonly routedPorts?: readonly RoutedPort[]
  readonly ways: readonly LinkRule[]
  readonly relayed: readonly RelayedPort[]
  /** Bridges that other programs use for their own containers or virtual machines. */
  readonly neighbours: readonly string[]
  /** Families for which this host only forwards because we switched it on (forwarding.ts). */
  readonly closed: readonly ('ipv4' | 'ipv6')[]
  /** If false, IPv6 passes as if there were no table. */
  readonly withIpv6: boolean
}

const PROTOCOLS = ['tcp', 'udp', 'sctp'] as const
const RELAYED_PROTOCOLS = ['tcp', 'udp'] as const
const PORTS = `meta l4proto { ${PROTOCOLS.join(', ')} }`

/** The part of the state that concerns one address family. */
interface FamilyState {
  readonly bridges: readonly {
    readonly subnet: string
    readonly mode: GatewayMode
    readonly isMasqueraded: boolean
    readonly sourceAddress: string
  }[]
  readonly forwards: readonly PortForward[]
  readonly routedPorts: readonly RoutedPort[]
}

function familyState(s: HostState, v6: boolean): FamilyState {
  if (v6 && !s.withIpv6) return { bridges: [], forwards: [], routedPorts: [] }
  const bridges = s.bridges.map((b) => {
    const mode = (v6 ? b.gatewayMode6 : b.gatewayMode4) ?? 'nat'
    return {
      subnet: v6 ? b.subnet6 : b.subnet,
      mode,
      isMasqueraded: b.masquerade && !b.internal && mode !== 'routed',
      sourceAddress: (v6 ? b.sourceAddress6 : b.sourceAddress) ?? '',
    }
  })
  return {
    bridges: bridges.filter((b) => b.subnet !== ''),
    forwards: s.forwards.filter((f) => isV6(f.targetIp) === v6),
    routedPorts: (s.routedPorts ?? []).filter((p) => isV6(p.address) === v6),
  }
}

/** The sets that exist for both families. `v` is "" or "6", which is added to their names. */
function familySets(v: '' | '6', { bridges, forwards, routedPorts }: FamilyState): Record<string, SetModel> {
  const type = v === '' ? 'ipv4_addr' : 'ipv6_addr'
  const subnetsIn = (mode: GatewayMode): SetModel =>
    setOf(
      `type ${type}; flags interval;`,
      bridges.filter((b) => b.mode === mode).map((b) => b.subnet),
    )
  const target = (f: PortForward): string => `${f.targetIp} . ${f.targetPort}`
  const isRun = (f: PortForward): boolean => f.hostIp === '' && (f.lastPort ?? f.hostPort) > f.hostPort
  const runs = forwards.filter(isRun)
  const single = forwards
    .filter((f) => !isRun(f))
    .flatMap((f) => portsOf(f).map((port) => ({ ...f, hostPort: port, targetPort: f.targetPort + port - f.hostPort })))
  return {
    // This compares subnets and not interfaces: if bridged frames pass through netfilter, postrouting does not know the
    // incoming interface.
    [`hairpin${v}`]: setOf(
      `type ${type} . ${type}; flags interval;`,
      bridges.map((b) => `${b.subnet} . ${b.subnet}`),
    ),
    [`nat-nets${v}`]: setOf(
      `type ${type}; flags interval;`,
      bridges.filter((b) => b.isMasqueraded).map((b) => b.subnet),
    ),
    [`nat-sources${v}`]: mapOf(
      `type ${type} : ${type}; flags interval;`,
      bridges.filter((b) => b.isMasqueraded && b.sourceAddress).map((b) => [b.subnet, b.sourceAddress]),
    ),
    [`unprotected${v}`]: subnetsIn('nat-unprotected'),
    [`routed${v}`]: subnetsIn('routed'),
    [`routed-ports${v}`]: setOf(
      `type ${type} . inet_proto . inet_service;`,
      routedPorts.map((p) => `${p.address} . ${p.protocol} . ${p.port}`),
    ),
    [`pub-any${v}`]: mapOf(
      `type inet_proto . inet_service : ${type} . inet_service;`,
      single.filter((f) => f.hostIp === '').map((f) => [`${f.protocol} . ${f.hostPort}`, target(f)]),
    ),
    [`pub-addr${v}`]: mapOf(
      `type ${type} . inet_proto . inet_service : ${type} . inet_service;`,
      single.filter((f) => f.hostIp !== '').map((f) => [`${f.hostIp} . ${f.protocol} . ${f.hostPort}`, target(f)]),
    ),
    // Each protocol has a map of its own, as not every kernel supports intervals in keys of several parts.
    ...Object.fromEntries(
      PROTOCOLS.map((protocol) => [
        `runs-${protocol}${v}`,
        mapOf(
          `type inet_service : ${type}; flags interval;`,
          runs.filter((f) => f.protocol === protocol).map((f) => [formatPortRange(f), f.targetIp]),
        ),
      ]),
    ),
  }
}

/**
 * The table for this host's own networks: published ports, masquerading and isolation. Pure.
 *
 * The order of rules in `ours` matters. Replies are accepted first, then traffic inside one bridge, then links, then
 * connections to published ports, then what a gateway mode opens. Everything else that goes to a bridge is dropped after that. This isolates networks,
 * and closes unpublished ports even for a neighbour that routes straight to a container.
 *
 * Accepted packets are marked for the chains of other programs (pass-mark.ts), except those to another program's
 * network, which is not ours to open. The guard keeps 127.0.0.0/8 closed to the outside although route_localnet is on,
 * which published ports on 127.0.0.1 need. IPv6 has no such switch, so connections to ::1 are left to the relay. So are
 * those with a link-local address, which cannot be routed.
 *
 * If the host only forwards because of us, it is no router for its neighbours: packets that concern no network on it
 * are dropped.
 */
export function hostTable(name: string, s: HostState): TableModel {
  const { withIpv6 } = s
  const quoted = (b: BridgeState): string => `"${b.bridge}"`
  const relayed = withIpv6 ? s.relayed : []
  const closed = s.closed.filter((f) => withIpv6 || f === 'ipv4')
  const mesh = meshLink(name)
  return {
    family: 'inet',
    name,
    guards: ['guard'],
    sets: {
      bridges: setOf('type ifname;', s.bridges.map(quoted)),
      internal: setOf('type ifname;', s.bridges.filter((b) => b.internal).map(quoted)),
      neighbours: setOf(
        'type ifname;',
        s.neighbours.map((n) => `"${n}"`),
      ),
      same: setOf(
        'type ifname . ifname;',
        s.bridges.filter((b) => b.interConnected).map((b) => `${quoted(b)} . ${quoted(b)}`),
      ),
      ways: setOf(
        'type ipv4_addr . ipv4_addr . inet_proto . inet_service;',
        s.ways.map((w) => `${w.fromIp} . ${w.toIp} . ${w.protocol} . ${w.port}`),
      ),
      ...Object.fromEntries(
        RELAYED_PROTOCOLS.map((protocol) => [
          `relay-${protocol}6`,
          setOf(
            'type inet_service; flags interval;',
            relayed.filter((r) => r.hostIp === '' && r.protocol === protocol).map(formatPortRange),
          ),
        ]),
      ),
      'relay-addr6': setOf(
        'type ipv6_addr . inet_proto . inet_service;',
        relayed
          .filter((r) => r.hostIp !== '')
          .flatMap((r) => portsOf(r).map((port) => `${r.hostIp} . ${r.protocol} . ${port}`)),
      ),
      ...familySets('', familyState(s, false)),
      ...familySets('6', familyState(s, true)),
    },
    chains: {
      publish: [
        `${PORTS} dnat ip to ip daddr . meta l4proto . th dport map @pub-addr`,
        `${PORTS} dnat ip to meta l4proto . th dport map @pub-any`,
        ...PROTOCOLS.map((protocol) => `dnat ip to ${protocol} dport map @runs-${protocol}`),
        'ip6 daddr ::1 return',
        'ip6 saddr fe80::/10 return',
        'ip6 daddr fe80::/10 return',
        `${PORTS} dnat ip6 to ip6 daddr . meta l4proto . th dport map @pub-addr6`,
        `${PORTS} dnat ip6 to meta l4proto . th dport map @pub-any6`,
        ...PROTOCOLS.map((protocol) => `dnat ip6 to ${protocol} dport map @runs-${protocol}6`),
      ],
      ...PASS_CHAINS,
      ours: [
        'ct state established,related goto pass',
        'iifname . oifname @same goto pass',
        `${PORTS} ip saddr . ip daddr . meta l4proto . th dport @ways goto pass`,
        'ct status dnat iifname != @internal oifname != @internal goto pass',
        'iifname @internal drop',
        `${PORTS} ip daddr . meta l4proto . th dport @routed-ports goto pass`,
        `${PORTS} ip6 daddr . meta l4proto . th dport @routed-ports6 goto pass`,
        'ip daddr @routed meta l4proto icmp goto pass',
        'ip6 daddr @routed6 meta l4proto icmpv6 goto pass',
        'ip daddr @unprotected iifname != @bridges goto pass',
        'ip6 daddr @unprotected6 iifname != @bridges goto pass',
        'oifname @bridges drop',
        'oifname @neighbours accept',
        'goto pass',
      ],
      guard: ['type filter hook prerouting priority raw; policy accept;', 'ip daddr 127.0.0.0/8 iifname != "lo" drop'],
      'nat-pre': ['type nat hook prerouting priority dstnat; policy accept;', 'fib daddr type local jump publish'],
      'nat-out': ['type nat hook output priority -100; policy accept;', 'fib daddr type local jump publish'],
      'nat-post': [
        'type nat hook postrouting priority srcnat; policy accept;',
        'ct status dnat ip saddr . ip daddr @hairpin masquerade',
        'ct status dnat ip saddr 127.0.0.0/8 oifname @bridges masquerade',
        'oifname != @bridges snat ip to ip saddr map @nat-sources',
        'ip saddr @nat-nets oifname != @bridges masquerade',
        'ct status dnat ip6 saddr . ip6 daddr @hairpin6 masquerade',
        'oifname != @bridges snat ip6 to ip6 saddr map @nat-sources6',
        'ip6 saddr @nat-nets6 oifname != @bridges masquerade',
      ],
      in: [
        `type filter hook input priority ${PASS_PRIORITY}; policy accept;`,
        'meta nfproto ipv4 accept',
        `${PORTS} ip6 daddr . meta l4proto . th dport @relay-addr6 goto pass`,
        ...RELAYED_PROTOCOLS.map((protocol) => `meta nfproto ipv6 ${protocol} dport @relay-${protocol}6 goto pass`),
      ],
      forw: [
        `type filter hook forward priority ${PASS_PRIORITY}; policy accept;`,
        ...(withIpv6 ? [] : ['meta nfproto ipv6 accept']),
        'iifname @bridges goto ours',
        'oifname @bridges goto ours',
        ...(closed.length === 0
          ? []
          : [
              'iifname @neighbours accept',
              'oifname @neighbours accept',
              `iifname "${mesh}" accept`,
              `oifname "${mesh}" accept`,
              ...closed.map((f) => `meta nfproto ${f} drop`),
            ]),
      ],
    },
  }
}
