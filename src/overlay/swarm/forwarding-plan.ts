import type { ClusterMember } from '#proto'
import { isV6, macOf } from '../ip.js'
import type { LinkOperation } from '../native.js'
import { addressesOf, type NetworkState } from './network-state.js'
import { type Segment, segmentFinder } from './segments.js'

/**
 * Where the frames to a network's remote endpoints go. A key consists of the segment's index, "neigh" or "fdb", and an
 * address or MAC. Nothing is learned and nothing is flooded, so an address that is not in the plan is not reached.
 */
export type ForwardingPlan = ReadonlyMap<string, PlanEntry>

/** One entry of the kernel's tables. */
export interface PlanEntry {
  readonly kind: 'neigh' | 'fdb' | 'route'
  readonly dev: string
  /** The address (neigh, route) or the MAC address (fdb). */
  readonly key: string
  /** The MAC address (neigh), the node's data path address (fdb), or the next hop (route; "" if on-link). */
  readonly value: string
}

/** An entry's key in a plan. */
export const keyOf = (e: Omit<PlanEntry, 'value'>): string => `${e.dev} ${e.kind} ${e.key}`

/** A plan of these entries. */
export const planOf = (entries: readonly PlanEntry[]): ForwardingPlan => new Map(entries.map((e) => [keyOf(e), e]))

/**
 * The entries for all endpoints on other nodes. The VXLAN device answers ARP for each of them, and its frames go to its
 * node. An address that a container of this node has is always local: the managers may not know it yet. Pure.
 */
export function forwardingPlan(
  state: NetworkState,
  segments: readonly Segment[],
  members: readonly ClusterMember[],
  selfNodeId: string,
  localAddresses: ReadonlySet<string>,
): ForwardingPlan {
  const vteps = new Map(members.map((m) => [m.nodeId, m.dataPathAddress]))
  const entries: PlanEntry[] = []
  const segmentOf = segmentFinder(segments)
  for (const e of Object.values(state.endpoints)) {
    const addresses = addressesOf(e)
    const first = addresses[0]
    if (e.nodeId === selfNodeId || first === undefined || localAddresses.has(first)) continue
    const vtep = vteps.get(e.nodeId)
    const segment = segmentOf(first)
    if (!vtep || !segment) continue
    const dev = `vxlan${segment.index}`
    const mac = macOf(first)
    entries.push({ kind: 'fdb', dev, key: mac, value: vtep })
    for (const key of addresses) entries.push({ kind: 'neigh', dev, key, value: mac })
  }
  return planOf(entries)
}

/**
 * The entries that route IPv6 between the segments. One IPv6 subnet spans those of IPv4, so each address has its own
 * route, and in the other segments it resolves to the gateway's MAC address. Pure.
 */
export function ipv6RoutingPlan(
  state: NetworkState,
  segments: readonly Segment[],
  selfNodeId: string,
  localAddresses: ReadonlySet<string>,
): ForwardingPlan {
  const entries: PlanEntry[] = []
  const segmentOf = segmentFinder(segments)
  for (const e of Object.values(state.endpoints)) {
    const key = e.ipv6Address
    const own = key && segmentOf(e.address || key)
    if (!own || (e.nodeId !== selfNodeId && localAddresses.has(key))) continue
    entries.push({ kind: 'route', dev: `br${own.index}`, key, value: '' })
    for (const { index, gateway } of segments)
      if (index !== own.index) entries.push({ kind: 'neigh', dev: `vxlan${index}`, key, value: macOf(gateway) })
  }
  return planOf(entries)
}

/** The keys of all entries that these addresses may have. */
export const keysFor = (segments: readonly Segment[], addresses: Iterable<string>): string[] =>
  [...addresses].flatMap((key) =>
    segments.flatMap(({ index }) => [
      keyOf({ kind: 'neigh', dev: `vxlan${index}`, key }),
      keyOf({ kind: 'fdb', dev: `vxlan${index}`, key: macOf(key) }),
      keyOf({ kind: 'route', dev: `br${index}`, key }),
      keyOf({ kind: 'neigh', dev: `br${index}`, key }),
    ]),
  )

const hostPrefix = (address: string): string => `${address}/${isV6(address) ? 128 : 32}`

const replace = (e: PlanEntry): LinkOperation =>
  e.kind === 'fdb'
    ? { op: 'fdbReplace', dev: e.dev, mac: e.key, dst: e.value }
    : e.kind === 'neigh'
      ? { op: 'neighReplace', dev: e.dev, address: e.key, mac: e.value }
      : { op: 'routeReplace', to: hostPrefix(e.key), dev: e.dev, ...(e.value !== '' && { via: e.value, onlink: true }) }

const remove = (e: PlanEntry): LinkOperation =>
  e.kind === 'fdb'
    ? { op: 'fdbDel', dev: e.dev, mac: e.key, dst: e.value, tolerate: ['ENOENT'] }
    : e.kind === 'neigh'
      ? { op: 'neighDel', dev: e.dev, address: e.key, tolerate: ['ENOENT'] }
      : { op: 'routeDel', to: hostPrefix(e.key), dev: e.dev, tolerate: ['ESRCH'] }

/**
 * The diff between two plans, in two steps: `first` is applied before containers are updated, `after` afterwards. The
 * entry of an endpoint that has moved is replaced, so it is never missing.
 */
export function planChanges(
  from: ForwardingPlan,
  to: ForwardingPlan,
): { readonly first: LinkOperation[]; readonly after: LinkOperation[] } {
  return {
    first: [...to.values()].filter((e) => from.get(keyOf(e))?.value !== e.value).map(replace),
    after: [...from.values()].filter((e) => !to.has(keyOf(e))).map(remove),
  }
}
