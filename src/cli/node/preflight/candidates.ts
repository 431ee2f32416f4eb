// The hosts of a preflight check, and the addresses that each could advertise. Pure.
import { type HostPort, splitHostPort } from '../../../common/host-port.js'
import { isV6, parseIp } from '../../../common/ip.js'
import { isContainerInterface, MANAGER_PORT, preferIpv4 } from '../../../common/rules/advertise-address.js'
import type { HostFacts, InterfaceAddress } from './host-facts.js'

/** A host that is about to join the swarm, or a node of it. */
export interface Host {
  /** As the user wrote it, or a node's host name. Unique within a check. */
  readonly name: string
  readonly isManager: boolean
  /** Null for a node on which the command cannot run scripts. */
  readonly facts: HostFacts | null
  /** The addresses at which this machine reaches the host's SSH server. */
  readonly loginAddresses: readonly string[]
  /** The host's value of `--advertise-addr`. */
  readonly given?: string | undefined
  /** Whether it has no WireGuard, and the command will not install wireguard-go. */
  readonly lacksWireGuard?: boolean
  /** Set if the host is in the swarm already. */
  readonly member?: Member | undefined
}

export interface Member {
  readonly advertised: HostPort
  readonly dataPathAddress: string
  /** The address that new nodes join by. Only one manager has it. */
  readonly joinAddress?: HostPort | undefined
  /** Whether it is the swarm's only node, and nothing else depends on its address. */
  readonly isOnlyNode?: boolean
}

export interface Candidate {
  readonly address: string
  /** The advertised port of a manager. */
  readonly port: number
  /** Null if the address is on no interface, as behind 1:1 NAT. */
  readonly local: InterfaceAddress | null
  /** Whether the daemon chooses this address without the preflight check. */
  readonly isDefault: boolean
}

/** Limits the number of probes for a host with many addresses. */
const CANDIDATES_MAX = 8

/**
 * Lists the addresses that a host could advertise, those of the SSH connection first. A member's list begins with the
 * one that it has. Empty if the host's addresses are unknown, or if the given interface has none.
 */
export function candidatesOf(host: Host): Candidate[] {
  const { facts, member, loginAddresses } = host
  const all = facts?.addresses ?? []
  const requested = member?.advertised ?? requestedAddress(host)
  const list = (addresses: readonly string[], defaultAddress: string | null): Candidate[] =>
    [...new Set(addresses)].slice(0, CANDIDATES_MAX).map((address) => ({
      address,
      port: requested?.port ?? MANAGER_PORT,
      local: all.find((a) => a.address === address) ?? null,
      isDefault: address === defaultAddress,
    }))
  if (requested && !member && parseIp(requested.host)) return list([requested.host], requested.host)

  const named = member ? undefined : requested?.host
  const own = all.filter((a) => (named ? a.interface === named : isExternal(a)))
  const preferred = preferIpv4(own).map((a) => a.address)
  const ofSsh = [...loginAddresses, facts?.sshAddress].flatMap((s) => own.find((a) => a.address === s)?.address ?? [])
  const addresses = [...ofSsh, ...preferred, ...(named ? [] : loginAddresses), ...own.map((a) => a.address)]
  if (member) return list([member.advertised.host, ...addresses], member.advertised.host)
  if (own.length === 0) return []
  // Of several IPv6 addresses on a named interface, the daemon takes the first.
  const hasDefault = preferred.length === 1 || (named !== undefined && isV6(preferred[0]!))
  return list(addresses, hasDefault ? preferred[0]! : null)
}

/** Whether other hosts may be able to reach the address. */
export const isExternal = (a: InterfaceAddress): boolean => a.interface !== 'lo' && !isContainerInterface(a.interface)

/** Returns the address or interface that the flag or the daemon's settings name; null if they name none. */
export function requestedAddress({ given, facts }: Host): HostPort | null {
  const text = given || facts?.configuredAddress
  return text ? splitHostPort(text, MANAGER_PORT, 'advertise address') : null
}
