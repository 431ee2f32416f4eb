// Which addresses of its host a node advertises if the operator names none. The daemon and `swarm create` share this. Pure.
import { isV6 } from '../ip.js'

/** The TCP port of managers, unless `--listen-addr` has another. */
export const MANAGER_PORT = 2377

/** Whether the interface belongs to a container engine, so that other hosts cannot reach its addresses. */
export const isContainerInterface = (name: string): boolean => /^(docker|shoal|br-|veth)/.test(name)

/** Returns the IPv4 addresses, or the IPv6 addresses if there are none. */
export function preferIpv4<A extends { readonly address: string }>(addresses: readonly A[]): readonly A[] {
  const ipv4 = addresses.filter(({ address }) => !isV6(address))
  return ipv4.length > 0 ? ipv4 : addresses
}
