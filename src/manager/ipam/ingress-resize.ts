import { IPAMConfig, type Network } from '#proto'
import { conflict } from '../../common/index.js'
import { badSpec } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { AddressPool } from './address-pool.js'
import { type Cidr, covers, formatCidr, overlaps, parseCidr } from './cidr.js'
import { parseRoutes, routedBy, routesOf } from './host-routes.js'
import { parseSubnet } from './network-resize.js'
import { nameOf, VNI_MIN, VNI_OPTION } from './networks.js'
import { SubnetPool } from './subnet-pool.js'

/** Hosts address tasks by the last three bytes of their ingress addresses (overlay/ingress/host-route.ts). */
const PREFIX_MIN = 8
/** Longer prefixes leave no address for a task. */
const PREFIX_MAX = 30
/** Each subnet costs every node a bridge and a VXLAN device. */
const SUBNETS_MAX = 16

/**
 * The ingress network with these subnets. One that contains a current subnet replaces it, and any other is added: the
 * routing mesh is routed, so tasks need not share a subnet. Null if nothing changes. Overlaps with other networks are the
 * caller's to check.
 *
 * @throws invalid `badSpec`; conflict `nodesTooOld`, `notAllocated`
 */
export function resizeIngress(view: ReadView, network: Network, wanted: readonly IPAMConfig[]): Network | null {
  const name = nameOf(network)
  const known = [...(network.ipam?.configs ?? []), ...(network.spec?.ipam?.configs ?? [])].map((c) => c.subnet)
  const blocks = wanted.filter((w) => !known.includes(w.subnet)).map((w) => parseSubnet(w.subnet))
  if (blocks.length === 0) return null
  const { ipam, driverState } = network
  if (!ipam || !driverState) throw conflict('notAllocated', `network ${name} has no subnet yet: try again`)
  const configs = [...ipam.configs]
  const vnis = [...network.vnis]
  for (const block of blocks) {
    const subnet = formatCidr(block)
    if (block.bits !== 32 || block.prefix < PREFIX_MIN || block.prefix > PREFIX_MAX)
      throw badSpec(`subnet ${subnet} of network ${name} must be IPv4, from /${PREFIX_MIN} to /${PREFIX_MAX}`)
    const index = configs.findIndex((c) => covers(block, parseCidr(c.subnet)!))
    const clash = configs.find((c, i) => i !== index && overlaps(lastBytes(parseCidr(c.subnet)!), lastBytes(block)))
    if (clash)
      throw badSpec(
        `subnet ${subnet} ${overlaps(parseCidr(clash.subnet)!, block) ? 'overlaps' : 'has addresses that differ only in the first byte from those of'} subnet ${clash.subnet} of network ${name}${suggestion(view, network)}`,
      )
    if (index >= 0) configs[index] = { ...configs[index]!, subnet, range: '' }
    else {
      const config = IPAMConfig.create({ subnet })
      configs.push({ ...config, gateway: new AddressPool(config).gateway })
      vnis.push(freeVni(view, vnis))
    }
  }
  if (configs.length > Math.max(SUBNETS_MAX, ipam.configs.length))
    throw badSpec(`network ${name} can have at most ${SUBNETS_MAX} subnets: widen one of them`)
  const options = { ...driverState.options, [VNI_OPTION]: vnis.join(',') }
  return { ...network, ipam: { ...ipam, configs }, vnis, driverState: { ...driverState, options } }
}

/** A large subnet of the default address pools that could be added to the ingress network; null if there is none. */
export function freeIngressSubnet(view: ReadView, ingress: Network): string | null {
  const cluster = view.cluster()
  if (!cluster) return null
  const pool = new SubnetPool()
  pool.configure(cluster.defaultAddressPool, cluster.subnetSize)
  for (const n of view.list('network')) for (const c of (n.ipam ?? n.spec?.ipam)?.configs ?? []) pool.use(c.subnet)
  const nodes = view.list('node')
  const subnet = pool.allocateIngress(parseRoutes(new Set(nodes.flatMap(routesOf))))
  if (subnet === null || routedBy(nodes, subnet)) return null
  const own = parseRoutes((ingress.ipam?.configs ?? []).map((c) => c.subnet))
  return own.some((c) => overlaps(lastBytes(c), lastBytes(parseCidr(subnet)!))) ? null : subnet
}

/** The end of a message that refuses a subnet for the ingress network. */
export function suggestion(view: ReadView, ingress: Network): string {
  const free = freeIngressSubnet(view, ingress)
  return `: choose another${free ? `, such as ${free}` : ''}`
}

const lastBytes = (block: Cidr): Cidr => ({ ...block, base: block.base & 0xff_ffffn })

/** An id below the allocator's range, so that it cannot be one that the allocator is about to write. */
function freeVni(view: ReadView, taken: readonly number[]): number {
  const used = new Set([...taken, ...view.list('network').flatMap((n) => n.vnis)])
  for (let vni = VNI_MIN - 1; vni > 0; vni--) if (!used.has(vni)) return vni
  throw conflict('noFreeVni', `all VXLAN ids below ${VNI_MIN} are in use: widen a subnet instead of adding one`)
}
