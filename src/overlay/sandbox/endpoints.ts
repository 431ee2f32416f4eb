import { invalid, newHexId, unavailable } from '../../common/index.js'
import { BRIDGE_OPTION } from '../bridge-options.js'
import type { ClusterNetworkProvider } from '../cluster-network-provider.js'
import type { OverlayContext } from '../context.js'
import type { EndpointRecord, JoinRequest, NetworkRecord } from '../contract.js'
import type { Attachment, NetworkDriver } from '../drivers/driver.js'
import { addressesOf } from '../drivers/interface-setup.js'
import { SUB_INTERFACES } from '../drivers/macvlan-ipvlan.js'
import { contains, LOCAL_MAC, macOf, parseCidr, parseIp } from '../ip.js'
import { type AllocatedAddress, allocatedIn } from '../ipam/address-allocator.js'
import type { LocalNetworks } from '../local-networks.js'
import { isNativeError } from '../native.js'
import type { PendingReleases } from '../plugins/pending-releases.js'
import { dnsNamesOf, nextInterface } from './default-gateway.js'
import { endpointOptions } from './endpoint-options.js'
import type { SandboxState } from './sandbox-state.js'
import { hasNames } from './service-discovery.js'
import { disablesIpv6, sysctlError } from './sysctls.js'

const LINK_LOCAL = [parseCidr('169.254.0.0/16')!, parseCidr('fe80::/10')!]

/** What endpoints need of networking. */
export interface EndpointsModules {
  readonly local: LocalNetworks
  readonly cluster: ClusterNetworkProvider
  readonly releases: PendingReleases
  save(s: SandboxState): Promise<void>
  /** Called when names of the endpoint's network have changed. */
  changed(endpoint: EndpointRecord): void
}

/**
 * Creates and removes endpoints with their addresses and interfaces. Each is persisted before the kernel is changed.
 */
