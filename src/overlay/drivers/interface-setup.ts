import type { OverlayContext } from '../context.js'
import { isV6 } from '../ip.js'
import type { LinkOperation } from '../native.js'
import type { Attachment } from './driver.js'

/** All addresses of an endpoint, in the form that `ip address add` takes. */
export function addressesOf({ record: e, linkLocalAddresses }: Attachment): { address: string; prefix: number }[] {
  return [
    { address: e.ipv4Address, prefix: e.ipv4PrefixLength },
    { address: e.ipv6Address, prefix: e.ipv6PrefixLength },
    ...(linkLocalAddresses ?? []).map((address) => ({ address, prefix: isV6(address) ? 64 : 16 })),
  ].filter((a) => a.address !== '')
}

/** Brings the endpoint's interface up with its addresses. `acceptRa`: whether it accepts router advertisements. */
export async function bringUp(ctx: OverlayContext, a: Attachment, netns: string, acceptRa = false): Promise<void> {
  const dev = a.record.interfaceName
  const addresses = addressesOf(a)
  if (ctx.kernelIpv6 && addresses.some((x) => isV6(x.address)))
    await ctx.native.netSysctl(netns, ipv6Sysctls(dev, acceptRa))
  await ctx.native.netLink(netns, [
    ...addresses.map((x): LinkOperation => ({ op: 'addrAdd', dev, ...x })),
    { op: 'linkSet', name: dev, up: true },
  ])
}

/** Removes the addresses. From then on nothing reaches the endpoint, and nothing leaves it. */
export const removeAddresses = (ctx: OverlayContext, a: Attachment, netns: string): Promise<void> =>
  ctx.native.netLink(
    netns,
    addressesOf(a).map(
      (x): LinkOperation => ({
        op: 'addrDel',
        dev: a.record.interfaceName,
        ...x,
        tolerate: ['EADDRNOTAVAIL', 'ENODEV'],
      }),
    ),
  )

/**
 * IPv6 sysctls of an interface. Duplicate address detection is off: IPAM prevents duplicates, and it costs a second.
 * Router advertisements are accepted only on external networks, since a container could spoof them (CVE-2020-13401).
 */
export function ipv6Sysctls(dev: string, acceptRa: boolean): Record<string, string> {
  const at = `net.ipv6.conf.${dev.replaceAll('.', '/')}`
  return {
    [`${at}.disable_ipv6`]: '0',
    [`${at}.dad_transmits`]: '0',
    ...(acceptRa ? {} : { [`${at}.accept_ra`]: '0' }),
  }
}
