import type { Node, Service } from '#proto'
import { ShoalError } from '../../common/index.js'
import { type Cidr, contains, formatCidr, overlaps, parseCidr, parseIp } from '../../common/ip.js'
import { DEFAULT_ADDRESS_POOLS, DOCKER_SUBNET } from '../../common/rules/address-pools.js'
import { ALLOW_LABEL, AUTH_LABEL } from '../../common/rules/domain-labels.js'
import { dataPathAddressOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { storedDomainLabels } from './labels.js'

/** The ranges of the nodes' bridges, unless their settings name others. */
const BRIDGE_POOLS = [DOCKER_SUBNET, ...DEFAULT_ADDRESS_POOLS.map(({ base }) => base)].map((pool) => parseCidr(pool)!)

/**
 * Warns of an allow list that admits the cluster's own containers. A gateway sees a container of its own host with its
 * address on a bridge, and any other with the address of its node.
 */
export function allowListWarnings(view: ReadView, { spec }: Service): string[] {
  const labels = spec && storedDomainLabels(spec)
  if (!labels || labels instanceof ShoalError || labels.allow.length === 0 || labels.authSecret !== '') return []
  const addresses = view
    .list('node')
    .flatMap(addressesOf)
    .flatMap((address) => parseIp(address) ?? [])
  const subnets = labels.allow.flatMap((entry) => parseCidr(entry) ?? [])
  const warning = (subnet: Cidr, what: string): string =>
    `label ${ALLOW_LABEL}: ${formatCidr(subnet)} includes ${what}, so it also admits the containers of other stacks: use narrower subnets, or add ${AUTH_LABEL}`
  const withNode = subnets.find((subnet) => addresses.some((address) => contains(subnet, address)))
  if (withNode) return [warning(withNode, "a node's address")]
  const inPool = subnets.find((subnet) => BRIDGE_POOLS.some((pool) => overlaps(subnet, pool)))
  return inPool ? [warning(inPool, "addresses of the default pool of the nodes' bridges")] : []
}

const addressesOf = (node: Node): string[] => [node.status?.address ?? '', dataPathAddressOf(node)]
