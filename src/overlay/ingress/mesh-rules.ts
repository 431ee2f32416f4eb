import type { ClusterMember, NetworkServiceEntry, PortConfig } from '#proto'
import { PublishMode } from '#proto'
import { PREFLIGHT_PAYLOAD } from '../../common/rules/data-path-probes.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import { isSlotChain, slotStatement, slotsOf } from '../balancer/backend-slots.js'
import { TUNNEL_BLOCK, tunnelPorts } from '../encryption/wireguard-keys.js'
import { PASS_CHAINS, PASS_FROM_NODE, PASS_PRIORITY } from '../firewall/pass-mark.js'
import { hasValue, replaceElements } from '../firewall/set-changes.js'
import { renderDifference, renderReplace, type TableModel } from '../firewall/table-model.js'
import { addressAt, macOf, parseCidr } from '../ip.js'
import { type ForwardingPlan, type PlanEntry, planOf } from '../swarm/forwarding-plan.js'
import {
  endpointsAt,
  endpointsOfServices,
  type NetworkState,
  PROTOCOLS,
  publishedPortKey,
  readyIn,
  servicesPublishing,
} from '../swarm/network-state.js'
import { mappedAddress } from './host-route.js'

/**
 * The routing mesh that keeps the client's address. Path of a connection:
 *
 *   client -> any node: DNAT to a task's mapped address (host-route.ts), no SNAT
 *          -> ingress sandbox of that node: DNAT to the task's address
 *          -> routed hop to the gateway of the task's node -> task
 *   task -> its node's gateway, which remembers by conntrack which gateway the flow came from -> that gateway -> client
 *
 * Each node's gateway is known by a MAC address made of its ingress_index. Its IP address is only a name for the
 * neighbour entry and never seen on the wire.
 */
export const MARK = 0x10000
/** The routing table of flows that return to another node. */
export const RETURN_TABLE = 100
/** The priority of the policy routing rules that select that table. */
export const RETURN_PRIORITY = 100
/** Stands for "the node that the flow came from". It is replaced by that node's MAC address as the packet leaves. */
const RETURN_MAC = '02:42:ff:ff:ff:fe'
/** The first mark that selects a backend, above the small marks that other programs route by. */
const PICK_BASE = 0x5e000000

/** After every translation of sources (srcnat is 100), so that packets look as they do outside. */
const LEAVING_PRIORITY = 110

/**
 * Nodes' gateways in the mesh are numbered from here by their ingress_index. These addresses are seen only inside the
 * mesh's sandboxes.
 */
export const INGRESS_GATEWAYS = '198.18.0.0/15'

/** The gateways of the mesh's nodes. */
export interface Gateways {
  addressOf(index: number): string
  macOf(index: number): string
  readonly returnAddress: string
  readonly returnMac: string
}

/** `block`: a /15 or wider; the index counts from its start. */
export function gateways(block: string): Gateways {
  const gateways = parseCidr(block)!
  const addressOf = (index: number): string => addressAt(gateways, index)
  return {
    addressOf,
    macOf: (index) => macOf(addressOf(index)),
    returnAddress: addressAt(gateways, 0x1fffe),
    returnMac: RETURN_MAC,
  }
}

const others = (members: readonly ClusterMember[], selfNodeId: string): ClusterMember[] =>
  members.filter((m) => m.nodeId !== selfNodeId && m.ingressIndex > 0 && m.dataPathAddress !== '')

/**
 * The entries of the ingress sandbox: every other node's gateway, and each task on another node behind that node's
 * gateway. Pure.
 */
export function ingressPlan(
  state: NetworkState,
  members: readonly ClusterMember[],
  selfNodeId: string,
  localAddresses: ReadonlySet<string>,
  g: Gateways,
): ForwardingPlan {
  const entries: PlanEntry[] = []
  const indexes = new Map<string, number>()
  for (const m of others(members, selfNodeId)) {
    indexes.set(m.nodeId, m.ingressIndex)
    const mac = g.macOf(m.ingressIndex)
    entries.push({ kind: 'fdb', dev: 'vxlan0', key: mac, value: m.dataPathAddress })
    entries.push({ kind: 'neigh', dev: 'br0', key: g.addressOf(m.ingressIndex), value: mac })
  }
  entries.push({ kind: 'neigh', dev: 'br0', key: g.returnAddress, value: g.returnMac })
  for (const e of Object.values(state.endpoints)) {
    const index = indexes.get(e.nodeId)
    if (index === undefined || localAddresses.has(e.address)) continue
    entries.push({ kind: 'route', dev: 'br0', key: e.address, value: g.addressOf(index) })
  }
  return planOf(entries)
}

