import { join } from 'node:path'
import { invalid } from '../common/errors.js'
import { joinHostPort } from '../common/host-port.js'
import { canonicalIp } from '../common/ip.js'
import type { DataPathName } from '../common/rules/data-path.js'
import { workerNumber } from './simulator-files.js'

/** The roles of hosts. One with `none` has a daemon, and is not part of the swarm. */
export const ROLES = ['manager', 'worker', 'none'] as const

/** What the user says about a host. */
export interface HostSpec {
  readonly name: string
  readonly role: (typeof ROLES)[number]
  /** A group of hosts that faults can name. It is also the node label `site`. */
  readonly site?: string
  /** Whether a router maps its address to a private one on its interface, as clouds do. */
  readonly hasMappedAddress?: boolean
  readonly labels?: Readonly<Record<string, string>>
  readonly cpus?: number
  readonly memoryBytes?: number
  /** The path of its daemon, if that is not the lab's. */
  readonly engine?: string
  /** Keys of daemon.json, which replace the defaults. */
  readonly settings?: Readonly<Record<string, unknown>>
}

/** One host of a lab. */
export interface LabHost extends HostSpec {
  /** The address that it advertises. Behind NAT, that is a private one. */
  readonly address: string
  /** With a mapped address: the one on its interface. */
  readonly privateAddress?: string
  /** Behind NAT: the outside address of its site. */
  readonly natAddress?: string
  readonly netns: string
  readonly socket: string
  readonly dataRoot: string
  readonly execRoot: string
  readonly log: string
  readonly cgroup: string
}

/** A TCP port of the machine that is forwarded into the lab. */
export interface PublishedPort {
  readonly address: string
  readonly port: number
  readonly labPort: number
  /** Absent for any host that is on. */
  readonly host?: string
}

/** A directory that all hosts mount at `target`. Without a `source` on the machine, it is kept in the lab. */
export interface SharedDirectory {
  readonly source?: string
  readonly target: string
}

/** A stack of a lab file. `environment` has variables for its Compose file. */
export interface StackSpec {
  readonly file: string
  readonly environment: Readonly<Record<string, string>>
}

/** What a lab has beside its hosts. Labs of format 1 have none of it. */
export interface LabFeatures {
  /** Whether each host has a mount namespace with its own directories, and the packages' default settings. */
  readonly isolated?: boolean
  /** Whether the lab joins its hosts to a swarm. */
  readonly swarm?: boolean
  /** The options of `swarm init`. */
  readonly dataPath?: DataPathName
  readonly dataPathMtu?: number
  /** Whether the hosts have IPv6 addresses instead of IPv4 ones. */
  readonly ipv6Only?: boolean
  /** The sites that are behind NAT. */
  readonly natSites?: readonly string[]
  /** The number of simulated workers in the swarm. */
  readonly simulated?: number
  /** The size of each host's own disk. Without it, the data roots are directories of the machine. */
  readonly diskBytes?: number
  readonly internet?: boolean
  /** Whether the managers are HTTPS gateways. */
  readonly gateway?: boolean
  readonly publish?: readonly PublishedPort[]
  readonly shared?: readonly SharedDirectory[]
  /** Absolute paths of archives, and names of images on the machine's engine. */
  readonly images?: readonly string[]
  /** By name: the file with the secret's value, or null for a random value. */
  readonly secrets?: Readonly<Record<string, string | null>>
  readonly stacks?: Readonly<Record<string, StackSpec>>
}

/** All names and addresses of a lab. */
export interface LabPlan extends LabFeatures {
  readonly name: string
  readonly dir: string
  /** The first three bytes of the hosts' /24. */
  readonly subnet: string
  readonly switchNetns: string
  readonly registry: string
  readonly hosts: readonly LabHost[]
}

/** What the user says about a lab. */
export interface LabSpec extends LabFeatures {
  readonly name: string
  readonly subnet: string
  readonly hosts: readonly HostSpec[]
}

/** A lab of numbered hosts that share the machine's files. */
export interface LabOptions {
  readonly name: string
  readonly managers: number
  readonly workers: number
  /** With simulated workers, the hosts form a swarm. */
  readonly simulated?: number
  readonly diskBytes?: number
  readonly ipv6Only?: boolean
  readonly subnet: string
  /** The path of an engine that takes dockerd's flags. */
  readonly engine: string
  readonly engineFlags: readonly string[]
}

