import { unavailable } from '../../common/index.js'
import {
  BRIDGE_OPTION,
  bridgeName,
  DOCKERS_BRIDGES,
  hasHostAddress,
  isInterConnected,
  mtuOf,
} from '../bridge-options.js'
import type { OverlayContext } from '../context.js'
import type { NetworkRecord } from '../contract.js'
import { sourceFor } from '../diverted-routes.js'
import { restoreSysctls, type Sysctls } from '../host-sysctls.js'
import { isV6, LOCAL_MAC, macOf, parseCidr } from '../ip.js'
import type { AddressState, LinkOperation, LinkState } from '../native.js'
import type { Attachment, NetworkDriver } from './driver.js'
import { bringUp, ipv6Sysctls, removeAddresses } from './interface-setup.js'
import { isShoalLink, linkAlias } from './link-alias.js'

/** The address that every bridge with IPv6 has, as with Docker. */
const LINK_LOCAL = { address: 'fe80::1', prefix: 64 }

/** The gateway addresses that the bridge has, or those that the network's options keep off it. */
const gatewayAddresses = (n: NetworkRecord, isAssigned: boolean): { address: string; prefix: number }[] =>
  n.ipam.pools
    .filter((p) => hasHostAddress(n, isV6(p.subnet) ? 6 : 4) === isAssigned)
    .map((p) => ({ address: p.gateway!, prefix: parseCidr(p.subnet)!.prefix }))

/** All addresses that Shoal gives the network's bridge. */
function bridgeAddresses(n: NetworkRecord, kernelIpv6: boolean): { address: string; prefix: number }[] {
  const gateways = gatewayAddresses(n, true)
  return kernelIpv6 && gateways.some((a) => isV6(a.address)) ? [...gateways, LINK_LOCAL] : gateways
}

/** Whether two texts name one address. IPv6 has several spellings. */
const isSameAddress = (a: string, b: string): boolean =>
  a === b || (isV6(a) && parseCidr(`${a}/128`)?.base === parseCidr(`${b}/128`)?.base)

/** The host's links by name, and its addresses. */
export interface HostInterfaces {
  readonly links: ReadonlyMap<string, LinkState>
  readonly addresses: readonly AddressState[]
}

/** A Linux bridge on the host; each endpoint is a veth pair between it and the sandbox. */
export class BridgeDriver implements NetworkDriver {
  constructor(private readonly ctx: OverlayContext) {}

  /** Makes the bridge, or repairs one that has lost its address or is down. Idempotent. */
  async ensure(n: NetworkRecord): Promise<void> {
    const name = bridgeName(n)
    const mtu = mtuOf(n, this.ctx.options.mtu)
    try {
      const foreign = await this.#externalBridge(n)
      if (foreign) return await this.#useExternalBridge(n, foreign)
      // The bridge gets a MAC address of its own. Otherwise it would have the lowest one of its ports, and change with
      // them.
      await this.ctx.native.netLink(null, [
        {
          op: 'linkAdd',
          name,
          kind: 'bridge',
          mtu,
          mac: macOf(n.ipam.pools[0]!.gateway!, LOCAL_MAC),
          tolerate: ['EEXIST'],
        },
        { op: 'linkSet', name, up: true, alias: linkAlias(this.ctx, `br:${n.id.slice(0, 12)}`) },
      ])
      await this.#setUp(n)
      await this.#removeInhibitedAddresses(n)
    } catch (e) {
      throw unavailable(
        'bridgeSetup',
        `cannot set up bridge ${name} of network ${n.name}: ${(e as Error).message}`,
        { network: n.name, bridge: name },
        { cause: e },
      )
    }
  }

