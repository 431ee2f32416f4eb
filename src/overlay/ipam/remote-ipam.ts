import { internal } from '../../common/index.js'
import type { IpamPool, LocalNetworkSpec, NetworkRecord } from '../contract.js'
import { contains, formatIp, isV6, parseCidr, parseIp } from '../ip.js'
import type { PendingReleases } from '../plugins/pending-releases.js'
import type { PluginCall, PluginCalls } from '../plugins/plugin-client.js'
import { poolsOf } from './subnet-allocator.js'

/** The subsystem in libnetwork's remote protocol (docs: "IPAM driver"). */
const IPAM_DRIVER = 'IpamDriver'
const GATEWAY = 'com.docker.network.gateway'
const ADDRESS_TYPE = 'RequestAddressType'
const MAC_ADDRESS = 'com.docker.network.endpoint.macaddress'

/** An address and its prefix length. */
export interface PluginAddress {
  readonly ip: string
  readonly prefix: number
}

interface Capabilities {
  readonly needsMac: boolean
  /** The plugin loses its state with the daemon, so its allocations must be replayed. */
  readonly needsReplay: boolean
}

const text = (value: unknown): string => (typeof value === 'string' ? value : '')

/** Allocates pools and addresses from IPAM plugins, and records their release calls (pending-releases.ts). */
export class RemoteIpam {
  constructor(
    private readonly calls: PluginCalls,
    private readonly releases: PendingReleases,
  ) {}

  /**
   * The network's pools, with gateways and reserved addresses. On failure, partial allocations stay recorded for
   * `owner`.
   */
  async requestPools(spec: LocalNetworkSpec, owner: string): Promise<IpamPool[]> {
    const plugin = spec.ipam.driver
    const spaces = await this.calls.request(call(plugin, 'GetDefaultAddressSpaces', {}))
    const space = text(spaces.LocalDefaultAddressSpace)
    const given = [...(spec.isIpv4Disabled ? [] : [4]), ...(spec.ipv6 ? [6] : [])].flatMap((family) => {
      const pools = poolsOf(spec.ipam.pools, family as 4 | 6)
      return (pools.length > 0 ? pools : [{ subnet: '', isAutomatic: true }]).map((pool) => ({
        pool,
        v6: family === 6,
      }))
    })
    const out: IpamPool[] = []
    for (const { pool, v6 } of given) out.push(await this.#requestPool({ spec, owner, space, v6 }, pool))
    return out
  }

  async #requestPool(
    target: { readonly spec: LocalNetworkSpec; readonly owner: string; readonly space: string; readonly v6: boolean },
    given: IpamPool,
  ): Promise<IpamPool> {
    const { spec, owner } = target
    const plugin = spec.ipam.driver
    const answer = await this.calls.request(
      call(plugin, 'RequestPool', {
        AddressSpace: target.space,
        Pool: given.subnet,
        SubPool: given.range ?? '',
        Options: spec.ipam.options,
        V6: target.v6,
      }),
    )
    const poolId = text(answer.PoolID)
    await this.releases.add(owner, call(plugin, 'ReleasePool', { PoolID: poolId }))
    const subnet = text(answer.Pool)
    if (!parseCidr(subnet) || isV6(subnet) !== target.v6) throw invalidResponse(plugin, 'RequestPool', 'Pool', subnet)
    const offeredGateway = (answer.Data as Record<string, unknown> | null | undefined)?.[GATEWAY]
    let gateway = parseCidr(text(offeredGateway))?.address
    const request = (address: string, options: Record<string, string>): Promise<PluginAddress> =>
      this.#requestAddress({ plugin, poolId, owner }, address, options)
    if (given.gateway || !gateway)
      gateway = parseIp((await request(given.gateway ?? '', { [ADDRESS_TYPE]: GATEWAY })).ip)!
    for (const address of Object.values(given.reserved ?? {})) await request(address, {})
    return { ...given, subnet, gateway: formatIp(gateway), poolId }
  }

