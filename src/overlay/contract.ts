import type { ClusterMembers, DataPath, Network, NetworkPolicy, NetworkUpdate } from '#proto'
import type { ProbeRequestJson, ProbeResponseJson } from '../common/api/service-trace.js'

/** A block of a network's IPv4 or IPv6 addresses. There may be several of each family; those of IPv4 come first. */
export interface IpamPool {
  readonly subnet: string
  /** Whether the subnet was chosen here, so that nobody relies on its addresses. */
  readonly isAutomatic?: boolean
  readonly range?: string
  readonly gateway?: string
  readonly reserved?: Readonly<Record<string, string>>
  /** The name that the IPAM plugin gave the pool, if a plugin keeps the network's addresses. */
  readonly poolId?: string
}

/** A network of this host only (bridge, host, none, macvlan, a plugin's), as the Engine API describes it. */
export interface LocalNetworkSpec {
  readonly name: string
  /**
   * The driver: bridge, macvlan, or the name of a plugin that is a NetworkDriver. The networks host and none exist from
   * the start.
   */
  readonly driver: string
  readonly internal: boolean
  readonly attachable: boolean
  /** Whether endpoints get an IPv6 address too. Without it, IPv6 pools are left out. */
  readonly ipv6: boolean
  /** Whether the network has no IPv4 subnet, and its endpoints no IPv4 address. */
  readonly isIpv4Disabled?: boolean | undefined
  readonly ipam: {
    /** The IPAM driver: "default", "null" (no addresses), or the name of a plugin that is an IpamDriver. */
    readonly driver: string
    readonly options: Readonly<Record<string, string>>
    readonly pools: readonly IpamPool[]
    /**
     * IPv6 pools that were given to a network without IPv6. They are shown. An address in them can be asked for and is
     * not given, as with dockerd.
     */
    readonly idlePools?: readonly IpamPool[]
  }
  readonly options: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
  readonly configOnly: boolean
  readonly configFrom: string | null
}

/** A network as it is recorded. */
export interface NetworkRecord extends LocalNetworkSpec {
  /** The id, which has 64 hexadecimal digits (local) or 25 characters of base 36 (swarm). */
  readonly id: string
  readonly scope: 'local' | 'swarm'
  readonly createdMs: number
  readonly ingress: boolean
  /** Whether this is the network that connects gateways to tasks. It has no names. */
  readonly isGateway?: boolean
  /** The VXLAN ids and the like of networks of the cluster. */
  readonly driverState: Readonly<Record<string, string>>
  /**
   * Whether this cluster network may have been removed meanwhile, since this node gets no updates for it: it has no
   * task or container here yet, or only ones that are leaving.
   */
  readonly isUnsure?: boolean
}

/** A container's connection to a network. */
export interface EndpointRecord {
  readonly networkId: string
  readonly endpointId: string
  readonly sandboxId: string
  readonly name: string
  readonly macAddress: string
  /** Addresses without prefix length. They are empty, and the lengths 0, if there is none. */
  readonly ipv4Address: string
  readonly ipv4PrefixLength: number
  readonly gateway: string
  readonly ipv6Address: string
  readonly ipv6PrefixLength: number
  readonly ipv6Gateway: string
  readonly aliases: readonly string[]
  /** All names by which the endpoint is found on this network. */
  readonly dnsNames: readonly string[]
  readonly interfaceName: string
}

/** How a container is to be connected. */
export interface JoinRequest {
  /**
   * The wanted address without prefix length; for tasks it is the managers' choice. By default it is the next one of
   * the pool.
   */
  readonly ipv4Address?: string
  readonly ipv6Address?: string
  /** The static addresses of other containers, running or not. None of them is chosen automatically. */
  readonly reservedAddresses?: readonly string[]
  /** Additional addresses of 169.254.0.0/16 or fe80::/10. */
  readonly linkLocalAddresses?: readonly string[]
  readonly macAddress?: string
  readonly aliases?: readonly string[]
  /** Names that only this container has for others on the network, from alias to name. The others need not exist. */
  readonly links?: Readonly<Record<string, string>>
  readonly driverOptions?: Readonly<Record<string, string>>
  /** Decides about the default route: the highest priority wins, and among equal ones the network's name decides. */
  readonly gatewayPriority?: number
}

