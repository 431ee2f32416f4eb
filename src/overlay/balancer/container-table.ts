import { hasValue, replaceElements } from '../firewall/set-changes.js'
import { ELEMENTS_PER_COMMAND, renderDifference, type SetModel, type TableModel } from '../firewall/table-model.js'
import { isV6 } from '../ip.js'
import { isSlotChain, slotChainNumber, slotStatement, slotsOf } from './backend-slots.js'

/** A service as one container sees it on one of its networks. */
export interface BalancedService {
  readonly virtualIp: string
  /** The addresses of ready tasks, sorted, of the same family as the virtual address. */
  readonly backends: readonly string[]
  /** Whether a client's connections keep going to one backend as long as that exists. */
  readonly affinity?: boolean
}

/** The embedded DNS server: the address that containers query, and the port that it really listens on. */
export interface NameServer {
  readonly address: string
  readonly port: number
}

/** The families of nftables' tables in containers. */
export type Family = 'ip' | 'ip6'

const addressType = (family: Family): string => (family === 'ip' ? 'ipv4_addr' : 'ipv6_addr')

/** The set of addresses that had an endpoint until a short while ago. */
export const REMOVED_SET = 'dead'
/** An empty one. */
export const removedSet = (family: Family): SetModel => ({
  kind: 'set',
  spec: `type ${addressType(family)}; flags timeout;`,
  elements: new Map(),
})

/** Sets with more elements than this are created with a size hint. */
const MAX_UNSIZED_ELEMENTS = 600
/** The smallest size hint. The kernel allocates a power of two of buckets, at a load factor of 3/4. */
const MIN_SET_CAPACITY = 768

/**
 * Adds a size hint with some headroom to a large set. Without one, the kernel rehashes the set repeatedly as it grows.
 */
function withCapacity(spec: string, count: number): string {
  if (count <= MAX_UNSIZED_ELEMENTS) return spec
  let capacity = MIN_SET_CAPACITY
  while (capacity < count * 1.125) capacity *= 2
  return `${spec} size ${capacity};`
}

/** The most elements that a set can hold. */
const capacityOf = ({ spec }: SetModel): number => Number(/ size (\d+);/.exec(spec)?.[1] ?? Number.POSITIVE_INFINITY)

/**
 * The nftables table of one family in a container's namespace: DNS redirection and load balancing for virtual IPs.
 *
 * Services with the same number of slots share a numbered chain that selects a slot. One map takes virtual IPs to chain
 * numbers, another holds all backends. Both are data maps: with verdicts in them, the kernel would validate all
 * services on each change. Only the small map `draws` has verdicts. A virtual IP without backends is rejected at once.
 * These rules see only the first packet of a connection; the one for removed tasks is added on demand (reset-rules.ts).
 *
 * `nat-pre` and `forw` do the same for packets that the container forwards, as a VPN server does for its clients.
 */
export function containerTable(
  name: string,
  dns: NameServer | null,
  services: readonly BalancedService[],
  family: Family = 'ip',
): TableModel {
  const vips = new Map<string, string>()
  const be = new Map<string, string>()
  const empty = new Map<string, string>()
  const chains: Record<string, string[]> = {}
  const to = `${family} daddr`
  for (const s of services) {
    if (isV6(s.virtualIp) !== (family === 'ip6')) continue
    const { chain, backends } = slotsOf(s.backends, s.affinity)
    if (chain === '') {
      empty.set(s.virtualIp, '')
      continue
    }
    vips.set(s.virtualIp, String(slotChainNumber(chain)))
    for (const [i, b] of backends.entries()) be.set(`${i} . ${s.virtualIp}`, b)
    chains[chain] ??= [slotStatement(chain, family), `dnat to meta mark . ${to} map @be`]
  }
  const server = dns ? `${dns.address}:${dns.port}` : ''
  const names = dns
    ? [
        `ip daddr ${dns.address} udp dport 53 dnat to ${server}`,
        `ip daddr ${dns.address} tcp dport 53 dnat to ${server}`,
      ]
    : []
  const balance = `meta mark set ${to} map @vips meta mark vmap @draws`
  const rejectEmpty = [
    `${to} @empty meta l4proto tcp reject with tcp reset`,
    `${to} @empty reject with ${family === 'ip' ? 'icmp type port-unreachable' : 'icmpv6 type port-unreachable'}`,
  ]
  const type = addressType(family)
  return {
    family,
    name,
    sets: {
      vips: { kind: 'map', spec: withCapacity(`type ${type} : mark;`, vips.size), elements: vips },
      draws: slotVerdictMap(Object.keys(chains)),
      be: { kind: 'map', spec: withCapacity(`type mark . ${type} : ${type};`, be.size), elements: be },
      empty: { kind: 'set', spec: `type ${type};`, elements: empty },
      [REMOVED_SET]: removedSet(family),
    },
    chains: {
      ...chains,
      pick: ['type nat hook output priority -100; policy accept;', ...names, balance, ...rejectEmpty],
      'nat-pre': ['type nat hook prerouting priority -100; policy accept;', balance],
      // Older kernels do not allow `reject` at the prerouting hook.
      forw: [
        'type filter hook forward priority filter; policy accept;',
        ...rejectEmpty,
        `${to} @${REMOVED_SET} meta l4proto tcp reject with tcp reset`,
      ],
    },
  }
}

