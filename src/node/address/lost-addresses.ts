// Decides which of a node's addresses are gone, and what replaces them. Pure.
import { AddressUse, type MissingAddress } from '#proto'
import type { SwarmMoveRequest } from '../../api/index.js'
import { joinHostPort, splitHostPort } from '../../common/host-port.js'
import { canonicalIp, isV6 } from '../../common/ip.js'
import { isPublicAddress } from '../../common/rules/data-path.js'
import type { HostAddress } from '../../overlay/index.js'
import { type NodeAddresses, separateDataPathAddress } from '../addresses.js'
import type { AddressOrigin, NodeState } from '../node-state-store.js'

/** How many other addresses of an interface are remembered. With this many, none replaces the node's own. */
const OTHERS_MAX = 32

/** A host gives itself such an address while it has no lease. */
const isLinkLocal = (address: string): boolean => /^(169\.254\.|fe80:)/.test(address)

/** An address that was on an interface, and is on none now. */
export interface LostAddress extends MissingAddress {
  /** Null if there is none, or no unambiguous one. */
  readonly replacement: string | null
}

function hostsOf(state: NodeAddresses): [AddressUse, string][] {
  return [
    [AddressUse.ADDRESS_ADVERTISE, splitHostPort(state.advertiseAddress, 2377, 'advertise address').host],
    [AddressUse.ADDRESS_DATA_PATH, canonicalIp(state.dataPathAddress)],
    [AddressUse.ADDRESS_LISTEN, splitHostPort(state.listenAddress, 2377, 'listen address').host],
  ]
}

/** The addresses of an interface that are of the same family as `like`, and that other hosts could use. */
const addressesOn = (present: readonly HostAddress[], dev: string, like: string): HostAddress[] =>
  present.filter((a) => a.dev === dev && isV6(a.address) === isV6(like) && !isLinkLocal(a.address))

/**
 * The interfaces of the node's addresses, to be saved. `isEstablished`: whether an address has been on the host for so
 * long that it is not the first half of a change, in which the new address is added before the old one is removed.
 */
export function originsOf(
  state: NodeState,
  present: readonly HostAddress[],
  isEstablished: (address: string) => boolean,
): Record<string, AddressOrigin> {
  const origins: Record<string, AddressOrigin> = {}
  for (const [, host] of hostsOf(state)) {
    const known = state.interfaces?.[host]
    const found = present.filter((a) => a.address === host)
    const own = found.find((a) => a.dev === known?.dev) ?? found[0]
    if (!own) {
      if (known) origins[host] = known
      continue
    }
    const isKnown = known?.dev === own.dev
    // A floating address is remembered while another host has it, also across a change of the node's own.
    const before = Object.values(state.interfaces ?? {}).flatMap((o) => (o.dev === own.dev ? o.others : []))
    const beside = addressesOn(present, own.dev, host)
      .map((a) => a.address)
      .filter((address) => !isKnown || isEstablished(address))
    // IPv6 addresses come and go, and none is replaced.
    const others = isV6(host) ? [] : [...new Set([...before, ...beside])].filter((address) => address !== host)
    origins[host] = { dev: own.dev, prefix: own.prefix, others: others.slice(0, OTHERS_MAX) }
  }
  return origins
}

/** One entry for each use. An address that was never on an interface, as one that a cloud maps, is not lost. */
export function lostAddresses(state: NodeState, present: readonly HostAddress[]): LostAddress[] {
  return hostsOf(state).flatMap(([use, address]) => {
    const origin = state.interfaces?.[address]
    if (!origin || present.some((a) => a.address === address)) return []
    const current = addressesOn(present, origin.dev, address)
    return {
      use,
      address,
      interfaceName: origin.dev,
      currentAddresses: current.map((a) => a.address),
      replacement: replacementOf(address, origin, current),
    }
  })
}

/** Only the same interface counts, so a cluster on a VPN never moves to another network. */
function replacementOf(address: string, origin: AddressOrigin, current: readonly HostAddress[]): string | null {
  if (isV6(address) || origin.others.length >= OTHERS_MAX) return null
  // A /32 on an interface that had a subnet is a floating address, such as keepalived's.
  const [only, second] = current.filter(
    (a) => !origin.others.includes(a.address) && (a.prefix < 32 || origin.prefix === 32),
  )
  return only && !second && isPublicAddress(only.address) === isPublicAddress(address) ? only.address : null
}

/** The request that replaces all lost addresses; null if one of them has no replacement. */
export function moveRequestFor(state: NodeState, lost: readonly LostAddress[]): SwarmMoveRequest | null {
  if (lost.some((l) => l.replacement === null)) return null
  const hostFor = (use: AddressUse): string => lost.find((l) => l.use === use)?.replacement ?? ''
  const withPortOf = (address: string, host: string): string =>
    host && joinHostPort({ host, port: splitHostPort(address, 2377, 'address').port })
  return {
    advertiseAddress: withPortOf(state.advertiseAddress, hostFor(AddressUse.ADDRESS_ADVERTISE)),
    dataPathAddress: hostFor(AddressUse.ADDRESS_DATA_PATH),
    listenAddress: withPortOf(state.listenAddress, hostFor(AddressUse.ADDRESS_LISTEN)),
    managers: [],
  }
}

/**
 * The addresses with which a manager continues its cluster: the given ones, or else the stored ones that this host still
 * has. Its state may be a copy from another host. An address that is empty in the result is chosen as for a new swarm.
 */
export function recoveryAddresses(
  state: NodeState,
  given: NodeAddresses,
  present: readonly HostAddress[],
): NodeAddresses {
  const lost = new Map(lostAddresses(state, present).map(({ use, replacement }) => [use, replacement]))
  const replaced = (use: AddressUse, stored: string, fallback: string): string => {
    if (!lost.has(use)) return stored
    const host = lost.get(use) ?? fallback
    return host && joinHostPort({ host, port: splitHostPort(stored, 2377, 'address').port })
  }
  // A separate data path address must not move to the network of the advertised one. The node reports it as missing.
  const separate = separateDataPathAddress(state)
  return {
    listenAddress: given.listenAddress || replaced(AddressUse.ADDRESS_LISTEN, state.listenAddress, '0.0.0.0'),
    advertiseAddress: given.advertiseAddress || replaced(AddressUse.ADDRESS_ADVERTISE, state.advertiseAddress, ''),
    dataPathAddress: given.dataPathAddress || (separate && (lost.get(AddressUse.ADDRESS_DATA_PATH) ?? separate)),
  }
}
