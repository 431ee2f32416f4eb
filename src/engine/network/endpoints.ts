import { isIPv4, isIPv6 } from 'node:net'
import { conflict, invalid, isKind, isObjectId, STACK_LABEL, shortId } from '../../common/index.js'
import {
  endpointOptions,
  type JoinRequest,
  type NetworkRecord,
  type Sandbox,
  type SandboxSpec,
} from '../../overlay/index.js'
import type { ContainerConfig, EndpointSettings, HostConfig, NetworkingConfig } from '../api-types.js'
import type { Container } from '../container/container.js'
import { parseLink } from '../container/link-spec.js'
import { sharedWith } from '../container/record.js'
import type { EngineContext } from '../context.js'
import { sandboxLinks } from './links.js'
import { publications } from './ports.js'

const PREDEFINED = new Set(['bridge', 'host', 'none'])

/** Whether the network has embedded DNS. Links are resolved by it, and not written to /etc/hosts. */
export const isUserDefined = (networkMode: string): boolean =>
  !PREDEFINED.has(networkMode) && networkMode !== 'default' && sharedWith(networkMode) === null

/** The container's host name; without `--hostname` it is the short id. */
export const hostnameOf = (id: string, config: ContainerConfig): string => config.Hostname || shortId(id)

/** Null if there is no such network. */
function networkIfKnown(ctx: EngineContext, reference: string): NetworkRecord | null {
  try {
    return ctx.networks.findNetwork(reference)
  } catch (e) {
    if (isKind(e, 'notFound')) return null
    throw e
  }
}

/** dockerd's message for more than one endpoint at creation, which its API accepts since 1.44. */
export const multipleEndpointsMessage = (names: readonly string[]): string =>
  `Container cannot be connected to network endpoints: ${names.join(', ')}`

/**
 * The endpoints of a new container, by network name. A single network may be created later: the start looks it up
 * again, and fails without it.
 */
export function requestedEndpoints(
  ctx: EngineContext,
  id: string,
  config: ContainerConfig,
  host: HostConfig,
  networking: NetworkingConfig | null | undefined,
): Record<string, EndpointSettings> {
  const mode = host.NetworkMode!
  // Clients name the default network even if the user asks for nothing. If the daemon has none, they mean `none`.
  const given = Object.entries(networking?.EndpointsConfig ?? {}).filter(
    ([name]) => name !== 'default' || mode !== 'none' || ctx.options.defaults?.network !== 'none',
  )
  if (sharedWith(mode) !== null) {
    if (given.length > 0)
      throw invalid('networkMode', 'conflicting options: cannot attach to networks with the container network mode')
    return {}
  }
  const wanted: Record<string, EndpointSettings> = {}
  for (const [reference, settings] of given) {
    const network = networkIfKnown(ctx, reference === 'default' ? 'bridge' : reference)
    if (!network && given.length > 1)
      throw invalid(
        'noSuchNetwork',
        `${multipleEndpointsMessage(given.map(([name]) => name))}: network ${reference} not found`, // on notFound clients would pull
      )
    const name = network?.name ?? reference
    if ((mode === 'host' || mode === 'none') && name !== mode)
      throw invalid('networkMode', `container cannot be connected to network ${name}: its network mode is ${mode}`)
    wanted[name] = endpointSettings(id, network, settings)
  }
  const primary = networkIfKnown(ctx, mode)
  const name = primary?.name ?? mode
  const endpoint = wanted[name] ?? endpointSettings(id, primary, null)
  wanted[name] = endpoint
  checkMac(config.MacAddress)
  if (config.MacAddress && !endpoint.MacAddress) endpoint.MacAddress = config.MacAddress
  return wanted
}

function checkMac(mac: string | null | undefined): void {
  if (mac && !/^[0-9a-f]{2}([:-][0-9a-f]{2}){5}$/i.test(mac))
    throw invalid('badAddress', `address ${mac}: invalid MAC address`)
}

