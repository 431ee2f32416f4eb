import { generateKeyPairSync } from 'node:crypto'
import type { ClusterMember } from '#proto'
import { wireGuardPort } from '../../common/rules/data-path.js'
import type { JoiningPeer } from '../contract.js'
import { addressAt, contains, parseCidr, parseIp } from '../ip.js'
import type { DeviceConfig, PeerConfig } from './wireguard-device.js'

/**
 * Every node has two WireGuard keys, each with its own interface. All nodes send by the same slot at a time, and change
 * it by the clock, because nodes of earlier versions replace the key of the idle slot.
 */
export type Slot = 0 | 1
/** Both slots. */
export const SLOTS: readonly Slot[] = [0, 1]

/** How long packets use one slot, in ms. */
const SLOT_PERIOD_MS = 12 * 3600_000

/**
 * The slot that is used at this time of the wall clock. Small differences between the nodes' clocks do no harm, since
 * both slots accept packets. Pure.
 */
export const slotAt = (now: number): Slot => (Math.floor(now / SLOT_PERIOD_MS) % 2) as Slot

/** How long it is until the next change of slot, in ms. Pure. */
export const msUntilSlotChange = (now: number): number => SLOT_PERIOD_MS - (now % SLOT_PERIOD_MS)

/** The key of one slot. */
export interface Key {
  /** In base64. */
  readonly secret: string
  readonly public: string
}

export function generateKey(): Key {
  const { x, d } = generateKeyPairSync('x25519').privateKey.export({ format: 'jwk' })
  const base64 = (text: string): string => Buffer.from(text, 'base64url').toString('base64')
  return { secret: base64(d!), public: base64(x!) }
}

/**
 * The addresses inside the tunnels. They come from the block for benchmarks between devices (RFC 2544), which no
 * network routes.
 */
export const TUNNEL_BLOCK = '198.18.0.0/15'
const BLOCK = parseCidr(TUNNEL_BLOCK)!
/** The subnet of all nodes in one slot. */
export const tunnelNet = (slot: Slot): string => `${addressAt(BLOCK, slot * 65536)}/16`
/** `index`: the node's ingress index, 1 to 65000. */
export const tunnelAddress = (index: number, slot: Slot): string => addressAt(BLOCK, slot * 65536 + index)

/** The tunnels' UDP ports: those that follow the data path's. */
export const tunnelPorts = (dataPathPort: number): readonly number[] =>
  SLOTS.map((s) => wireGuardPort(dataPathPort) + s)

/** Another node, as its tunnels need to know it. */
export interface TunnelPeer {
  readonly index: number
  /** Empty if WireGuard has to learn it from the peer's packets. */
  readonly address: string
  /** The public keys by slot, in base64. */
  readonly keys: readonly string[]
  /** Whether this node has to keep its NAT's mapping for the peer. */
  readonly needsKeepalive?: boolean
}

/** The interval that WireGuard recommends, in seconds. Most NATs keep a UDP mapping for 30 s at least. */
const KEEPALIVE_S = 25

/**
 * The other members as peers of `self`. A node behind NAT opens its tunnels, and the others learn its outside address
 * from authenticated packets. Nodes behind NAT reach each other at their local addresses. Pure.
 */
export function tunnelPeers(self: ClusterMember, members: readonly ClusterMember[]): TunnelPeer[] {
  return members
    .filter((m) => m !== self && m.ingressIndex > 0 && isEndpoint(m.dataPathAddress))
    .map((m) => ({
      index: m.ingressIndex,
      address: m.isBehindNat && !self.isBehindNat ? '' : m.dataPathAddress,
      keys: m.dataPathKeys ?? [], // what an earlier version kept on disk has none
      needsKeepalive: self.isBehindNat,
    }))
}

/** With an endpoint inside the tunnels, encrypted packets would enter the tunnel again, in a loop. */
function isEndpoint(address: string): boolean {
  const ip = parseIp(address)
  return ip !== null && !contains(BLOCK, ip)
}

/** The configuration of one slot. Pure. */
export function tunnelConfig(slot: Slot, key: Key, peers: readonly TunnelPeer[], dataPathPort: number): DeviceConfig {
  const port = tunnelPorts(dataPathPort)[slot]!
  return {
    privateKey: key.secret,
    listenPort: port,
    peers: peers
      .filter((p) => p.keys[slot])
      .map((p) => ({
        publicKey: p.keys[slot]!,
        allowedIp: tunnelAddress(p.index, slot),
        endpoint: p.address === '' ? null : { host: p.address, port },
        keepaliveS: p.needsKeepalive ? KEEPALIVE_S : 0,
      })),
  }
}

/**
 * The configuration with the peers of joins. They have no address in the tunnel, and replace no other peer. Their
 * keepalives begin the handshake from both sides, since a tunnel also works if only one port is open. Pure.
 */
export function withJoiningPeers(config: DeviceConfig, peers: readonly JoiningPeer[]): DeviceConfig {
  const taken = new Set(config.peers.map(({ publicKey }) => publicKey))
  const added = peers
    .filter(({ publicKey }) => !taken.has(publicKey))
    .map(({ publicKey, dataPathAddress: host }): PeerConfig => {
      const endpoint = isEndpoint(host) ? { host, port: config.listenPort } : null
      return { publicKey, allowedIp: null, endpoint, keepaliveS: endpoint ? KEEPALIVE_S : 0 }
    })
  return { ...config, peers: [...config.peers, ...added] }
}
