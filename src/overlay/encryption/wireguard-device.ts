// What WireGuard's two implementations have in common. Keys are in base64.
import type { HostPort } from '../../common/host-port.js'

export interface PeerConfig {
  readonly publicKey: string
  /** The only IPv4 address that the peer has inside the tunnel. Without one, it can only complete handshakes. */
  readonly allowedIp: string | null
  /** Null to keep the one that WireGuard has learned from the peer's packets. */
  readonly endpoint: HostPort | null
  /** The interval of keepalives in seconds; 0 for none. */
  readonly keepaliveS: number
}

export interface DeviceConfig {
  readonly privateKey: string
  readonly listenPort: number
  readonly peers: readonly PeerConfig[]
}

export interface DeviceState {
  readonly listenPort: number
  readonly peers: readonly { readonly publicKey: string; readonly hasHandshake: boolean }[]
}

/** Peers that it does not name stay as they are. */
export interface DeviceUpdate {
  readonly privateKey: string
  /** Null if it stays. */
  readonly listenPort: number | null
  readonly removedKeys: readonly string[]
  readonly peers: readonly PeerConfig[]
}

/** One WireGuard interface. */
export interface WireGuardDevice {
  read(): Promise<DeviceState>
  update(update: DeviceUpdate): Promise<void>
}

/** Gives the interface this configuration. Peers that stay keep their sessions and their learned endpoints. */
export async function syncDevice(device: WireGuardDevice, config: DeviceConfig): Promise<void> {
  const state = await device.read()
  const wanted = new Set(config.peers.map(({ publicKey }) => publicKey))
  await device.update({
    ...config,
    // wireguard-go opens its sockets again even for the same port, and loses packets meanwhile.
    listenPort: config.listenPort === state.listenPort ? null : config.listenPort,
    removedKeys: state.peers.map(({ publicKey }) => publicKey).filter((key) => !wanted.has(key)),
  })
}
