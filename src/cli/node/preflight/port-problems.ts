// The errors and warnings about closed ports, with their remedies. Pure.
import type { DataPathName } from '../../../common/rules/data-path.js'
import { type Candidate, candidatesOf, type Host } from './candidates.js'
import { isReachedByAll, isRequired } from './choose-addresses.js'
import type { ProbeResult, Purpose } from './probes.js'

export interface Problem {
  readonly severity: 'error' | 'warning'
  /** The names of the hosts that an error keeps from joining. */
  readonly hosts: readonly string[]
  readonly message: string
}

interface Network {
  readonly hosts: readonly Host[]
  readonly addresses: ReadonlyMap<Host, Candidate>
  readonly results: readonly ProbeResult[]
  readonly dataPath: DataPathName
}

/** The effects of closed ports that a swarm can work without. A port that is not listed is not used. */
const COMMON_EFFECTS = {
  manager: 'workers cannot fail over to this manager',
  transfers: 'images and volumes go through the managers',
  leases: 'volumes have no automatic failover',
}
const NO_ENCRYPTION = 'encrypted networks do not work'
const EFFECTS: Readonly<Record<DataPathName, Partial<Record<Purpose, string>>>> = {
  vxlan: { ...COMMON_EFFECTS, wireguard: NO_ENCRYPTION, encryption: NO_ENCRYPTION },
  wireguard: { ...COMMON_EFFECTS, wireguard: 'only this host can open the tunnel' },
}

const list = (items: readonly string[], separator = ', '): string => [...new Set(items)].join(separator)

/** Returns one problem for each host that others cannot reach on all ports of its chosen address. */
export function portProblems(network: Network): Problem[] {
  const { hosts, addresses, results, dataPath } = network
  const chosen = new Map([...addresses].map(([{ name }, { address }]) => [name, address]))
  const used = results.filter(
    (r) => r.candidate === chosen.get(r.to) && (isRequired(r, dataPath) || EFFECTS[dataPath][r.purpose]),
  )
  const isBlocking = (result: ProbeResult, to: Host): boolean => {
    if (!isRequired(result, dataPath)) return false
    // A worker needs only the manager that it joins by.
    if (result.purpose === 'manager')
      return !to.member || !!to.member.joinAddress || hosts.some((h) => h.name === result.from && h.isManager)
    if (result.purpose === 'vxlan' || result.state === 'denied') return true
    // Either peer can open a WireGuard tunnel, as a worker behind NAT does.
    return !used.some(
      (r) => r.from === result.to && r.to === result.from && r.purpose === 'wireguard' && r.state === 'open',
    )
  }
  return hosts.flatMap((to): Problem | [] => {
    const failed = used.filter((r) => r.to === to.name && r.state !== 'open')
    if (failed.length === 0) return []
    const blocking = failed.filter((r) => isBlocking(r, to))
    const blocked = blocking.map((r) => r.from)
    const shown = blocked.length > 0 ? failed.filter((r) => blocked.includes(r.from)) : failed
    const ports = list(shown.map((r) => `${r.port}/${r.protocol}`))
    const what = `${list(shown.map((r) => r.from))} cannot reach ${to.name} at ${list(shown.map((r) => r.address))} on ${ports}`
    const remedy = (blocking.length > 0 ? addressRemedy(to, network) : null) ?? firewallRemedy(to, shown, results)
    if (blocked.length > 0)
      return { severity: 'error', hosts: to.member ? blocked : [to.name], message: `${what}: ${remedy}` }
    const effects = list(
      shown.map((r) => EFFECTS[dataPath][r.purpose]!),
      '; ',
    )
    return { severity: 'warning', hosts: [], message: `${what} (${effects}): ${remedy}` }
  })
}

/** Returns the remedy for a host whose address no probe has reached; null if the address is right. */
function addressRemedy(host: Host, { addresses, results }: Network): string | null {
  const { address } = addresses.get(host)!
  if (isReachedByAll(results, host.name, address)) return null
  const others = candidatesOf(host).flatMap((c) => (c.address === address ? [] : c.address))
  const open = 'allow that in the firewalls between the hosts'
  if (host.member) {
    const working = others.find((other) => isReachedByAll(results, host.name, other))
    if (!working) return null
    return `${open}, or use its address ${working}, which is reachable: run "shoal node update --advertise-addr ${working} self" on ${host.name}`
  }
  if (host.given) return `${open}, or correct --advertise-addr ${host.given}`
  const tried = others.length > 0 ? ` (also tried: ${list(others)})` : ''
  return `${open}, or specify another address with --advertise-addr ${host.name}=ADDRESS${tried}`
}

function firewallRemedy(host: Host, failed: readonly ProbeResult[], results: readonly ProbeResult[]): string {
  if (failed.every((r) => r.state === 'denied'))
    return `remove the rule that drops it from the firewall of ${host.name}`
  const outbound = `the outbound rules of ${list(failed.map((r) => r.from))}`
  if (failed.every((r) => r.isUnsent)) return `allow that in ${outbound}`
  const general = `allow that in the firewalls of ${host.name} and of its provider, and in ${outbound}`
  const tcp = failed.filter((r) => r.protocol === 'tcp')
  // Behind NAT, only the datagrams that have arrived show which source address a rule needs.
  const sources = tcp.flatMap(
    ({ from, to, address }) =>
      results.find((r) => r.from === from && r.to === to && r.address === address && r.source)?.source ?? [],
  )
  if (!host.facts?.hasUfw || sources.length === 0) return general
  const ports = list(
    tcp.map((r) => String(r.port)),
    ',',
  )
  const commands = sources.map((source) => `sudo ufw allow from ${source} to any port ${ports} proto tcp`)
  return `${general}. For ufw, run "${list(commands, '; ')}" on ${host.name}`
}
