import { join } from 'node:path'
import { type ClusterMembers, type DataPath, DataPathMode, type Network } from '#proto'
import { conflict } from '../../common/index.js'
import type { OverlayContext } from '../context.js'
import { isIpv4 } from '../ip.js'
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
export class Membership {
  readonly #store: RecordStore<unknown>
  readonly #members: MemberStore
  #self: Self | null = null
  #cluster = NO_MEMBERS

  constructor(private readonly ctx: OverlayContext) {
    const dir = join(ctx.options.root, 'cluster', 'node')
    this.#store = new RecordStore(dir, 'power', ctx.log)
    this.#members = new MemberStore(dir, ctx.log)
  }

  async load(): Promise<void> {
    const records = await this.#store.load()
    this.#self = (records.get('self') as Self | undefined) ?? null
    this.#cluster = this.#members.restore(records)
  }

  async join({ nodeId, dataPathAddress }: Self): Promise<void> {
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
  }

  async setMembers(members: ClusterMembers): Promise<void> {
    // A manager that was downgraded sends no data path, which must not turn encryption off.
    this.#cluster = { ...members, dataPath: members.dataPath ?? this.#cluster.dataPath }
    await this.#members.save(this.#cluster)
  }

  /** What is on disk is the caller's to remove. */
  leave(): void {
    this.#self = null
    this.#cluster = NO_MEMBERS
  }

  /** Null while this node is in no cluster. */
  get self(): Self | null {
    return this.#self
  }

  get members(): ClusterMembers['members'] {
    return this.#cluster.members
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

  /** Where this node's VXLAN packets arrive, and who may send them. */
  get underlay(): Underlay {
    return {
      address: this.#self?.dataPathAddress ?? '',
      isAddressMapped: this.#self?.isAddressMapped ?? false,
      port: this.#cluster.dataPathPort || DEFAULT_DATA_PATH_PORT,
      mtu: this.dataPath?.mtu ?? 0,
      lastLinkMtu: this.#self?.linkMtu,
      members: [...new Set(this.members.map((m) => m.dataPathAddress).filter(isIpv4))],
    }
  }

  /** @throws conflict `notInCluster`, which names what was to be done */
  requireCluster(what: string): void {
    if (!this.#self) throw conflict('notInCluster', `${what}: this node is not part of a cluster`, {})
  }
}
