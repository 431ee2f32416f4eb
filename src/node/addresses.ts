import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, isIP, isIPv4 } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { SwarmMoveRequest } from '../api/index.js'
import { hostOf, isUnspecified, joinHostPort, parseHostPort, splitHostPort } from '../common/host-port.js'
import { invalid, type ShoalError, unavailable } from '../common/index.js'
import { canonicalIp, isV6, parseIp } from '../common/ip.js'
import { isContainerInterface, MANAGER_PORT, preferIpv4 } from '../common/rules/advertise-address.js'
import { isDataPathAddress } from '../common/rules/data-path.js'
import type { NodeState } from './node-state-store.js'
import { sourceAddressTo } from './route-address.js'

/** IFA_F_TEMPORARY, IFA_F_DADFAILED and IFA_F_DEPRECATED of linux/if_addr.h. */
const UNSTABLE_FLAGS = 0x01 | 0x08 | 0x20

/** Whether other hosts can rely on this IPv6 address of the host. Privacy extensions replace theirs every day. */
function isStableIpv6(address: string): boolean {
  if (!isV6(address) || !isDataPathAddress(address)) return false
  const hex = parseIp(address)!.value.toString(16).padStart(32, '0')
  // The columns: address, interface index, prefix length, scope, flags, interface name.
  const line = readFileSync('/proc/net/if_inet6', 'utf8')
    .split('\n')
    .find((l) => l.startsWith(hex))
  return (Number.parseInt(line?.split(/ +/)[4] ?? '0', 16) & UNSTABLE_FLAGS) === 0
}

/** The address of an interface named in place of an address; addresses are passed through. */
function resolveInterface(host: string, what: string): string {
  if (host === '' || isIP(host) !== 0) return host
  const addresses = (networkInterfaces()[host] ?? []).filter((a) => !a.internal || host === 'lo')
  const v4 = addresses.filter((a) => a.family === 'IPv4')
  if (v4.length > 1)
    throw invalid(
      'severalAddresses',
      `interface ${host} has more than one IPv4 address (${v4.map((a) => a.address).join(' and ')}): name one with ${what}`,
    )
  const found = v4[0] ?? addresses.find((a) => isStableIpv6(a.address)) ?? addresses[0]
  if (!found) throw invalid('noSuchAddress', `${what} "${host}": neither an IP address nor an interface with one`)
  return found.address
}

/** The address that a manager listens on; without a host it is every address of this host. */
export function resolveListenAddress(value: string): string {
  const a = splitHostPort(value, MANAGER_PORT, 'listen address')
  return joinHostPort({ host: resolveInterface(a.host || '0.0.0.0', '--listen-addr'), port: a.port })
}

/**
 * What other nodes dial: the given one, the configured default, the listen address where it is a particular one, or
 * this host's only address. IPv6 addresses count only on a host without IPv4.
 */
export function resolveAdvertiseAddress(given: string, listen: string, configuredDefault: string): string {
  const listening = splitHostPort(listen, MANAGER_PORT, 'listen address')
  const wanted = given || configuredDefault
  if (wanted !== '') {
    const a = splitHostPort(wanted, listening.port, 'advertise address')
    const host = resolveInterface(a.host, '--advertise-addr')
    if (isUnspecified(host))
      throw invalid(
        'badAddress',
        'advertise address must be a non-zero IP address or network interface (with optional port number)',
      )
    return joinHostPort({ host, port: a.port })
  }
  if (!isUnspecified(listening.host)) return joinHostPort(listening)
  const external = Object.entries(networkInterfaces()).flatMap(([name, all]) =>
    isContainerInterface(name) ? [] : (all ?? []).filter((a) => !a.internal).map((a) => ({ name, address: a.address })),
  )
  const own = preferIpv4(external).filter((a) => isIPv4(a.address) || isStableIpv6(a.address))
  if (own.length === 0)
    throw invalid('noAddress', "could not find the system's IP address - specify it with --advertise-addr")
  if (own.length > 1) {
    const several = new Set(own.map((o) => o.name)).size > 1
    throw invalid(
      'severalAddresses',
      several
        ? `could not choose an IP address to advertise since this system has multiple addresses on different interfaces (${own.map((o) => `${o.address} on ${o.name}`).join(' and ')}) - specify one with --advertise-addr`
        : `could not choose an IP address to advertise since this system has multiple addresses on interface ${own[0]!.name} (${own.map((o) => o.address).join(' and ')}) - specify one with --advertise-addr`,
    )
  }
  return joinHostPort({ host: own[0]!.address, port: listening.port })
}

