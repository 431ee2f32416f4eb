import { generateKeyPairSync } from 'node:crypto'
import { addressAt, parseCidr } from '../ipam/ip.js'

/**
 * Every node has two WireGuard keys, each with its own interface. All nodes use the same slot at a time. The other key
 * is rotated half-way through its idle period, so that all peers have it long before use, and no packet waits for it.
 */
export type Slot = 0 | 1
/** Both slots. */
export const SLOTS: readonly Slot[] = [0, 1]

/** How long packets use one slot, in ms. */
const ROTATION_PERIOD_MS = 12 * 3600_000

/**
 * The slot that is used at this time of the wall clock. Small differences between the nodes' clocks do no harm, since
 * both slots accept packets. Pure.
 */
export const slotAt = (now: number): Slot => (Math.floor(now / ROTATION_PERIOD_MS) % 2) as Slot

/** When the key of a slot was last due for rotation: half-way through its last idle period. Pure. */
export function dueSince(now: number, slot: Slot): number {
  const half = ROTATION_PERIOD_MS / 2
  const period = Math.floor((now - half) / ROTATION_PERIOD_MS)
  // `period` is offset by half a rotation. A slot's key is generated in the middle of the other slot's active period.
  const last = period % 2 === slot ? period - 1 : period
  return last * ROTATION_PERIOD_MS + half
}

/** How long it is until the next change of slot or key, in ms. Pure. */
export const msUntilRotation = (now: number): number => ROTATION_PERIOD_MS / 2 - (now % (ROTATION_PERIOD_MS / 2))

/** The key of one slot. */
export interface Key {
  /** In base64, as wg(8) writes it. */
  readonly secret: string
  readonly public: string
  readonly madeMs: number
}

export function generateKey(now: number): Key {
  const { x, d } = generateKeyPairSync('x25519').privateKey.export({ format: 'jwk' })
  const base64 = (text: string): string => Buffer.from(text, 'base64url').toString('base64')
  return { secret: base64(d!), public: base64(x!), madeMs: now }
}

/** The keys, with new ones in place of those that are due; the same array if none is. */
export function rotateKeys(keys: readonly Key[], now: number): readonly Key[] {
  const isOld = (slot: Slot): boolean => !keys[slot] || keys[slot].madeMs < dueSince(now, slot)
  return SLOTS.some(isOld) ? SLOTS.map((slot) => (isOld(slot) ? generateKey(now) : keys[slot]!)) : keys
}

/**
 * The addresses inside the tunnels. They come from the block for benchmarks between devices (RFC 2544), which no
 * network routes.
 */
const BLOCK = parseCidr('198.18.0.0/15')!
/** The subnet of all nodes in one slot. */
export const tunnelNet = (slot: Slot): string => `${addressAt(BLOCK, slot * 65536)}/16`
/** `index`: the node's ingress index, 1 to 65000. */
export const tunnelAddress = (index: number, slot: Slot): string => addressAt(BLOCK, slot * 65536 + index)

/** The tunnels' UDP ports: those that follow the data path's. */
export const tunnelPorts = (dataPathPort: number): readonly number[] => SLOTS.map((s) => dataPathPort + 1 + s)

/** How many bytes WireGuard over IPv4 adds to a packet. */
export const TUNNEL_OVERHEAD = 60

/** Another node, as its tunnels need to know it. */
export interface TunnelPeer {
  readonly index: number
  readonly address: string
  /** The public keys by slot, in base64. */
  readonly keys: readonly string[]
}

/**
 * The configuration of one slot for `wg syncconf`, which changes only what differs and leaves the sessions with other
 * nodes alone. Pure.
 */
export function tunnelConfig(slot: Slot, key: Key, peers: readonly TunnelPeer[], dataPathPort: number): string {
  const port = tunnelPorts(dataPathPort)[slot]!
  const sections = peers
    .filter((p) => p.keys[slot])
    .map((p) =>
      [
        '[Peer]',
        `PublicKey = ${p.keys[slot]}`,
        `AllowedIPs = ${tunnelAddress(p.index, slot)}/32`,
        `Endpoint = ${p.address}:${port}`,
      ].join('\n'),
    )
  return `${[`[Interface]\nPrivateKey = ${key.secret}\nListenPort = ${port}`, ...sections].join('\n\n')}\n`
}
