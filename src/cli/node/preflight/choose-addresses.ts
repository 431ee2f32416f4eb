// Chooses the address that each host advertises. Pure.
import { isV6 } from '../../../common/ip.js'
import { type DataPathName, isPublicAddress } from '../../../common/rules/data-path.js'
import { type Candidate, candidatesOf, type Host } from './candidates.js'
import type { Port, ProbeResult } from './probes.js'

/** The drawbacks of a choice, the most important first. Lower numbers are better. */
type Cost = readonly number[]

/** Whether the port is that of the managers, or that of the swarm's data path. */
export const isRequired = ({ purpose }: Port, dataPath: DataPathName): boolean =>
  purpose === 'manager' || purpose === dataPath

/**
 * Returns the best address of each host that has a candidate, even if it does not work: plan.ts reports that.
 *
 * The addresses have to fit together, so each candidate of one reference host is tried with the best matches of the others.
 */
export function chooseAddresses(
  hosts: readonly Host[],
  results: readonly ProbeResult[],
  dataPath: DataPathName,
): Map<Host, Candidate> {
  const optionsOf = (host: Host): Candidate[] =>
    candidatesOf(host).filter((c) => c.isDefault || canChangeAddress(host, results, dataPath))
  const known = hosts.filter((host) => optionsOf(host).length > 0)
  const reference = known.find((host) => host.member) ?? known.find((host) => optionsOf(host).length === 1) ?? known[0]
  if (!reference) return new Map()

  const costOf = (host: Host, candidate: Candidate, ofReference: Candidate): Cost => {
    const { address, isDefault, local } = candidate
    const inbound = results.filter((r) => r.to === host.name && r.candidate === address)
    const isReached = inbound.some((r) => r.state !== 'closed')
    const sources = results
      .filter((r) => r.from === host.name && r.to === reference.name && r.candidate === ofReference.address)
      .flatMap((r) => r.source || [])
    // A closed data path port alone does not move a host from the address that its daemon would choose.
    const isDefaultReached = isDefault && isReachedByAll(results, host.name, address)
    const needed = inbound.filter((r) => (isDefaultReached ? r.purpose === 'manager' : isRequired(r, dataPath)))
    return [
      isV6(address) !== isV6(reference.member?.dataPathAddress ?? ofReference.address),
      needed.filter((r) => r.state !== 'open').length,
      !isReached,
      !isDefault,
      // An address that is on no interface may be that of a router or a proxy.
      !local && !isReached,
      // Firewalls and reverse path filters expect the address that the host's routes send from.
      sources.length > 0 && !sources.includes(address),
      // A private address is better only if it is known to work: DigitalOcean's anchor addresses do not.
      isReached && isPublicAddress(address),
      isV6(address) && !host.loginAddresses.every(isV6),
    ].map(Number)
  }
  const assignments = optionsOf(reference).map((ofReference) => {
    const choices = known.map((host) => {
      const options = host === reference ? [ofReference] : optionsOf(host)
      return cheapest(options.map((candidate) => ({ host, candidate, cost: costOf(host, candidate, ofReference) })))
    })
    return { choices, cost: choices.map(({ cost }) => cost).reduce((sum, cost) => sum.map((n, i) => n + cost[i]!)) }
  })
  return new Map(cheapest(assignments).choices.map(({ host, candidate }) => [host, candidate]))
}

/**
 * Whether the host may get another address than its default. Members keep theirs, with one exception: nobody could test
 * the address of a swarm's first node. It changes if new hosts cannot reach it at all, and the traffic stays encrypted.
 */
function canChangeAddress({ name, member }: Host, results: readonly ProbeResult[], dataPath: DataPathName): boolean {
  if (!member) return true
  return !!member.isOnlyNode && dataPath === 'wireguard' && !isReachedByAll(results, name, member.advertised.host)
}

/** Whether a probe of each sender has reached the host at this address. */
export function isReachedByAll(results: readonly ProbeResult[], name: string, address: string): boolean {
  const inbound = results.filter((r) => r.to === name && r.candidate === address)
  const senders = new Set(inbound.filter((r) => r.state !== 'closed').map((r) => r.from))
  return inbound.every((r) => senders.has(r.from))
}

/** Returns the first of the options with the lowest cost. */
function cheapest<T extends { readonly cost: Cost }>(options: readonly T[]): T {
  return options.reduce((best, option) => {
    const at = option.cost.findIndex((n, i) => n !== best.cost[i])
    return at >= 0 && option.cost[at]! < best.cost[at]! ? option : best
  })
}