/** The address that this node's VXLAN packets are sent from and to; by default the one that it advertises. */
export function resolveDataPathAddress(given: string, advertise: string): string {
  if (given === '') return splitHostPort(advertise, MANAGER_PORT, 'advertise address').host
  const parsed = parseHostPort(given)
  const host = parsed?.port === null ? resolveInterface(parsed.host, '--data-path-addr') : ''
  if (isUnspecified(host) || (isV6(host) && !isDataPathAddress(host)))
    throw invalid(
      'badAddress',
      `--data-path-addr "${given}": the data path address must be a non-zero IP address or network interface, without a port; an IPv6 address must be global or unique local`,
    )
  return host
}

/** The addresses of a node in a swarm, as its operator chose them or as `chooseAddresses` did. */
export type NodeAddresses = Pick<NodeState, 'listenAddress' | 'advertiseAddress' | 'dataPathAddress'>

/** Chooses the addresses of a node that enters a swarm. Empty ones follow from the others, the configuration, or the host. */
export function chooseAddresses(given: NodeAddresses, defaultAdvertiseAddr: string): NodeAddresses {
  const listenAddress = resolveListenAddress(given.listenAddress)
  const advertiseAddress = resolveAdvertiseAddress(given.advertiseAddress, listenAddress, defaultAdvertiseAddr)
  const dataPathAddress = resolveDataPathAddress(given.dataPathAddress, advertiseAddress)
  return { listenAddress, advertiseAddress, dataPathAddress }
}

/** The same for a join. If nothing names the address to advertise, it is the one that leads to a manager. */
export async function chooseJoinAddresses(
  given: NodeAddresses,
  defaultAdvertiseAddr: string,
  managers: readonly string[],
  sourceOf = sourceAddressTo,
): Promise<NodeAddresses> {
  const listensEverywhere = isUnspecified(hostOf(resolveListenAddress(given.listenAddress)))
  if (given.advertiseAddress || defaultAdvertiseAddr || !listensEverywhere)
    return chooseAddresses(given, defaultAdvertiseAddr)
  let noRoute: Error | undefined
  for (const manager of managers) {
    const remote = splitHostPort(manager, MANAGER_PORT, 'manager')
    const source = await sourceOf(remote).then(advertisable, ({ code }: NodeJS.ErrnoException) => {
      noRoute ??= unavailable(
        'noManagerThere',
        `no manager answers at ${joinHostPort(remote)} (${code}): take the address from docker swarm join-token on a manager, and see that this host has a route to it`,
      )
      return ''
    })
    if (source !== '') return chooseAddresses(given, source)
  }
  // The manager is behind a forwarded port on this host, or behind a proxy.
  try {
    return chooseAddresses(given, '')
  } catch (e) {
    throw (e as ShoalError).code === 'severalAddresses' ? (noRoute ?? e) : e
  }
}

/** The source address of a route, or a stable one of its interface; "" if other hosts cannot use it. */
function advertisable(source: string): string {
  if (!isV6(source)) return source.startsWith('127.') ? '' : source
  if (isStableIpv6(source)) return source
  const ofInterface = Object.values(networkInterfaces()).find((all) => all?.some((a) => a.address === source)) ?? []
  // Temporary addresses are made from the prefix of a stable one, so that has the same routes.
  const prefixOf = (address: string): bigint => parseIp(address)!.value >> 64n
  return ofInterface.find((a) => isStableIpv6(a.address) && prefixOf(a.address) === prefixOf(source))?.address ?? ''
}

