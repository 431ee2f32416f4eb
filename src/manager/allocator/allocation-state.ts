import type { Cluster, IPAMConfig, Network, Node, PortConfig, Service, Task } from '#proto'
import { IPAMOptions, PublishMode } from '#proto'
import { AddressPool } from '../ipam/address-pool.js'
import { parseCidr } from '../ipam/cidr.js'
import { parseRoutes, routesOf } from '../ipam/host-routes.js'
import { nameOf, VNI_MAX, VNI_MIN, VNI_OPTION } from '../ipam/networks.js'
import { SubnetPool } from '../ipam/subnet-pool.js'

/** The range of published ports that the allocator chooses from. */
export const PORT_MIN = 30_000
/** The highest port of that range. */
export const PORT_MAX = 32_767
/** The range of nodes' ingress indexes. They are used in packet marks. */
const INDEX_MAX = 65_000

const DEFAULT_POOL = ['10.0.0.0/8']
const DEFAULT_SUBNET_BITS = 24
/** Stands for an IPv6 subnet that is still to be chosen. */
const ANY_V6 = '::'

/** What was allocated, or why allocation failed. */
export type Outcome<T> = { readonly ok: true; readonly value: T } | Failure
interface Failure {
  readonly ok: false
  readonly reason: string
  /** Set if that network has no free address. */
  readonly fullNetworkId?: string
}
const failure = (reason: string): Failure => ({ ok: false, reason })
const success = <T>(value: T): Outcome<T> => ({ ok: true, value })

interface AllocatedNetwork {
  readonly name: string
  readonly isIngress: boolean
  readonly pools: readonly AddressPool[]
  readonly subnets: readonly string[]
  readonly vnis: readonly number[]
}

/**
 * All allocations of the cluster: VNIs, subnets, addresses, ports and node indexes. It does no I/O. It is restored from
 * objects, so managers that have applied the same log have the same state, and nothing is allocated twice.
 */
export class AllocationState {
  readonly #networks = new Map<string, AllocatedNetwork>()
  readonly #subnets = new SubnetPool()
  readonly #vnis = new Set<number>()
  /** Owner (task or service) → network and CIDR of each address it has. */
  readonly #addresses = new Map<string, Map<string, string>>()
  /** "protocol/port" → service. */
  readonly #ports = new Map<string, string>()
  readonly #portsOfService = new Map<string, Set<string>>()
  readonly #indexes = new Map<string, number>()
  readonly #indexesUsed = new Set<number>()
  /** By node id. Automatic subnets avoid them. */
  readonly #routes = new Map<string, readonly string[]>()
  #clusterId = ''
  #nextVni = VNI_MIN
  #nextPort = PORT_MIN

  constructor() {
    this.#subnets.configure(DEFAULT_POOL, DEFAULT_SUBNET_BITS)
  }

  // ---------------------------------------------------------------- restoring from the store

