import type { Network, VirtualIP } from '#proto'
import { Annotations, NetworkSpec, Network as NetworkType } from '#proto'
import { isNodeLocalNetwork } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { type Cidr, parseCidr } from './cidr.js'

/** The VXLAN ids of overlay networks: from Swarm's lowest to the highest that 24 bits hold. */
export const VNI_MIN = 4096

export const VNI_MAX = 2 ** 24 - 1

/** The option by which Docker's clients choose a network's VXLAN id, and see it. */
export const VNI_OPTION = 'com.docker.network.driver.overlay.vxlanid_list'

/** The network's name for messages, or its id if it has none. */
export const nameOf = (network: Network): string => network.spec?.annotations?.name || network.id

/** The subnets that the network has, or else those that it asks for. */
export const subnetsOf = (network: Network): Cidr[] =>
  ((network.ipam ?? network.spec?.ipam)?.configs ?? []).flatMap(({ subnet }) => parseCidr(subnet) ?? [])

export type NetworkReads = Pick<ReadView, 'get' | 'byName' | 'list'>

/** The virtual addresses of one network, at most one of each family. */
export const addressesOfVip = (v: VirtualIP): string[] => [v.address, v.ipv6Address].filter((a) => a !== '')

/** The routing mesh's network; null while the cluster has none. */
export const ingressNetwork = (view: NetworkReads): Network | null =>
  view.list('network').find((n) => n.spec?.ingress) ?? null

/**
 * Whether the cluster allocates the network's addresses. Other networks (macvlan from config-only networks, plugins)
 * have their own IPAM.
 */
export const isOverlay = (network: Network): boolean => {
  const name = (network.driverState ?? network.spec?.driverConfig)?.name ?? ''
  return name === '' || name === 'overlay'
}

/**
 * Finds a network by id or name. Networks that every engine has by itself need no object in the store. Null if there is
 * no such network.
 */
export function resolveNetwork(target: string, view: NetworkReads): Network | null {
  const found = view.get('network', target) ?? view.byName('network', target)
  if (found !== null) return found
  if (!isNodeLocalNetwork(target)) return null
  return NetworkType.create({
    id: target,
    spec: NetworkSpec.create({
      annotations: Annotations.create({ name: target }),
      driverConfig: { name: target, options: {} },
    }),
    driverState: { name: target, options: {} },
  })
}
