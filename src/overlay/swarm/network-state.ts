import type { Network, NetworkEndpoint, NetworkServiceEntry, NetworkUpdate, PortConfig } from '#proto'
import { EndpointMode, PortProtocol } from '#proto'
import type { BalancedService } from '../balancer/container-table.js'
import { type ChangeScope, changeScope } from '../change-scope.js'
import type { LocalNetworkSpec, NetworkRecord } from '../contract.js'
import { type NameTableBuilder, withStackNames } from '../dns/name-table.js'
import { isV6 } from '../ip.js'
import { InvertedIndex } from './inverted-index.js'
import { ipamConfigsOf, subnetsOf } from './segments.js'

/** Everything that this node knows of one cluster network. It is plain data, and is on disk in this form. */
export interface NetworkState {
  readonly network: Network
  /** 0 if no manager has sent the network yet, and it came with a task. */
  readonly version: number
  readonly endpoints: Record<string, NetworkEndpoint>
  readonly services: Record<string, NetworkServiceEntry>
}

/** The state after an update, or why the update does not fit. */
export type UpdateResult =
  | {
      readonly ok: true
      readonly state: NetworkState
      /** Addresses that had an endpoint before and have none now. */
      readonly died: readonly string[]
      /** Addresses that have an endpoint now and had none before. */
      readonly revived: readonly string[]
      /** What may have changed; null if that can be anything. */
      readonly touched: StateTouched | null
    }
  | { readonly ok: false; readonly reason: 'versionGap' | 'networkMissing' }

/** The addresses without prefix length, that of IPv4 first. States of an earlier version have no field for IPv6. */
export const addressesOf = (e: Pick<NetworkEndpoint, 'address' | 'ipv6Address'>): string[] =>
  [e.address, e.ipv6Address].filter(Boolean)

/** The names that resolve to a service's virtual addresses. Each has a `tasks.` name too. */
const virtualNames = (v: NetworkServiceEntry): string[] => [v.name, ...withStackNames(v.aliases, v.stack)]
const serviceNames = (v: NetworkServiceEntry): string[] => virtualNames(v).flatMap((name) => [name, `tasks.${name}`])
/** States that an earlier version saved have no host names. */
const hostNames = (e: NetworkEndpoint): readonly string[] => withStackNames(e.hostNames ?? [], e.stack)
const endpointNames = (e: NetworkEndpoint): string[] => [e.name, ...e.aliases, ...hostNames(e)]
const lower = (names: readonly string[]): string[] => names.map((n) => n.toLowerCase())

/** The protocols' names in nftables. */
export const PROTOCOLS = { [PortProtocol.TCP]: 'tcp', [PortProtocol.UDP]: 'udp', [PortProtocol.SCTP]: 'sctp' } as const
/** A published port as "tcp/8080". */
export const publishedPortKey = (p: PortConfig): string => `${PROTOCOLS[p.protocol]}/${p.publishedPort}`
const portKeysOf = (v: NetworkServiceEntry): string[] => v.ports.map(publishedPortKey)

/** Lookups by the tables of a state, which later states share. */
const endpointLookups = new WeakMap<object, InvertedIndex<NetworkEndpoint>>()
const serviceLookups = new WeakMap<object, InvertedIndex<NetworkServiceEntry>>()

/** Finds endpoints by names, addresses and the ids of their services. */
function endpointLookup({ endpoints }: Pick<NetworkState, 'endpoints'>): InvertedIndex<NetworkEndpoint> {
  return endpointLookups.getOrInsertComputed(
    endpoints,
    () => new InvertedIndex(endpoints, (e) => [e.serviceId, ...addressesOf(e), ...lower(endpointNames(e))]),
  )
}

/** Finds services by names, virtual addresses and published ports. */
function serviceLookup({ services }: Pick<NetworkState, 'services'>): InvertedIndex<NetworkServiceEntry> {
  return serviceLookups.getOrInsertComputed(
    services,
    () => new InvertedIndex(services, (v) => [...lower(serviceNames(v)), ...virtualAddressesOf(v), ...portKeysOf(v)]),
  )
}