  restoreCluster(cluster: Cluster): void {
    this.#clusterId = cluster.id
    this.#subnets.configure(
      cluster.defaultAddressPool.length > 0 ? cluster.defaultAddressPool : DEFAULT_POOL,
      cluster.subnetSize || DEFAULT_SUBNET_BITS,
    )
  }

  hasNetwork(id: string): boolean {
    return this.#networks.has(id)
  }

  /**
   * Records a network's allocations (none without driver state). Idempotent. They survive the growth of its subnets.
   */
  restoreNetwork(network: Network): void {
    const known = this.#networks.get(network.id)
    const isSame = known?.subnets.join() === (network.ipam?.configs ?? []).map((c) => c.subnet).join()
    if (network.driverState === null || (known && isSame)) return
    if (known) this.removeNetwork(network.id)
    const configs = network.ipam?.configs.filter((c) => parseCidr(c.subnet) !== null) ?? []
    for (const c of configs) this.#subnets.use(c.subnet)
    for (const vni of network.vnis) {
      this.#vnis.add(vni)
      // After a leader change, recently released ids are not reused at once either.
      if (vni >= this.#nextVni) this.#nextVni = vni >= VNI_MAX ? VNI_MIN : vni + 1
    }
    const pools = configs.map((c) => new AddressPool(c))
    for (const old of known?.pools ?? []) for (const pool of pools) pool.seek(old.next, 0)
    this.#networks.set(network.id, {
      name: nameOf(network),
      isIngress: network.spec?.ingress ?? false,
      pools,
      subnets: configs.map((c) => c.subnet),
      vnis: network.vnis,
    })
    if (!known) return
    for (const [owner, held] of this.#addresses)
      for (const [address, networkId] of held) if (networkId === network.id) this.#claim(owner, networkId, address)
  }

  /** Lets allocation continue after these addresses, as it did on the leader that allocated them. */
  continueAfter(addresses: readonly (readonly [networkId: string, address: string])[]): void {
    for (const [networkId, address] of addresses)
      for (const pool of this.#networks.get(networkId)?.pools ?? []) pool.seek(address, 1)
  }

  removeNetwork(id: string): void {
    const network = this.#networks.get(id)
    if (network === undefined) return
    for (const subnet of network.subnets) this.#subnets.release(subnet)
    for (const vni of network.vnis) this.#vnis.delete(vni)
    this.#networks.delete(id)
  }

  /**
   * Gives the owner exactly these addresses. The store is authoritative: an address that was allocated to another owner
   * is revoked. Returns those owners, whose pending writes must be cancelled.
   */
  setAddresses(owner: string, wanted: readonly (readonly [networkId: string, address: string])[]): readonly string[] {
    this.releaseAddresses(owner)
    const losers: string[] = []
    for (const [networkId, address] of wanted) {
      if (this.#claim(owner, networkId, address)) continue
      const pool = this.#networks.get(networkId)?.pools.find((p) => p.contains(address))
      const loser = pool?.ownerOf(address) ?? null
      if (loser === null) continue
      this.#release(loser, networkId, address)
      losers.push(loser)
      this.#claim(owner, networkId, address)
    }
    return losers
  }

  /** Gives the owner those of the addresses that are free. */
  claimIfFree(owner: string, addresses: readonly (readonly [networkId: string, address: string])[]): void {
    for (const [networkId, address] of addresses) this.#claim(owner, networkId, address)
  }

  /** Returns whether anything became free. */
  releaseAddresses(owner: string): boolean {
    const held = this.#addresses.get(owner)
    if (held === undefined) return false
    this.#addresses.delete(owner)
    for (const [address, networkId] of held)
      for (const pool of this.#networks.get(networkId)?.pools ?? []) pool.release(address, owner)
    return held.size > 0
  }

  setPorts(serviceId: string, ports: readonly PortConfig[]): void {
    this.releasePorts(serviceId)
    for (const p of ports)
      if (p.publishMode === PublishMode.INGRESS && p.publishedPort !== 0) this.#reservePort(serviceId, portKey(p))
  }

  releasePorts(serviceId: string): void {
    for (const key of this.#portsOfService.get(serviceId) ?? [])
      if (this.#ports.get(key) === serviceId) this.#ports.delete(key)
    this.#portsOfService.delete(serviceId)
  }

  restoreNode(node: Node): void {
    this.#routes.set(node.id, routesOf(node))
    if (node.ingressIndex === 0) return
    const present = this.#indexes.get(node.id)
    if (present !== undefined) this.#indexesUsed.delete(present)
    this.#indexes.set(node.id, node.ingressIndex)
    this.#indexesUsed.add(node.ingressIndex)
  }

  removeNode(id: string): void {
    this.#routes.delete(id)
    const index = this.#indexes.get(id)
    if (index === undefined) return
    this.#indexes.delete(id)
    this.#indexesUsed.delete(index)
  }

  // ---------------------------------------------------------------- allocating

  /** Allocates subnets, gateways and VNIs for an overlay network: all or nothing. */
  allocateNetwork(network: Network, isOverlay: boolean): Outcome<Network> {
    const spec = network.spec
    const driver = spec?.driverConfig
    const wanted = spec?.ipam?.configs ?? []
    if (!isOverlay)
      return success({
        ...network,
        driverState: { name: driver?.name ?? '', options: driver?.options ?? {} },
        ipam: spec?.ipam ?? IPAMOptions.create(),
      })
    const isV6 = (c: IPAMConfig): boolean => c.subnet.includes(':')
    const orAny = (configs: readonly IPAMConfig[], subnet = ''): readonly IPAMConfig[] =>
      configs.length > 0 ? configs : [{ subnet, range: '', gateway: '', reserved: {} }]
    // IPv4 subnets come first. Subnets of a family that the network does not have are left out.
    const requested: readonly IPAMConfig[] = [
      ...(spec?.ipv4Disabled ? [] : orAny(wanted.filter((c) => !isV6(c)))),
      ...(spec?.ipv6Enabled ? orAny(wanted.filter(isV6), ANY_V6) : []),
    ]
    const configs: IPAMConfig[] = []
    const vnis: number[] = []
    const undo = (reason: string): Outcome<Network> => {
      for (const c of configs) this.#subnets.release(c.subnet)
      for (const vni of vnis) this.#vnis.delete(vni)
      return failure(reason)
    }
    const requestedVnis = (driver?.options[VNI_OPTION] ?? '')
      .split(',')
      .filter((v) => /^\d+$/.test(v))
      .map(Number)
    for (const config of requested) {
      let subnet: string | null = config.subnet
      if (subnet === '' || subnet === ANY_V6) {
        subnet = subnet === '' ? this.#allocateSubnet(network) : this.#subnets.allocateUniqueLocal(this.#clusterId)
        if (subnet === null)
          return undo(`no free subnet for network ${nameOf(network)}: the default address pools are exhausted`)
      } else {
        if (parseCidr(subnet) === null) return undo(`subnet ${subnet} of network ${nameOf(network)} is malformed`)
        if (!this.#subnets.isFree(subnet))
          return undo(`subnet ${subnet} of network ${nameOf(network)} overlaps with another network of the cluster`)
        this.#subnets.use(subnet)
      }
      const allocated = { ...config, subnet }
      configs.push({ ...allocated, gateway: new AddressPool(allocated).gateway })
      const vni = this.#allocateVni(requestedVnis[vnis.length])
      if (vni === null) return undo(`no free VXLAN id for network ${nameOf(network)}`)
      vnis.push(vni)
    }
    return success({
      ...network,
      driverState: {
        name: driver?.name || 'overlay',
        options: { ...(driver?.options ?? {}), [VNI_OPTION]: vnis.join(',') },
      },
      ipam: {
        driver: {
          name: spec?.ipam?.driver?.name || 'default',
          options: spec?.ipam?.driver?.options ?? {},
        },
        configs,
      },
      vnis,
    })
  }

  /** Releases what `allocateNetwork` allocated, after a failed write. */
  releaseNetwork(network: Network): void {
    for (const c of network.ipam?.configs ?? []) this.#subnets.release(c.subnet)
    for (const vni of network.vnis) this.#vnis.delete(vni)
  }

  /** Allocates one address of each family that the network has: all or nothing. */
  allocateAddresses(
    owner: string,
    networkId: string,
    requested: readonly string[] = [],
    { mayBeReserved = false } = {},
  ): Outcome<readonly string[]> {
    const network = this.#networks.get(networkId)
    if (network === undefined) return failure(`network ${networkId} has no addresses yet`)
    const taken: string[] = []
    const undo = (reason: string): Failure => {
      for (const address of taken) this.#release(owner, networkId, address)
      return failure(reason)
    }
    for (const address of requested) {
      const pool = network.pools.find((p) => p.contains(address))
      if (pool === undefined) return undo(`address ${address} is not in a subnet of network ${network.name}`)
      const cidr = `${address.split('/')[0]}/${pool.subnet.prefix}`
      if ((pool.isReserved(address) && !mayBeReserved) || !this.#claim(owner, networkId, cidr))
        return undo(`address ${address} is in use in network ${network.name}`)
      taken.push(cidr)
    }
    for (const family of [4, 6] as const) {
      const pools = network.pools.filter((p) => p.subnet.bits === (family === 4 ? 32 : 128))
      if (pools.length === 0 || taken.some((a) => pools.some((p) => p.contains(a)))) continue
      const address = firstOf(pools, (p) => p.allocate(owner))
      if (address === null) {
        const used = pools.reduce((sum, p) => sum + p.usage.used, 0)
        const total = pools.reduce((sum, p) => sum + p.usage.total, 0)
        return {
          ...undo(`no free address in network ${network.name} (${used} of ${total} in use)`),
          fullNetworkId: networkId,
        }
      }
      this.#record(owner, networkId, address)
      taken.push(address)
    }
    return success(taken)
  }

  releaseAddress(owner: string, networkId: string, address: string): void {
    this.#release(owner, networkId, address)
  }

  /**
   * Decides about the service's published ports: fixed ones are checked, others keep what they had or get a free one.
   * It takes all of them or none.
   */
  allocatePorts(service: Service): Outcome<PortConfig[]> {
    const requested = service.spec?.endpoint?.ports ?? []
    const had = service.endpoint?.ports ?? []
    const before = [...(this.#portsOfService.get(service.id) ?? [])]
    this.releasePorts(service.id)
    const undo = (reason: string): Outcome<PortConfig[]> => {
      this.releasePorts(service.id)
      for (const key of before) this.#reservePort(service.id, key)
      return failure(reason)
    }
    const ports: PortConfig[] = []
    // Fixed ports come first: a chosen port must not be one that the same service asks for by number.
    for (const p of requested)
      if (p.publishMode === PublishMode.INGRESS && p.publishedPort !== 0) {
        const owner = this.#ports.get(portKey(p))
        if (owner !== undefined) return undo(`port ${p.publishedPort} is already in use by service ${owner}`)
        this.#reservePort(service.id, portKey(p))
      }
    for (const p of requested) {
      if (p.publishMode !== PublishMode.INGRESS || p.publishedPort !== 0) {
        ports.push(p)
        continue
      }
      const previous = had.find(
        (h) =>
          h.publishMode === PublishMode.INGRESS &&
          h.protocol === p.protocol &&
          h.targetPort === p.targetPort &&
          h.name === p.name &&
          h.publishedPort >= PORT_MIN &&
          h.publishedPort <= PORT_MAX &&
          !this.#ports.has(portKey(h)),
      )
      const publishedPort = previous?.publishedPort ?? this.#freePort(p)
      if (publishedPort === null) return undo(`no free port between ${PORT_MIN} and ${PORT_MAX}`)
      const port = { ...p, publishedPort }
      this.#reservePort(service.id, portKey(port))
      ports.push(port)
    }
    return success(ports)
  }

  allocateIndex(nodeId: string): number | null {
    const present = this.#indexes.get(nodeId)
    if (present !== undefined) return present
    for (let index = 1; index <= INDEX_MAX; index++) {
      if (this.#indexesUsed.has(index)) continue
      this.#indexes.set(nodeId, index)
      this.#indexesUsed.add(index)
      return index
    }
    return null
  }

  // ---------------------------------------------------------------- internals

  #claim(owner: string, networkId: string, address: string): boolean {
    const pool = this.#networks.get(networkId)?.pools.find((p) => p.contains(address))
    // If the network is already removed, its address cannot conflict.
    if (pool === undefined) return true
    if (!pool.claim(address, owner)) return false
    this.#record(owner, networkId, address)
    return true
  }

  #record(owner: string, networkId: string, address: string): void {
    this.#addresses.getOrInsertComputed(owner, () => new Map()).set(address, networkId)
  }

  #release(owner: string, networkId: string, address: string): void {
    for (const pool of this.#networks.get(networkId)?.pools ?? []) pool.release(address, owner)
    const held = this.#addresses.get(owner)
    held?.delete(address)
    if (held?.size === 0) this.#addresses.delete(owner)
  }

  #allocateSubnet(network: Network): string | null {
    const routes = parseRoutes(new Set([...this.#routes.values()].flat()))
    if (network.spec?.ingress) return this.#subnets.allocateIngress(routes)
    // Swarm gives the first subnet to the ingress network, so scripts expect 10.0.1.0/24 for their first network.
    return this.#subnets.allocate(routes, { skipFirst: [...this.#networks.values()].some((n) => n.isIngress) })
  }

  #allocateVni(requested: number | undefined): number | null {
    if (requested !== undefined && requested <= VNI_MAX && !this.#vnis.has(requested)) {
      this.#vnis.add(requested)
      return requested
    }
    for (let i = VNI_MIN; i <= VNI_MAX; i++) {
      const vni = this.#nextVni
      this.#nextVni = vni >= VNI_MAX ? VNI_MIN : vni + 1
      if (this.#vnis.has(vni)) continue
      this.#vnis.add(vni)
      return vni
    }
    return null
  }

  #reservePort(serviceId: string, key: string): void {
    this.#ports.set(key, serviceId)
    this.#portsOfService.getOrInsertComputed(serviceId, () => new Set()).add(key)
  }

  #freePort(port: PortConfig): number | null {
    for (let i = PORT_MIN; i <= PORT_MAX; i++) {
      const publishedPort = this.#nextPort
      this.#nextPort = publishedPort >= PORT_MAX ? PORT_MIN : publishedPort + 1
      if (!this.#ports.has(portKey({ ...port, publishedPort }))) return publishedPort
    }
    return null
  }
}

const portKey = (p: PortConfig): string => `${p.protocol}/${p.publishedPort}`
const firstOf = <T, R>(items: readonly T[], fn: (item: T) => R | null): R | null => {
  for (const item of items) {
    const result = fn(item)
    if (result !== null) return result
  }
  return null
}

/** A task's addresses, by network. */
export const addressesOf = (task: Task): readonly (readonly [string, string])[] =>
  task.networks.flatMap((a) => a.addresses.map((address) => [a.network?.id ?? '', address] as const))