  /**
   * Restores what another program has changed: the bridge, its addresses, sysctls and routes, and its ports. A bridge that
   * somebody else has made is left alone. So is a missing one that the user has named, which a network manager
   * may be about to create.
   */
  async restore(n: NetworkRecord, attachments: readonly Attachment[], host: HostInterfaces): Promise<void> {
    const name = bridgeName(n)
    const link = host.links.get(name)
    if (link ? this.#isExternal(n, link) : this.#hasUsersName(n)) return
    const own = host.addresses.filter((a) => a.dev === name)
    const hasAddresses = bridgeAddresses(n, this.ctx.kernelIpv6).every(({ address }) =>
      own.some((a) => isSameAddress(a.address, address)),
    )
    const detached = attachments.filter((a) => !a.isUnfinished && host.links.get(a.hostLink)?.master === '')
    if (!link?.up || !hasAddresses || detached.length > 0) {
      await this.ensure(n)
      const ports = detached.flatMap((a) => this.#portOperations(n, a))
      await this.ctx.native.netLink(
        null,
        ports.map((operation) => ({ ...operation, tolerate: ['ENODEV'] })),
      )
      this.ctx.log.warn('restored a bridge that another program changed', { network: n.name, bridge: name })
    }
    await restoreSysctls(this.ctx, this.#sysctls(n))
    await this.#restoreRoute(n, attachments)
  }

  /** Restores the route that the kernel has made for the gateway's subnet. The table is read only if a lookup gives another source. */
  async #restoreRoute(n: NetworkRecord, attachments: readonly Attachment[]): Promise<void> {
    const endpoint = attachments.find(({ record }) => record.gateway !== '' && record.ipv4Address !== '')?.record
    const pool = n.ipam.pools.find(({ gateway }) => gateway === endpoint?.gateway)
    if (!endpoint || !pool || !hasHostAddress(n, 4) || (await sourceFor(endpoint.ipv4Address)) === pool.gateway) return
    if ((await this.ctx.native.netRoutes(null)).some(({ to }) => to === pool.subnet)) return
    const route = { to: pool.subnet, dev: bridgeName(n), source: endpoint.gateway }
    await this.ctx.native.netLink(null, [{ op: 'routeReplace', ...route }])
    this.ctx.log.warn('restored a route that another program removed', { network: n.name, ...route })
  }

  /** Removes the gateways' addresses with the prefix lengths of earlier, narrower subnets. */
  async removeOldAddresses(old: NetworkRecord, now: NetworkRecord): Promise<void> {
    const gone = old.ipam.pools.filter((p, i) => p.subnet !== now.ipam.pools[i]?.subnet)
    await this.ctx.native.netLink(
      null,
      gone.map((p): LinkOperation => {
        const prefix = parseCidr(p.subnet)!.prefix
        return { op: 'addrDel', dev: bridgeName(old), address: p.gateway!, prefix, tolerate: ['EADDRNOTAVAIL'] }
      }),
    )
  }

  /** Removes the bridge, and its addresses with it. A bridge that somebody else has made stays. */
  async destroy(n: NetworkRecord): Promise<void> {
    if (await this.#externalBridge(n)) return
    await this.ctx.native.netLink(null, [{ op: 'linkDel', name: bridgeName(n), tolerate: ['ENODEV'] }])
  }

  /** The existing link that the user has named, if it does not have our mark; null otherwise. */
  async #externalBridge(n: NetworkRecord): Promise<LinkState | null> {
    if (!this.#hasUsersName(n)) return null
    const link = (await this.ctx.native.netLinks(null)).find((l) => l.name === bridgeName(n))
    return link && this.#isExternal(n, link) ? link : null
  }

  /** A link with our own name is ours even without the mark, since a crash may have come before it was set. */
  #hasUsersName(n: NetworkRecord): boolean {
    const name = n.options[BRIDGE_OPTION.name]
    return Boolean(name) && !bridgeName(n).startsWith(this.ctx.options.instance)
  }

  #isExternal(n: NetworkRecord, link: LinkState): boolean {
    const hasOurMark = DOCKERS_BRIDGES.includes(link.name)
      ? isShoalLink(this.ctx, link.alias)
      : link.alias.startsWith(linkAlias(this.ctx, ''))
    return this.#hasUsersName(n) && !hasOurMark
  }

  /**
   * Uses an existing bridge that the user has named. It gets the gateway's address if it lacks it, and a fixed MAC
   * address, the one that it has. Otherwise that would change with the bridge's ports, and others would send to an
   * address that is gone until they ask again.
   */
  async #useExternalBridge(n: NetworkRecord, { mac }: LinkState): Promise<void> {
    await this.ctx.native.netLink(null, [{ op: 'linkSet', name: bridgeName(n), mac, up: true }])
    await this.#setUp(n)
  }

