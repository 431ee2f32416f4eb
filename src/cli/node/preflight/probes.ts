// Which ports are tested between which hosts, and what the hosts' reports mean. Pure.
import { MANAGER_PORT } from '../../../common/rules/advertise-address.js'
import type { DataPathName } from '../../../common/rules/data-path.js'
import { LEASE_PORT } from '../../../common/rules/volume-failover.js'
import { candidatesOf, type Host } from './candidates.js'

/**
 * What a port is used for. `control` is a UDP port that no firewall rule names. It shows whether the host's firewall
 * drops by default.
 */
export type Purpose = 'manager' | DataPathName | 'encryption' | 'transfers' | 'leases' | 'control'

export interface Port {
  readonly purpose: Purpose
  readonly protocol: 'tcp' | 'udp'
  readonly port: number
}

/** One TCP connection, or one UDP datagram with its repetitions. */
export interface Probe extends Port {
  readonly from: string
  readonly to: string
  /** The address of `to` that this probe tests as the advertised one. */
  readonly candidate: string
  /** Where it is sent. This differs from `candidate` with `--manager`, and for a separate data path address. */
  readonly address: string
}

export interface ProbeResult extends Probe {
  /** `denied`: the datagram arrives, and a rule for this port in the host's own firewall drops it. */
  readonly state: 'open' | 'closed' | 'denied'
  /** The sender's address, as the receiver sees it if that has reported it; "" if it is unknown. */
  readonly source: string
  /** Whether the sender's own firewall has dropped the datagram. */
  readonly isUnsent: boolean
}

/** What the probe program of one host has reported. The last three maps have source addresses, by the probe's index. */
export interface ProbeReport {
  /** The ports that it has bound. */
  readonly listening: Map<Purpose, number>
  /** The ports that another program has bound. */
  readonly inUse: Set<Purpose>
  /** Whether it has a packet socket, which sees datagrams before the host's firewall does. */
  isCapturing: boolean
  /** The indexes of the datagrams that its own firewall has not let out. */
  readonly unsent: Set<number>
  readonly connected: Map<number, string>
  readonly received: Map<number, string>
  readonly captured: Map<number, string>
}

/** Every host is tested against this many others, so that the probes grow linearly with the hosts. */
const PEERS_MAX = 7

/** Lists the ports that a host has to accept. It has those of both data paths, since the user may choose afterwards. */
export function portsOf({ isManager }: Host, dataPathPort: number): Port[] {
  const ports: Port[] = [
    { purpose: 'manager', protocol: 'tcp', port: MANAGER_PORT },
    { purpose: 'vxlan', protocol: 'udp', port: dataPathPort },
    { purpose: 'wireguard', protocol: 'udp', port: dataPathPort + 1 },
    { purpose: 'encryption', protocol: 'udp', port: dataPathPort + 2 },
    { purpose: 'transfers', protocol: 'tcp', port: LEASE_PORT },
    { purpose: 'leases', protocol: 'udp', port: LEASE_PORT },
    { purpose: 'control', protocol: 'udp', port: 0 },
  ]
  return ports.filter(({ purpose }) => isManager || purpose !== 'manager')
}

/** Lists the probes whose result can be observed. `reports` has the hosts on which the probe program runs. */
export function planProbes(
  hosts: readonly Host[],
  reports: ReadonlyMap<string, ProbeReport>,
  dataPathPort: number,
): Probe[] {
  const senders = hosts.filter(({ name }) => reports.has(name))
  const peers = senders.slice(0, PEERS_MAX)
  return hosts.flatMap((to) => {
    const targets = targetsOf(to, reports.get(to.name), dataPathPort)
    return (to.member || peers.includes(to) ? senders : peers)
      .filter((from) => from !== to && !(from.member && to.member))
      .flatMap((from) => targets.map((target) => ({ ...target, from: from.name })))
  })
}

function targetsOf(host: Host, report: ProbeReport | undefined, dataPathPort: number): Omit<Probe, 'from'>[] {
  const isObservable = ({ purpose, protocol }: Port): boolean | undefined => {
    if (purpose === 'manager' && host.member) return true
    return protocol === 'tcp' || purpose === 'control' ? report?.listening.has(purpose) : report?.isCapturing
  }
  const ports = portsOf(host, dataPathPort).filter(isObservable)
  return candidatesOf(host).flatMap((candidate) => {
    const member = candidate.isDefault ? host.member : undefined
    return ports.map((port) => {
      const target = { ...port, to: host.name, candidate: candidate.address, address: candidate.address }
      if (port.purpose === 'control') return { ...target, port: report!.listening.get('control')! }
      if (port.purpose !== 'manager') return { ...target, address: member?.dataPathAddress ?? target.address }
      const { host: address = target.address, port: number = candidate.port } = member?.joinAddress ?? {}
      return { ...target, address, port: number }
    })
  })
}

/**
 * Decides which probes have reached their host. A connection alone does not show that, since another host may have the
 * same private address. A datagram that the host's firewall drops by default counts as open: the daemon will add a rule.
 */
export function evaluateProbes(probes: readonly Probe[], reports: ReadonlyMap<string, ProbeReport>): ProbeResult[] {
  const path = ({ from, to, address }: Probe): string => `${from} ${to} ${address}`
  const acceptedByDefault = new Set(
    probes.filter((p, index) => p.purpose === 'control' && reports.get(p.to)?.received.has(index)).map(path),
  )
  const receivedAnywhere = new Set([...reports.values()].flatMap(({ received }) => [...received.keys()]))
  const stateOf = (probe: Probe, index: number): ProbeResult['state'] => {
    const receiver = reports.get(probe.to)
    if (receiver?.received.has(index)) return 'open'
    const isListening = receiver?.listening.has(probe.purpose)
    if (receiver?.captured.has(index)) return isListening && acceptedByDefault.has(path(probe)) ? 'denied' : 'open'
    const isConnected = reports.get(probe.from)?.connected.has(index)
    return isConnected && !isListening && !receivedAnywhere.has(index) ? 'open' : 'closed'
  }
  return probes.map((probe, index) => {
    const receiver = reports.get(probe.to)
    const seen = receiver?.received.get(index) ?? receiver?.captured.get(index)
    const source = seen ?? reports.get(probe.from)?.connected.get(index) ?? ''
    return { ...probe, state: stateOf(probe, index), source, isUnsent: !!reports.get(probe.from)?.unsent.has(index) }
  })
}
