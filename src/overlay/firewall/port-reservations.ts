import { closeSync } from 'node:fs'
import { joinHostPort } from '../../common/host-port.js'
import { conflict, internal, invalid, ShoalError, unavailable } from '../../common/index.js'
import type { PortPublication } from '../contract.js'
import { formatIp, isV6, parseIp } from '../ip.js'
import { hasErrno, type NetNative, type SocketRequest } from '../native.js'
import { portHolder } from './port-owner.js'

/** The ports from which one is chosen if the user names none; both ends are included. */
export const DYNAMIC_PORTS = { first: 32768, last: 60999 }

/** The owner under which the routing mesh reserves its ports. For a container's ports it is the container's ID. */
export const MESH_OWNER = 'ingress'

/** The most ports of one range that are tried. */
const MAX_TRIES = 4096
/** From this number of ports on, they are bound in one call. */
const BULK_BIND_MIN = 16

interface Reservation {
  readonly owner: string
  readonly holder: ReserveOptions['holder']
  readonly fd: number | null
}

/** How a caller's ports are held. */
export interface ReserveOptions {
  /** Whether "all addresses" includes those of IPv6. */
  readonly ipv6: boolean
  /** Whether the relay accepts connections on the port's socket for that address (Relays). */
  readonly isServed: (hostIp: string) => boolean
  /**
   * Names the owner for others who are refused the port: "container web". It is called at that time, since containers
   * can be renamed.
   */
  readonly holder: () => string
  /** Skips the search for the process that uses a refused port, which reads all of /proc. */
  readonly isRetry?: boolean
}

/** Called after an owner has released ports. */
export type ReleaseListener = (owner: string, ports: readonly PortPublication[]) => void

/**
 * Holds published ports by sockets that this process binds. No other program can take such a port, and if one is taken
 * already the user gets a clear error. The sockets never get a connection, because nftables redirects them before that,
 * except for those whose connections the relay accepts.
 */
export class PortReservations {
  readonly #held = new Map<string, Reservation>()
  /** The next dynamic port. It moves on, so that a port is not used again right after it was released. */
  #cursor = DYNAMIC_PORTS.first
  readonly #listeners = new Set<ReleaseListener>()

  constructor(private readonly native: Pick<NetNative, 'netSocket' | 'netSockets'>) {}

  /**
   * Reserves all of the ports or none. Resolves with the ports as they were bound; a `hostIp` of "" becomes "0.0.0.0"
   * and "::".
   *
   * @throws conflict `portInUse`, unavailable `noFreePort`, or invalid if an address or number cannot be used
   */
  async reserve(owner: string, ports: readonly PortPublication[], how: ReserveOptions): Promise<PortPublication[]> {
    const many = await this.#reserveBulk(owner, ports, how)
    if (many) return many
    const done = new Map<PortPublication, PortPublication[]>()
    try {
      for (const group of samePortGroups(
        ports.toSorted((a, b) => choices(a) - choices(b)),
        how.ipv6,
      )) {
        const hostIps = group.flatMap((p) => normalAddresses(p, how.ipv6))
        const hostPort = await this.#reserveOne({ owner, how, p: group[0]!, hostIps })
        for (const p of group)
          done.set(
            p,
            normalAddresses(p, how.ipv6).map((hostIp) => ({
              containerPort: p.containerPort,
              protocol: p.protocol,
              hostIp,
              hostPort,
            })),
          )
      }
      return ports.flatMap((p) => done.get(p)!)
    } catch (e) {
      this.release(owner, [...done.values()].flat())
      throw e
    }
  }