/** The directory with all labs. */
export const LABS_DIR = '/var/lib/shoal-lab'
export const HOSTS_MAX = 200
export const SIMULATED_MAX = 10_000
/** The name of all simulated workers together, in commands that take a host, and that of their directory. */
export const SIMULATED = 'simulated'
/** The last byte of the first host's address. */
export const FIRST_HOST = 11
const NAT_SITES_MAX = 20

/** The directory of a lab. */
export const labDir = (name: string): string => join(LABS_DIR, name)
/** The directory with all files of a host. */
export const hostDir = (host: LabHost): string => join(host.socket, '..')
/** In cgroup v1, every group has a file named `tasks`. */
const cgroupName = (name: string): string => (name === 'tasks' ? '_tasks' : name)
/** The cgroup with all processes of a lab. */
export const labCgroup = (name: string): string => `/shoal-lab/${cgroupName(name)}`
/** A link to the socket of a manager that is up. The lab's context uses it. */
export const labSocket = (name: string): string => join(labDir(name), 'shoal.sock')

type Addressing = Pick<LabSpec, 'subnet' | 'ipv6Only'>
/** The address with this number on the switch. IPv6 has the same digits: 10.88.1.11 becomes fd00:10:88:1::11. */
export const labAddress = ({ subnet, ipv6Only }: Addressing, number: number): string =>
  ipv6Only ? canonicalIp(`fd00:${subnet.replaceAll('.', ':')}::${number}`) : `${subnet}.${number}`
export const prefixLength = ({ ipv6Only }: Addressing): number => (ipv6Only ? 64 : 24)
/** The address of the switch, on which registry and name server listen. */
export const switchAddress = (plan: Addressing): string => labAddress(plan, 254)
export const REGISTRY_PORT = 5000
/** The URL of a page on a host. */
export const httpUrl = ({ address }: LabHost, port: number, path = '/'): string =>
  `http://${joinHostPort({ host: address, port })}${path}`

/** The first three bytes of the networks behind routers. As with real ones, all have the same. */
export const privateSubnet = (subnet: string): string => (subnet === '192.168.1' ? '192.168.2' : '192.168.1')
/** The outside addresses that NATs can have. They follow those of hosts, and some are always free. */
export const outsideAddresses = (subnet: string): string[] =>
  Array.from({ length: 2 * NAT_SITES_MAX }, (_, i) => `${subnet}.${FIRST_HOST + HOSTS_MAX + i}`)
/** The number that an address ends with. That of a host is unique in its lab. */
export const lastByte = (address: string): number => Number(address.split(/[.:]/).at(-1))

/** Host names that the lab uses for its own namespaces, directories and cgroups. */
const RESERVED = ['sw', 'registry', 'shared', 'snapshots', 'tasks']

/** Interface names have at most 15 characters, so a lab's name must be short. @throws invalid */
export function checkLabName(name: string): void {
  if (!/^[a-z][a-z0-9]{0,7}$/.test(name))
    throw invalid('badLabName', `lab name "${name}": use up to 8 lower-case letters and digits, a letter first`)
}

/** Checks the name of a host or a site. @throws invalid */
export function checkName(kind: 'host' | 'site', name: string): void {
  if (!/^[a-z](?:[a-z0-9-]{0,11}[a-z0-9])?$/.test(name))
    throw invalid('badName', `${kind} name "${name}": use up to 13 lower-case letters, digits and "-", a letter first`)
  if (kind === 'host' && RESERVED.includes(name))
    throw invalid('badName', `host name "${name}" is reserved: choose another`)
}

/** The first three bytes of "10.88.0" or "10.88.0.0/24". @throws invalid */
export function parseSubnet(text: string): string {
  const bytes = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})(?:\.0\/24)?$/.exec(text)?.slice(1, 4).map(Number)
  if (!bytes?.every((b) => b < 256) || bytes[0] === 0 || bytes[0] === 127 || bytes[0]! >= 224)
    throw invalid('badLabSubnet', `lab subnet "${text}": give the first three bytes of a /24, such as 10.88.0`)
  return bytes.join('.')
}