/** A port to publish on the host. */
export interface PortPublication {
  readonly containerPort: number
  readonly protocol: 'tcp' | 'udp' | 'sctp'
  /**
   * The host's address. Empty means all addresses of both families, which gives two publications with the same port
   * number.
   */
  readonly hostIp: string
  /** The host's port, or 0 for any port of 32768-60999. */
  readonly hostPort: number
  /** The last port, if it is a range. */
  readonly hostPortEnd?: number
}

/** A legacy link: another container's names, and its ports, which are open even without icc. */
export interface SandboxLink {
  readonly address: string
  readonly names: readonly string[]
  readonly ports: readonly { readonly protocol: 'tcp' | 'udp' | 'sctp'; readonly port: number }[]
}

/** A container's networking as the engine asks for it. */
export interface SandboxSpec {
  /** The container's id. */
  readonly id: string
  /** The container's name, by which it is found on every user-defined network that it joins. */
  readonly name: string
  readonly hostname: string
  readonly domainname: string
  /** The container's stack. A name that several stacks use resolves to this stack's service. */
  readonly stack?: string | undefined
  /**
   * The network namespace: "private" is one of its own, "host" is the host's, and "none" is its own with only lo. With
   * `shareWith` it is that of another container.
   */
  readonly mode: 'private' | 'host' | 'none' | { readonly shareWith: string }
  readonly dns: {
    readonly servers: readonly string[]
    readonly search: readonly string[]
    readonly options: readonly string[]
  }
  readonly extraHosts: readonly string[]
  readonly links?: readonly SandboxLink[]
  readonly sysctls: Readonly<Record<string, string>>
  /** The directory for the container's /etc/hosts, /etc/resolv.conf and /etc/hostname. */
  readonly filesDir: string
}

/** The service that a container runs for. It comes from the task, since an image can set a container's labels. */
export interface SandboxOwner {
  readonly serviceId: string
  /** The service's stack, or "" for a service outside any stack. */
  readonly stack: string
  /** The container accepts no new connections from the host or the routing mesh. Other containers still reach it. */
  readonly arePortsClosed?: boolean
  /** The sandbox belongs to a deployer's build, and to no service. It reaches link-local addresses only with a grant. */
  readonly isBuild?: boolean
}

/** The connections that a container of a service has, or has had lately. */
export interface ServiceConnections {
  readonly serviceId: string
  /** Whether the container has connected to the outside, other than for DNS or NTP. */
  readonly hasOutbound: boolean
  /** Whether another container has connected to this one. */
  readonly hasInbound: boolean
}

/** A container's networking as it is. */
export interface Sandbox {
  readonly id: string
  /** The path of the network namespace for the runtime; null in host mode. */
  readonly netnsPath: string | null
  readonly endpoints: readonly EndpointRecord[]
  /** The published ports, with the numbers that they got. */
  readonly ports: readonly PortPublication[]
}

/** The counters of one interface. */
export interface InterfaceStats {
  readonly name: string
  readonly rxBytes: number
  readonly rxPackets: number
  readonly rxErrors: number
  readonly rxDropped: number
  readonly txBytes: number
  readonly txPackets: number
  readonly txErrors: number
  readonly txDropped: number
}

/** Whether another node has answered a probe of the data path. */
export interface PeerProbe {
  readonly nodeId: string
  /** Whether the probe goes through the WireGuard tunnels instead of plain VXLAN. */
  readonly isTunnel: boolean
  readonly isReachable: boolean
}

/** An address of one of the host's interfaces, which may be down. */
export interface HostAddress {
  readonly address: string
  readonly prefix: number
  readonly dev: string
}

/** What `shoal network doctor` found on one node. */
export interface NetworkProblem {
  readonly kind:
    | 'dataPath'
    | 'device'
    | 'encryption'
    | 'forwarding'
    | 'name'
    | 'pathMtu'
    | 'publishedPort'
    | 'subnet'
    | 'setup'
    | 'unreachable'
    | 'virtualAddress'
  /** The network's name; "" if all are concerned. Several are separated by commas. */
  readonly network: string
  /** The host name of the node at the other end; "" if the problem concerns only this node. */
  readonly peer: string
  /** The peer's node id, if the peer is unreachable, since host names are not unique. */
  readonly peerId?: string
  readonly cause: string
  /** What the operator can do about it. */
  readonly remedy: string
}