/**
 * The tables of the ingress sandbox. They record which node a flow came from, and route its replies back there. Only
 * one element for each node changes.
 */
export function sandboxTables(
  name: string,
  members: readonly ClusterMember[],
  selfNodeId: string,
  g: Gateways,
): { readonly ip: TableModel; readonly bridge: TableModel } {
  const nodes = others(members, selfNodeId).map((m) => ({ mac: g.macOf(m.ingressIndex), index: m.ingressIndex }))
  const mark = `0x${MARK.toString(16)}`
  return {
    ip: {
      family: 'ip',
      name,
      sets: {
        'node-id': {
          kind: 'map',
          spec: 'type ether_addr : mark;',
          elements: new Map(nodes.map((n) => [n.mac, String(MARK + n.index)])),
        },
        // The zones belong to the original direction: the same client address and port through two nodes are two flows.
        'node-zone': {
          kind: 'map',
          spec: 'typeof ether saddr : ct zone;',
          elements: new Map(nodes.map((n) => [n.mac, String(n.index)])),
        },
      },
      chains: {
        early: [
          'type filter hook prerouting priority raw; policy accept;',
          'iifname "br0" ct original zone set ether saddr map @node-zone',
        ],
        'mark-in': [
          'type filter hook prerouting priority mangle; policy accept;',
          'iifname "br0" ct direction original ct mark set ether saddr map @node-id',
          // Each subnet has a bridge of its own for tasks. Other nodes are always behind the first.
          'iifname != "up0" ct direction reply ct mark != 0 meta mark set ct mark',
        ],
        // This chain is empty but needed: with it, conntrack resolves a clash of two flows by another source port.
        post: ['type nat hook postrouting priority srcnat; policy accept;'],
      },
    },
    bridge: {
      family: 'bridge',
      name,
      sets: {
        'node-mac': {
          kind: 'map',
          spec: 'type mark : ether_addr;',
          elements: new Map(nodes.map((n) => [String(MARK + n.index), n.mac])),
        },
      },
      chains: {
        out: [
          'type filter hook output priority 0; policy accept;',
          `meta mark & ${mark} == ${mark} ether daddr ${g.returnMac} ether daddr set meta mark map @node-mac`,
        ],
      },
    },
  }
}

/**
 * A table for a task's own namespace. It gives a UDP reply the source address that the request was sent to. A server
 * bound to 0.0.0.0 would use that of its default route, and the client would discard the reply.
 */
export function udpReplyTable(instance: string, dev: string, address: string): string {
  const spec = 'type ipv4_addr . inet_service . inet_service; flags dynamic,timeout; size 65535; timeout 3m;'
  return renderReplace({
    family: 'ip',
    name: `${instance}-answers`,
    sets: { asked: { kind: 'set', spec, elements: new Map() } },
    chains: {
      in: [
        'type filter hook prerouting priority raw; policy accept;',
        `meta l4proto udp iifname "${dev}" ip daddr ${address} update @asked { ip saddr . udp sport . udp dport }`,
      ],
      out: [
        'type route hook output priority raw; policy accept;',
        `ip saddr != ${address} ip daddr . udp dport . udp sport @asked ip saddr set ${address}`,
      ],
    },
  })
}

/** A port that every node publishes. */
export interface MeshPort {
  /** The service's name. */
  readonly service: string
  readonly protocol: 'tcp' | 'udp' | 'sctp'
  readonly publishedPort: number
  readonly targetPort: number
  /** The addresses of ready tasks on the ingress network, sorted. */
  readonly backends: readonly string[]
  /** By address: the backends that an update has not replaced yet, if they have another target port. */
  readonly backendPorts?: Readonly<Record<string, number>>
  /** Whether a client keeps to one of them. */
  readonly affinity?: boolean
  /** Whether this node's relay accepts its IPv6 clients. */
  readonly isRelayed?: boolean
}

/** The port as "tcp/8080". */
export const meshPortKey = (p: Pick<MeshPort, 'protocol' | 'publishedPort'>): string =>
  `${p.protocol}/${p.publishedPort}`

/** The port of the backend that connections are forwarded to. */
export const targetPortOf = (p: MeshPort, backend: string): number => p.backendPorts?.[backend] ?? p.targetPort

