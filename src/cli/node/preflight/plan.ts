// Decides the addresses and the MTU of `swarm create` and `node add`, and what they refuse or warn of. Pure.
import { joinHostPort } from '../../../common/host-port.js'
import { MANAGER_PORT } from '../../../common/rules/advertise-address.js'
import {
  addressFamily,
  type DataPathName,
  DEFAULT_PATH_MTU,
  defaultDataPathFor,
  defaultWireGuardMtu,
  INSTALL_WIREGUARD,
  isPublicAddress,
} from '../../../common/rules/data-path.js'
import { HAPROXY, RESTIC, tooOldMessage } from '../../../common/rules/host-programs.js'
import { type Candidate, type Host, isExternal, requestedAddress } from './candidates.js'
import { chooseAddresses } from './choose-addresses.js'
import { type Problem, portProblems } from './port-problems.js'
import type { ProbeResult } from './probes.js'

/** The outcome of the probes. */
export interface NetworkCheck {
  readonly results: readonly ProbeResult[]
  /** The new managers on which another program has the managers' port. */
  readonly managerPortInUse: readonly string[]
  /** The error of each host on which the probe program has failed. */
  readonly untested: ReadonlyMap<string, string>
}

export interface PlanInput {
  readonly hosts: readonly Host[]
  /** Null with `--network-check=false`. */
  readonly check: NetworkCheck | null
  readonly dataPath: DataPathName
  /** Whether the user has accepted VXLAN between public addresses. */
  readonly allowsClearText: boolean
  /** The value of `--data-path-mtu`, or that of the existing swarm. It is undefined for `auto`. */
  readonly mtu: number | undefined
  readonly isNewSwarm: boolean
  readonly installsDependencies: boolean
}

export interface Plan {
  readonly hosts: readonly Host[]
  /** The address of each host. If a host's addresses are unknown, it has no entry, and its daemon chooses. */
  readonly addresses: ReadonlyMap<Host, Candidate>
  readonly dataPath: DataPathName
  /** Undefined if each node uses the MTU of its interface. */
  readonly mtu: number | undefined
  readonly problems: readonly Problem[]
}

const error = ({ name }: Host, text: string): Problem => ({
  severity: 'error',
  hosts: [name],
  message: `${name}: ${text}`,
})
const warning = ({ name }: Host, text: string): Problem => ({
  severity: 'warning',
  hosts: [],
  message: `${name}: ${text}`,
})

export const errorsOf = ({ problems }: Plan): Problem[] => problems.filter(({ severity }) => severity === 'error')

/** Returns the data path of a new swarm for which the user has chosen none: WireGuard if an address is public. */
export function defaultDataPath({ hosts, check }: Pick<PlanInput, 'hosts' | 'check'>): DataPathName {
  const addresses = chooseAddresses(hosts, check?.results ?? [], 'vxlan')
  // Behind 1:1 NAT, a first host has to change to its public address if the next ones are in another network.
  const [only, second] = hosts
  const later = only && !second && !requestedAddress(only) ? only.loginAddresses : []
  return defaultDataPathFor([...later, ...hosts.flatMap((host) => dataPathAddressesOf(host, addresses))])
}

/** Returns the address of a host's container traffic. If it is unknown, the login addresses count. */
function dataPathAddressesOf(host: Host, addresses: Plan['addresses']): readonly string[] {
  const known = host.member?.dataPathAddress ?? addresses.get(host)?.address
  return known ? [known] : host.loginAddresses
}