/** Maps a chain number to the chain that selects a slot. */
const slotVerdictMap = (chains: readonly string[]): SetModel => ({
  kind: 'map',
  spec: 'type mark : verdict;',
  elements: new Map(chains.filter(isSlotChain).map((c) => [String(slotChainNumber(c)), `goto ${c}`])),
})

/** Sets whose elements say where a service's connections go. */
const SERVICE_SETS = ['vips', 'be', 'empty'] as const

/**
 * A container's table after some services changed, and the commands that apply the change. It reuses the elements of
 * the previous table, which must not be used any more. Returns the same table if nothing in its family changed, and
 * null if a set would exceed its capacity, so that the table must be recreated.
 */
export function changedTable(
  table: TableModel,
  gone: readonly BalancedService[],
  now: readonly BalancedService[],
): { readonly table: TableModel; readonly text: string } | null {
  const part = (services: readonly BalancedService[]): TableModel => {
    const { sets, ...rest } = containerTable(table.name, null, services, table.family as Family)
    const asThere = Object.entries(sets).map(([name, s]) => [name, { ...s, spec: table.sets[name]!.spec }])
    return { ...rest, sets: Object.fromEntries(asThere) }
  }
  const [before, after] = [part(gone), part(now)]
  for (const name of SERVICE_SETS) {
    const set = table.sets[name]!
    replaceElements(set, before.sets[name]!, after.sets[name]!)
    if (set.elements.size > capacityOf(set)) return null
  }
  const chains: Record<string, readonly string[]> = {}
  for (const [name, lines] of Object.entries({ ...after.chains, ...table.chains }))
    if (!isSlotChain(name) || hasValue(table.sets.vips!, String(slotChainNumber(name)))) chains[name] = lines
  const draws = slotVerdictMap(Object.keys(chains))
  const text = renderDifference(
    { ...before, chains: table.chains, sets: { ...before.sets, draws: table.sets.draws! } },
    { ...after, chains, sets: { ...after.sets, draws } },
  )!
  return text === '' ? { table, text } : { table: { ...table, chains, sets: { ...table.sets, draws } }, text }
}

/** How long connections to a removed task are refused. New tasks rarely get its address earlier. */
const REMOVED_TTL_MINUTES = 5
export const REMOVED_TTL_MS = REMOVED_TTL_MINUTES * 60_000

/**
 * Commands for elements of `dead`, which are addresses of the table's family. An element is added before it is removed,
 * so that it is no error if it has expired.
 */
export function removedSetCommands(
  table: Pick<TableModel, 'family' | 'name'>,
  removed: readonly string[],
  added: readonly string[],
): string[] {
  const at = `element ${table.family} ${table.name} dead`
  const ours = (ips: readonly string[]): string[][] => {
    const own = ips.filter((ip) => isV6(ip) === (table.family === 'ip6'))
    return Array.from({ length: Math.ceil(own.length / ELEMENTS_PER_COMMAND) }, (_, i) =>
      own.slice(i * ELEMENTS_PER_COMMAND, (i + 1) * ELEMENTS_PER_COMMAND),
    )
  }
  return [
    ...ours(added).flatMap((ips) => [`add ${at} { ${ips.join(', ')} }`, `delete ${at} { ${ips.join(', ')} }`]),
    ...ours(removed).map(
      (ips) => `add ${at} { ${ips.map((ip) => `${ip} timeout ${REMOVED_TTL_MINUTES}m`).join(', ')} }`,
    ),
  ]
}