/**
 * The ports that the cluster's services publish, or `only` those with these keys. `nodeId`: this node's id, for
 * services that prefer tasks on the same node.
 */
export function meshPorts(s: NetworkState, nodeId = '', only: ReadonlySet<string> | null = null): MeshPort[] {
  const services = only ? servicesPublishing(s, only) : Object.values(s.services)
  const ids = only && new Set(services.map((v) => v.serviceId))
  const endpoints = ids ? endpointsOfServices(s, ids) : Object.values(s.endpoints)
  const local = new Set(endpoints.filter((e) => e.nodeId === nodeId).map((e) => `${e.serviceId} ${e.address}`))
  const ready = readyIn(s, ids)
  const backendsOf = (v: NetworkServiceEntry): readonly string[] => {
    const all = ready(v.serviceId)
    const near = v.preferLocal ? all.filter((a) => local.has(`${v.serviceId} ${a}`)) : []
    return near.length > 0 ? near : all
  }
  const backendPorts = new Map<string, Record<string, number>>()
  // States that an earlier version saved have no target ports.
  for (const { serviceId, address, targetPorts = {} } of endpoints)
    for (const [published, target] of Object.entries(targetPorts)) {
      const key = `${serviceId} ${published}`
      backendPorts.set(key, Object.assign(backendPorts.get(key) ?? {}, { [address]: target }))
    }
  const backendPortsOf = (v: NetworkServiceEntry, p: PortConfig): Pick<MeshPort, 'backendPorts'> => {
    const found = backendPorts.get(`${v.serviceId} ${publishedPortKey(p)}`)
    return found ? { backendPorts: found } : {}
  }
  return services.flatMap((v) =>
    v.ports
      .filter((p) => p.publishMode === PublishMode.INGRESS && p.publishedPort > 0)
      .filter((p) => !only || only.has(publishedPortKey(p)))
      .map((p) => ({
        service: v.name,
        protocol: PROTOCOLS[p.protocol],
        publishedPort: p.publishedPort,
        targetPort: p.targetPort,
        backends: backendsOf(v),
        ...backendPortsOf(v, p),
        ...(v.affinity ? { affinity: true } : {}),
      })),
  )
}

/**
 * Returns the ports that the mesh forwards to at this ingress address, as set elements such as "tcp . 80". Null if the
 * state has no task of a service there.
 */
export function targetPortsAt(s: NetworkState, address: string): string[] | null {
  const endpoints = endpointsAt(s, new Set([address])).filter(({ serviceId }) => s.services[serviceId])
  if (endpoints.length === 0) return null
  return endpoints.flatMap(({ serviceId, targetPorts = {} }) =>
    s.services[serviceId]!.ports.map((port) => {
      const protocol = PROTOCOLS[port.protocol]
      return `${protocol} . ${targetPorts[`${protocol}/${port.publishedPort}`] ?? port.targetPort}`
    }),
  )
}

/** The family of the members' addresses, as nft names it. */
type NodeFamily = 'ip' | 'ip6'
const ACCEPT_FROM_NODE: Readonly<Record<NodeFamily, string>> = { ip: 'goto pass', ip6: PASS_FROM_NODE }

/** Matches a probe of `node add`, by its UDP length and the first four bytes of its payload. */
const PREFLIGHT_PROBE = `@th,32,16 ${8 + PREFLIGHT_PAYLOAD.bytes} @th,64,32 ${Buffer.from(PREFLIGHT_PAYLOAD.prefix).readUInt32BE()}`

/**
 * Guards against forged overlay frames. Only the sender's address, that of a member, tells genuine frames from forged
 * ones. So nobody else on this host may send under such an address: neither containers and virtual machines that use a
 * member's address as their own, nor those that get this host's address by masquerading, nor programs. The kernel's own
 * frames have no socket of this namespace. Frames that the host forwards between members pass, masqueraded or not.
 */