export class Endpoints {
  /** The links that are being removed. */
  readonly #pendingDeletes = new Set<Promise<void>>()

  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: EndpointsModules,
  ) {}

  /** Resolves when all of them are gone. */
  async settled(): Promise<void> {
    await Promise.all(this.#pendingDeletes)
  }

  async attach(s: SandboxState, network: NetworkRecord, request: JoinRequest, hidden: boolean): Promise<Attachment> {
    const driver = this.driver(network)
    const options = endpointOptions(request.driverOptions)
    const prefix = network.options[BRIDGE_OPTION.interfacePrefix] || undefined
    const interfaceName = driver ? (options.interfaceName ?? nextInterface(s.attachments, prefix)) : ''
    if (driver && ['lo', ...s.attachments.map((a) => a.record.interfaceName)].includes(interfaceName))
      throw invalid(
        'interfaceName',
        `container ${s.spec.name} already has an interface ${interfaceName}: choose another name`,
      )
    const sysctls = options.sysctls(interfaceName)
    if (!driver && (options.interfaceName !== null || Object.keys(sysctls).length > 0))
      throw invalid(
        'noInterface',
        `network ${network.name} creates no interface: remove the endpoint's interface name and sysctls`,
      )
    const linkLocalAddresses = driver ? (request.linkLocalAddresses ?? []) : []
    for (const address of linkLocalAddresses) checkLinkLocal(address)
    const endpointId = newHexId()
    const isRemote = driver === this.deps.local.remote
    const withIpv6 = !(options.isIpv6Disabled ?? disablesIpv6(s.spec.sysctls, interfaceName))
    let addresses: Addressed
    try {
      addresses = driver ? await this.#allocateAddresses(s, network, { ...request, endpointId, withIpv6 }) : UNADDRESSED
    } catch (e) {
      await this.deps.releases.release(endpointId)
      throw e
    }
    const { v4, v6, mac } = addresses
    const aliases = request.aliases ?? []
    let attachment: Attachment = {
      driver: network.driver,
      hostLink: driver && !SUB_INTERFACES.includes(network.driver) && !isRemote ? `veth${endpointId.slice(0, 10)}` : '',
      gatewayPriority: request.gatewayPriority ?? 0,
      ...(request.links ? { links: lowerCased(request.links) } : {}),
      ...(linkLocalAddresses.length > 0 ? { linkLocalAddresses } : {}),
      hidden,
      isUnfinished: true,
      record: {
        networkId: network.id,
        endpointId,
        sandboxId: s.spec.id,
        name: s.spec.name,
        macAddress: mac,
        ipv4Address: v4.ip,
        ipv4PrefixLength: v4.prefix,
        gateway: network.internal || isRemote ? '' : v4.gateway,
        ipv6Address: v6.ip,
        ipv6PrefixLength: v6.prefix,
        ipv6Gateway: network.internal || isRemote ? '' : v6.gateway,
        aliases,
        dnsNames: hidden || !hasNames(network) ? [] : dnsNamesOf(s.spec, aliases),
        interfaceName,
      },
    }
    s.attachments = [...s.attachments, attachment]
    await this.deps.save(s)
    try {
      const { isUnfinished: _, ...made } = (await driver?.attach(network, attachment, s.netns!)) ?? attachment
      attachment = await this.replaceAttachment(s, attachment, made)
      if (Object.keys(sysctls).length > 0) await this.ctx.native.netSysctl(s.netns, sysctls)
    } catch (e) {
      await this.detach(s, attachment)
      if (!isNativeError(e)) throw e
      const refused = sysctlError(e, sysctls)
      if (refused) throw refused
      throw unavailable(
        'endpointSetup',
        `cannot connect ${s.spec.name} to network ${network.name}: ${e.message}`,
        { sandbox: s.spec.id, network: network.name },
        { cause: e },
      )
    }
    this.deps.changed(attachment.record)
    return attachment
  }

  /** Records how the driver has changed the attachment. */
  async replaceAttachment(s: SandboxState, from: Attachment, to: Attachment): Promise<Attachment> {
    if (from === to) return from
    s.attachments = s.attachments.map((x) => (x === from ? to : x))
    await this.deps.save(s)
    return to
  }

  /** Removes an endpoint. If a crash interrupts that, the next start finishes it. */
  async detach(s: SandboxState, given: Attachment): Promise<void> {
    const a = given.isUnfinished ? given : await this.replaceAttachment(s, given, { ...given, isUnfinished: true })
    try {
      await this.#deleteLink(s, a)
    } catch (e) {
      await this.replaceAttachment(s, a, given)
      throw e
    }
    await this.#free(a)
    s.attachments = s.attachments.filter((x) => x !== a)
    await this.deps.save(s)
  }

  /**
   * Removes an endpoint of a container that has exited. Deleting a link takes the kernel 10 ms or more, so it runs in
   * the background if the addresses can be removed first. A link that a crash leaves is removed at the next start.
   */
  async detachInBackground(s: SandboxState, a: Attachment): Promise<void> {
    const network = this.networkOrNull(a.record.networkId)
    const driver = network && this.driver(network)
    if (
      driver?.mute &&
      (await driver.mute(a, s.netns!).then(
        () => true,
        () => false,
      ))
    ) {
      const deleting: Promise<void> = this.#deleteLink(s, a)
        .catch((e) => this.ctx.log.error('failed to remove link', { link: a.hostLink, error: String(e) }))
        .finally(() => this.#pendingDeletes.delete(deleting))
      this.#pendingDeletes.add(deleting)
    } else await this.#deleteLink(s, a)
    await this.#free(a)
  }

  async #deleteLink(s: SandboxState, a: Attachment): Promise<void> {
    const network = this.networkOrNull(a.record.networkId)
    if (network) await this.driver(network)?.detach(network, a, s.netns!)
    else if (a.hostLink !== '')
      await this.ctx.native.netLink(null, [{ op: 'linkDel', name: a.hostLink, tolerate: ['ENODEV'] }])
  }

  async #free(a: Attachment): Promise<void> {
    const { networkId, endpointId } = a.record
    for (const { address } of addressesOf(a)) this.deps.local.addresses.release(networkId, address)
    this.deps.changed(a.record)
    await this.deps.releases.release(endpointId)
  }

  /** Marks the endpoints' addresses as allocated, after a restart. */
  claim(s: SandboxState): void {
    for (const a of s.attachments) {
      const n = this.deps.local.get(a.record.networkId)
      if (n) for (const { address } of addressesOf(a)) this.deps.local.addresses.claim(n, address)
    }
  }

  async #allocateAddresses(
    s: SandboxState,
    n: NetworkRecord,
    r: JoinRequest & { readonly endpointId: string; readonly withIpv6: boolean },
  ): Promise<Addressed> {
    const { endpointId } = r
    if (n.driver === 'overlay') {
      const [v4, v6] = [r.ipv4Address, r.withIpv6 ? r.ipv6Address : ''].map((a) =>
        a ? allocatedIn(n, a.split('/')[0]!) : NOTHING,
      )
      const first = v4!.ip || v6!.ip
      if (first === '')
        throw invalid('addressMissing', `network ${n.name} belongs to the cluster: its managers choose addresses`, {
          network: n.name,
        })
      return { v4: v4!, v6: v6!, mac: macOf(first) }
    }
    const { addresses } = this.deps.local
    const about = { endpointId, container: s.spec.name, reserved: r.reservedAddresses ?? [] }
    const given = r.macAddress ?? ''
    const v4 = await addresses.allocate(n, { ...about, family: 4, wanted: r.ipv4Address, mac: given })
    // A plugin chooses the MAC address itself, unless the user does.
    const random = `${LOCAL_MAC}:${endpointId.slice(0, 8).replace(/..(?=.)/g, '$&:')}`
    const made = this.driver(n) === this.deps.local.remote ? '' : v4.ip === '' ? random : macOf(v4.ip, LOCAL_MAC)
    const mac = (given || made).toLowerCase()
    if (!r.withIpv6) return { v4, v6: NOTHING, mac }
    try {
      const v6 = await addresses.allocate(n, { ...about, family: 6, wanted: n.ipv6 ? r.ipv6Address : '', mac })
      return { v4, v6, mac }
    } catch (e) {
      if (v4.ip !== '') addresses.release(n.id, v4.ip)
      throw e
    }
  }

  /** Null for host and none, which have nothing to make. */
  driver(n: NetworkRecord): NetworkDriver | null {
    return n.driver === 'overlay' ? this.deps.cluster.driver : this.deps.local.driver(n)
  }

  networkOrNull(id: string): NetworkRecord | null {
    return this.deps.local.get(id) ?? this.deps.cluster.get(id)
  }
}

interface Addressed {
  readonly v4: AllocatedAddress
  readonly v6: AllocatedAddress
  readonly mac: string
}

const NOTHING: AllocatedAddress = { ip: '', prefix: 0, gateway: '' }
const UNADDRESSED: Addressed = { v4: NOTHING, v6: NOTHING, mac: '' }

function checkLinkLocal(address: string): void {
  const ip = parseIp(address)
  if (!ip || !LINK_LOCAL.some((block) => contains(block, ip)))
    throw invalid('linkLocalAddress', `invalid link local IP address: ${address}: use 169.254.0.0/16 or fe80::/10`, {
      address,
    })
}

const lowerCased = (links: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(Object.entries(links).map((pair) => pair.map((name) => name.toLowerCase())))
