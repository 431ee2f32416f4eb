// Compares the domains' A and AAAA records with the addresses of gateways (docs/reference/gateway.md, "DNS records"). Pure.
import type { GatewayAddress, Node } from '#proto'
import { canonicalIp } from '../../common/ip.js'
import { listOf } from '../../common/list-of.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { isLostNode } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { publicAddresses } from './address-set.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'
import { FORMER_ADDRESSES_MAX } from './options.js'
import { isInUse } from './schedule.js'

/** Returns the gateways, also those that are down, but not those of the swarm before a rebuild. */
export const presentGateways = (view: ReadView): Node[] =>
  selectedNodes(view).filter(({ status }) => !status?.isLostInRebuild)

/** Returns the addresses that belong to a node. The address of a NAT does not, since it may forward to any host. */
export function addressesOf(node: Node): string[] {
  const { status, description } = node
  const all = [
    ...publicAddresses({ ...node, status: null }),
    ...(description?.interfaceAddresses ?? []),
    description?.isBehindNat ? '' : (status?.address ?? ''),
    description?.dataPathAddress ?? '',
  ]
  return [...new Set(all.filter(Boolean).map(canonicalIp))]
}

/** Returns the new value of `GatewayState.knownAddresses`. */
export function knownAddresses(view: ReadView): GatewayAddress[] {
  const present = new Map(presentGateways(view).flatMap((node) => addressesOf(node).map((a) => [a, nodeName(node)])))
  const former = view.cluster()?.gateway?.knownAddresses.filter(({ address }) => !present.has(address)) ?? []
  const entries = [...present].sort().map(([address, hostname]) => ({ address, hostname }))
  return [...entries, ...former.slice(0, FORMER_ADDRESSES_MAX)]
}

/** Reports the domains that used to resolve to a gateway, and now resolve only to former gateways. */
export const recordProblems: ProblemRule = (view) => {
  const domains = view.list('domain').filter((domain) => isInUse(domain) && domain.records?.gatewayAddresses.length)
  // A swarm without any gateway has the problem gateway_missing.
  const gateways = domains.length > 0 ? presentGateways(view) : []
  if (gateways.length === 0) return []
  const present = new Set(gateways.flatMap(addressesOf))
  return domains.flatMap(({ id, records }): Problem[] => {
    const { gatewayAddresses } = records!
    if (gatewayAddresses.some((address) => present.has(address))) return []
    const known = view.cluster()!.gateway!.knownAddresses
    const former = gatewayAddresses.map((address) => {
      const hostname = known.find((other) => other.address === address)?.hostname
      return hostname ? `${address} (${hostname})` : address
    })
    return [
      {
        kind: 'domain_dns_stale',
        subject: { type: 'domain', name: id },
        cause: `resolves only to ${listOf(former)}, where no gateway runs any more`,
        needsOperator: true,
        ...remedy(`point its DNS records to ${gatewaysText(gateways)}`, step`then check: shoal domain explain ${id}`),
      },
    ]
  })
}

/** Names the gateways that are up, each with its address, as in "a gateway: 192.0.2.1 (m1), 192.0.2.2 (m2)". */
export function gatewaysText(gateways: readonly Node[]): string {
  const named = gateways
    .filter((node) => !isLostNode(node))
    .flatMap((node) =>
      addressesOf(node)
        .slice(0, 1)
        .map((address) => `${address} (${nodeName(node)})`),
    )
  return named.length > 0 ? `a gateway: ${named.sort().join(', ')}` : 'a gateway'
}