function checkSize(managers: number, others: number): void {
  if (!(managers >= 1 && managers + others <= HOSTS_MAX))
    throw invalid(
      'badLabSize',
      `a lab has 1 to ${HOSTS_MAX} hosts and at least one manager; asked for ${managers} managers and ${others} workers`,
    )
}

/** The managers m1, m2, ... and the workers w1, w2, ... */
export function numberedHosts({ managers, workers }: Pick<LabOptions, 'managers' | 'workers'>): HostSpec[] {
  checkSize(managers, workers)
  return [
    ...Array.from({ length: managers }, (_, i): HostSpec => ({ name: `m${i + 1}`, role: 'manager' })),
    ...Array.from({ length: workers }, (_, i): HostSpec => ({ name: `w${i + 1}`, role: 'worker' })),
  ]
}

/** Computes every name and address of a lab of numbered hosts; pure. */
export const planLab = (o: LabOptions): LabPlan =>
  planSpec({
    name: o.name,
    subnet: o.subnet,
    hosts: numberedHosts(o),
    ...(o.diskBytes && { diskBytes: o.diskBytes }),
    ...(o.ipv6Only && { ipv6Only: true }),
    ...(o.simulated && { swarm: true, simulated: o.simulated }),
  })

/**
 * Computes every name and address of a lab; pure. Hosts that are among `existing` keep their addresses, and new ones
 * get none of those.
 */
export function planSpec(spec: LabSpec, existing: readonly LabHost[] = []): LabPlan {
  checkLabName(spec.name)
  checkHosts(spec)
  checkSimulated(spec)
  checkIpv6Only(spec)
  checkNat(spec)
  const subnet = parseSubnet(spec.subnet)
  const addressing = { subnet, ipv6Only: spec.ipv6Only }
  const dir = labDir(spec.name)
  const free = Array.from({ length: HOSTS_MAX }, (_, i) => FIRST_HOST + i).filter(
    (byte) => !existing.some((h) => lastByte(h.address) === byte),
  )
  const natAddresses = new Map(existing.flatMap((h) => (h.natAddress ? [[h.site, h.natAddress]] : [])))
  const freeOutside = outsideAddresses(subnet).filter((address) => !existing.some((h) => h.natAddress === address))
  const addressesOf = (host: HostSpec): Pick<LabHost, 'address' | 'privateAddress' | 'natAddress'> => {
    const old = existing.find((h) => h.name === host.name)
    const byte = old ? lastByte(old.address) : free.shift()
    if (!byte) throw invalid('badLabSize', `no address is free for host ${host.name}: remove other hosts first`)
    const [address, privateAddress] = [labAddress(addressing, byte), `${privateSubnet(subnet)}.${byte}`]
    if (host.hasMappedAddress) return { address, privateAddress }
    if (!isBehindNat(spec, host)) return { address }
    if (!natAddresses.has(host.site)) natAddresses.set(host.site, freeOutside.shift()!)
    return { address: privateAddress, natAddress: natAddresses.get(host.site) }
  }
  const hosts = spec.hosts.map(
    (host): LabHost => ({
      ...host,
      ...addressesOf(host),
      netns: `${spec.name}-${host.name}`,
      socket: join(dir, host.name, 'shoal.sock'),
      dataRoot: join(dir, host.name, 'data'),
      execRoot: join(dir, host.name, 'run'),
      log: join(dir, host.name, 'shoald.log'),
      cgroup: `${labCgroup(spec.name)}/${cgroupName(host.name)}`,
    }),
  )
  const registry = joinHostPort({ host: switchAddress(addressing), port: REGISTRY_PORT })
  return { ...spec, dir, subnet, switchNetns: `${spec.name}-sw`, registry, hosts }
}

function checkHosts({ hosts, publish = [] }: LabSpec): void {
  const managers = hosts.filter((h) => h.role === 'manager').length
  checkSize(managers, hosts.length - managers)
  const names = hosts.map((h) => h.name)
  for (const [i, { name, site }] of hosts.entries()) {
    checkName('host', name)
    if (names.indexOf(name) !== i) throw invalid('duplicateHost', `host ${name} exists already: choose another name`)
    if (site === undefined) continue
    checkName('site', site)
    if (names.includes(site)) throw invalid('badName', `"${site}" is the name of a host and of a site: rename one`)
  }
  for (const [i, { address, port, host }] of publish.entries()) {
    if (host !== undefined && !names.includes(host))
      throw invalid('noSuchHost', `port ${port} is published from "${host}", but the hosts are ${names.join(', ')}`)
    if (publish.findIndex((p) => p.port === port && p.address === address) !== i)
      throw invalid('duplicatePort', `port ${port} is published twice: remove one`)
  }
}

