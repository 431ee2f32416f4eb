// What NAT and mapped addresses mean for a lab's plan and faults; pure. router.ts creates the routers.
import { conflict, invalid, notFound } from '../common/errors.js'
import { type Direction, directions, type FaultSpec } from './faults.js'
import { type LabHost, type LabPlan, outsideAddresses } from './plan.js'

/** The plan after the provider has given a site's NAT another address. @throws notFound */
export function withNextOutsideAddress(plan: LabPlan, site: string): LabPlan {
  const behindNat = plan.hosts.filter((h) => h.natAddress)
  const current = behindNat.find((h) => h.site === site)?.natAddress
  if (!current) {
    const sites = [...new Set(behindNat.map((h) => h.site))].join(', ')
    const remedy = sites ? `use ${sites}` : `give it "nat: true" under "sites" in the lab file`
    throw notFound('noSuchNat', `no site "${site}" is behind NAT: ${remedy}`)
  }
  const all = outsideAddresses(plan.subnet)
  const at = all.indexOf(current)
  const natAddress = [...all.slice(at), ...all.slice(0, at)].find((a) => !behindNat.some((h) => h.natAddress === a))
  return { ...plan, hosts: plan.hosts.map((h) => (h.site === site ? { ...h, natAddress } : h)) }
}

/** @throws conflict if the new plan changes the address family, the data path, or the router in front of an existing host */
export function checkSameNetwork(before: LabPlan, after: LabPlan, remedy: string): void {
  if (Boolean(before.ipv6Only) !== Boolean(after.ipv6Only))
    throw conflict(
      'familyChanged',
      `lab "${before.name}" has ${before.ipv6Only ? 'IPv6' : 'IPv4'} addresses, which cannot change; ${remedy}`,
    )
  const dataPath = ({ dataPath = 'vxlan', dataPathMtu }: LabPlan): string =>
    dataPathMtu ? `${dataPath} with MTU ${dataPathMtu}` : dataPath
  if (dataPath(before) !== dataPath(after))
    throw conflict(
      'dataPathChanged',
      `lab "${before.name}" has the data path ${dataPath(before)}, which cannot change; ${remedy}`,
    )
  const place = (h: LabHost): string =>
    h.natAddress ? `is behind the NAT of ${h.site}` : h.privateAddress ? 'has a mapped address' : 'is on the switch'
  for (const host of after.hosts) {
    const old = before.hosts.find((h) => h.name === host.name)
    if (old && place(old) !== place(host))
      throw conflict('routerChanged', `host ${host.name} ${place(old)}, which cannot change; ${remedy}`)
  }
}

/** The name of the switch's port that a host's packets pass. Hosts behind one NAT share it. */
const portOf = (host: LabHost): string => (host.natAddress ? host.site! : host.name)

/** The ports of the switch, each with the source address of its packets. */
export const switchPorts = (hosts: readonly LabHost[]): Pick<LabHost, 'name' | 'address'>[] => [
  ...new Map(hosts.map((h) => [portOf(h), { name: portOf(h), address: h.natAddress ?? h.address }])).values(),
]

/** The directions between ports of the switch, from those between hosts. */
export function betweenPorts(all: readonly Direction[], hosts: readonly LabHost[]): Direction[] {
  const ports = new Map(hosts.map((h) => [h.name, portOf(h)]))
  const renamed = all.map((d) => ({ ...d, from: ports.get(d.from)!, to: ports.get(d.to)! }))
  return [...new Map(renamed.map((d) => [`${d.from} ${d.to}`, d])).values()]
}

/** @throws invalid if a fault affects only some of the hosts behind a NAT, which the switch cannot tell apart */
export function checkWholeSites(faults: readonly Pick<FaultSpec, 'from' | 'to'>[], hosts: readonly LabHost[]): void {
  const behindNat = hosts.filter((h) => h.natAddress)
  for (const fault of behindNat.length > 0 ? faults : []) {
    const affected = directions([{ ...fault, oneWay: true, impairment: null }], hosts)
    for (const group of [new Set(affected.map((d) => d.from)), new Set(affected.map((d) => d.to))])
      for (const { name, site } of behindNat.filter((h) => group.has(h.name)))
        if (behindNat.some((h) => h.site === site && !group.has(h.name)))
          throw invalid('partOfNat', `host ${name} shares the link of its NAT with other hosts: name the site ${site}`)
  }
}
