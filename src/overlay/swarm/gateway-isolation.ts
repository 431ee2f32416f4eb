import { gatewayRanges } from '../../common/gateway.js'
import { contains, formatCidr, parseIp } from '../../common/ip.js'
import type { OverlayContext } from '../context.js'
import type { EndpointRecord } from '../contract.js'
import { deleteTable, renderReplace, type TableModel } from '../firewall/table-model.js'
import { hasErrno } from '../native.js'

type Context = Pick<OverlayContext, 'native' | 'options'>
type Endpoint = Pick<EndpointRecord, 'interfaceName' | 'ipv4Address'>

const tableName = (instance: string) => ({ family: 'ip', name: `${instance}-gateway` }) as const

/**
 * The table for a container on the gateway network, which services of all stacks share. Only gateways can open
 * connections there; ICMP passes for `network doctor`. It is in the receiver's namespace, out of a sender's reach. Pure.
 */
export function gatewayIsolationTable(instance: string, endpoint: Endpoint, subnet: string): TableModel {
  const { gateways } = gatewayRanges(subnet)
  const from = `iifname "${endpoint.interfaceName}"`
  const rules = contains(gateways, parseIp(endpoint.ipv4Address)!)
    ? [`${from} tcp dport { 80, 443 } drop`]
    : [`${from} meta l4proto tcp ip saddr ${formatCidr(gateways)} accept`, `${from} meta l4proto != icmp drop`]
  const hook = 'type filter hook prerouting priority raw; policy accept;'
  return { ...tableName(instance), sets: {}, chains: { in: [hook, ...rules] } }
}

/** Writes that table. Call it before the interface is up. */
export async function addGatewayIsolation(
  ctx: Context,
  endpoint: Endpoint,
  subnet: string,
  netns: string,
): Promise<void> {
  await ctx.native.netNft(netns, renderReplace(gatewayIsolationTable(ctx.options.instance, endpoint, subnet)))
}

/** Removes it, since another network may get the interface's name. */
export async function removeGatewayIsolation(ctx: Context, netns: string): Promise<void> {
  try {
    await ctx.native.netNft(netns, deleteTable(tableName(ctx.options.instance)))
  } catch (e) {
    if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // the container's namespace is gone
  }
}
