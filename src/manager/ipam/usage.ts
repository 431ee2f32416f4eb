import type { Network } from '#proto'
import { keepsAddresses } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { AddressPool } from './address-pool.js'
import { formatCidr, parseCidr } from './cidr.js'
import { addressesOfVip, isOverlay } from './networks.js'

/** How many addresses of one subnet services and tasks can have, and how many they do. */
export interface SubnetUsage {
  readonly subnet: string
  readonly total: number
  readonly used: number
}

/** Counts addresses as the allocator does; pure. */
export function networkUsage(
  network: Network,
  view: Pick<ReadView, 'servicesUsingNetwork' | 'tasksUsingNetwork'>,
): SubnetUsage[] {
  const pools = (network.ipam?.configs ?? []).filter((c) => parseCidr(c.subnet)).map((c) => new AddressPool(c))
  const claim = (owner: string, addresses: readonly string[]): void => {
    for (const address of addresses) pools.find((p) => p.contains(address))?.claim(address, owner)
  }
  for (const s of view.servicesUsingNetwork(network.id))
    for (const v of s.endpoint?.virtualIps ?? []) if (v.networkId === network.id) claim(s.id, addressesOfVip(v))
  for (const t of view.tasksUsingNetwork(network.id))
    if (keepsAddresses(t)) for (const n of t.networks) if (n.network?.id === network.id) claim(t.id, n.addresses)
  return pools.map((p) => ({ subnet: formatCidr(p.subnet), ...p.usage }))
}

/** What counting addresses reads of the store. */
type UsageView = Pick<ReadView, 'servicesUsingNetwork' | 'countTasksWithAddresses'>

/** Objects of the store never change. */
const capacities = new WeakMap<Network, number>()

/** How many tasks and services the network has addresses for. Infinity unless the cluster allocates them. */
export function capacityOf(network: Network): number {
  let capacity = capacities.get(network)
  if (capacity === undefined) {
    const byFamily = new Map<number, number>()
    for (const config of isOverlay(network) ? (network.ipam?.configs ?? []) : []) {
      if (!parseCidr(config.subnet)) continue
      const { subnet, usage } = new AddressPool(config)
      byFamily.set(subnet.bits, (byFamily.get(subnet.bits) ?? 0) + usage.total)
    }
    capacity = Math.min(...byFamily.values())
    capacities.set(network, capacity)
  }
  return capacity
}

/** How many tasks and services have an address on the network, if that is more than `threshold`; otherwise null. */
export function usedAbove(network: Network, view: UsageView, threshold: number): number | null {
  const { id } = network
  const services = view.servicesUsingNetwork(id).filter((s) => s.endpoint?.virtualIps.some((v) => v.networkId === id))
  const used = services.length + view.countTasksWithAddresses(id)
  return used > threshold ? used : null
}