/**
 * The service for all networking of one host. A sandbox is the networking of one container. Local networks and
 * sandboxes are durable: after a restart of the daemon the same sandboxes are found again (live ones untouched, dead
 * ones of `keep` forgotten). Plugin allocations are recorded, so that they are always released
 * (plugins/pending-releases.ts). Errors: conflict `networkNameInUse`, forbidden `networkInUse` | `predefinedNetwork`,
 * conflict `portInUse` naming address, port and protocol, invalid `subnetOverlap`, unavailable `noFreeAddress` naming
 * the network, notFound `noSuchPlugin`, and what plugins say (`pluginFailed`, `pluginUnreachable`, `pluginTimeout`).
 */
export interface NetworkService {
  /**
   * Starts the service. `keep` has the ids of the sandboxes whose containers still run. Everything else of ours is
   * removed from the kernel.
   */
  start(keep: ReadonlySet<string>): Promise<void>
  /** Leaves the sandboxes of running containers as they are. */
  stop(): Promise<void>

  /**
   * Creates a network. `sameName`: other networks may have the same name, and differ by id. `id`: the id of a network
   * migrated from another engine; if its bridge still exists, it is used.
   */
  createNetwork(spec: LocalNetworkSpec, sameName?: boolean, id?: string): Promise<NetworkRecord>
  removeNetwork(id: string): Promise<void>
  /**
   * Gives a network of this host a wider subnet, whether it is in use or not. @throws invalid `ipam`, forbidden
   * `subnetOverlap` | `notResizable`
   */
  resizeNetwork(id: string, subnet: string): Promise<NetworkRecord>
  /** The networks of this host, and those of the cluster that this node takes part in. */
  networks(): readonly NetworkRecord[]
  /**
   * Finds a network by its full id, its name, or the beginning of its id. @throws notFound `noSuchNetwork`, invalid
   * `ambiguousNetwork`
   */
  findNetwork(reference: string): NetworkRecord
  /**
   * Fetches an attachable swarm network from the managers, if they have it. A node drops such a network when its last
   * container leaves it. @throws unavailable while no manager is reachable
   */
  fetchSwarmNetwork?(name: string): Promise<void>
  endpoints(networkId: string): readonly EndpointRecord[]

  /**
   * Creates a sandbox. `users` is the path of the user namespace that a new network namespace belongs to, by default
   * the daemon's.
   */
  createSandbox(spec: SandboxSpec, users?: string): Promise<Sandbox>
  sandbox(id: string): Sandbox | null
  /**
   * Applies the cluster's network policy to a container: to its present sandbox, and to those of later starts.
   * @throws unavailable `noNetworkPolicy` for a build whose stack the policy does not isolate yet
   */
  setSandboxOwner(id: string, owner: SandboxOwner): Promise<void>
  /** Frees what `setSandboxOwner` keeps for later starts. Call it when the container is removed. */
  forgetSandboxOwner(id: string): void
  /** Returns one entry for each container of a stack that has a network namespace of its own. */
  connectionsOf(stack: string): Promise<readonly ServiceConnections[]>
  join(sandboxId: string, networkId: string, request: JoinRequest): Promise<EndpointRecord>
  leave(sandboxId: string, networkId: string): Promise<void>
  /** Replaces the container's published ports: all of them or none. Resolves with the numbers that they got. */
  publish(sandboxId: string, ports: readonly PortPublication[]): Promise<readonly PortPublication[]>
  /** Replaces the container's legacy links. */
  setLinks(sandboxId: string, links: readonly SandboxLink[]): Promise<void>
  /**
   * Sets the sysctls that `createSandbox` has not: those of single interfaces, and those in another sandbox's namespace.
   * Call it once the sandbox has joined its networks. @throws invalid `badSysctl`
   */
  applySysctls(sandboxId: string): Promise<void>
  /** Frees addresses, ports, interfaces and namespace. Idempotent. */
  deleteSandbox(id: string): Promise<void>
  stats(sandboxId: string): Promise<readonly InterfaceStats[]>
  rename(sandboxId: string, name: string): Promise<void>

