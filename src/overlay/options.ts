import { invalid } from '../common/index.js'
import { DEFAULT_ADDRESS_POOLS } from '../common/rules/address-pools.js'
import { parseCidr } from './ip.js'
import { nativeProgram } from './native.js'

/** How networking is set up. */
export interface OverlayOptions {
  /** The directory of what has to last: records of local networks, and the last known state of the cluster's. */
  readonly root: string
  /** A directory that lasts until reboot, for the bind mounts of namespaces and the records of sandboxes. */
  readonly runDir: string
  /**
   * The name of this daemon's objects in its network namespace: nftables tables, bridges, link aliases. It has 1-6
   * letters and digits, and has to differ between daemons in one namespace.
   */
  readonly instance: string
  /** The address and prefix length of the default bridge ("172.17.0.1/16"); null to choose them from the pools. */
  readonly bip: string | null
  /** An existing bridge to use for the default network; "" for one of our own; "none" for no default network. */
  readonly bridge: string
  /** The part of the default network's subnet that addresses are chosen from; null for all of it. */
  readonly fixedCidr: string | null
  /** The router of endpoints on the default network; null for the bridge's own address. */
  readonly defaultGateway: string | null
  /** Whether the default network has IPv6 too. */
  readonly ipv6: boolean
  /** The default network's IPv6 subnet; null to choose it from the pools. */
  readonly fixedCidr6: string | null
  readonly defaultGateway6: string | null
  /** The blocks that subnets of local networks are cut from, in this order. `size`: the subnets' prefix length. */
  readonly defaultAddressPools: readonly { readonly base: string; readonly size: number }[]
  /** The seed of a unique local /48 (RFC 4193). If no pool is one of IPv6, subnets are /64 of that block. */
  readonly uniqueLocalSeed: string
  /** The MTU of local bridges, in bytes. */
  readonly mtu: number
  /** Whether containers on the default bridge reach each other. */
  readonly icc: boolean
  /** Whether packets of the default network leave with the host's address. */
  readonly masquerade: boolean
  /** Whether forwarding is switched on at the start. */
  readonly forwarding: boolean
  /** How often IP forwarding, the bridges and the host's link to the routing mesh are checked and restored, in ms. */
  readonly hostCheckIntervalMs: number
  /** Whether to write the host table: published ports, masquerading and isolation of local networks. */
  readonly packetRules: boolean
  /** Whether that table has rules for IPv6. */
  readonly packetRules6: boolean
  /** Whether overlay networks bypass their bridges with eBPF, where the kernel supports it. */
  readonly fastPath: boolean
  /** The userland proxy for what DNAT cannot redirect: IPv6 to containers without it, and ::1. Null for none. */
  readonly relay: string | null
  /** The program that answers containers' DNS queries, even while no daemon runs. */
  readonly resolver: string
  /** The address that "host-gateway" in extra hosts stands for; null for the default bridge's. */
  readonly hostGateway: string | null
  /** Where ports are published if no address is given; "" for all addresses. */
  readonly publishAddress: string
  readonly dns: {
    /** Empty to use those of the host's resolv.conf. */
    readonly servers: readonly string[]
    readonly search: readonly string[]
    readonly options: readonly string[]
  }
  readonly hostResolvConf: string
  /** If this program is installed, Docker's device names are left to it. Tests name another one. */
  readonly dockerProgram: string
}

const DEFAULTS = {
  instance: 'shoal',
  bip: null,
  defaultAddressPools: DEFAULT_ADDRESS_POOLS,
  mtu: 1500,
  bridge: '',
  fixedCidr: null,
  defaultGateway: null,
  ipv6: false,
  fixedCidr6: null,
  defaultGateway6: null,
  uniqueLocalSeed: '',
  icc: true,
  masquerade: true,
  forwarding: true,
  hostCheckIntervalMs: 5000,
  packetRules: true,
  packetRules6: true,
  fastPath: true,
  relay: null,
  resolver: nativeProgram('shoal-resolver'),
  hostGateway: null,
  publishAddress: '',
  dns: { servers: [], search: [], options: [] },
  hostResolvConf: '/etc/resolv.conf',
  dockerProgram: 'dockerd',
} satisfies Partial<OverlayOptions>

/** The options as callers give them. */
export type OverlayOptionsInput = Pick<OverlayOptions, 'root' | 'runDir'> & Partial<OverlayOptions>

/** Adds the defaults. @throws for settings that cannot work, with their names */
export function overlayOptions(input: OverlayOptionsInput): OverlayOptions {
  const given = Object.fromEntries(Object.entries(input).filter(([, v]) => v !== undefined))
  const o: OverlayOptions = { ...DEFAULTS, ...(given as OverlayOptionsInput) }
  const refuse = (setting: string, value: unknown, wanted: string): never => {
    throw invalid('networkOption', `network setting ${setting} is ${JSON.stringify(value)}: give ${wanted}`, {
      setting,
    })
  }
  if (o.fixedCidr6 !== null && parseCidr(o.fixedCidr6)?.bits !== 128)
    refuse('fixed-cidr-v6', o.fixedCidr6, 'a block of IPv6 addresses, like 2001:db8:1::/64')
  if (!/^[a-z][a-z0-9]{0,5}$/.test(o.instance)) refuse('instance', o.instance, '1-6 lower-case letters and digits')
  if (o.bip !== null && !parseCidr(o.bip)) refuse('bip', o.bip, 'an address with prefix length, like 172.17.0.1/16')
  if (!Number.isInteger(o.mtu) || o.mtu < 68 || o.mtu > 65535) refuse('mtu', o.mtu, '68 to 65535 bytes')
  for (const pool of o.defaultAddressPools) {
    const block = parseCidr(pool.base)
    if (!block || !Number.isInteger(pool.size) || pool.size < block.prefix || pool.size > block.bits - 2)
      refuse('default-address-pool', pool, 'base=CIDR,size=N with the base prefix <= N <= 30, or 126 of IPv6')
  }
  return o
}
