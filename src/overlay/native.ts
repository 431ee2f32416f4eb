import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import type { InterfaceStats } from './contract.js'
import { runNft } from './firewall/nft.js'
import type { SetSpecs } from './firewall/table-model.js'

/**
 * A single change by rtnetlink. `tolerate` has the names of errors that count as success, such as EEXIST and ENODEV.
 */
export type LinkOperation = { readonly tolerate?: readonly string[] } & (
  | {
      readonly op: 'linkAdd'
      readonly name: string
      readonly kind: 'bridge' | 'veth' | 'vxlan' | 'macvlan' | 'ipvlan' | 'vlan' | 'wireguard'
      readonly mtu?: number
      readonly mac?: string
      readonly up?: boolean
      readonly master?: string
      /** The path of the namespace in which the link is made. */
      readonly netns?: string
      readonly parent?: string
      readonly mode?: string
      /** The flag of an ipvlan link, which says who may talk to whom. */
      readonly flag?: string
      readonly vlanId?: number
      readonly vni?: number
      readonly port?: number
      readonly local?: string
      readonly learning?: boolean
      readonly proxy?: boolean
      readonly udpChecksum?: boolean
      readonly peerName?: string
      readonly peerMac?: string
      readonly peerMtu?: number
      readonly peerNetns?: string
    }
  | {
      readonly op: 'linkSet'
      readonly name: string
      readonly up?: boolean
      readonly mtu?: number
      readonly mac?: string
      /** The link's bridge, or "" to remove the link from its bridge. */
      readonly master?: string
      readonly rename?: string
      readonly netns?: string
      readonly alias?: string
    }
  | { readonly op: 'linkDel'; readonly name: string }
  | {
      readonly op: 'bridgePort'
      readonly name: string
      readonly learning?: boolean
      readonly flood?: boolean
      readonly hairpin?: boolean
      readonly isolated?: boolean
    }
  | {
      readonly op: 'addrAdd' | 'addrDel'
      readonly dev: string
      readonly address: string
      readonly prefix: number
      readonly broadcast?: string
    }
  | {
      readonly op: 'routeReplace' | 'routeDel'
      /** The destination: "default" or a CIDR. */
      readonly to: string
      readonly via?: string
      readonly dev?: string
      readonly onlink?: boolean
      /** The route discards packets. It has neither `via` nor `dev`. */
      readonly blackhole?: boolean
      readonly table?: number
      readonly metric?: number
      readonly source?: string
    }
  | {
      readonly op: 'ruleAdd' | 'ruleDel'
      readonly priority: number
      readonly table: number
      readonly from?: string
      readonly mark?: number
      readonly mask?: number
    }
  | { readonly op: 'neighReplace'; readonly dev: string; readonly address: string; readonly mac: string }
  | { readonly op: 'neighDel'; readonly dev: string; readonly address: string }
  /**
   * A forwarding entry. With `dst` it is in a VXLAN device's own table, and otherwise in that of the bridge that `dev`
   * is a port of.
   */
  | { readonly op: 'fdbReplace' | 'fdbDel'; readonly dev: string; readonly mac: string; readonly dst?: string }
)

/** One change of an overlay network's eBPF fast path. Links are given by name; those that are gone are skipped. */
export type FastPathRequest =
  /** Replaces a subnet's map and programs. `macs[i]` is the address of the container behind `ports[i]`. */
  | {
      readonly op: 'attach'
      readonly vxlan: string
      readonly bridgeMac: string
      readonly macs: readonly string[]
      readonly ports: readonly string[]
    }
  | { readonly op: 'add'; readonly vxlan: string; readonly mac: string; readonly port: string }
  | { readonly op: 'remove'; readonly vxlan: string; readonly mac: string }
  | { readonly op: 'detach'; readonly links: readonly string[] }

/** A network interface, as the kernel lists it. */
export interface LinkState extends InterfaceStats {
  readonly index: number
  readonly kind: string
  readonly mac: string
  readonly mtu: number
  readonly up: boolean
  readonly master: string
  readonly alias: string
  /** The VXLAN id; 0 for other kinds of links. */
  readonly vni: number
}