  /** Sets the bridge's sysctls, and assigns its addresses. */
  async #setUp(n: NetworkRecord): Promise<void> {
    await this.ctx.native.netSysctl(null, this.#sysctls(n))
    await this.ctx.native.netLink(
      null,
      bridgeAddresses(n, this.ctx.kernelIpv6).map(
        (a): LinkOperation => ({ op: 'addrAdd', dev: bridgeName(n), ...a, tolerate: ['EEXIST'] }),
      ),
    )
  }

  /**
   * The bridge's sysctls. Ports published on 127.0.0.1 need route_localnet; the host table's guard closes
   * 127.0.0.0/8 to the outside and to containers, so it stays off without that table. Router advertisements are
   * ignored. On the default network (the only one with links) with icc=false, proxy ARP without delay routes traffic
   * between containers through that table.
   */
  #sysctls(n: NetworkRecord): Sysctls {
    const name = bridgeName(n)
    const hasIpv6 = bridgeAddresses(n, this.ctx.kernelIpv6).includes(LINK_LOCAL)
    const proc = name.replaceAll('.', '/')
    return {
      [`net.ipv4.conf.${proc}.route_localnet`]: this.ctx.options.packetRules ? '1' : '0',
      ...(isInterConnected(n) || n.name !== 'bridge'
        ? {}
        : { [`net.ipv4.conf.${proc}.proxy_arp_pvlan`]: '1', [`net.ipv4.neigh.${proc}.proxy_delay`]: '0' }),
      ...(this.ctx.kernelIpv6 ? { [`net.ipv6.conf.${proc}.accept_ra`]: '0' } : {}),
      ...(hasIpv6 ? ipv6Sysctls(name, false) : {}),
    }
  }

  /** An older version assigned the gateway addresses whatever the options said. */
  async #removeInhibitedAddresses(n: NetworkRecord): Promise<void> {
    const dev = bridgeName(n)
    const inhibited = gatewayAddresses(n, false).filter((a) => !isV6(a.address))
    if (inhibited.length > 0)
      await this.ctx.native.netLink(
        null,
        inhibited.map((a): LinkOperation => ({ op: 'addrDel', dev, ...a, tolerate: ['EADDRNOTAVAIL'] })),
      )
    // This also removes the link-local address, at which containers would reach the host.
    if (this.ctx.kernelIpv6 && !hasHostAddress(n, 6))
      await this.ctx.native.netSysctl(null, { [`net.ipv6.conf.${dev.replaceAll('.', '/')}.disable_ipv6`]: '1' })
  }

  async attach(n: NetworkRecord, a: Attachment, netns: string): Promise<Attachment> {
    const mtu = mtuOf(n, this.ctx.options.mtu)
    const e = a.record
    try {
      await this.ctx.native.netLink(null, [
        {
          op: 'linkAdd',
          name: a.hostLink,
          kind: 'veth',
          mtu,
          peerName: e.interfaceName,
          peerMac: e.macAddress,
          peerMtu: mtu,
          peerNetns: netns,
        },
        ...this.#portOperations(n, a),
      ])
      await bringUp(this.ctx, a, netns)
      return a
    } catch (error) {
      await this.detach(n, a)
      throw error
    }
  }

  /** Makes the host's end of an endpoint a port of the bridge. */
  #portOperations(n: NetworkRecord, a: Attachment): LinkOperation[] {
    const alias = linkAlias(this.ctx, `ep:${a.record.endpointId.slice(0, 12)}`)
    return [
      { op: 'linkSet', name: a.hostLink, master: bridgeName(n), up: true, alias },
      // With hairpin mode, a container reaches itself through its published port even if bridged frames pass netfilter.
      { op: 'bridgePort', name: a.hostLink, hairpin: true, isolated: !isInterConnected(n) },
    ]
  }

  mute(a: Attachment, netns: string): Promise<void> {
    return removeAddresses(this.ctx, a, netns)
  }

  async detach(_n: NetworkRecord, a: Attachment): Promise<void> {
    await this.ctx.native.netLink(null, [{ op: 'linkDel', name: a.hostLink, tolerate: ['ENODEV'] }])
  }
}