function frameGuards(
  dataPathPort: number,
  s: EncryptedOverlays,
  ip: NodeFamily,
): Record<'guard' | 'vx-in' | 'vx-out', string[]> {
  const vxlan = `udp dport ${dataPathPort}`
  const encryption = encryptionGuards(dataPathPort, s, ip)
  return {
    guard: [
      'type filter hook prerouting priority raw; policy accept;',
      'ip daddr 127.0.0.0/8 iifname != "lo" drop',
      // The reverse path is checked only for such links, since hosts with two uplinks may route asymmetrically.
      `${vxlan} ${ip} saddr @nodes meta iifkind { "bridge", "veth", "tun" } fib saddr . iif oif missing drop`,
    ],
    'vx-in': [
      `type filter hook input priority ${PASS_PRIORITY}; policy accept;`,
      'meta nfproto ipv6 meta l4proto . th dport @relayed goto pass',
      ...encryption.input,
      `${vxlan} ${ip} saddr @nodes ${ACCEPT_FROM_NODE[ip]}`,
      // A node with IPv6 listens on IPv4 too, for the frames inside its tunnels.
      ip === 'ip6' ? `${vxlan} drop` : `meta nfproto ipv4 ${vxlan} drop`,
      `udp dport ${LEASE_PORT} ${ip} saddr @nodes ${ACCEPT_FROM_NODE[ip]}`,
    ],
    'vx-out': [
      `type filter hook postrouting priority ${LEAVING_PRIORITY}; policy accept;`,
      ...encryption.output,
      // The conditions that genuine frames do not meet come first, since each costs every frame a little.
      `${vxlan} ct status snat ${ip} saddr @nodes ct original ${ip} saddr != @nodes drop`,
      `${vxlan} ${PREFLIGHT_PROBE} meta skuid 0 accept`,
      `${vxlan} meta skuid 0-4294967295 ct status & dnat == 0 ${ip} saddr @nodes drop`,
    ],
  }
}

/** The rules by which frames of encrypted networks come and go only by the tunnels. */
function encryptionGuards(
  dataPathPort: number,
  s: EncryptedOverlays,
  ip: NodeFamily,
): Record<'input' | 'output', string[]> {
  // Without tunnels, the rules concern only UDP, and the host's TCP traffic need not pass them.
  if (s.links.length === 0) return { input: ['meta l4proto != udp accept'], output: ['meta l4proto != udp accept'] }
  const vxlan = `udp dport ${dataPathPort}`
  const tunnels = interfaces(s.links)
  const wireguard = `udp dport { ${tunnelPorts(dataPathPort).join(', ')} }`
  // The VXLAN id is in the second half of the header that follows UDP's.
  const encrypted = s.vnis === 'all' ? vxlan : `${vxlan} @th,96,24 { ${s.vnis.join(', ')} }`
  // Containers may have VXLAN traffic of their own on that port.
  const own = s.vnis === 'all' ? `${vxlan} ip daddr ${TUNNEL_BLOCK}` : encrypted
  // The outside address of a node behind NAT is unknown. WireGuard answers only peers whose keys it has.
  const fromPeers = s.vnis === 'all' ? wireguard : `${wireguard} ${ip} saddr @nodes`
  return {
    input: [
      `iifname ${tunnels} ${encrypted} goto pass`,
      `iifname ${tunnels} drop`,
      `${encrypted} drop`,
      `${fromPeers} ${ACCEPT_FROM_NODE[ip]}`,
    ],
    output: [`oifname != ${tunnels} ${own} drop`, `oifname ${tunnels} meta skuid 0-4294967295 drop`],
  }
}

/** Encrypted networks. Frames with these VXLAN ids come and go only by these links, and nothing else does. */
export interface EncryptedOverlays {
  readonly links: readonly string[]
  /** `all` with the WireGuard data path. */
  readonly vnis: readonly number[] | 'all'
}
/** A node without encrypted networks. */
export const NO_ENCRYPTION: EncryptedOverlays = { links: [], vnis: [] }

/** A set with a size hint has faster lookups. The table is recreated when the set has to grow. */
const capacityFor = (members: number): number => 2 ** Math.ceil(Math.log2(Math.max(members, 64) + 1))

/** Resets connections from outside the mesh, which are always translated, to tasks that were removed. */
export const RESET_REMOVED = 'ct status dnat ip daddr @dead meta l4proto tcp reject with tcp reset'

const interfaces = (names: readonly string[]): string => `{ ${names.map((n) => `"${n}"`).join(', ')} }`

