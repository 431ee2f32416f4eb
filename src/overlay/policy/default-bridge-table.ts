import type { NetworkPolicy } from '#proto'
import { matchesAnyStack } from '../../common/rules/stack-pattern.js'
import { mapOf, type SetModel, setOf, type TableModel } from '../firewall/table-model.js'
import { BRIDGE_PREROUTING, type BridgeEndpoint, IP_FAMILIES, quotedLink } from './bridge-endpoint.js'
import { NOT_TCP_SYN } from './inbound-table.js'

/** The addresses by which a frame can reach an endpoint: directly, or with the host as router. */
const DESTINATIONS = [{ protocol: 'ether', type: 'ether_addr', field: 'macAddress' }, ...IP_FAMILIES] as const
const MULTICAST = 'ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00'

/** The family and name of `defaultBridgeTable`. */
export const defaultBridgeTableId = (instance: string) => ({ family: 'bridge', name: `${instance}-stacks` }) as const

/**
 * The host's table that divides the default bridge into groups of containers that cannot reach each other: one for each
 * isolated stack, and one for the rest. It also drops connections to services with access rules. A sender is identified
 * by its link, which it cannot forge. Published ports keep working, since those packets are addressed to the host.
 *
 * Returns null if no container needs it. Pure.
 */
export function defaultBridgeTable(
  instance: string,
  policy: NetworkPolicy,
  allEndpoints: readonly BridgeEndpoint[],
): TableModel | null {
  const endpoints = allEndpoints.filter((endpoint) => endpoint.isDefaultBridge)
  const groups = groupByIsolatedStack(policy, endpoints)
  const restrictedIds = new Set(policy.restrictedServiceIds)
  const restricted = endpoints.filter(({ owner }) => owner && restrictedIds.has(owner.serviceId))
  if (groups.length < 2 && restricted.length === 0) return null

  const senders = groups.flatMap((group, i) => group.map((e) => [quotedLink(e), `goto group${i}`] as const))
  const sets: Record<string, SetModel> = {
    senders: mapOf('type ifname : verdict;', senders),
    ...endpointSets('all', endpoints),
    ...endpointSets('restricted', restricted),
  }
  const chains: Record<string, string[]> = { 'drop-syn': [`${NOT_TCP_SYN} return`, 'drop'] }
  for (const [i, group] of groups.entries()) {
    Object.assign(sets, endpointSets(`group${i}`, group))
    chains[`group${i}`] = [
      ...DESTINATIONS.flatMap(({ protocol }) => [
        `${protocol} daddr @all-${protocol} ${protocol} daddr != @group${i}-${protocol} drop`,
        `${protocol} daddr @restricted-${protocol} meta l4proto tcp jump drop-syn`,
      ]),
      `oifname @all-links oifname != @group${i}-links drop`,
    ]
  }
  chains.pre = [BRIDGE_PREROUTING, 'iifname vmap @senders']
  // The receiver of a broadcast or multicast frame is known only at this hook.
  chains.forw = ['type filter hook forward priority -250; policy accept;', `${MULTICAST} iifname vmap @senders`]
  return { ...defaultBridgeTableId(instance), sets, chains }
}

function groupByIsolatedStack(policy: NetworkPolicy, endpoints: readonly BridgeEndpoint[]): BridgeEndpoint[][] {
  const groups = new Map<string, BridgeEndpoint[]>()
  for (const endpoint of endpoints) {
    const stack = endpoint.owner?.stack ?? ''
    const key = matchesAnyStack(policy.isolatedStacks, stack) ? stack : ''
    groups.getOrInsert(key, []).push(endpoint)
  }
  return [...groups.values()]
}

/** Returns the sets of the endpoints' links and addresses, with names that begin with `prefix`. */
function endpointSets(prefix: string, endpoints: readonly BridgeEndpoint[]): Record<string, SetModel> {
  const sets = { [`${prefix}-links`]: setOf('type ifname;', endpoints.map(quotedLink)) }
  for (const { protocol, type, field } of DESTINATIONS) {
    const addresses = endpoints.flatMap((endpoint) => endpoint[field] || [])
    sets[`${prefix}-${protocol}`] = setOf(`type ${type};`, addresses)
  }
  return sets
}