/** What the node's listeners bind. Clients send 0.0.0.0 by default, so it includes IPv6 if the node advertises that. */
export function bindAddress({ listenAddress, advertiseAddress }: NodeAddresses): string {
  if (hostOf(listenAddress) !== '0.0.0.0' || !isV6(hostOf(advertiseAddress))) return listenAddress
  return joinHostPort({ ...splitHostPort(listenAddress, MANAGER_PORT, 'listen address'), host: '::' })
}

/** The data path address if the operator has chosen another than the advertised one; otherwise "". */
export const separateDataPathAddress = ({ advertiseAddress, dataPathAddress }: NodeAddresses): string =>
  canonicalIp(dataPathAddress) === resolveDataPathAddress('', advertiseAddress) ? '' : dataPathAddress

const isHost = (host: string): boolean =>
  isIP(host) !== 0 || (/^[\p{L}\p{N}_.-]+$/u.test(host) && !/^\d+(?:\.\d+)+$/.test(host))

/** One usable address is enough, since the agent tries all. @throws invalid `badAddress` if there is none */
function managerAddresses(values: readonly string[]): string[] {
  const addresses = values.map((value) => splitHostPort(value, MANAGER_PORT, 'manager'))
  if (values.length > 0 && !addresses.some(({ host }) => isHost(host)))
    throw invalid('badAddress', `manager "${values[0]}": use an IP address or a host name, with an optional port`)
  return addresses.map(joinHostPort)
}

/**
 * The node's state after the address of its host or of its managers has changed. Addresses that were equal to the old
 * one follow it; addresses that the operator chose separately stay.
 */
export function withNewAddresses(before: NodeState, request: SwarmMoveRequest): NodeState {
  const old = splitHostPort(before.advertiseAddress, MANAGER_PORT, 'advertise address')
  const listening = splitHostPort(before.listenAddress, MANAGER_PORT, 'listen address')
  const given = request.advertiseAddress
  const host =
    given === ''
      ? old.host
      : splitHostPort(resolveAdvertiseAddress(given, before.listenAddress, ''), MANAGER_PORT, given).host
  const { port } = given === '' ? old : splitHostPort(given, old.port, 'advertise address')
  const managers = managerAddresses(request.managers)
  return {
    ...before,
    advertiseAddress: joinHostPort({ host, port }),
    listenAddress:
      request.listenAddress !== ''
        ? resolveListenAddress(request.listenAddress)
        : joinHostPort({ ...listening, host: listening.host === old.host ? host : listening.host }),
    dataPathAddress:
      request.dataPathAddress !== ''
        ? resolveDataPathAddress(request.dataPathAddress, '')
        : canonicalIp(before.dataPathAddress) === old.host
          ? host
          : before.dataPathAddress,
    remoteManagers: managers.length > 0 ? managers.map((address) => ({ nodeId: '', address })) : before.remoteManagers,
  }
}

/** `current` is where this node's manager listens, whose port will be free. @throws invalid `cannotListen` */
export async function checkCanListen(address: string, current: string | null): Promise<void> {
  const { host, port } = splitHostPort(address, MANAGER_PORT, 'listen address')
  const isOwnPort = current !== null && splitHostPort(current, MANAGER_PORT, 'listen address').port === port
  const server = createServer((socket) => socket.destroy()).listen(isOwnPort ? 0 : port, host)
  await once(server, 'listening').catch(({ code }: NodeJS.ErrnoException) => {
    throw invalid(
      'cannotListen',
      `cannot listen on ${address} (${code}), so nothing was changed: give another --listen-addr`,
    )
  })
  await once(server.close(), 'close')
}