function checkAddress(network: NetworkRecord | null, ipam: EndpointSettings['IPAMConfig']): void {
  if (ipam?.IPv4Address && !isIPv4(ipam.IPv4Address))
    throw invalid('badAddress', `invalid IPv4 address: ${ipam.IPv4Address}`)
  // An IPv4 address in the notation of IPv6 is no IPv6 address.
  if (ipam?.IPv6Address && (!isIPv6(ipam.IPv6Address) || /^::ffff:/i.test(ipam.IPv6Address)))
    throw invalid('badAddress', `invalid IPv6 address: ${ipam.IPv6Address}`)
  if (!network || (!ipam?.IPv4Address && !ipam?.IPv6Address)) return
  if (PREDEFINED.has(network.name))
    throw invalid('userAddress', 'user specified IP address is supported on user defined networks only')
  const { pools, idlePools = [] } = network.ipam
  const ofUser = [...pools, ...idlePools].filter((p) => !p.isAutomatic).map((p) => isIPv6(p.subnet.split('/')[0]!))
  if ((ipam.IPv4Address && !ofUser.includes(false)) || (ipam.IPv6Address && !ofUser.includes(true)))
    throw invalid(
      'userAddress',
      'user specified IP address is supported only when connecting to networks with user configured subnets',
    )
}

function endpointSettings(
  id: string,
  network: NetworkRecord | null,
  settings: EndpointSettings | null,
): EndpointSettings {
  const isPredefined = network !== null && PREDEFINED.has(network.name)
  checkMac(settings?.MacAddress)
  checkAddress(network, settings?.IPAMConfig)
  endpointOptions(settings?.DriverOpts)
  const links: unknown = settings?.Links ?? []
  if (!Array.isArray(links) || !links.every((l) => typeof l === 'string' && /^[^:]+(:[^:]+)?$/.test(l)))
    throw invalid('badLink', `bad format for links: ${JSON.stringify(links)}`)
  if (isPredefined && settings?.Aliases?.length)
    throw invalid('networkAlias', 'network-scoped alias is supported only for containers in user defined networks')
  return {
    ...settings,
    NetworkID: network?.id ?? '',
    Aliases: settings?.Aliases ? [...new Set(settings.Aliases)] : null,
    DNSNames: isPredefined
      ? null
      : [...new Set([...(settings?.Aliases ?? []), ...(settings?.DNSNames ?? []), shortId(id)])],
  }
}

function endpointLink(text: string): [alias: string, name: string] {
  const { reference, alias } = parseLink(text)
  return [alias, reference]
}

/** The addresses that containers were given with `--ip` and `--ip6` on a network, whether they run or not. */
export function staticAddresses(ctx: EngineContext, network: NetworkRecord): string[] {
  if (PREDEFINED.has(network.name)) return []
  return ctx.registry.all().flatMap(({ record: { endpoints } }) => {
    // As at a start, the name counts if the network was removed and created again.
    const { IPAMConfig } =
      endpoints[network.name] ?? Object.values(endpoints).find((e) => e.NetworkID === network.id) ?? {}
    return [IPAMConfig?.IPv4Address, IPAMConfig?.IPv6Address].filter((a): a is string => Boolean(a))
  })
}

function joinRequest(
  ctx: EngineContext,
  container: Container,
  network: NetworkRecord,
  settings: EndpointSettings,
): JoinRequest {
  const reservedAddresses = staticAddresses(ctx, network)
  return {
    ...(reservedAddresses.length > 0 ? { reservedAddresses } : {}),
    ...(settings.IPAMConfig?.IPv4Address ? { ipv4Address: settings.IPAMConfig.IPv4Address } : {}),
    ...(settings.IPAMConfig?.IPv6Address ? { ipv6Address: settings.IPAMConfig.IPv6Address } : {}),
    ...(settings.IPAMConfig?.LinkLocalIPs?.length ? { linkLocalAddresses: settings.IPAMConfig.LinkLocalIPs } : {}),
    ...(settings.MacAddress ? { macAddress: settings.MacAddress } : {}),
    aliases: PREDEFINED.has(network.name)
      ? []
      : [...new Set([...(settings.Aliases ?? []), ...(settings.DNSNames ?? []), shortId(container.id)])],
    ...(settings.Links?.length ? { links: Object.fromEntries(settings.Links.map(endpointLink)) } : {}),
    ...(settings.DriverOpts ? { driverOptions: settings.DriverOpts } : {}),
    ...(settings.GwPriority ? { gatewayPriority: Number(settings.GwPriority) } : {}),
  }
}