/** The services that publish one of these ports (`publishedPortKey`). */
export const servicesPublishing = (s: NetworkState, ports: ReadonlySet<string>): NetworkServiceEntry[] =>
  serviceLookup(s)
    .find(ports)
    .map((id) => s.services[id]!)

/** The endpoints of the services with these ids. */
export const endpointsOfServices = (s: NetworkState, ids: ReadonlySet<string>): NetworkEndpoint[] =>
  endpointLookup(s)
    .find(ids)
    .map((id) => s.endpoints[id]!)
    .filter((e) => ids.has(e.serviceId))

/** The endpoints that have one of these addresses. */
export function endpointsAt(s: Pick<NetworkState, 'endpoints'>, among: ReadonlySet<string>): NetworkEndpoint[] {
  const found = endpointLookup(s).find(among)
  return found.map((id) => s.endpoints[id]!).filter((e) => addressesOf(e).some((a) => among.has(a)))
}

/** Those of `among` that endpoints have; with null all addresses of endpoints. */
function addressesIn(s: NetworkState | null, among: ReadonlySet<string> | null): Set<string> {
  const found = new Set<string>()
  for (const e of !s ? [] : among ? endpointsAt(s, among) : Object.values(s.endpoints))
    for (const a of [e.address, e.ipv6Address]) if (a && (!among || among.has(a))) found.add(a)
  return found
}

/** What an update may have changed in a state. */
export interface StateTouched extends ChangeScope {
  /** The ids of services. */
  readonly services: ReadonlySet<string>
  /** The ports that they publish, or did before (`publishedPortKey`). */
  readonly ports: ReadonlySet<string>
}

/** What an incremental update may change. Services can also change by their endpoints. */
function touchedBy(old: NetworkState, u: NetworkUpdate): StateTouched {
  const ids = [...u.removedEndpoints, ...u.endpoints.map((e) => e.id)]
  const endpoints = [...u.endpoints, ...ids.flatMap((id) => old.endpoints[id] ?? [])]
  const services = new Set([
    ...u.removedServices,
    ...u.services.map((v) => v.serviceId),
    ...endpoints.map((e) => e.serviceId),
  ])
  const entries = [...u.services, ...[...services].flatMap((id) => old.services[id] ?? [])]
  return {
    ...changeScope(
      [...endpoints.flatMap(endpointNames), ...entries.flatMap(serviceNames)],
      [...endpoints.flatMap(addressesOf), ...entries.flatMap(virtualAddressesOf)],
    ),
    services,
    ports: new Set(entries.flatMap(portKeysOf)),
  }
}

/** The state after an update; pure. An incremental update has to begin at the state's version. */
export const applyUpdate = (old: NetworkState | null, u: NetworkUpdate): UpdateResult =>
  advance(old && { ...old, endpoints: { ...old.endpoints }, services: { ...old.services } }, u)

/** The same at less cost: the new state takes over the tables of the old one, which must not be used any more. */
export function advance(old: NetworkState | null, u: NetworkUpdate): UpdateResult {
  const network = u.network ?? old?.network
  if (!network) return { ok: false, reason: 'networkMissing' }
  if (!u.full && (!old || old.version !== u.fromVersion)) return { ok: false, reason: 'versionGap' }
  const part = old && !u.full && !u.network ? touchedBy(old, u) : null
  const among = part?.addresses ?? null
  const before = addressesIn(old, among)
  const { endpoints, services } = u.full ? { endpoints: {}, services: {} } : old!
  const state: NetworkState = { network, version: u.toVersion, endpoints, services }
  applyChanges(endpoints, u.removedEndpoints, u.endpoints, (e) => e.id, u.full ? null : endpointLookup(state))
  applyChanges(services, u.removedServices, u.services, (v) => v.serviceId, u.full ? null : serviceLookup(state))
  if (u.full) {
    // The lookup is made now, so that the first change need not wait for it.
    endpointLookup(state)
    serviceLookup(state)
  }
  const now = addressesIn(state, among)
  return {
    ok: true,
    state,
    touched: part,
    died: [...before].filter((a) => !now.has(a)),
    revived: [...now].filter((a) => !before.has(a)),
  }
}

