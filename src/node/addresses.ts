import { once } from 'node:events'
import { createServer, isIP, isIPv4 } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { SwarmMoveRequest } from '../api/index.js'
import { invalid } from '../common/index.js'
import type { NodeState } from './node-state-store.js'

/** An address of the command line or of daemon.json, taken apart. */
export interface HostPort {
  readonly host: string
  readonly port: number
}

/**
 * Reads "host:port", "host", ":port" or "[v6]:port". The host may also be the name of an interface. `what` names the
 * setting in errors. @throws invalid `badAddress`
 */
export function splitHostPort(value: string, defaultPort: number, what: string): HostPort {
  const m = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(value)
  if (!m) throw invalid('badAddress', `${what} "${value}": use ADDRESS[:PORT] or INTERFACE[:PORT]`)
  const port = m[3] === undefined ? defaultPort : Number(m[3])
  if (port < 1 || port > 65535) throw invalid('badAddress', `${what} "${value}": the port must be between 1 and 65535`)
  return { host: m[1] ?? m[2] ?? '', port }
}

export const joinHostPort = (a: HostPort): string =>
  a.host.includes(':') ? `[${a.host}]:${a.port}` : `${a.host}:${a.port}`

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
  const found = v4[0] ?? addresses[0]
  if (!found) throw invalid('noSuchAddress', `${what} "${host}": neither an IP address nor an interface with one`)
  return found.address
}

/** The address that a manager listens on; without a host it is every address of this host. */
export function resolveListenAddress(value: string): string {
  const a = splitHostPort(value, 2377, 'listen address')
  return joinHostPort({ host: resolveInterface(a.host || '0.0.0.0', '--listen-addr'), port: a.port })
}

/**
 * What other nodes dial: the given one, the configured default, the listen address where it is a particular one, or
 * this host's only address.
 */
export function resolveAdvertiseAddress(given: string, listen: string, configuredDefault: string): string {
  const listening = splitHostPort(listen, 2377, 'listen address')
  const wanted = given || configuredDefault
  if (wanted !== '') {
    const a = splitHostPort(wanted, listening.port, 'advertise address')
    const host = resolveInterface(a.host, '--advertise-addr')
    if (host === '0.0.0.0' || host === '::' || host === '')
      throw invalid(
        'badAddress',
        'advertise address must be a non-zero IP address or network interface (with optional port number)',
      )
    return joinHostPort({ host, port: a.port })
  }
  if (listening.host !== '0.0.0.0' && listening.host !== '::') return joinHostPort(listening)
  const own = Object.entries(networkInterfaces()).flatMap(([name, all]) =>
    /^(docker|shoal|br-|veth)/.test(name)
      ? []
      : (all ?? []).filter((a) => !a.internal && isIPv4(a.address)).map((a) => ({ name, address: a.address })),
  )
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

/** The IPv4 address that this node's VXLAN packets are sent from and to; by default the one that it advertises. */
export function resolveDataPathAddress(given: string, advertise: string): string {
  if (given === '') return splitHostPort(advertise, 2377, 'advertise address').host
  const host = given.includes(':') ? '' : resolveInterface(given, '--data-path-addr')
  if (!isIPv4(host) || host === '0.0.0.0')
    throw invalid(
      'badAddress',
      `--data-path-addr "${given}": the data path address must be a non-zero IP address or network interface; IPv4 is needed`,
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

/** The data path address if the operator has chosen another than the advertised one; otherwise "". */
export const separateDataPathAddress = ({ advertiseAddress, dataPathAddress }: NodeAddresses): string =>
  dataPathAddress === resolveDataPathAddress('', advertiseAddress) ? '' : dataPathAddress

const isHost = (host: string): boolean =>
  isIP(host) !== 0 || (/^[\p{L}\p{N}_.-]+$/u.test(host) && !/^\d+(?:\.\d+)+$/.test(host))

/** One usable address is enough, since the agent tries all. @throws invalid `badAddress` if there is none */
function managerAddresses(values: readonly string[]): string[] {
  const addresses = values.map((value) => splitHostPort(value, 2377, 'manager'))
  if (values.length > 0 && !addresses.some(({ host }) => isHost(host)))
    throw invalid('badAddress', `manager "${values[0]}": use an IP address or a host name, with an optional port`)
  return addresses.map(joinHostPort)
}

/**
 * The node's state after the address of its host or of its managers has changed. Addresses that were equal to the old
 * one follow it; addresses that the operator chose separately stay.
 */
export function withNewAddresses(before: NodeState, request: SwarmMoveRequest): NodeState {
  const old = splitHostPort(before.advertiseAddress, 2377, 'advertise address')
  const listening = splitHostPort(before.listenAddress, 2377, 'listen address')
  const given = request.advertiseAddress
  const host =
    given === '' ? old.host : splitHostPort(resolveAdvertiseAddress(given, before.listenAddress, ''), 2377, given).host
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
        : before.dataPathAddress === old.host
          ? host
          : before.dataPathAddress,
    remoteManagers: managers.length > 0 ? managers.map((address) => ({ nodeId: '', address })) : before.remoteManagers,
  }
}

/** `current` is where this node's manager listens, whose port will be free. @throws invalid `cannotListen` */
export async function checkCanListen(address: string, current: string | null): Promise<void> {
  const { host, port } = splitHostPort(address, 2377, 'listen address')
  const isOwnPort = current !== null && splitHostPort(current, 2377, 'listen address').port === port
  const server = createServer((socket) => socket.destroy()).listen(isOwnPort ? 0 : port, host)
  await once(server, 'listening').catch(({ code }: NodeJS.ErrnoException) => {
    throw invalid(
      'cannotListen',
      `cannot listen on ${address} (${code}), so nothing was changed: give another --listen-addr`,
    )
  })
  await once(server.close(), 'close')
}