/** An address of an interface. */
export interface AddressState {
  readonly address: string
  readonly prefix: number
  readonly dev: string
}

/**
 * The metric of the routes that Shoal adds on the host. The kernel replaces only a route with the same destination and
 * metric, so the host's own routes are never replaced, and take precedence.
 */
export const OWN_ROUTE_METRIC = 24_064

/** A route. */
export interface RouteState {
  /** The destination: a CIDR, "default" for IPv4, or "::/0" for IPv6. */
  readonly to: string
  readonly via: string
  readonly dev: string
  readonly table: number
}

/** An entry for a neighbour, or of a bridge's or VXLAN device's table. */
export interface NeighbourState {
  readonly dev: string
  readonly address: string
  readonly mac: string
}

/** A selection of tracked flows. All given conditions have to be met. */
export interface ConntrackFilter {
  readonly protocol?: 'tcp' | 'udp'
  readonly originalDestination?: string
  /** Port numbers in digits; one of them has to fit. */
  readonly originalDestinationPorts?: readonly string[]
  readonly replySources?: readonly string[]
  /**
   * Flows to or from one of these addresses, except TCP connections that are closing. The other end of each established
   * connection is sent a probe, so that an idle connection is reset too.
   */
  readonly removedPeers?: readonly string[]
  /**
   * Whether to select only flows whose destination was translated. With `removedPeers`, it must have been translated to
   * one of them.
   */
  readonly dnatOnly?: boolean
}

/** A tracked connection, as its client has opened it. */
export interface TrackedConnection {
  readonly source: string
  readonly destination: string
  /** The destination's port. */
  readonly port: number
}

/** A command of a family of generic netlink. */
export interface GenericCommand {
  readonly family: string
  readonly version: number
  readonly command: number
  readonly isDump: boolean
}

/** A socket that is to be opened. */
export interface SocketRequest {
  /** The protocol. ICMP is only for echo requests. */
  readonly protocol: 'tcp' | 'udp' | 'sctp' | 'icmp'
  readonly address: string
  readonly port: number
  readonly listen?: boolean
  readonly reuseAddress?: boolean
}

/**
 * The addon's network calls (native/addon/net*.cc). `netns`: the path that a namespace is bound to; null for the
 * daemon's own. Each call runs on a thread of the addon. @throws NativeError
 */
