// The host's tables that close address ranges to tasks. In a task's own namespace, a packet socket would bypass them.
import type { NetworkPolicy } from '#proto'
import { LINK_LOCAL_RANGES, subnetsOfRanges } from '../../common/rules/address-ranges.js'
import { matchesStack } from '../../common/rules/stack-pattern.js'
import { PASS_PRIORITY } from '../firewall/pass-mark.js'
import { type SetModel, setOf, type TableModel } from '../firewall/table-model.js'
import { meshLink } from '../interface-name.js'
import { isV6 } from '../ip.js'
import { BRIDGE_PREROUTING, type BridgeEndpoint, IP_FAMILIES, quotedLink } from './bridge-endpoint.js'

/** The family and name of `egressTable`. */
export const egressTableId = (instance: string) => ({ family: 'inet', name: `${instance}-egress` }) as const
/** The family and name of `sourceCheckTable`. */
export const sourceCheckTableId = (instance: string) => ({ family: 'bridge', name: `${instance}-egress` }) as const

/**
 * The table that rejects the connections of tasks to denied ranges, and those of deployers' tasks to link-local
 * addresses, by their destination before DNAT. It exempts
 * replies, DNS, granted ranges, and the host's containers, for which the rules of their networks apply.
 *
 * Returns null if no range is denied. Pure.
 */
export function egressTable(
  instance: string,
  policy: NetworkPolicy,
  endpoints: readonly BridgeEndpoint[],
): TableModel | null {
  const confined = confinedTasks(policy, endpoints)
  if (policy.deniedEgress.length + confined.length === 0) return null
  const tasks = endpoints.filter(({ owner }) => owner !== null)
  const bridges = tasks.map(({ bridge }) => `"${bridge}"`)
  const sets: Record<string, SetModel> = {
    bridges: setOf('type ifname;', bridges),
    ...addressSets('tasks', tasks),
    ...addressSets('containers', endpoints),
    ...rangeSets('denied', policy.deniedEgress),
  }
  const linkLocal = (source: (ip: 'ip' | 'ip6') => string): string[] =>
    confined.length > 0
      ? forFamilies((ip) => `${source(ip)} ct original ${ip} daddr @link-local-${ip} goto to-denied`)
      : []
  if (confined.length > 0)
    Object.assign(sets, addressSets('confined', confined), rangeSets('link-local', LINK_LOCAL_RANGES))
  const exceptions = forFamilies((ip) => `ct original ${ip} daddr @containers-${ip} accept`)
  for (const [i, { stack, ranges }] of policy.egressGrants.entries()) {
    const grantees = tasks.filter(({ owner }) => owner?.stack && matchesStack(stack, owner.stack))
    if (grantees.length === 0) continue
    Object.assign(sets, addressSets(`stack${i}`, grantees), rangeSets(`granted${i}`, ranges))
    exceptions.push(
      ...forFamilies(
        (ip) => `iifname @bridges ${ip} saddr @stack${i}-${ip} ct original ${ip} daddr @granted${i}-${ip} accept`,
      ),
    )
  }
  const baseChain = (hook: string): string[] => [
    `type filter hook ${hook} priority ${PASS_PRIORITY - 1}; policy accept;`,
    'ct direction reply accept',
    ...forFamilies((ip) => `iifname @bridges ${ip} saddr @tasks-${ip} goto from-task`),
    // A task that binds a socket to its ingress address sends through the routing mesh, where its service is unknown.
    ...linkLocal(() => `iifname "${meshLink(instance)}"`),
    `iifname "${meshLink(instance)}" goto from-task`,
  ]
  return {
    ...egressTableId(instance),
    sets,
    chains: {
      'to-denied': [
        'meta l4proto { tcp, udp } ct original proto-dst 53 accept',
        ...exceptions,
        // With br_netfilter, a reset bypasses NAT, so it would not come from the address that the task has connected to.
        'meta l4proto tcp ct status dnat reject with icmpx port-unreachable',
        'meta l4proto tcp reject with tcp reset',
        'reject with icmpx admin-prohibited',
      ],
      'from-task': [
        ...forFamilies((ip) => `ct original ${ip} daddr @denied-${ip} goto to-denied`),
        ...forFamilies((ip) => `ct state invalid ${ip} daddr @denied-${ip} drop`),
        ...linkLocal((ip) => `${ip} saddr @confined-${ip}`),
      ],
      in: baseChain('input'),
      forw: baseChain('forward'),
    },
  }
}

/**
 * The table that drops a task's packets to denied ranges unless they have its own source address, by which
 * `egressTable` identifies it. Returns null if no range is denied. Pure.
 */
export function sourceCheckTable(
  instance: string,
  policy: NetworkPolicy,
  endpoints: readonly BridgeEndpoint[],
): TableModel | null {
  const ranges = [...policy.deniedEgress, ...(confinedTasks(policy, endpoints).length > 0 ? LINK_LOCAL_RANGES : [])]
  if (ranges.length === 0) return null
  const tasks = endpoints.filter(({ owner }) => owner !== null)
  const sets = rangeSets('denied', ranges)
  sets.links = setOf('type ifname;', tasks.map(quotedLink))
  for (const { protocol, type, field } of IP_FAMILIES) {
    const sources = tasks.flatMap((task) => (task[field] ? `${quotedLink(task)} . ${task[field]}` : []))
    sets[`sources-${protocol}`] = setOf(`type ifname . ${type};`, sources)
  }
  const pre = [
    BRIDGE_PREROUTING,
    'iifname != @links accept',
    'ip6 saddr fe80::/10 meta l4proto icmpv6 accept', // neighbour discovery
    ...forFamilies((ip) => `${ip} daddr @denied-${ip} iifname . ${ip} saddr != @sources-${ip} drop`),
  ]
  return { ...sourceCheckTableId(instance), sets, chains: { pre } }
}

/** Returns the endpoints of the tasks and builds to which link-local addresses are denied. A policy that 0.7.0 has saved has no such list. */
function confinedTasks(policy: NetworkPolicy, endpoints: readonly BridgeEndpoint[]): BridgeEndpoint[] {
  const serviceIds = new Set(policy.linkLocalDeniedServiceIds ?? [])
  return endpoints.filter(({ owner }) => owner !== null && (owner.isBuild || serviceIds.has(owner.serviceId)))
}

const forFamilies = (rule: (ip: 'ip' | 'ip6') => string): string[] => IP_FAMILIES.map(({ protocol }) => rule(protocol))

/** Returns the sets PREFIX-ip and PREFIX-ip6, with the endpoints' addresses. */
function addressSets(prefix: string, endpoints: readonly BridgeEndpoint[]): Record<string, SetModel> {
  return Object.fromEntries(
    IP_FAMILIES.map(({ protocol, type, field }) => {
      const addresses = endpoints.flatMap((endpoint) => endpoint[field] || [])
      return [`${prefix}-${protocol}`, setOf(`type ${type};`, addresses)]
    }),
  )
}

/** Returns the sets PREFIX-ip and PREFIX-ip6, with the ranges' subnets. */
function rangeSets(prefix: string, ranges: readonly string[]): Record<string, SetModel> {
  const subnets = subnetsOfRanges(ranges)
  return Object.fromEntries(
    IP_FAMILIES.map(({ protocol, type }) => {
      const ofFamily = subnets.filter((subnet) => isV6(subnet) === (protocol === 'ip6'))
      return [`${prefix}-${protocol}`, setOf(`type ${type}; flags interval;`, ofFamily)]
    }),
  )
}
