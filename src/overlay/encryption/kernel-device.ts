// The kernel's WireGuard, by generic netlink. The numbers are from linux/wireguard.h.
import type { HostPort } from '../../common/host-port.js'
import { readMessages } from '../firewall/netlink-reader.js'
import { isV6, parseIp } from '../ip.js'
import { hasErrno, type NetNative } from '../native.js'
import type { DeviceState, DeviceUpdate, PeerConfig, WireGuardDevice } from './wireguard-device.js'

type Native = Pick<NetNative, 'netGeneric'>

const GET_DEVICE = { family: 'wireguard', version: 1, command: 0, isDump: true } as const
const SET_DEVICE = { family: 'wireguard', version: 1, command: 1, isDump: false } as const
const DEVICE = { name: 2, privateKey: 3, listenPort: 6, peers: 8 } as const
const PEER = { publicKey: 1, flags: 3, endpoint: 4, keepalive: 5, lastHandshake: 6, allowedIps: 9 } as const
const PEER_FLAG = { remove: 1, replaceAllowedIps: 2 } as const
const ALLOWED_IP = { family: 1, address: 2, prefix: 3 } as const
const AF_INET = 2
const AF_INET6 = 10
const NESTED = 0x8000

/** An attribute has at most 65535 bytes, and a peer at most 120. */
const PEERS_PER_MESSAGE = 256

/** An interface of the kind `wireguard`. */
export class KernelDevice implements WireGuardDevice {
  constructor(
    private readonly native: Native,
    private readonly name: string,
  ) {}

  async read(): Promise<DeviceState> {
    const messages = readMessages(await this.native.netGeneric(GET_DEVICE, this.#nameAttribute))
    const port = messages[0]?.attributes.bytes(DEVICE.listenPort)
    return {
      listenPort: port?.length ? port.readUInt16LE() : 0,
      peers: messages
        .flatMap(({ attributes }) => attributes.list(DEVICE.peers))
        .map((peer) => ({
          publicKey: peer.bytes(PEER.publicKey).toString('base64'),
          hasHandshake: peer.bytes(PEER.lastHandshake).some((byte) => byte !== 0),
        })),
    }
  }

  async update({ privateKey, listenPort, removedKeys, peers }: DeviceUpdate): Promise<void> {
    const port = listenPort === null ? [] : [attribute(DEVICE.listenPort, uint16(listenPort))]
    await this.#set(attribute(DEVICE.privateKey, keyBytes(privateKey)), ...port)
    const entries = [...removedKeys.map(removedPeer), ...peers.map(configuredPeer)]
    for (let i = 0; i < entries.length; i += PEERS_PER_MESSAGE)
      await this.#set(nested(DEVICE.peers, ...entries.slice(i, i + PEERS_PER_MESSAGE)))
  }

  get #nameAttribute(): Buffer {
    return attribute(DEVICE.name, Buffer.from(`${this.name}\0`))
  }

  #set(...attributes: Buffer[]): Promise<unknown> {
    return this.native.netGeneric(SET_DEVICE, Buffer.concat([this.#nameAttribute, ...attributes]))
  }
}

/** Whether this process can use the kernel's WireGuard. It loads the module. */
export async function hasKernelWireGuard(native: Native): Promise<boolean> {
  try {
    // No interface can have this name.
    await new KernelDevice(native, '/').read()
  } catch (e) {
    if (hasErrno(e, 'ENOENT', 'EPERM')) return false
    if (!hasErrno(e, 'ENODEV')) throw e
  }
  return true
}

const removedPeer = (publicKey: string): Buffer =>
  nested(0, attribute(PEER.publicKey, keyBytes(publicKey)), attribute(PEER.flags, uint32(PEER_FLAG.remove)))

const configuredPeer = ({ publicKey, allowedIp, endpoint, keepaliveS }: PeerConfig): Buffer =>
  nested(
    0,
    attribute(PEER.publicKey, keyBytes(publicKey)),
    attribute(PEER.flags, uint32(PEER_FLAG.replaceAllowedIps)),
    ...(endpoint ? [attribute(PEER.endpoint, socketAddress(endpoint))] : []),
    attribute(PEER.keepalive, uint16(keepaliveS)),
    ...(allowedIp ? [nested(PEER.allowedIps, allowedIpEntry(allowedIp))] : []),
  )

const allowedIpEntry = (address: string): Buffer =>
  nested(
    0,
    attribute(ALLOWED_IP.family, uint16(AF_INET)),
    attribute(ALLOWED_IP.address, addressBytes(address)),
    attribute(ALLOWED_IP.prefix, Buffer.of(32)),
  )

/** A sockaddr_in or sockaddr_in6. */
function socketAddress({ host, port }: HostPort): Buffer {
  const [family, size, addressOffset] = isV6(host) ? [AF_INET6, 28, 8] : [AF_INET, 16, 4]
  const bytes = Buffer.alloc(size)
  bytes.writeUInt16LE(family)
  bytes.writeUInt16BE(port, 2)
  bytes.set(addressBytes(host), addressOffset)
  return bytes
}

function addressBytes(address: string): Buffer {
  const { bits, value } = parseIp(address)!
  return Buffer.from(value.toString(16).padStart(bits / 4, '0'), 'hex')
}

const keyBytes = (key: string): Buffer => Buffer.from(key, 'base64')

/** Numbers are in the machine's byte order, unlike those of netfilter. */
const uint16 = (value: number): Buffer => Buffer.from(Uint16Array.of(value).buffer)
const uint32 = (value: number): Buffer => Buffer.from(Uint32Array.of(value).buffer)

const attribute = (type: number, content: Buffer): Buffer =>
  Buffer.concat([uint16(4 + content.length), uint16(type), content, Buffer.alloc(-content.length & 3)])

const nested = (type: number, ...attributes: Buffer[]): Buffer => attribute(type | NESTED, Buffer.concat(attributes))