export function makePlan(input: PlanInput): Plan {
  const { hosts, check, dataPath } = input
  const names = new Set(hosts.map(({ name }) => name))
  const results = check?.results.filter(({ from, to }) => names.has(from) && names.has(to)) ?? []
  const addresses = chooseAddresses(hosts, results, dataPath)
  const mtu = chooseMtu(addresses, input)
  const joining = hosts.filter(({ member }) => !member)
  const lacksDataPathTest = ({ name }: Host): boolean =>
    hosts.length > 1 && check?.untested.size === 0 && !results.some((r) => r.to === name && r.purpose === dataPath)
  return {
    hosts,
    addresses,
    dataPath,
    mtu,
    problems: [
      ...joining.flatMap((host) => addressProblems(host, addresses, input)),
      ...joining.flatMap((host) => clearTextProblems(host, addresses, input)),
      ...joining.flatMap((host) => mtuProblems(host, { addresses, mtu }, input)),
      ...joining.flatMap((host) => versionProblems(host, input)),
      ...joining
        .filter(({ lacksWireGuard }) => lacksWireGuard && dataPath === 'wireguard')
        .map((host) => error(host, `has no WireGuard: ${INSTALL_WIREGUARD}`)),
      ...hosts.flatMap((host) => (check ? checkProblems(host, check) : [])),
      ...joining
        .filter(lacksDataPathTest)
        .map((host) =>
          warning(
            host,
            'no host could test its port for container traffic: run "shoal network doctor" when it has joined',
          ),
        ),
      ...portProblems({ hosts, addresses, results, dataPath }),
    ],
  }
}

/**
 * Plans for those hosts that can join, and returns the errors of the others too. It leaves out hosts that cannot reach
 * the swarm first, since they would make the other new hosts look unreachable.
 */
export function planWithoutRefused(input: PlanInput): { plan: Plan; errors: Problem[] } {
  const plan = makePlan(input)
  if (errorsOf(plan).length === 0) return { plan, errors: [] }
  const members = input.hosts.filter(({ member }) => member)
  const alone = input.hosts.flatMap((host) =>
    host.member ? [] : errorsOf(makePlan({ ...input, hosts: [...members, host] })),
  )
  const errors = alone.length > 0 ? alone : errorsOf(plan)
  const refused = new Set(errors.flatMap(({ hosts }) => hosts))
  const rest = planWithoutRefused({ ...input, hosts: input.hosts.filter(({ name }) => !refused.has(name)) })
  return { plan: rest.plan, errors: [...errors, ...rest.errors] }
}

/** Returns the `--advertise-addr` that makes the daemon of this new host use the plan's address. */
export function advertiseArgument({ hosts, addresses }: Plan, name: string): string | undefined {
  const host = hosts.find((h) => h.name === name)
  const chosen = host && addresses.get(host)
  return !chosen || chosen.isDefault ? host?.given : joinHostPort({ host: chosen.address, port: chosen.port })
}

/** Returns the MTU of the interface that has the address, or that it is mapped to; undefined if that is unknown. */
export function linkMtu({ facts }: Host, candidate: Candidate | undefined): number | undefined {
  const external = facts?.addresses.filter(isExternal) ?? []
  return (candidate?.local ?? external.find(({ address }) => address === facts?.sshAddress) ?? external[0])?.mtu
}

/** Returns the swarm's MTU; undefined if VXLAN gets the same from each node's interface. */
function chooseMtu(addresses: Plan['addresses'], input: PlanInput): number | undefined {
  const { dataPath } = input
  if (input.mtu !== undefined) return input.mtu
  if (!input.isNewSwarm) return undefined
  const mtus = [...addresses].flatMap(([host, candidate]) => linkMtu(host, candidate) ?? [])
  if (dataPath === 'wireguard') return defaultWireGuardMtu(mtus)
  // Jumbo frames do not pass a cloud's internet gateway.
  const isMapped = [...addresses.values()].some(({ local }) => !local)
  const smallest = Math.min(...mtus, isMapped ? DEFAULT_PATH_MTU : Infinity)
  return mtus.every((mtu) => mtu === smallest) ? undefined : smallest
}

