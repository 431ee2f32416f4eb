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
import { isV6, LOCAL_MAC, macOf, parseCidr } from '../ip.js'
import type { LinkOperation, LinkState } from '../native.js'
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
    const name = n.options[BRIDGE_OPTION.name]
    // A link with our own name is ours even without the mark, since a crash may have come before it was set.
    if (!name || name.startsWith(this.ctx.options.instance)) return null
    const link = (await this.ctx.native.netLinks(null)).find((l) => l.name === name)
    if (link === undefined) return null
    const isOurs = DOCKERS_BRIDGES.includes(name)
      ? isShoalLink(this.ctx, link.alias)
      : link.alias.startsWith(linkAlias(this.ctx, ''))
    return isOurs ? null : link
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

  /**
   * Assigns the gateway addresses. Ports published on 127.0.0.1 need route_localnet; the host table's guard closes
   * 127.0.0.0/8 to the outside and to containers, so it stays off without that table. Router advertisements are
   * ignored. On the default network (the only one with links) with icc=false, proxy ARP without delay routes traffic
   * between containers through that table.
   */
  async #setUp(n: NetworkRecord): Promise<void> {
    const name = bridgeName(n)
    const own = gatewayAddresses(n, true)
    const hasIpv6 = this.ctx.kernelIpv6 && own.some((a) => isV6(a.address))
    const proc = name.replaceAll('.', '/')
    await this.ctx.native.netSysctl(null, {
      [`net.ipv4.conf.${proc}.route_localnet`]: this.ctx.options.packetRules ? '1' : '0',
      ...(isInterConnected(n) || n.name !== 'bridge'
        ? {}
        : { [`net.ipv4.conf.${proc}.proxy_arp_pvlan`]: '1', [`net.ipv4.neigh.${proc}.proxy_delay`]: '0' }),
      ...(this.ctx.kernelIpv6 ? { [`net.ipv6.conf.${proc}.accept_ra`]: '0' } : {}),
      ...(hasIpv6 ? ipv6Sysctls(name, false) : {}),
    })
    await this.ctx.native.netLink(
      null,
      [...own, ...(hasIpv6 ? [LINK_LOCAL] : [])].map(
        (a): LinkOperation => ({ op: 'addrAdd', dev: name, ...a, tolerate: ['EEXIST'] }),
      ),
    )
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
        {
          op: 'linkSet',
          name: a.hostLink,
          master: bridgeName(n),
          up: true,
          alias: linkAlias(this.ctx, `ep:${e.endpointId.slice(0, 12)}`),
        },
        // With hairpin mode, a container reaches itself through its published port even if bridged frames pass
        // netfilter.
        { op: 'bridgePort', name: a.hostLink, hairpin: true, isolated: !isInterConnected(n) },
      ])
      await bringUp(this.ctx, a, netns)
      return a
    } catch (error) {
      await this.detach(n, a)
      throw error
    }
  }

  mute(a: Attachment, netns: string): Promise<void> {
    return removeAddresses(this.ctx, a, netns)
  }

  async detach(_n: NetworkRecord, a: Attachment): Promise<void> {
    await this.ctx.native.netLink(null, [{ op: 'linkDel', name: a.hostLink, tolerate: ['ENODEV'] }])
  }
}
