import { invalid } from '../common/index.js'
import { DEFAULT_ADDRESS_POOLS, DOCKER_SUBNET } from '../common/rules/address-pools.js'
import type { BridgeConflicts } from './bridge-conflicts.js'
import { BRIDGE_OPTION, bridgeName, DOCKERS_BRIDGES, defaultBridge } from './bridge-options.js'
import type { OverlayContext } from './context.js'
import type { IpamPool, NetworkRecord } from './contract.js'
import { isShoalLink } from './drivers/link-alias.js'
import { programPath } from './find-program.js'
import { formatCidr, isIpv4, overlaps, parseCidr } from './ip.js'
import { GATEWAY_OF_ENDPOINTS } from './ipam/address-allocator.js'
import { completePool, poolsOf, type SubnetAllocator } from './ipam/subnet-allocator.js'

/** The network `bridge`, as the settings want it. */
export class DefaultNetwork {
  constructor(
    private readonly ctx: OverlayContext,
    private readonly subnets: SubnetAllocator,
    private readonly neighbours: BridgeConflicts,
  ) {}

  /** `old`: the network at the last start; `plain`: makes an empty record with that name. */
  async wanted(old: NetworkRecord | null, plain: () => NetworkRecord): Promise<NetworkRecord> {
    const { bridge, icc, masquerade, mtu, publishAddress, fixedCidr, defaultGateway, ipv6 } = this.ctx.options
    const name = bridge || (await this.#deviceName(old))
    const pool = completePool('bridge', {
      ...(await this.#ipv4Pool(
        name,
        old && [name, ...DOCKERS_BRIDGES].includes(bridgeName(old)) ? old : null,
        old === null,
      )),
      ...(fixedCidr ? { range: formatCidr(parseCidr(fixedCidr)!) } : {}),
      ...(defaultGateway ? { reserved: { [GATEWAY_OF_ENDPOINTS[4]]: defaultGateway } } : {}),
    })
    return {
      ...(old ?? plain()),
      ipv6,
      ipam: { driver: 'default', options: {}, pools: [pool, ...(ipv6 ? [await this.#ipv6Pool(old)] : [])] },
      options: {
        [BRIDGE_OPTION.isDefault]: 'true',
        [BRIDGE_OPTION.icc]: String(icc),
        [BRIDGE_OPTION.masquerade]: String(masquerade),
        [BRIDGE_OPTION.hostBinding]: publishAddress || '0.0.0.0',
        [BRIDGE_OPTION.name]: name,
        [BRIDGE_OPTION.mtu]: String(mtu),
      },
    }
  }

  /** Without a default network, removes the bridge that an earlier daemon has left for it, unless it is in use. */
  async removeLeftoverBridge(): Promise<void> {
    const links = await this.ctx.native.netLinks(null)
    for (const name of [defaultBridge(this.ctx.options.instance), DOCKERS_BRIDGES[0]!]) {
      const link = links.find((l) => l.name === name)
      if (link && isShoalLink(this.ctx, link.alias) && !links.some((l) => l.master === name))
        await this.ctx.native.netLink(null, [{ op: 'linkDel', name, tolerate: ['ENODEV'] }])
    }
  }

  /** The usual name is our own. An older network keeps Docker's name, unless dockerd wants it. */
  async #deviceName(old: NetworkRecord | null): Promise<string> {
    const former = old && bridgeName(old)
    const isKept = former && DOCKERS_BRIDGES.includes(former) && (await this.neighbours.canKeepName(former))
    return isKept ? former : defaultBridge(this.ctx.options.instance)
  }

  /**
   * Chooses subnet and gateway: those of the existing bridge that the settings name, of `bip`, the earlier ones, or a
   * free subnet. `isNew`: the data root has no default network yet.
   */
  async #ipv4Pool(name: string, old: NetworkRecord | null, isNew: boolean): Promise<IpamPool> {
    const { bip, bridge, fixedCidr } = this.ctx.options
    if (bridge !== '') return this.#poolOfBridge(bridge, fixedCidr)
    if (bip) return { subnet: formatCidr(parseCidr(bip)!), gateway: bip.split('/')[0]! }
    const pool = old && poolsOf(old.ipam.pools, 4)[0]
    if (isNew && (await this.#takesDockerSubnet(name))) return { subnet: DOCKER_SUBNET }
    // If there is no record, a bridge that an earlier daemon has left keeps its address, and does not get another one.
    if (!pool) return this.#addressOf(name, null)
    const isUp = (await this.ctx.native.netLinks(null)).some((l) => l.name === name)
    if (isUp || !(await this.neighbours.findConflict([pool], [name])))
      return { subnet: pool.subnet, gateway: pool.gateway! }
    return { subnet: await this.subnets.findFree('bridge', 4) }
  }

  /** Whether a new bridge gets dockerd's subnet: no dockerd is here, the subnet is free, and no pools are configured. */
  async #takesDockerSubnet(name: string): Promise<boolean> {
    const { defaultAddressPools, dockerProgram } = this.ctx.options
    if (JSON.stringify(defaultAddressPools) !== JSON.stringify(DEFAULT_ADDRESS_POOLS)) return false
    if ((await this.ctx.native.netLinks(null)).some((l) => [name, ...DOCKERS_BRIDGES].includes(l.name))) return false
    return (await programPath(dockerProgram)) === null && (await this.subnets.isFree(DOCKER_SUBNET))
  }

  async #ipv6Pool(old: NetworkRecord | null): Promise<IpamPool> {
    const { fixedCidr6, defaultGateway6 } = this.ctx.options
    const before = old && poolsOf(old.ipam.pools, 6)[0]?.subnet
    return completePool('bridge', {
      subnet: fixedCidr6 ?? before ?? (await this.subnets.findFree('bridge', 6)),
      ...(defaultGateway6 ? { reserved: { [GATEWAY_OF_ENDPOINTS[6]]: defaultGateway6 } } : {}),
    })
  }

  /**
   * The address of a bridge that the user has made. If it has several, it is the one that contains the containers'
   * range.
   */
  async #poolOfBridge(bridge: string, fixedCidr: string | null): Promise<IpamPool> {
    if (!(await this.ctx.native.netLinks(null)).some((l) => l.name === bridge))
      throw invalid('noSuchBridge', `bridge "${bridge}" does not exist: create it, or omit --bridge`, { bridge })
    return this.#addressOf(bridge, fixedCidr)
  }

  async #addressOf(bridge: string, fixedCidr: string | null): Promise<IpamPool> {
    const range = fixedCidr ? parseCidr(fixedCidr) : null
    const own = (await this.ctx.native.netAddresses(null)).flatMap((a) => {
      const block = a.dev === bridge && isIpv4(a.address) ? parseCidr(`${a.address}/${a.prefix}`) : null
      return block ? [{ gateway: a.address, block }] : []
    })
    const chosen = own.find((a) => range && overlaps(a.block, range)) ?? own[0]
    return chosen
      ? { subnet: formatCidr(chosen.block), gateway: chosen.gateway }
      : { subnet: await this.subnets.findFree('bridge', 4) }
  }
}
