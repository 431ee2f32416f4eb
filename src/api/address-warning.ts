import type { FastifyReply } from 'fastify'
import { canonicalIp, isV6 } from '../common/ip.js'
import type { ApiModules } from './contract.js'
import { warnInHeader } from './unknown-fields.js'

/** To be called when the node has got its addresses. */
export async function warnOfForeignAddress(m: ApiModules, reply: FastifyReply): Promise<void> {
  const { nodeAddress = '', dataPathAddress = '' } = m.cluster.state()
  if (!isV6(nodeAddress) && !isV6(dataPathAddress)) return
  const warning = foreignAddressWarning({ nodeAddress, dataPathAddress }, await m.engine.networks.hostAddresses())
  if (warning !== '') warnInHeader(reply, warning)
}

/**
 * A warning if one of a node's IPv6 addresses is on none of its host's interfaces; otherwise "". It is no error, since
 * a router may translate it. With IPv4 that is common, and a port cannot be taken for a part of the address. Pure.
 */
export function foreignAddressWarning(
  { nodeAddress, dataPathAddress }: { readonly nodeAddress: string; readonly dataPathAddress: string },
  present: readonly { readonly address: string }[],
): string {
  const own = new Set(present.map(({ address }) => canonicalIp(address)))
  const foreign = [nodeAddress, dataPathAddress].find((address) => isV6(address) && !own.has(canonicalIp(address)))
  if (!foreign) return ''
  const [, host = '', port] = /^(.*[^:]):(\d+)$/.exec(foreign) ?? []
  const flag = foreign === nodeAddress ? '--advertise-addr' : '--data-path-addr'
  const meant = foreign === nodeAddress && isV6(host) && own.has(canonicalIp(host)) ? `[${host}]:${port}` : 'ADDRESS'
  return `${foreign} is on no interface of this host, so other nodes cannot reach it unless a router translates it. To correct it: shoal node update ${flag} ${meant} self`
}
