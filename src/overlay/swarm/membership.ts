import { join } from 'node:path'
import {
  type ClusterMember,
  type ClusterMembers,
  type DataPath,
  DataPathMode,
  type Network,
  type NetworkPolicy,
} from '#proto'
import { conflict } from '../../common/index.js'
import type { OverlayContext } from '../context.js'
import { canonicalIp, isV6, parseIp } from '../ip.js'
import type { Encapsulation } from '../mtu.js'
import { RecordStore } from '../record-store.js'
import { MemberStore, NO_MEMBERS } from './member-store.js'
import { isEncrypted } from './network-state.js'

/** The port that IANA assigned to VXLAN. It is used until the managers name another. */
const DEFAULT_DATA_PATH_PORT = 4789

/** This node as its cluster knows it. */
export interface Self {
  readonly nodeId: string
  readonly dataPathAddress: string
  /** No interface had the address when the node got it: a router translates it to one of the host's. */
  readonly isAddressMapped?: boolean
  /** The MTU of the address's interface, as of the last start at which that existed. */
  readonly linkMtu?: number
}

/** Where this node's VXLAN packets leave and arrive, and the nodes that may send them. */
export interface Underlay {
  readonly address: string
  readonly isOverIpv6: boolean
  readonly isAddressMapped: boolean
  readonly port: number
  /** The MTU of the path between nodes; 0 if the cluster has none. */
  readonly mtu: number
  /** For the time in which the address is on no interface, as before a VPN has started. */
  readonly lastLinkMtu?: number
  readonly members: readonly string[]
}

/**
 * This node's place in its cluster, and the members, as the managers said last. It is on disk, since it applies while no
 * manager answers.
 */
export class NetworkMembership {
  readonly #store: RecordStore<unknown>
  readonly #members: MemberStore
  #self: Self | null = null
  #cluster = NO_MEMBERS
  #policy: NetworkPolicy | null = null
  /** The policy that is on disk. It is another one after a failed write. */
  #savedPolicy: NetworkPolicy | null = null
  #sameFamily: ClusterMember[] = []
  #otherFamily: ClusterMember[] = []

  constructor(private readonly ctx: OverlayContext) {
    const dir = join(ctx.options.root, 'cluster', 'node')
    this.#store = new RecordStore(dir, 'power', ctx.log)
    this.#members = new MemberStore(dir, ctx.log)
  }

  async load(): Promise<void> {
    const records = await this.#store.load()
    this.#self = (records.get('self') as Self | undefined) ?? null
    this.#cluster = this.#members.restore(records)
    this.#savedPolicy = (records.get('policy') as NetworkPolicy | undefined) ?? null
    this.#policy = this.#savedPolicy
    this.#groupByFamily()
  }

  async join({ nodeId, dataPathAddress: given }: Self): Promise<void> {
    const dataPathAddress = canonicalIp(given) // earlier versions stored it as it was typed
    const { native } = this.ctx
    const dev = (await native.netAddresses(null)).find((a) => a.address === dataPathAddress)?.dev
    const linkMtu = (await native.netLinks(null)).find((l) => l.name === dev)?.mtu ?? this.#self?.linkMtu
    // An address that was on an interface before is not mapped, but lost.
    const wasLocal = this.#self?.dataPathAddress === dataPathAddress && !this.#self.isAddressMapped
    const self =
      dev || wasLocal ? { nodeId, dataPathAddress, linkMtu } : { nodeId, dataPathAddress, isAddressMapped: true }
    // A restart must need no write, since the disk may be full.
    if (JSON.stringify(self) !== JSON.stringify(this.#self)) await this.#store.put('self', self)
    this.#self = self
    this.#groupByFamily()
  }

  async setMembers(members: ClusterMembers): Promise<void> {
    // A manager that was downgraded sends no data path, which must not turn encryption off.
    this.#cluster = { ...members, dataPath: members.dataPath ?? this.#cluster.dataPath }
    this.#groupByFamily()
    await this.#members.save(this.#cluster)
  }

  /** The cluster's network policy; null if it restricts nothing. */
  get policy(): NetworkPolicy | null {
    return this.#policy
  }

  async setPolicy(given: NetworkPolicy): Promise<void> {
    const restrictions = [given.deniedEgress, given.isolatedStacks, given.restrictedServiceIds]
    const policy = restrictions.some((list) => list.length > 0) ? given : null
    this.#policy = policy
    if (JSON.stringify(policy) === JSON.stringify(this.#savedPolicy)) return
    await (policy ? this.#store.put('policy', policy) : this.#store.delete('policy'))
    this.#savedPolicy = policy
  }

  /** What is on disk is the caller's to remove. */
  leave(): void {
    this.#self = null
    this.#policy = null
    this.#cluster = NO_MEMBERS
    this.#groupByFamily()
  }

  /** A VXLAN device has one address family, and the kernel refuses forwarding entries of the other. */
  #groupByFamily(): void {
    const all = this.#cluster.members.map((m) =>
      m.dataPathIpv6Address ? { ...m, dataPathAddress: m.dataPathIpv6Address } : m,
    )
    // This node's own entry has its old address until the managers know the new one.
    const isSame = (m: ClusterMember): boolean =>
      m.nodeId === this.#self?.nodeId || isV6(m.dataPathAddress) === this.#isOverIpv6
    this.#sameFamily = all.filter(isSame)
    this.#otherFamily = all.filter((m) => !isSame(m))
  }

  get #isOverIpv6(): boolean {
    return isV6(this.#self?.dataPathAddress ?? '')
  }

  /** Null while this node is in no cluster. */
  get self(): Self | null {
    return this.#self
  }

  /** This node, and those that it can exchange overlay traffic with. `dataPathAddress` is set for both families. */
  get members(): ClusterMembers['members'] {
    return this.#sameFamily
  }

  /** The nodes whose addresses are of the other family. */
  get otherFamily(): readonly ClusterMember[] {
    return this.#otherFamily
  }

  get dataPath(): DataPath | null {
    return this.#cluster.dataPath
  }

  /** Whether all overlay traffic uses the tunnels. The mode arrives with the members, so no peer is known without it. */
  get usesWireGuard(): boolean {
    return this.dataPath?.mode === DataPathMode.DATA_PATH_WIREGUARD
  }

  /** Whether the traffic of this overlay network uses the tunnels. */
  encrypts(network: Network): boolean {
    return this.usesWireGuard || isEncrypted(network)
  }

  encapsulationOf(network: Network): Encapsulation {
    return { isOverIpv6: this.#isOverIpv6, isEncrypted: this.encrypts(network) }
  }

  /** Where this node's VXLAN packets arrive, and who may send them. */
  get underlay(): Underlay {
    const bits = this.#isOverIpv6 ? 128 : 32
    return {
      address: this.#self?.dataPathAddress ?? '',
      isOverIpv6: this.#isOverIpv6,
      isAddressMapped: this.#self?.isAddressMapped ?? false,
      port: this.#cluster.dataPathPort || DEFAULT_DATA_PATH_PORT,
      mtu: this.dataPath?.mtu ?? 0,
      lastLinkMtu: this.#self?.linkMtu,
      members: [...new Set(this.members.map((m) => m.dataPathAddress).filter((a) => parseIp(a)?.bits === bits))],
    }
  }

  /** @throws conflict `notInCluster`, which names what was to be done */
  requireCluster(what: string): void {
    if (!this.#self) throw conflict('notInCluster', `${what}: this node is not part of a cluster`, {})
  }
}
