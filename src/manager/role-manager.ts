import { ManagerStatus, type Node, NodeRole, type RaftMember, Reachability } from '#proto'
import { type Clock, isKind, ShoalError, type Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { RaftNode, RaftNodeStatus } from '../raft/index.js'
import { isLostNode } from './objects/index.js'
import type { Store } from './store/index.js'

/**
 * How long to wait, in ms, before a demotion is tried again that would cost the quorum now. Each change of a manager also
 * causes another attempt.
 */
const RETRY_MS = 1_000
/** How long each leader delays a demotion at most, in ms. */
const DELAY_MAX_MS = 30_000

export interface RoleManagerModules {
  readonly store: Store
  readonly raft: RaftNode
  readonly clock: Clock
  readonly logger: Logger
  /** Whether the node has a session with any manager. */
  readonly isConnected: (nodeId: string) => boolean
  /** Whether this manager's data outside the store differs from the others'. */
  readonly hasUnreplicatedData: () => boolean
}

/**
 * On the leader: gives nodes the roles that operators want, and shows Raft's members on the node objects.
 *
 * Promotion: the role changes at once. The node then renews its certificate, starts its manager and joins. Demotion:
 * the node first leaves Raft, then its role changes, and then the agent renews its certificate. A leader that is
 * demoted first hands leadership over, and the next leader continues.
 */
export class RoleManager {
  readonly #stops: (() => void)[]
  #retry: Timer | null = null
  #running: Promise<void> | null = null
  #again = false
  #stopped = false
  /** By node id: since when its demotion has been waiting, in ms of the monotonic clock. */
  readonly #waitingSinceMs = new Map<string, number>()
  /** The demotions that an earlier leader has accepted. It may be the demoted one, with data that this leader lacks. */
  readonly #inherited: ReadonlySet<string>

  constructor(private readonly modules: RoleManagerModules) {
    const { store, raft } = modules
    const demoted = store
      .view()
      .list('node')
      .filter((n) => n.managerStatus && n.spec?.desiredRole === NodeRole.WORKER)
    this.#inherited = new Set(demoted.map(({ id }) => id))
    this.#stops = [
      store.onCommit((c) => {
        if (c.reset || c.events.some((e) => e.kind === 'node' && !isSettledWorker(e.object))) this.#wake()
      }),
      raft.onStatus(() => this.#wake()),
    ]
    this.#wake()
  }

  async stop(): Promise<void> {
    this.#stopped = true
    for (const s of this.#stops) s()
    this.#retry?.cancel()
    await this.#running
  }

  #wake(): void {
    if (this.#stopped) return
    this.#again = true
    this.#running ??= this.#run().finally(() => {
      this.#running = null
      if (this.#again) this.#retryLater()
    })
  }

  #retryLater(): void {
    if (this.#stopped) return
    this.#retry ??= this.modules.clock.after(RETRY_MS, () => {
      this.#retry = null
      this.#wake()
    })
  }

  async #run(): Promise<void> {
    while (this.#again && !this.#stopped) {
      this.#again = false
      try {
        await this.#reconcileRoles()
        await this.#reconcileManagerStatuses()
      } catch (e) {
        // Leadership moves, or the quorum does not permit the change now. The next event or the retry continues.
        const error = ShoalError.from(e)
        if (isKind(e, 'unavailable') || isKind(e, 'conflict'))
          this.modules.logger.debug('node role reconciliation deferred', { error: error.message })
        else this.modules.logger.warn('failed to reconcile node roles', { error: error.message })
        this.#retryLater()
        return
      }
    }
  }

  async #reconcileRoles(): Promise<void> {
    for (const node of this.modules.store.view().list('node')) {
      if (this.#stopped) return
      const wanted = node.spec?.desiredRole ?? NodeRole.WORKER
      if (wanted === node.role) {
        this.#waitingSinceMs.delete(node.id)
        continue
      }
      if (wanted === NodeRole.WORKER) {
        const member = this.modules.raft.status().members.find((m) => m.nodeId === node.id)
        if (member?.reachable && this.#isDelayed(member)) {
          this.#retryLater()
          continue
        }
        if (member) await this.modules.raft.removeMember(member.raftId)
      }
      await this.modules.store.update((tx) => {
        const now = tx.get('node', node.id)
        if (!now || now.spec?.desiredRole !== wanted) return
        const managerStatus = wanted === NodeRole.WORKER ? null : now.managerStatus
        tx.update('node', { ...now, role: wanted, managerStatus })
      })
      this.modules.logger.info('node role changed', { nodeId: node.id, manager: wanted === NodeRole.MANAGER })
    }
  }

  /**
   * Whether the manager's removal has to wait. The leader keeps the leadership until another manager has its data. Any other
   * stays while a node has no session, since that node may know no other manager. Nodes that are down are not waited for.
   */
  #isDelayed({ nodeId, raftId }: Pick<RaftMember, 'nodeId' | 'raftId'>): boolean {
    const { store, raft, clock, isConnected, hasUnreplicatedData } = this.modules
    const sinceMs = this.#waitingSinceMs.getOrInsertComputed(nodeId, () => clock.monotonic())
    if (clock.monotonic() - sinceMs >= DELAY_MAX_MS) return false
    if (raftId === raft.status().raftId) return hasUnreplicatedData()
    if (this.#inherited.has(nodeId) && hasUnreplicatedData()) return true
    // Those that remain managers connect to themselves.
    const needsManager = (node: Node): boolean => node.id === nodeId || node.managerStatus === null
    const isAway = (node: Node): boolean => !isLostNode(node) && (!isConnected(node.id) || !!node.status?.unresponsive)
    return store.view().list('node').filter(needsManager).some(isAway)
  }

  async #reconcileManagerStatuses(): Promise<void> {
    const status = this.modules.raft.status()
    const wanted = (node: Node): ManagerStatus | null => statusOf(node.id, status)
    const stale = this.modules.store
      .view()
      .list('node')
      .filter((n) => !same(n.managerStatus, wanted(n)))
    if (stale.length === 0 || this.#stopped) return
    await this.modules.store.update((tx) => {
      for (const { id } of stale) {
        const node = tx.get('node', id)
        if (node) tx.update('node', { ...node, managerStatus: wanted(node) })
      }
    })
  }
}

/** Changes of such nodes are frequent in a large cluster, and need no pass over all nodes. */
const isSettledWorker = (node: Node): boolean =>
  node.role === NodeRole.WORKER && node.spec?.desiredRole === NodeRole.WORKER && node.managerStatus === null

function statusOf(nodeId: string, status: RaftNodeStatus): ManagerStatus | null {
  const member = status.members.find((m) => m.nodeId === nodeId && !m.learner)
  if (!member) return null
  return ManagerStatus.create({
    raftId: member.raftId,
    address: member.address,
    leader: member.raftId === status.leader,
    reachability: member.reachable ? Reachability.REACHABLE : Reachability.UNREACHABLE,
  })
}

const same = (a: ManagerStatus | null, b: ManagerStatus | null): boolean =>
  a === b ||
  (a !== null &&
    b !== null &&
    a.raftId === b.raftId &&
    a.address === b.address &&
    a.leader === b.leader &&
    a.reachability === b.reachability)
