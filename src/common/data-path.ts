// The options of a cluster's data path, as the daemon and the lab read them; pure.
import { invalid } from './errors.js'
import { contains, parseCidr, parseIp } from './ip.js'

/** The names of the modes, in the order of DataPathMode in proto/objects.proto. */
export const DATA_PATH_MODES = ['vxlan', 'wireguard'] as const
export type DataPathName = (typeof DATA_PATH_MODES)[number]

/** The remedy for a host without WireGuard. */
export const INSTALL_WIREGUARD =
  'run "apt install wireguard-tools", and "apt install wireguard-go" if the kernel has no WireGuard'

/** The packet size that every IPv4 host accepts (RFC 791), and the largest that IPv4 has. */
const MTU_MIN = 576
const MTU_MAX = 65535

/** @throws invalid `badDataPath` */
export function parseDataPathName(text: string): DataPathName {
  const name = DATA_PATH_MODES.find((mode) => mode === text.toLowerCase())
  if (!name) throw invalid('badDataPath', `invalid data path ${JSON.stringify(text)}: use vxlan or wireguard`)
  return name
}

/** @throws invalid `badDataPathMtu` */
export function parseDataPathMtu(value: string | number): number {
  const mtu = /^\d+$/.test(String(value)) ? Number(value) : 0
  if (mtu < MTU_MIN || mtu > MTU_MAX)
    throw invalid('badDataPathMtu', `invalid data path MTU ${value}: use a whole number from ${MTU_MIN} to ${MTU_MAX}`)
  return mtu
}

/** Private, shared (RFC 6598), loopback, link-local and benchmark (RFC 2544) addresses. */
const NOT_PUBLIC = [
  '10.0.0.0/8',
  '100.64.0.0/10',
  '127.0.0.0/8',
  '169.254.0.0/16',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '198.18.0.0/15',
  '::1/128',
  'fc00::/7',
  'fe80::/10',
]

/** Whether traffic to this IP address may cross the internet. */
export function isPublicAddress(address: string): boolean {
  const ip = parseIp(address)
  return ip !== null && !NOT_PUBLIC.some((block) => contains(parseCidr(block)!, ip))
}
