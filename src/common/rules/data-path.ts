// The options of a cluster's data path, as the daemon and the lab read them; pure.
import { invalid } from '../errors.js'
import { contains, isV6, parseCidr, parseIp } from '../ip.js'

/** The names of the modes, in the order of DataPathMode in proto/objects.proto. */
export const DATA_PATH_MODES = ['vxlan', 'wireguard'] as const
export type DataPathName = (typeof DATA_PATH_MODES)[number]

/** The label of a swarm whose operator has chosen VXLAN with `--data-path vxlan`, and so accepts clear text. */
export const CLEAR_TEXT_LABEL = 'shoal.clear-text'

/** Whether a swarm with these labels may send container traffic to public addresses without encryption. */
export const allowsClearText = (labels: Readonly<Record<string, unknown>> | undefined): boolean =>
  labels?.[CLEAR_TEXT_LABEL] === 'true'

/** The remedy for a host without WireGuard. */
export const INSTALL_WIREGUARD = 'use a kernel with WireGuard, or run "apt install wireguard-go"'

/** A shell command that succeeds on a host with WireGuard. It changes and prints nothing. */
export const HAS_WIREGUARD_COMMAND =
  '(PATH=$PATH:/usr/sbin:/sbin; [ -d /sys/module/wireguard ] || modprobe -n wireguard || command -v wireguard-go) >/dev/null 2>&1'

/** The UDP port of the WireGuard data path. */
export const wireGuardPort = (dataPathPort: number): number => dataPathPort + 1

/** The UDP ports that encrypted traffic needs. Without the WireGuard data path, encrypted networks use two in turn. */
export const usedTunnelPorts = (dataPathPort: number, isWireGuardDataPath: boolean): number[] =>
  (isWireGuardDataPath ? [0] : [0, 1]).map((slot) => wireGuardPort(dataPathPort) + slot)

/** The largest path MTU of a swarm with the WireGuard data path, unless the operator gives another. */
export const DEFAULT_PATH_MTU = 1500

/** The path MTU of a new swarm with the WireGuard data path, whose hosts' interfaces have these MTUs. */
export const defaultWireGuardMtu = (linkMtus: readonly number[]): number => Math.min(DEFAULT_PATH_MTU, ...linkMtus)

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

/** The data path of a new swarm with these data path addresses, unless the operator chooses one. */
export const defaultDataPathFor = (addresses: readonly string[]): DataPathName =>
  addresses.some(isPublicAddress) ? 'wireguard' : 'vxlan'

/** Unspecified, multicast and reserved addresses. Of IPv6 also ::1, and link-local ones, which need an interface. */
const UNUSABLE = ['0.0.0.0/8', '224.0.0.0/3', '::/64', 'fe80::/10', 'ff00::/8'].map((block) => parseCidr(block)!)

/** Whether the text is an IP address that VXLAN and WireGuard packets can be sent to. */
export function isDataPathAddress(address: string): boolean {
  const ip = parseIp(address)
  return ip !== null && !UNUSABLE.some((block) => contains(block, ip))
}

/** Nodes exchange overlay traffic only if their data path addresses have the same family. */
export const addressFamily = (address: string): 'IPv4' | 'IPv6' => (isV6(address) ? 'IPv6' : 'IPv4')

/** The command that gives a node another data path address. */
export const CHANGE_DATA_PATH_ADDRESS = 'shoal node update --data-path-addr ADDRESS self'