function checkSimulated({ hosts, simulated = 0, dataPath }: LabSpec): void {
  if (simulated > 0 && dataPath === 'wireguard')
    throw invalid('simulatedWorker', 'simulated workers have no WireGuard: leave out them or "data-path: wireguard"')
  if (!Number.isInteger(simulated) || simulated < 0 || simulated > SIMULATED_MAX)
    throw invalid('badLabSize', `a lab has up to ${SIMULATED_MAX} simulated workers; asked for ${simulated}`)
  const taken = hosts.find((h) => h.name === SIMULATED || workerNumber(h.name) !== null)
  if (taken && simulated > 0)
    throw invalid('badName', `host name "${taken.name}" is reserved in a lab with simulated workers: choose another`)
}

function checkIpv6Only({ ipv6Only, internet, natSites, hosts }: LabSpec): void {
  if (!ipv6Only) return
  const refuse = (what: string): never => {
    throw invalid('needsIpv4', `${what} needs IPv4: leave out that or "ipv6-only"`)
  }
  if (internet) refuse('internet access')
  if (natSites?.length) refuse(`the NAT of site ${natSites[0]}`)
  for (const host of hosts) if (host.hasMappedAddress) refuse(`the mapped address of host ${host.name}`)
}

const isBehindNat = ({ natSites }: LabSpec, { site }: HostSpec): boolean =>
  site !== undefined && (natSites?.includes(site) ?? false)

function checkNat(spec: LabSpec): void {
  if ((spec.natSites?.length ?? 0) > NAT_SITES_MAX)
    throw invalid('badLabSize', `a lab has up to ${NAT_SITES_MAX} sites behind NAT; asked for ${spec.natSites!.length}`)
  for (const { name, site, role, hasMappedAddress } of spec.hosts.filter((h) => isBehindNat(spec, h))) {
    const refuse = (why: string): never => {
      throw invalid('behindNat', `host ${name} is behind the NAT of ${site}, ${why}`)
    }
    if (role === 'manager') refuse('and a manager cannot be: move it to another site, or make it a worker')
    if (hasMappedAddress) refuse('and cannot have a mapped address too: remove one')
    if (role === 'worker' && spec.dataPath !== 'wireguard') refuse('which needs "data-path: wireguard"')
    if (spec.publish?.some((p) => p.host === name)) refuse('so its ports cannot be published: name another host')
  }
}

/** The node labels of a host, with that of its site. */
export const nodeLabels = (host: HostSpec): Record<string, string> => ({
  ...(host.site !== undefined && { site: host.site }),
  ...host.labels,
})

/** What has to be done to the hosts of a lab so that it matches another plan. */
export interface HostChanges {
  readonly added: readonly LabHost[]
  readonly removed: readonly LabHost[]
  /** Their CPU or memory limits differ, which takes a reboot. */
  readonly resized: readonly LabHost[]
  /** Their engines or settings differ, which takes a restart of the daemon. */
  readonly reconfigured: readonly LabHost[]
}

/** Compares the hosts of two plans; pure. Roles and labels are compared with the swarm itself. */
export function diffHosts(before: LabPlan, after: LabPlan): HostChanges {
  const find = (plan: LabPlan, { name }: LabHost): LabHost | undefined => plan.hosts.find((h) => h.name === name)
  const changed = (part: (host: LabHost) => unknown): LabHost[] =>
    after.hosts.filter((h) => JSON.stringify(part(find(before, h) ?? h)) !== JSON.stringify(part(h)))
  const resized = changed((h) => [h.cpus, h.memoryBytes])
  return {
    added: after.hosts.filter((h) => !find(before, h)),
    removed: before.hosts.filter((h) => !find(after, h)),
    resized,
    reconfigured: changed((h) => [h.engine, h.settings ?? {}]).filter((h) => !resized.includes(h)),
  }
}