function addressProblems(host: Host, addresses: Plan['addresses'], input: PlanInput): Problem[] {
  const { check } = input
  const chosen = addresses.get(host)
  const flag = `--advertise-addr ${host.name}=ADDRESS`
  if (!chosen) {
    if (!host.facts?.addresses.length)
      return [warning(host, 'cannot list its addresses without iproute2, so its daemon chooses one')]
    const own = host.facts.addresses.filter(isExternal).map((a) => `${a.address} on ${a.interface}`)
    const named = requestedAddress(host)?.host
    const what = named ? `"${named}" is neither an IP address nor an interface with one` : 'has no address to advertise'
    return [error(host, `${what}: specify ${flag}${own.length > 0 ? ` (it has ${own.join(', ')})` : ''}`)]
  }
  const [first, ofFirst] = [...addresses].find(([{ member }]) => member) ?? [...addresses][0]!
  const other = first.member?.dataPathAddress ?? ofFirst.address
  if (check && addressFamily(other) !== addressFamily(chosen.address))
    return [
      error(
        host,
        `${chosen.address} cannot exchange container traffic with ${other} of ${first.name}: all nodes need IPv4 addresses, or all IPv6 addresses`,
      ),
    ]
  const isKnown = chosen.local || host.loginAddresses.includes(chosen.address) || !host.facts?.addresses.length
  if (!isKnown && !check?.results.some(({ to }) => to === host.name))
    return [
      warning(
        host,
        `${chosen.address} is neither on an interface nor the address of the login, and no other host has tested it. If it is wrong, run "shoal node update --advertise-addr ADDRESS self" there`,
      ),
    ]
  return []
}

/** Refuses a new host whose container traffic would cross a public network without encryption. */
function clearTextProblems(host: Host, addresses: Plan['addresses'], input: PlanInput): Problem[] {
  if (input.dataPath !== 'vxlan' || input.allowsClearText) return []
  const peers = [host, ...input.hosts.filter(({ member }) => member)]
  const address = peers.flatMap((peer) => dataPathAddressesOf(peer, addresses)).find(isPublicAddress)
  if (address === undefined) return []
  return [
    error(
      host,
      `${address} is a public address, and this swarm cannot encrypt all traffic between containers: connect the hosts by a private network or a VPN, or accept clear text with --data-path vxlan`,
    ),
  ]
}

function mtuProblems(host: Host, { addresses, mtu }: Pick<Plan, 'addresses' | 'mtu'>, input: PlanInput): Problem[] {
  const own = linkMtu(host, addresses.get(host))
  if (own === undefined) return []
  if (input.isNewSwarm)
    return mtu === undefined || mtu <= own
      ? []
      : [error(host, `its MTU is ${own}, less than --data-path-mtu ${mtu}: create the swarm with --data-path-mtu auto`)]
  const ofMembers = [...addresses].flatMap(([other, candidate]) => (other.member && linkMtu(other, candidate)) || [])
  const ofSwarm = mtu ?? Math.max(0, ...ofMembers)
  // If the swarm stores no MTU, each node uses that of its interface.
  const sendsLargerPackets = mtu === undefined && ofMembers.length > 0 && own > ofSwarm
  if (own >= ofSwarm && !sendsLargerPackets) return []
  const smaller = Math.min(own, ofSwarm)
  return [
    warning(
      host,
      `its MTU is ${own}, and the swarm's is ${ofSwarm}, so large packets may be lost: create overlay networks with --opt com.docker.network.driver.mtu=${smaller} (recreate existing ones, also ingress), or a new swarm with --data-path-mtu ${smaller}`,
    ),
  ]
}

function versionProblems(host: Host, { installsDependencies }: PlanInput): Problem[] {
  const programs = [
    { program: HAPROXY, found: host.facts?.haproxy, effect: 'the gateway will not work' },
    { program: RESTIC, found: host.facts?.restic, effect: 'backups may fail' },
  ]
  return programs.flatMap(({ program, found, effect }) => {
    const tooOld = found && (found.isInstalled || installsDependencies) && tooOldMessage(program, found.version)
    return tooOld ? warning(host, `${effect} there, because ${tooOld}`) : []
  })
}

function checkProblems(host: Host, { managerPortInUse, untested }: NetworkCheck): Problem[] {
  if (untested.has(host.name)) return [warning(host, `its ports were not tested: ${untested.get(host.name)}`)]
  if (!managerPortInUse.includes(host.name)) return []
  return [
    error(
      host,
      `port ${MANAGER_PORT}/tcp is in use: stop the program that "sudo ss -ltnp sport = :${MANAGER_PORT}" shows there`,
    ),
  ]
}