function applyChanges<T>(
  table: Record<string, T>,
  removed: readonly string[],
  put: readonly T[],
  idOf: (record: T) => string,
  lookup: InvertedIndex<T> | null,
): void {
  for (const id of removed) {
    lookup?.change(id, table[id], undefined)
    delete table[id]
  }
  for (const record of put) {
    const id = idOf(record)
    lookup?.change(id, table[id], record)
    table[id] = record
  }
}

/**
 * Returns a function that lists the addresses of a service's ready endpoints, of one family, in a stable order. `only`:
 * the ids that it will be asked for.
 */
export function readyIn(
  s: NetworkState,
  only: ReadonlySet<string> | null = null,
  counts = (e: NetworkEndpoint): boolean => e.ready,
): (serviceId: string, ipv6?: boolean) => string[] {
  const found = new Map<string, NetworkEndpoint[]>()
  for (const e of only ? endpointsOfServices(s, only) : Object.values(s.endpoints))
    if (counts(e)) found.getOrInsert(e.serviceId, []).push(e)
  return (id, ipv6 = false) => (found.get(id) ?? []).flatMap((e) => (ipv6 ? e.ipv6Address : e.address) || []).sort()
}

/**
 * The services with a virtual address, or `only` those with these ids. One with an address of each family is in the
 * list twice.
 */
export function balancedServices(s: NetworkState, only: ReadonlySet<string> | null = null): BalancedService[] {
  const ready = readyIn(s, only)
  const services = only ? [...only].flatMap((id) => s.services[id] ?? []) : Object.values(s.services)
  return services
    .filter((v) => v.mode === EndpointMode.VIP)
    .flatMap((v) =>
      virtualAddressesOf(v).map((virtualIp) => ({
        virtualIp,
        backends: ready(v.serviceId, isV6(virtualIp)),
        ...(v.affinity ? { affinity: true } : {}),
      })),
    )
}

/** The virtual addresses of a service, at most one of each family. */
export const virtualAddressesOf = (v: NetworkServiceEntry): string[] => [v.virtualIp, v.virtualIpv6].filter(Boolean)

/**
 * Adds the names that are found on the network: services, tasks.NAME, and single endpoints. Only those that are
 * wanted are added.
 */
export function addNames(s: NetworkState, into: NameTableBuilder): void {
  const { words } = into
  const listed = words
    ? serviceLookup(s)
        .find(words)
        .map((id) => s.services[id]!)
    : Object.values(s.services)
  const services = listed.filter((v) => into.wants(serviceNames(v), virtualAddressesOf(v)))
  const ids = new Set(services.map((v) => v.serviceId))
  const readyOf = readyIn(s, ids)
  const membersOf = readyIn(s, ids, (e) => e.ready || e.publishNotReady)
  for (const v of services) {
    const members = [...membersOf(v.serviceId), ...membersOf(v.serviceId, true)]
    const ready = [...readyOf(v.serviceId), ...readyOf(v.serviceId, true)]
    const virtual = v.mode === EndpointMode.VIP ? virtualAddressesOf(v) : []
    for (const name of virtualNames(v)) {
      into.declare(name)
      for (const a of virtual.length > 0 ? virtual : ready) into.add(name, a)
      into.declare(`tasks.${name}`)
      for (const a of members) into.add(`tasks.${name}`, a)
    }
    for (const a of virtual) into.reverse(a, v.name)
  }
  addEndpointNames(s, into)
}

/**
 * Adds the names of single endpoints, unless a service has the name. A host name resolves before its task is ready,
 * because the members of a cluster such as etcd need each other to become healthy. Ready tasks with that name come first.
 */