  /** Gets an address of `pool` for an endpoint, and records it for that endpoint. */
  async requestAddress(
    n: NetworkRecord,
    pool: IpamPool,
    endpoint: { readonly id: string; readonly wanted: string | undefined; readonly mac: string },
  ): Promise<PluginAddress> {
    const plugin = n.ipam.driver
    const { needsMac } = await capabilities(this.calls, plugin)
    return this.#requestAddress(
      { plugin, poolId: pool.poolId ?? '', owner: endpoint.id },
      endpoint.wanted ?? '',
      needsMac && endpoint.mac !== '' ? { [MAC_ADDRESS]: endpoint.mac } : {},
    )
  }

  async #requestAddress(
    at: { readonly plugin: string; readonly poolId: string; readonly owner: string },
    address: string,
    options: Readonly<Record<string, string>>,
  ): Promise<PluginAddress> {
    const { plugin, poolId, owner } = at
    const allocateCall = call(plugin, 'RequestAddress', { PoolID: poolId, Address: address, Options: options })
    const release = (ip: string): PluginCall => call(plugin, 'ReleaseAddress', { PoolID: poolId, Address: ip })
    // The release of a static address is recorded before the request. Any other is known only from the response.
    const answer = await (address === ''
      ? this.calls.request(allocateCall)
      : this.releases.allocate(owner, allocateCall, release(address)))
    const got = parseCidr(text(answer.Address))
    if (!got) throw invalidResponse(plugin, 'RequestAddress', 'Address', text(answer.Address))
    const ip = formatIp(got.address)
    if (address === '') await this.releases.add(owner, release(ip))
    return { ip, prefix: got.prefix }
  }
}

/** Whether a plugin requires its allocations to be replayed after a daemon restart. */
export const needsReplay = async (calls: PluginCalls, plugin: string): Promise<boolean> =>
  (await capabilities(calls, plugin)).needsReplay

/** Requests a network's pools and `addresses` from its plugin again. */
export async function replayAllocations(
  calls: PluginCalls,
  n: NetworkRecord,
  addresses: readonly string[],
): Promise<void> {
  const plugin = n.ipam.driver
  const { LocalDefaultAddressSpace } = await calls.request(call(plugin, 'GetDefaultAddressSpaces', {}))
  for (const pool of n.ipam.pools) {
    await calls.request(
      call(plugin, 'RequestPool', {
        AddressSpace: text(LocalDefaultAddressSpace),
        Pool: pool.subnet,
        SubPool: pool.range ?? '',
        Options: n.ipam.options,
        V6: isV6(pool.subnet),
      }),
    )
    const block = parseCidr(pool.subnet)!
    const replayAddress = (address: string, options: Record<string, string>) =>
      calls.request(call(plugin, 'RequestAddress', { PoolID: pool.poolId ?? '', Address: address, Options: options }))
    if (pool.gateway) await replayAddress(pool.gateway, { [ADDRESS_TYPE]: GATEWAY })
    for (const address of Object.values(pool.reserved ?? {})) await replayAddress(address, {})
    for (const address of addresses) if (contains(block, parseIp(address)!)) await replayAddress(address, {})
  }
}

/** A plugin without this method has none of these capabilities. */
async function capabilities(calls: PluginCalls, plugin: string): Promise<Capabilities> {
  const answer = await calls.requestOptional(call(plugin, 'GetCapabilities', {}))
  return { needsMac: answer?.RequiresMACAddress === true, needsReplay: answer?.RequiresRequestReplay === true }
}

const call = (plugin: string, method: string, body: object): PluginCall => ({
  plugin,
  method: `${IPAM_DRIVER}.${method}`,
  body,
})

const invalidResponse = (plugin: string, method: string, field: string, value: string): Error =>
  internal('pluginBroken', `plugin "${plugin}" returned an invalid ${field} "${value}" from ${method}`, {
    plugin,
  })