  // -------- the cluster's side; state comes from managers and is kept on disk, so that it is served while none answers
  /**
   * Tells the service that this node has joined a cluster, or is in one again. `dataPathAddress` is the source of its
   * VXLAN packets.
   */
  clusterJoined(self: { readonly nodeId: string; readonly dataPathAddress: string }): Promise<void>
  /**
   * Tells the service that this node has left its cluster. All networks of the cluster are removed with their state.
   */
  clusterLeft(): Promise<void>
  applyMembers(members: ClusterMembers): Promise<void>
  /** Replaces the cluster's network policy. Resolves when the kernel enforces it for running containers. */
  applyNetworkPolicy(policy: NetworkPolicy): Promise<void>
  /** Returns how many members the last list had, even if that was before a restart. */
  memberCount(): number
  /**
   * The public keys of this node's tunnels, for the other nodes. The tunnels carry encrypted networks. Empty if this
   * node cannot encrypt.
   */
  dataPathKeys(): Promise<string[]>
  /** Whether this host has the kernel's WireGuard or wireguard-go. */
  hasWireGuard(): Promise<boolean>
  /**
   * Before a join: tests the WireGuard tunnel to a manager. @throws conflict `noHandshake`, which names the port
   */
  checkHandshake(exchangeKeys: KeyExchange): Promise<void>
  /** The manager's side of that test. Returns this node's end of the tunnel. */
  addJoiningPeer(peer: JoiningPeer): Promise<JoiningPeer>
  /** The MTU of the interface that has this address, or that a router maps it to. */
  linkMtu(address: string): Promise<number>
  /** The cluster's data path, also while no manager answers. Null for the default, and outside a cluster. */
  dataPath(): DataPath | null
  /** Whether overlay networks use the eBPF fast path, and if not, why: one line for `shoal info`. */
  fastPathStatus(): string
  /** The IPv4 ranges that overlay networks should avoid: the host's own routes, and subnets of its bridges. */
  hostRoutes(): Promise<string[]>
  hostAddresses(): Promise<readonly HostAddress[]>
  /**
   * Probes a bounded number of the nodes that this one should exchange overlay traffic with. Null if this node can
   * neither send nor answer probes.
   */
  probePeers(): Promise<readonly PeerProbe[] | null>
  /** Sends echo requests from a container's network namespace. Resolves with the IPv4 addresses that have answered. */
  pingFrom(netns: string, addresses: readonly string[]): Promise<ReadonlySet<string>>
  /** The interface, such as a VPN's, to which the host wrongly routes packets for its own containers; "" if none. */
  divertingInterface(): Promise<string>
  /**
   * Returns why this node cannot set up the devices, tunnels or firewall rules of overlay networks, or "" if it can.
   */
  dataPathError(): string
  /** The ports of the routing mesh, such as "tcp/22", that something else on this host has bound. */
  unservedPorts(): readonly string[]
  /** The cluster's networks that overlap a route of this host, as of the last `hostRoutes`. */
  subnetConflicts(): readonly NetworkProblem[]
  /** Checks that a network driver is built in or a plugin of this host. @throws notFound `noSuchPlugin` */
  requireDriver(driver: string): Promise<void>
  /** Applies a complete or incremental update. Resolves when the kernel has it. */
  applyNetworkUpdate(update: NetworkUpdate): Promise<void>
  /** Withdraws all networks of the cluster but these, as an update would that this node has missed. */
  keepNetworks(ids: readonly string[]): Promise<void>
  /**
   * Makes a network of the cluster usable here before the first update about it has come. A task brings its own copy of
   * the network.
   */
  ensureSwarmNetwork(network: Network): Promise<NetworkRecord>
  /**
   * Checks that the cluster's networks on this node (all, without ids) match the managers' state. `repair`: first
   * recreates what this node can. Returns an empty list if there is no problem.
   */
  examine(networkIds: readonly string[], repair: boolean): Promise<readonly NetworkProblem[]>
  /** Resolves names and pings addresses from a container of this node. @throws conflict `notAttached` */
  probeService(request: ProbeRequestJson): Promise<ProbeResponseJson>
}

/** One end of the tunnel that a host tests before it joins. */
export interface JoiningPeer {
  readonly publicKey: string
  /** Empty behind NAT. */
  readonly dataPathAddress: string
}

/** Gives a manager this host's public key, and returns the manager's end of the tunnel. */
export type KeyExchange = (publicKey: string) => Promise<JoiningPeer & { readonly dataPathPort: number }>