function addEndpointNames(s: NetworkState, into: NameTableBuilder): void {
  const { words } = into
  const listed = words
    ? endpointLookup(s)
        .find(words)
        .map((id) => s.endpoints[id]!)
    : Object.values(s.endpoints)
  const endpoints = listed.filter((e) => into.wants(endpointNames(e), addressesOf(e)))
  const add = (e: NetworkEndpoint, names: readonly string[], taken: ReadonlySet<string>): void => {
    for (const name of names)
      if (name !== '' && !taken.has(name.toLowerCase())) for (const a of addressesOf(e)) into.add(name, a)
  }
  const ofServices = into.defined()
  for (const e of endpoints.filter((e) => e.ready)) {
    add(e, endpointNames(e), ofServices)
    if (e.name !== '') for (const a of addressesOf(e)) into.reverse(a, e.name)
  }
  const ofReady = into.defined()
  for (const e of endpoints)
    if (!e.ready) add(e, e.loadingCopyId || e.publishNotReady ? [e.name, ...hostNames(e)] : hostNames(e), ofReady)
}

/**
 * The names that only the task at this address has for others. While a dump is loaded, the tasks that mount its volume
 * are not ready, but the restore command has to reach them by their services' names.
 */
export function loadingAliases(s: NetworkState, address: string): Record<string, string> {
  const own = endpointsAt(s, new Set([address])).find((e) => e.loadingCopyId)
  if (!own) return {}
  const loading = Object.values(s.endpoints).filter((e) => e.loadingCopyId === own.loadingCopyId)
  // Among the replicas of its own service, the task itself counts.
  const entries = [...loading, own].flatMap((e) => {
    const service = s.services[e.serviceId]
    return lower(service ? serviceNames({ ...service, stack: '' }) : []).map((name) => [
      name.split('@')[0],
      e.name.toLowerCase(),
    ])
  })
  return Object.fromEntries(entries)
}

/** Docker's option for encryption. Its value does not matter. */
export const ENCRYPTED = 'encrypted'
/** Whether the network is encrypted. */
export const isEncrypted = (n: Network): boolean => n.spec?.driverConfig?.options[ENCRYPTED] !== undefined

/** The network in the form that the engine knows. */
export function recordOf(s: Pick<NetworkState, 'network'>): NetworkRecord {
  const n = s.network
  const t = n.meta?.createdAt
  return {
    id: n.id,
    name: n.spec?.annotations?.name ?? n.id,
    driver: n.spec?.driverConfig?.name || 'overlay',
    scope: 'swarm',
    createdMs: t ? t.seconds * 1000 + t.nanos / 1e6 : 0,
    ingress: n.spec?.ingress ?? false,
    ...(n.spec?.gateway ? { isGateway: true } : {}),
    internal: n.spec?.internal ?? false,
    attachable: n.spec?.attachable ?? false,
    ipv6: n.spec?.ipv6Enabled ?? false,
    ...(n.spec?.ipv4Disabled ? { isIpv4Disabled: true } : {}),
    ipam: {
      driver: n.ipam?.driver?.name || 'default',
      options: n.spec?.ipam?.driver?.options ?? {},
      pools: subnetsOf(n).map(({ index, subnet, gateway }) => {
        const { range, reserved } = ipamConfigsOf(n)[index]!
        return { subnet, gateway, ...(range && { range }), ...(Object.keys(reserved).length > 0 && { reserved }) }
      }),
    },
    options: { ...n.spec?.driverConfig?.options, ...n.driverState?.options },
    labels: n.spec?.annotations?.labels ?? {},
    configOnly: false,
    configFrom: n.spec?.configFrom || null,
    driverState: n.driverState?.options ?? {},
  }
}

/** Whether the network is node-local: its containers reach only the same host, or the parent interface's network. */
export const isNodeLocal = (n: NetworkRecord): boolean => n.driver !== 'overlay'

/** The specification of this node's own network for it. */
export const localSpecOf = (n: NetworkRecord): LocalNetworkSpec => ({
  name: n.name,
  driver: n.driver,
  internal: n.internal,
  attachable: n.attachable,
  ipv6: n.ipv6,
  ...(n.isIpv4Disabled ? { isIpv4Disabled: true } : {}),
  ipam: n.ipam,
  options: n.options,
  labels: n.labels,
  configOnly: false,
  configFrom: n.configFrom,
})