/** The part of the host's table that depends on published ports. */
function portRules(ports: readonly MeshPort[]): Pick<TableModel, 'sets' | 'chains'> {
  const verdicts = new Map<string, string>()
  const be = new Map<string, string>()
  const relayed = new Map<string, string>()
  const chains: Record<string, string[]> = {}
  for (const p of ports) {
    const port = `${p.protocol} . ${p.publishedPort}`
    if (p.isRelayed) relayed.set(port, '')
    const { chain, backends } = slotsOf(p.backends, p.affinity)
    if (chain === '') continue
    verdicts.set(port, `goto ${chain}`)
    for (const [i, b] of backends.entries())
      be.set(`${PICK_BASE + i} . ${port}`, `${mappedAddress(b)} . ${targetPortOf(p, b)}`)
    chains[chain] ??= [
      slotStatement(chain, 'ip', PICK_BASE),
      'meta l4proto { tcp, udp, sctp } dnat ip to meta mark . meta l4proto . th dport map @be',
    ]
  }
  return {
    sets: {
      ports: { kind: 'map', spec: 'type inet_proto . inet_service : verdict;', elements: verdicts },
      be: { kind: 'map', spec: 'type mark . inet_proto . inet_service : ipv4_addr . inet_service;', elements: be },
      relayed: { kind: 'set', spec: 'type inet_proto . inet_service;', elements: relayed },
    },
    chains,
  }
}

/**
 * The host's table after some ports changed, and the commands that apply the change. It reuses the elements of the
 * previous table, which must not be used any more. Returns the same table if nothing changed.
 */
export function changedClusterTable(
  table: TableModel,
  gone: readonly MeshPort[],
  now: readonly MeshPort[],
): { readonly table: TableModel; readonly text: string } {
  const [before, after] = [portRules(gone), portRules(now)]
  for (const [name, added] of Object.entries(after.sets)) replaceElements(table.sets[name]!, before.sets[name]!, added)
  const isUsed = (chain: string): boolean => !isSlotChain(chain) || hasValue(table.sets.ports!, `goto ${chain}`)
  const chains = Object.fromEntries(
    Object.entries({ ...after.chains, ...table.chains }).filter(([name]) => isUsed(name)),
  )
  const text = renderDifference({ ...table, sets: before.sets }, { ...table, chains, sets: after.sets })!
  return { table: text === '' ? table : { ...table, chains }, text }
}

/**
 * The host's table for the cluster: it accepts VXLAN only from members, forwards the published ports of services into the
 * mesh, and lets nothing else in. As with virtual addresses (balancer/), the verdict for a port depends only on its
 * number of backends. A port without backends is left to the bound socket that reserves it, which refuses connections.
 * `isAlone`: the table of this host's own networks has no rules, and so does not take the mark of passed packets away.
 * `subnets`: those of the ingress network. Pure.
 */
export function clusterTable(
  name: string,
  link: string,
  members: readonly string[],
  dataPathPort: number,
  ports: readonly MeshPort[],
  secured = NO_ENCRYPTION,
  isAlone = false,
  subnets: readonly string[] = [],
  family: NodeFamily = 'ip',
): TableModel {
  const { sets, chains } = portRules(ports)
  const pick = 'fib daddr type local meta l4proto . th dport vmap @ports'
  return {
    family: 'inet',
    name,
    guards: ['guard', 'vx-in', 'vx-out', 'pass'],
    sets: {
      nodes: {
        kind: 'set',
        spec: `type ${family === 'ip6' ? 'ipv6_addr' : 'ipv4_addr'}; size ${capacityFor(members.length)};`,
        elements: new Map(members.map((m) => [m, ''])),
      },
      ...sets,
      dead: { kind: 'set', spec: 'type ipv4_addr; flags timeout;', elements: new Map() },
    },
    chains: {
      ...chains,
      pass: PASS_CHAINS.pass,
      ...(isAlone ? { 'pass-end': PASS_CHAINS['pass-end'] } : {}),
      mesh: [RESET_REMOVED, 'ct state established,related goto pass', 'ct status dnat goto pass', 'drop'],
      ...frameGuards(dataPathPort, secured, family),
      'nat-pre': ['type nat hook prerouting priority dstnat; policy accept;', pick],
      'nat-out': ['type nat hook output priority -100; policy accept;', pick],
      'nat-post': [
        'type nat hook postrouting priority srcnat; policy accept;',
        // A task would look for a client with an address of the ingress subnet on the ingress network.
        ...['127.0.0.0/8', ...subnets].map((subnet) => `ip saddr ${subnet} oifname "${link}" masquerade`),
      ],
      forw: [
        `type filter hook forward priority ${PASS_PRIORITY}; policy accept;`,
        // Containers must not reach into the tunnels, neither by masquerading nor by a route.
        ...(secured.links.length > 0
          ? [`iifname ${interfaces(secured.links)} drop`, `oifname ${interfaces(secured.links)} drop`]
          : []),
        `iifname "${link}" goto mesh`,
        `oifname "${link}" goto mesh`,
      ],
    },
  }
}