export interface NetNative {
  /**
   * Creates a network namespace. `users` is the path of the user namespace that it belongs to, by default the daemon's
   * own.
   */
  netnsCreate(path: string, sysctls: Readonly<Record<string, string>>, users?: string): Promise<void>
  netnsDelete(path: string): Promise<void>
  netSysctl(netns: string | null, values: Readonly<Record<string, string>>): Promise<void>
  /** Returns an open descriptor, which the caller has to close. */
  netSocket(netns: string | null, socket: SocketRequest): Promise<number>
  /** The same for several sockets: all or none. */
  netSockets(netns: string | null, sockets: readonly SocketRequest[]): Promise<number[]>
  netLink(netns: string | null, operations: readonly LinkOperation[]): Promise<void>
  /**
   * Changes the fast path. If the verifier rejects a program, its log follows the first line of the error's message.
   */
  netFastPath(netns: string, request: FastPathRequest): Promise<void>
  netLinks(netns: string | null): Promise<LinkState[]>
  netAddresses(netns: string | null): Promise<AddressState[]>
  /**
   * Returns a number that is the same as at the last call only if no address or link of the daemon's namespace has
   * changed.
   */
  netAddressVersion(): number
  netRoutes(netns: string | null): Promise<RouteState[]>
  netNeighbours(netns: string | null, family: 'ip' | 'bridge'): Promise<NeighbourState[]>
  /**
   * Runs nft commands as one transaction. All commands that the daemon uses are compiled and sent by netlink
   * (firewall/table-batch.ts); `sets` has the definitions of sets that they use and do not create. Any other text, such
   * as "list ruleset", is run by the host's program nft, whose output is returned.
   */
  netNft(netns: string | null, text: string, sets?: SetSpecs): Promise<string>
  /** Sends netfilter messages that are one transaction. The stage of an error is "message SEQUENCE-NUMBER". */
  netNftSend(netns: string | null, batch: Uint8Array): Promise<void>
  /** Sends a request NFT_MSG_GET*. Returns the messages of the reply: none if the object does not exist. */
  netNftGet(
    netns: string | null,
    type: number,
    family: number,
    attributes: Uint8Array,
    isDump: boolean,
  ): Promise<Buffer>
  /**
   * Sends a request of generic netlink in the daemon's namespace, and returns the messages of a dump. Fails with ENOENT if
   * the kernel lacks the family.
   */
  netGeneric(command: GenericCommand, attributes: Uint8Array): Promise<Buffer>
  /**
   * Sends netfilter messages that are one transaction in each namespace. The result for each is "" for success, or the
   * name of the error.
   */
  netBatch(netns: readonly string[], batch: Uint8Array): Promise<string[]>
  /**
   * Calls back when another process has changed nftables' rules in this process's namespace. It gets the name of that
   * process, and "FAMILY TABLE" of each changed table, or ["*"] if the kernel had to leave some out. `own`: tables of
   * which changed elements of sets are reported too. The returned function ends this. The watch does not keep the
   * process alive.
   */
  netNftWatch(own: readonly string[], changed: (tables: readonly string[], by: string) => void): () => void
  /** The connections with ports that have had a reply. The kernel keeps a closed TCP connection for two minutes. */
  netConntrackList(netns: string): Promise<TrackedConnection[]>
  /** Deletes tracked flows. `netns` is one namespace, or several, of which some may be gone. */
  netConntrackDelete(netns: string | null | readonly string[], filter: ConntrackFilter): Promise<number>
  /**
   * Starts a program in this process's namespace, with these descriptors as its 3, 4, ... The caller owns `stdinFd`, the
   * other end of the program's standard input.
   */
  netRelay(
    program: string,
    args: readonly string[],
    descriptors: readonly number[],
  ): Promise<{ readonly pid: number; readonly stdinFd: number }>
  /** Opens a socket that listens at a path, for root only. The caller has to close it. */
  localListen(path: string): Promise<number>
  /**
   * Sends one message with descriptors to the program that listens there; the descriptors remain the caller's. Resolves
   * with the complete answer.
   */
  localRequest(path: string, text: string, descriptors: readonly number[]): Promise<string>
  /** Waits until a process has ended. `startTicks` is 0 if it does not matter when the process was started. */
  pidfdWait(pid: number, startTicks: 0): Promise<void>
}

/** The errors of the addon, and of Node.js's own calls on files. */
export interface NativeError extends Error {
  /** The name of the error, such as EADDRINUSE. */
  readonly code: string
  readonly errno: number
  readonly syscall: string
  readonly path: string
  /** The stage that has failed. Only errors of the addon have it. */
  readonly stage?: string
}

/** Whether the error is one of a system call. */
export const isNativeError = (caught: unknown): caught is NativeError => caught instanceof Error && 'syscall' in caught

/** Whether the error is one of a system call, with one of these names. */
export const hasErrno = (caught: unknown, ...codes: string[]): boolean =>
  caught instanceof Error && codes.includes((caught as Partial<NativeError>).code ?? '')

/** The path of a program that is built beside the addon. */
export const nativeProgram = (name: string): string => fileURLToPath(new URL(`../../native/${name}`, import.meta.url))

let loaded: NetNative | null = null

/** Loads the addon. Nothing else in this package does. @throws if it was not built */
export function loadNetNative(): NetNative {
  if (loaded) return loaded
  const addon = createRequire(import.meta.url)('../../native/shoal.node') as Omit<NetNative, 'netNft'>
  loaded = { ...addon, netNft: (netns, text, sets) => runNft(addon, netns, text, sets) }
  return loaded
}