  /**
   * Binds many ports in one call, as telephony and TURN servers publish ranges of thousands. Null if there are few, or
   * if one of them is not available. They are then bound one by one, which finds out the port and the reason.
   */
  async #reserveBulk(
    owner: string,
    ports: readonly PortPublication[],
    how: ReserveOptions,
  ): Promise<PortPublication[] | null> {
    const isPlain = (p: PortPublication): boolean =>
      p.hostPort !== 0 && (p.hostPortEnd ?? p.hostPort) === p.hostPort && p.protocol !== 'sctp'
    if (ports.length < BULK_BIND_MIN || !ports.every(isPlain)) return null
    const bound = ports.flatMap((p) =>
      normalAddresses(p, how.ipv6).map((hostIp) => ({
        containerPort: p.containerPort,
        protocol: p.protocol,
        hostIp,
        hostPort: p.hostPort,
      })),
    )
    const keys = bound.map((p) => keyOf(p.protocol, p.hostIp, p.hostPort))
    if (keys.some((key) => this.#held.has(key)) || new Set(keys).size < keys.length) return null
    const { holder } = how
    for (const key of keys) this.#held.set(key, { owner, holder, fd: null })
    try {
      const fds = await this.native.netSockets(
        null,
        bound.map((p) => socketOf(p, how.isServed(p.hostIp))),
      )
      for (const [i, key] of keys.entries()) this.#held.set(key, { owner, holder, fd: fds[i]! })
      return bound
    } catch {
      for (const key of keys) this.#held.delete(key)
      return null
    }
  }

  release(owner: string, ports: readonly PortPublication[]): void {
    for (const p of ports) {
      const key = keyOf(p.protocol, p.hostIp, p.hostPort)
      const held = this.#held.get(key)
      if (held?.owner !== owner) continue
      if (held.fd !== null) closeSync(held.fd)
      this.#held.delete(key)
    }
    for (const listener of [...this.#listeners]) listener(owner, ports)
  }

  /** Adds a listener. Returns the function that removes it. */
  onRelease(listener: ReleaseListener): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Whether the routing mesh has reserved this port number. */
  isMeshPort({ protocol, hostPort }: PortPublication): boolean {
    return this.#held.get(keyOf(protocol, '0.0.0.0', hostPort))?.owner === MESH_OWNER
  }

  /** The socket that holds a port; null if there is none. */
  descriptor(p: PortPublication): number | null {
    return this.#held.get(keyOf(p.protocol, p.hostIp, p.hostPort))?.fd ?? null
  }

  async #reserveOne(request: BindRequest): Promise<number> {
    const { p, hostIps } = request
    if (p.hostPort !== 0) {
      const last = p.hostPortEnd ?? p.hostPort
      let refusal: unknown = null
      for (let port = p.hostPort; port <= last && port < p.hostPort + MAX_TRIES; port++) {
        try {
          await this.#bindAll(request, port)
          return port
        } catch (e) {
          refusal = e
        }
      }
      throw await this.#withOwnerName(refusal, request)
    }
    const count = DYNAMIC_PORTS.last - DYNAMIC_PORTS.first + 1
    for (let i = 0; i < MAX_TRIES; i++) {
      const port = this.#cursor
      this.#cursor = DYNAMIC_PORTS.first + ((port - DYNAMIC_PORTS.first + 1) % count)
      if (hostIps.some((hostIp) => this.#held.has(keyOf(p.protocol, hostIp, port)))) continue
      try {
        await this.#bindAll(request, port)
        return port
      } catch (e) {
        if (!(e instanceof Error) || (e as { code?: unknown }).code !== 'portInUse') throw e
      }
    }
    throw unavailable(
      'noFreePort',
      `no free ${p.protocol} port on ${hostIps.join(' and ')} among ${MAX_TRIES} tried of ${DYNAMIC_PORTS.first}-${DYNAMIC_PORTS.last}: name a port or free some`,
      { hostIps, protocol: p.protocol },
    )
  }

  /**
   * Adds the name of the port's user to a refusal: a container or service here, or another program, which may belong to
   * another engine.
   */
  async #withOwnerName(refusal: unknown, { p, how }: BindRequest): Promise<unknown> {
    if (
      how.isRetry ||
      !(refusal instanceof ShoalError) ||
      refusal.code !== 'portInUse' ||
      (p.hostPortEnd ?? p.hostPort) !== p.hostPort
    )
      return refusal
    const hostIp = String(refusal.fields.hostIp)
    const holder = this.#holder(p.protocol, hostIp, p.hostPort) ?? (await portHolder(p.protocol, p.hostPort))
    return holder === null ? refusal : portInUse(hostIp, p.hostPort, p.protocol, holder)
  }

  /** The owner of a port here. A port that is held on all addresses conflicts with one on any single address. */
  #holder(protocol: string, hostIp: string, port: number): string | null {
    for (const [key, { holder }] of this.#held) {
      const ip = key.split('/')[1]!
      if (addressesOverlap(ip, hostIp) && key === keyOf(protocol, ip, port)) return holder()
    }
    return null
  }

  /** Binds the same port number on all addresses of the request, or on none. */
  async #bindAll({ owner, how, p, hostIps }: BindRequest, port: number): Promise<void> {
    const bound: PortPublication[] = []
    try {
      for (const hostIp of hostIps) {
        await this.#bind(owner, { ...p, hostIp, hostPort: port }, how)
        bound.push({ ...p, hostIp, hostPort: port })
      }
    } catch (e) {
      this.release(owner, bound)
      throw e
    }
  }

  async #bind(owner: string, p: PortPublication, { isServed, holder }: ReserveOptions): Promise<void> {
    const { hostIp, hostPort: port } = p
    const key = keyOf(p.protocol, hostIp, port)
    if (this.#held.has(key)) throw portInUse(hostIp, port, p.protocol)
    this.#held.set(key, { owner, holder, fd: null }) // taken from here on, even while the system call is running
    const listening = { protocol: p.protocol, address: hostIp, port, listen: true, reuseAddress: true }
    try {
      let fd: number
      try {
        fd = await this.native.netSocket(null, socketOf(p, isServed(hostIp)))
      } catch (e) {
        if (p.protocol === 'udp' || !hasErrno(e, 'EADDRINUSE')) throw e
        // Perhaps only connections of a former server use the port, in TIME_WAIT. These do not stop a listening socket
        // with SO_REUSEADDR, while another listener still does.
        fd = await this.native.netSocket(null, listening)
      }
      this.#held.set(key, { owner, holder, fd })
    } catch (e) {
      // A kernel without SCTP has no listener that could conflict.
      if (p.protocol === 'sctp' && hasErrno(e, 'EPROTONOSUPPORT', 'ESOCKTNOSUPPORT')) return
      this.#held.delete(key)
      if (hasErrno(e, 'EADDRINUSE')) throw portInUse(hostIp, port, p.protocol)
      if (hasErrno(e, 'EADDRNOTAVAIL'))
        throw invalid(
          'noSuchHostAddress',
          `cannot publish on ${socketText(hostIp, port)}: cannot assign requested address: this host has no address ${hostIp}`,
          {
            hostIp,
          },
        )
      throw internal(
        'portReservation',
        `cannot bind ${socketText(hostIp, port)}/${p.protocol}`,
        { hostIp, port },
        { cause: e },
      )
    }
  }
}

/**
 * The socket that holds a port. It is bound without SO_REUSEADDR and does not listen, so that nobody else can bind the
 * port and stray packets are answered with a reset.
 */
function socketOf({ protocol, hostIp, hostPort }: PortPublication, isServed: boolean): SocketRequest {
  const socket = { protocol, address: hostIp, port: hostPort }
  return isServed && protocol === 'tcp' ? { ...socket, listen: true, reuseAddress: true } : socket
}

/**
 * The number of ports that would do. Publications with the fewest are served first, so that none loses its only port to
 * another one.
 */
const choices = (p: PortPublication): number =>
  p.hostPort === 0 ? Number.MAX_SAFE_INTEGER : (p.hostPortEnd ?? p.hostPort) - p.hostPort

const keyOf = (protocol: string, hostIp: string, port: number): string => `${protocol}/${hostIp}/${port}`

interface BindRequest {
  readonly owner: string
  readonly how: ReserveOptions
  readonly p: PortPublication
  readonly hostIps: readonly string[]
}

const ALL = ['0.0.0.0', '::']

const addressesOverlap = (a: string, b: string): boolean =>
  a === b || (isV6(a) === isV6(b) && (ALL.includes(a) || ALL.includes(b)))

/** Groups the publications that differ only in their address, and can get the same host port. */
function samePortGroups(ports: readonly PortPublication[], withIpv6: boolean): PortPublication[][] {
  const byRequest = new Map<string, PortPublication[][]>()
  for (const p of ports) {
    const key = [p.protocol, p.containerPort, p.hostPort, p.hostPortEnd].join()
    const groups = byRequest.getOrInsert(key, [])
    const own = normalAddresses(p, withIpv6)
    const conflicts = (other: PortPublication): boolean =>
      normalAddresses(other, withIpv6).some((a) => own.some((b) => addressesOverlap(a, b)))
    const last = groups.at(-1)
    if (last && !last.some(conflicts)) last.push(p)
    else groups.push([p])
  }
  return [...byRequest.values()].flat()
}

const socketText = (host: string, port: number): string => joinHostPort({ host, port })

function normalAddresses(p: PortPublication, withIpv6: boolean): string[] {
  const ip = parseIp(p.hostIp)
  if (p.hostIp !== '' && ip === null)
    throw invalid('publishAddress', `cannot publish on "${p.hostIp}": give an address of this host, or none for all`, {
      hostIp: p.hostIp,
    })
  if (p.hostPort < 0 || p.hostPort > 65535 || p.containerPort < 1 || p.containerPort > 65535)
    throw invalid('portNumber', `cannot publish ${p.hostPort}:${p.containerPort}: ports are 1 to 65535`, {})
  if (ip !== null) return [formatIp(ip)]
  return withIpv6 ? ['0.0.0.0', '::'] : ['0.0.0.0']
}

const portInUse = (hostIp: string, port: number, protocol: string, holder = '') =>
  conflict(
    'portInUse',
    `Bind for ${socketText(hostIp, port)} failed: port is already allocated: ${protocol} ${port} is in use on this host${holder && ` by ${holder}`}, choose another or stop what holds it`,
    { hostIp, hostPort: port, protocol },
  )
