// The network faults of a lab, as data; pure. links.ts applies them.
import { invalid, notFound } from '../common/errors.js'
import type { HostSpec } from './plan.js'

/** What a link does to the packets of one direction. Zero turns a property off; an absent one is left to other links. */
export interface Impairment {
  readonly delayMs?: number
  readonly jitterMs?: number
  readonly lossPercent?: number
  readonly bitsPerSecond?: number
  /** Larger IP packets are dropped, without an ICMP error. */
  readonly mtu?: number
}

/** Two groups, each with names of hosts or sites. */
export interface Endpoints {
  readonly from: readonly string[]
  readonly to: readonly string[]
  /** Whether packets from `to` to `from` are unaffected. */
  readonly oneWay: boolean
}

/** A partition or an impaired link. */
export interface FaultSpec extends Endpoints {
  /** Null for a partition. */
  readonly impairment: Impairment | null
  /** Whether the lab file declares it. */
  readonly isDeclared?: boolean
}

/** A fault in force. Where two set the same property of the same direction, the later in the list wins. */
export interface Fault extends FaultSpec {
  readonly id: number
}

/** The result of all faults for the packets from one host to another. */
export interface Direction extends Impairment {
  readonly from: string
  readonly to: string
  readonly isPartitioned?: boolean
}

type Hosts = readonly HostSpec[]

/** The hosts of a group. Names that the lab does not have (any more) select none. */
const members = (group: readonly string[], hosts: Hosts): string[] =>
  hosts.filter((h) => group.includes(h.name) || (h.site !== undefined && group.includes(h.site))).map((h) => h.name)

/** @throws if a name is unknown, or the groups have a host in common */
export function checkEndpoints({ from, to }: Pick<Endpoints, 'from' | 'to'>, hosts: Hosts): void {
  const known = [...hosts.map((h) => h.name), ...new Set(hosts.flatMap((h) => h.site ?? []))]
  const unknown = [...from, ...to].find((name) => !known.includes(name))
  if (unknown !== undefined) throw notFound('noSuchHost', `no host or site "${unknown}": use ${known.join(', ')}`)
  const common = members(from, hosts).find((name) => members(to, hosts).includes(name))
  if (common !== undefined) throw invalid('sameHost', `host ${common} is on both sides: name it in one group only`)
}

/** Every direction that a fault affects, sorted, with the properties that are not off. */
export function directions(faults: readonly FaultSpec[], hosts: Hosts): Direction[] {
  const all = new Map<string, Direction>()
  for (const fault of faults) {
    const effect = fault.impairment ?? { isPartitioned: true }
    const affect = (from: string, to: string): void => {
      if (from !== to) all.set(`${from} ${to}`, { from, to, ...all.get(`${from} ${to}`), ...effect })
    }
    const others = members(fault.to, hosts)
    for (const a of members(fault.from, hosts))
      for (const b of others) {
        affect(a, b)
        if (!fault.oneWay) affect(b, a)
      }
  }
  return [...all.keys()]
    .sort()
    .map((key) => Object.entries(all.get(key)!).filter(([, value]) => value !== 0))
    .filter((entries) => entries.length > 2)
    .map((entries) => Object.fromEntries(entries.sort()) as unknown as Direction)
}

const sameGroup = (a: readonly string[], b: readonly string[]): boolean =>
  a.every((name) => b.includes(name)) && b.every((name) => a.includes(name))

const sameEndpoints = (a: Endpoints, b: Endpoints): boolean =>
  a.oneWay === b.oneWay &&
  ((sameGroup(a.from, b.from) && sameGroup(a.to, b.to)) ||
    (!a.oneWay && sameGroup(a.from, b.to) && sameGroup(a.to, b.from)))

const nextId = (faults: readonly Fault[]): number => Math.max(0, ...faults.map((f) => f.id)) + 1

/** Adds a fault. A link with the same endpoints keeps its ID, and the properties that are not given. */
export function addFault(faults: readonly Fault[], spec: FaultSpec, hosts: Hosts): Fault[] {
  checkEndpoints(spec, hosts)
  const old = faults.find((f) => sameEndpoints(f, spec) && (f.impairment === null) === (spec.impairment === null))
  const others = faults.filter((f) => f !== old)
  const impairment = spec.impairment && { ...old?.impairment, ...spec.impairment }
  const all = [...others, { ...old, ...spec, impairment, id: old?.id ?? nextId(faults) }]
  // A link whose properties are all off is only kept as an exception to another link.
  const isOff = impairment !== null && Object.values(impairment).every((value) => value === 0)
  const isSame = (): boolean => JSON.stringify(directions(all, hosts)) === JSON.stringify(directions(others, hosts))
  return isOff && isSame() ? others : all
}

/** Replaces the links that the lab file declares. Faults that commands have added stay, and take precedence. */
export function declareLinks(faults: readonly Fault[], links: readonly FaultSpec[], hosts: Hosts): Fault[] {
  const kept = faults.filter((f) => !f.isDeclared && hasEffect(f, hosts))
  const declared: Fault[] = []
  for (const link of links) declared.push({ ...link, isDeclared: true, id: nextId([...kept, ...declared]) })
  return [...declared, ...kept]
}

const hasEffect = (f: Endpoints, hosts: Hosts): boolean =>
  members(f.from, hosts).length > 0 && members(f.to, hosts).length > 0

/** Forgets the hosts and sites that a lab no longer has, so that a new host of such a name starts without faults. */
export function pruneFaults(faults: readonly Fault[], hosts: Hosts): Fault[] {
  const existing = (group: readonly string[]): string[] => group.filter((name) => members([name], hosts).length > 0)
  return faults.map((f) => ({ ...f, from: existing(f.from), to: existing(f.to) })).filter((f) => hasEffect(f, hosts))
}

/** Removes all faults between two groups, in both directions. A fault that also affects other hosts is split. */
export function healBetween(faults: readonly Fault[], groups: Pick<Endpoints, 'from' | 'to'>, hosts: Hosts): Fault[] {
  const [a, b] = [members(groups.from, hosts), members(groups.to, hosts)]
  const subtract = (fault: Fault, x: readonly string[], y: readonly string[]): Fault[] => {
    const [from, to] = [members(fault.from, hosts), members(fault.to, hosts)]
    if (!from.some((h) => x.includes(h)) || !to.some((h) => y.includes(h))) return [fault]
    return [
      { ...fault, from: from.filter((h) => !x.includes(h)) },
      { ...fault, from: from.filter((h) => x.includes(h)), to: to.filter((h) => !y.includes(h)) },
    ].filter((part) => hasEffect(part, hosts))
  }
  let id = nextId(faults)
  return faults.flatMap((fault) =>
    subtract(fault, a, b)
      .flatMap((part) => subtract(part, b, a))
      .map((part, i) => (i === 0 ? part : { ...part, id: id++ })),
  )
}