function sandboxSpec(ctx: EngineContext, container: Container): SandboxSpec {
  const { config, hostConfig, networkMode } = container.record
  const share = sharedWith(networkMode)
  const { dns } = ctx.options
  return {
    id: container.id,
    name: container.name,
    hostname: hostnameOf(container.id, config),
    domainname: config.Domainname ?? '',
    stack: config.Labels?.[STACK_LABEL],
    mode:
      share !== null
        ? { shareWith: networkOwner(ctx, container, share).id }
        : networkMode === 'host' || networkMode === 'none'
          ? networkMode
          : 'private',
    dns: {
      servers: hostConfig.Dns?.length ? hostConfig.Dns : dns.servers,
      search: hostConfig.DnsSearch?.length ? hostConfig.DnsSearch : dns.search,
      options: hostConfig.DnsOptions?.length ? hostConfig.DnsOptions : dns.options,
    },
    extraHosts: hostConfig.ExtraHosts ?? [],
    links: sandboxLinks(ctx, container),
    sysctls: networkMode === 'host' ? {} : netSysctls(hostConfig),
    filesDir: container.dir,
  }
}

const netSysctls = (host: HostConfig): Record<string, string> =>
  Object.fromEntries(Object.entries(host.Sysctls ?? {}).filter(([name]) => name.startsWith('net.')))

function networkOwner(ctx: EngineContext, container: Container, reference: string): Container {
  if (ctx.registry.find(reference) === container) throw conflict('ownNetwork', 'cannot join own network')
  return runningContainer(ctx, reference, 'network')
}

/** @throws conflict if the container does not run, since its namespaces are needed */
export function runningContainer(ctx: EngineContext, reference: string, what: string): Container {
  const other = ctx.registry.find(reference)
  if (!other.live || !other.isRunning) throw joinNotRunning(what, other)
  return other
}

/** The error about a container whose namespace cannot be joined. */
export const joinNotRunning = (what: string, { id, name, record }: Container): Error =>
  conflict(
    'joinNotRunning',
    `cannot join ${what} namespace of a non running container: container ${name} is ${record.status}`,
    { container: id },
  )

/** Makes the network namespace and the files of a container that is about to start. `deleteSandbox` undoes this. */
export const openSandbox = async (ctx: EngineContext, container: Container, users?: string): Promise<Sandbox> =>
  ctx.networks.createSandbox(sandboxSpec(ctx, container), users)

/** Gives the container its interfaces, names and published ports. */
export async function joinNetworks(ctx: EngineContext, container: Container): Promise<Sandbox> {
  const all = Object.entries(container.record.endpoints)
  // Interfaces with a chosen name come first, since that may be "eth0".
  const isNamed = ([, e]: (typeof all)[number]): boolean => endpointOptions(e.DriverOpts).interfaceName !== null
  for (const [name, settings] of [...all.filter(isNamed), ...all.filter((e) => !isNamed(e))]) {
    // The network may have been removed and recreated under the same name.
    const byId = (): NetworkRecord | undefined => ctx.networks.networks().find((n) => n.id === settings.NetworkID)
    if (isObjectId(settings.NetworkID ?? '') && !byId()) await ctx.networks.fetchSwarmNetwork?.(name)
    const network = byId() ?? ctx.networks.findNetwork(name)
    settings.NetworkID = network.id
    await ctx.networks.join(container.id, network.id, joinRequest(ctx, container, network, settings))
    networkEvent(ctx, container, network, 'connect')
  }
  await ctx.networks.applySysctls(container.id)
  const ports = publications(container.record.config, container.record.hostConfig)
  if (ports.length > 0 && container.record.networkMode !== 'host' && container.record.networkMode !== 'none')
    await ctx.networks.publish(container.id, ports)
  return ctx.networks.sandbox(container.id)!
}

/** Removes the container's network namespace with all its endpoints. */
export async function disconnectNetworks(ctx: EngineContext, container: Container): Promise<void> {
  const joined = container.sandbox?.endpoints ?? []
  await ctx.networks.deleteSandbox(container.id)
  container.sandbox = null
  const byId = new Map(ctx.networks.networks().map((n) => [n.id, n]))
  for (const endpoint of joined) {
    const network = byId.get(endpoint.networkId)
    if (network) networkEvent(ctx, container, network, 'disconnect')
  }
}

function networkEvent(
  ctx: EngineContext,
  container: Container,
  network: { readonly id: string; readonly name: string; readonly driver: string },
  action: 'connect' | 'disconnect',
): void {
  ctx.hub.publish({
    type: 'network',
    action,
    actorId: network.id,
    attributes: { container: container.id, name: network.name, type: network.driver },
    scope: 'local',
  })
}

const sharedNetworkError = (): Error =>
  invalid(
    'sharedNetwork',
    'container sharing network namespace with another container or host cannot be connected to any other network',
  )
