// Decides the addresses and the MTU of `swarm create` and `node add`, and what they refuse or warn of. Pure.
import { joinHostPort } from '../../../common/host-port.js'
import { MANAGER_PORT } from '../../../common/rules/advertise-address.js'
import {
  addressFamily,
  type DataPathName,
  DEFAULT_PATH_MTU,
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
  /** Whether to refuse hosts that can join, but cannot exchange container traffic. Set by `--network-check`. */
  readonly requiresDataPath: boolean
  readonly dataPath: DataPathName
  /** The value of `--data-path-mtu`, or that of the existing swarm. */
  readonly mtu: number | 'auto' | undefined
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
  /** The public addresses that traffic of new nodes would be sent to without encryption. */
  readonly unencrypted: readonly string[]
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

const NO_PORTS_TESTED: Problem = {
  severity: 'warning',
  hosts: [],
  message: '--network-check does not test hosts that are in the swarm already: run "shoal network doctor"',
}

export const errorsOf = ({ problems }: Plan): Problem[] => problems.filter(({ severity }) => severity === 'error')

export function makePlan(input: PlanInput): Plan {
  const { hosts, check, dataPath, requiresDataPath } = input
  const names = new Set(hosts.map(({ name }) => name))
  const results = check?.results.filter(({ from, to }) => names.has(from) && names.has(to)) ?? []
  const addresses = chooseAddresses(hosts, results, dataPath)
  const mtu = chooseMtu(addresses, input)
  const joining = hosts.filter(({ member }) => !member)
  const dataPathAddresses = [...addresses].map(([{ member }, { address }]) => member?.dataPathAddress ?? address)
  const lacksDataPathTest = ({ name }: Host): boolean =>
    hosts.length > 1 && check?.untested.size === 0 && !results.some((r) => r.to === name && r.purpose === dataPath)
  return {
    hosts,
    addresses,
    dataPath,
    mtu,
    unencrypted: dataPath === 'vxlan' && joining.length > 0 ? dataPathAddresses.filter(isPublicAddress) : [],
    problems: [
      ...joining.flatMap((host) => addressProblems(host, addresses, input)),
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
      ...(requiresDataPath && joining.length === 0 && hosts.length > 1 ? [NO_PORTS_TESTED] : []),
      ...portProblems({ hosts, addresses, results, dataPath, requiresDataPath }),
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
  if (typeof input.mtu === 'number') return input.mtu
  if (!input.isNewSwarm) return undefined
  // WireGuard's packets are fragmented on a smaller link, so the default of `swarm init` works there too.
  if (dataPath === 'wireguard' && input.mtu !== 'auto') return DEFAULT_PATH_MTU
  const mtus = [...addresses].flatMap(([host, candidate]) => linkMtu(host, candidate) ?? [])
  if (dataPath === 'wireguard') return Math.min(DEFAULT_PATH_MTU, ...mtus)
  // Jumbo frames do not pass a cloud's internet gateway.
  const isMapped = [...addresses.values()].some(({ local }) => !local)
  const smallest = Math.min(...mtus, isMapped ? DEFAULT_PATH_MTU : Infinity)
  return mtus.every((mtu) => mtu === smallest) ? undefined : smallest
}

function addressProblems(host: Host, addresses: Plan['addresses'], input: PlanInput): Problem[] {
  const { hosts, check, dataPath } = input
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
  const dataPathProblem = input.requiresDataPath ? error : warning
  if (check && addressFamily(other) !== addressFamily(chosen.address))
    return [
      dataPathProblem(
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
  const mapped = host.loginAddresses.find(
    (a) => isPublicAddress(a) && !host.facts?.addresses.some((own) => own.address === a),
  )
  if (
    hosts.length === 1 &&
    dataPath === 'vxlan' &&
    mapped &&
    !requestedAddress(host) &&
    !isPublicAddress(chosen.address)
  )
    return [
      warning(
        host,
        `only hosts in its private network can reach ${chosen.address}. A swarm across networks needs --data-path wireguard`,
      ),
    ]
  return []
}

function mtuProblems(host: Host, { addresses, mtu }: Pick<Plan, 'addresses' | 'mtu'>, input: PlanInput): Problem[] {
  const own = linkMtu(host, addresses.get(host))
  if (own === undefined) return []
  if (input.isNewSwarm) {
    if (mtu === undefined || mtu <= own) return []
    const remedy = 'create the swarm with --data-path-mtu auto'
    return input.mtu === undefined
      ? [
          warning(
            host,
            `its MTU is ${own}, and the swarm's is ${mtu}, so large packets are fragmented or lost: ${remedy}`,
          ),
        ]
      : [error(host, `its MTU is ${own}, less than --data-path-mtu ${mtu}: ${remedy}`)]
  }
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
