import type { NetworkRecord } from '../contract.js'
import type { Attachment } from '../drivers/driver.js'

/** Where a sandbox's default route goes. */
export type GatewayChoice =
  | { readonly by: 'attachment'; readonly attachment: Attachment }
  /** The container is only on cluster networks, so it needs the hidden bridge to reach the outside. */
  | { readonly by: 'egress' }
  | { readonly by: 'none' }

/**
 * Chooses the endpoint for the default route: by priority, then dual-stack first, then by network name. Never an internal
 * network. Pure.
 */
export function chooseGateway(
  attachments: readonly Attachment[],
  networkOf: (id: string) => NetworkRecord | null,
): GatewayChoice {
  const attachment = best(attachments, networkOf, (a) => a.record.gateway)
  if (attachment) return { by: 'attachment', attachment }
  const needsEgress = attachments.some((a) => {
    const n = networkOf(a.record.networkId)
    return !a.hidden && n && !n.internal && (n.driver === 'overlay' || a.remote?.needsNoEgress === false)
  })
  return needsEgress ? { by: 'egress' } : { by: 'none' }
}

/** The same for IPv6. Never the hidden bridge, whose IPv6 serves only outgoing connections. Pure. */
export const chooseIpv6Gateway = (
  attachments: readonly Attachment[],
  networkOf: (id: string) => NetworkRecord | null,
): Attachment | null => best(attachments, networkOf, (a) => a.record.ipv6Gateway)

const gatewayCount = ({ record }: Attachment): number => [record.gateway, record.ipv6Gateway].filter(Boolean).length

const best = (
  attachments: readonly Attachment[],
  networkOf: (id: string) => NetworkRecord | null,
  gatewayOf: (a: Attachment) => string,
): Attachment | null =>
  attachments
    .filter((a) => !a.hidden && gatewayOf(a) !== '')
    .map((attachment) => ({ attachment, network: networkOf(attachment.record.networkId) }))
    .filter((c) => c.network && c.network.driver !== 'overlay' && !c.network.internal)
    .sort(
      (a, b) =>
        b.attachment.gatewayPriority - a.attachment.gatewayPriority ||
        gatewayCount(b.attachment) - gatewayCount(a.attachment) ||
        (a.network!.name < b.network!.name ? -1 : 1),
    )[0]?.attachment ?? null

/** The first free name of eth0, eth1, ... */
export function nextInterface(attachments: readonly Attachment[], prefix = 'eth'): string {
  const used = new Set(attachments.map((a) => a.record.interfaceName))
  for (let i = 0; ; i++) if (!used.has(`${prefix}${i}`)) return `${prefix}${i}`
}

/** The names by which a container is found on networks with a name server. */
export const dnsNamesOf = (
  spec: { readonly id: string; readonly name: string; readonly hostname: string },
  aliases: readonly string[],
): string[] => [...new Set([spec.name, ...aliases, spec.id.slice(0, 12), spec.hostname].filter((n) => n !== ''))]