const hostNetworkError = (): Error =>
  invalid('hostNetwork', 'cannot disconnect container from host network - container was created in host network mode')

/**
 * Connects a container to a network: at once if it runs, otherwise at its next start. @throws invalid and conflict,
 * with Docker's messages
 */
export async function connect(
  ctx: EngineContext,
  container: Container,
  networkReference: string,
  settings: EndpointSettings | null,
): Promise<void> {
  const network = ctx.networks.findNetwork(networkReference)
  const { record } = container
  if (sharedWith(record.networkMode) !== null) throw sharedNetworkError()
  if (record.networkMode === 'host') throw sharedNetworkError()
  const wanted = endpointSettings(container.id, network, settings)
  if (network.name === 'host')
    throw invalid(
      'hostNetwork',
      'cannot connect container to host network - container must be created in host network mode',
    )
  if (network.name === 'none' || record.endpoints.none)
    throw invalid(
      'noneNetwork',
      'container cannot be connected to multiple networks with one of the networks in private (none) mode',
    )
  if (record.endpoints[network.name] && container.isRunning)
    throw conflict(
      'endpointExists',
      `endpoint with name ${container.name} already exists in network ${network.name}: the container is already attached to network ${network.name}`,
    )
  const { isRunning } = container
  if (isRunning) {
    await ctx.networks.join(container.id, network.id, joinRequest(ctx, container, network, wanted))
    container.sandbox = ctx.networks.sandbox(container.id)
  }
  record.endpoints = { ...record.endpoints, [network.name]: wanted }
  await ctx.store.put(record)
  // A stopped container is connected when it starts, and the event is sent then.
  if (isRunning) networkEvent(ctx, container, network, 'connect')
}

/**
 * Reconciles the sandbox's endpoints with the record after the daemon was killed during a connect or disconnect.
 * Removed networks stay in the record, as usual.
 */
export async function reconcileNetworks(ctx: EngineContext, container: Container): Promise<void> {
  const { record, sandbox } = container
  if (!sandbox || sharedWith(record.networkMode) !== null) return
  const names = new Map(ctx.networks.networks().map((n) => [n.id, n.name]))
  const isOn = new Set(sandbox.endpoints.map((e) => e.networkId))
  const recorded = Object.entries(record.endpoints).map(([name, e]) => ({ name, id: e.NetworkID }))
  for (const id of isOn) {
    if (recorded.some((r) => r.id === id || r.name === names.get(id))) continue
    await ctx.networks.leave(container.id, id).catch((caught: unknown) =>
      ctx.logger.warn('failed to roll back interrupted network connect', {
        containerId: container.id,
        network: names.get(id) ?? id,
        error: String(caught),
      }),
    )
  }
  const left = recorded.filter((r) => names.get(r.id ?? '') === r.name && !isOn.has(r.id!)).map((r) => r.name)
  record.endpoints = Object.fromEntries(Object.entries(record.endpoints).filter(([name]) => !left.includes(name)))
  container.sandbox = ctx.networks.sandbox(container.id)
}

/**
 * Disconnects a container. `force`: even from a network that is gone. @throws conflict `notConnected`, invalid
 * `hostNetwork`
 */
export async function disconnect(
  ctx: EngineContext,
  container: Container,
  networkReference: string,
  force: boolean,
): Promise<void> {
  const { record } = container
  const [recordedName, recorded] =
    Object.entries(record.endpoints).find(([name]) => name === networkReference) ??
    Object.entries(record.endpoints).find(([, e]) => e.NetworkID?.startsWith(networkReference)) ??
    []
  // Stopped containers may refer to a removed network, or to one of the swarm, which a node has only while it is in use.
  const mayBeAbsent = force || (!container.isRunning && isObjectId(recorded?.NetworkID ?? ''))
  const network = mayBeAbsent ? networkIfKnown(ctx, networkReference) : ctx.networks.findNetwork(networkReference)
  const name = network?.name ?? recordedName ?? networkReference
  if (record.networkMode === 'host' || name === 'host') throw hostNetworkError()
  if (!record.endpoints[name])
    throw conflict('notConnected', `container ${container.id} is not connected to network ${name}`)
  if (container.isRunning && network) {
    await ctx.networks.leave(container.id, network.id)
    container.sandbox = ctx.networks.sandbox(container.id)
  }
  const { [name]: _, ...rest } = record.endpoints
  record.endpoints = rest
  await ctx.store.put(record)
  if (network) networkEvent(ctx, container, network, 'disconnect')
}
