import { NodeRole } from '#proto'
import { type Clock, newObjectId, type Rng, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { RaftNode } from '../raft/index.js'
import { newNode, RootRotator, timestamp } from './ca/index.js'
import type { ClusterInit, NodeIdentity } from './contract.js'
import { ingressNetwork, ingressSubnet, newCluster } from './control/index.js'
import { startCoreLoops } from './core-loops.js'
import { NodeLivenessTracker } from './dispatcher/index.js'
import type { LoopModules } from './feature/index.js'
import type { LeaderConnection } from './leader/index.js'
import { objectIdFrom } from './orchestrator/index.js'
import { RoleManager } from './role-manager.js'
import type { ReplicatedStore, Transaction } from './store/index.js'
import { Term } from './term.js'

/** How long nodes can return without a token after a recovery, in ms: time enough to switch them on. */
const READMIT_MS = 24 * 3_600_000
/** How long to wait, in ms, after the first write has failed. */
const RETRY_MS = 500
/** How often an idle leader stores the cluster time, in ms. A restart of all managers prolongs waits by about as much. */
const STORE_TIME_MS = 60_000

export interface LeadershipModules {
  readonly store: ReplicatedStore
  readonly raft: RaftNode
  readonly link: LeaderConnection
  readonly identity: () => NodeIdentity
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly startFeatureLoops: (modules: LoopModules, term: Term) => void
  /** Whether the cluster was recovered after its certificates had expired. */
  readonly readmits: boolean
  /** What the very first leader writes; null on members of a cluster that exists. */
  readonly create: { readonly init: ClusterInit; readonly root: { readonly cert: string; readonly key: string } } | null
}

/** Starts and stops the components that run only on the leader, as Raft reports changes of leadership. */
export class LeaderSupervisor {
  /** The present term, or the last one. */
  #term: Term | null = null
  #tracker: NodeLivenessTracker | null = null
  /** Aborted at the next change of leadership. */
  #changed = new AbortController()
  #wanted = false
  #transitions: Promise<void> = Promise.resolve()
  #stopRaft: () => void = () => {}
  #hasOpened = false

  constructor(private readonly modules: LeadershipModules) {}

  get tracker(): NodeLivenessTracker | null {
    return this.#wanted ? this.#tracker : null
  }

  start(): void {
    this.#stopRaft = this.modules.raft.onLeadership(({ leading }) => this.#setLeader(leading))
  }

  async stop(): Promise<void> {
    this.#stopRaft()
    this.#setLeader(false)
    await this.#transitions
  }

  #setLeader(leading: boolean): void {
    if (leading === this.#wanted) return
    this.#wanted = leading
    this.#changed.abort()
    this.#changed = new AbortController()
    const { signal } = this.#changed
    const { link, store, logger } = this.modules
    // This is done at once, since no further call may begin here.
    if (!leading) link.setLeading(false)
    store.setLeading(leading)
    logger.info(leading ? 'this manager is now the leader' : 'this manager is no longer the leader')
    // Each term gets new components, also one that has begun before the last term's were stopped.
    this.#transitions = this.#transitions.then(() => (leading ? this.#becomeLeader(signal) : this.#endTerm()))
  }

  /**
   * A leader without its components blocks the cluster, and nobody calls an election. So this ends only when they run, or
   * when another manager leads. Never rejects.
   */
  async #becomeLeader(lost: AbortSignal): Promise<void> {
    const { clock, logger } = this.modules
    if (lost.aborted) return
    const loops = this.#term?.runningLoops ?? []
    // It steps down once for these loops. If it has to lead anyway, they cannot write any more.
    this.#term = null
    if (loops.length > 0) {
      logger.error('loops of the last term are still running, stepping down', { loops })
      await this.#stepDown()
    }
    while (!lost.aborted) {
      try {
        await this.#initCluster()
        await this.#openRejoinWindow()
        if (!lost.aborted) this.#startTerm()
        return
      } catch (e) {
        logger.error('failed to start leader components', { error: ShoalError.from(e).message })
      }
      await this.#endTerm()
      // The wait comes first, so that managers with the same failure do not pass leadership around at full speed.
      await clock.sleep(RETRY_MS)
      if (!lost.aborted) await this.#stepDown()
    }
  }

  async #stepDown(): Promise<void> {
    await this.modules.raft.transferLeadership().catch((e: unknown) => {
      this.modules.logger.error('failed to transfer leadership', { error: ShoalError.from(e).message })
    })
  }

  #startTerm(): void {
    const { raft, link, identity, clock, rng, logger } = this.modules
    const term = new Term(this.modules)
    this.#term = term
    const { store } = term
    const tracker = new NodeLivenessTracker(store, identity().nodeId, clock, logger.child({ component: 'dispatcher' }))
    const watch = store.onCommit((commit) => {
      for (const e of commit.events) if (e.kind === 'node') tracker.observeNode(e.object, e.action === 'remove')
    })
    term.add('dispatcher', { stop: watch }, tracker)
    const isConnected = (nodeId: string): boolean => tracker.managerOf(nodeId) !== null
    const modules = { store, clock, rng, logger, isConnected, newId: () => objectIdFrom(rng) }
    const hasUnreplicatedData = (): boolean => this.#tracker === null || term.hasUnreplicatedData()
    term.add('core', ...startCoreLoops(modules))
    term.add(
      'roles',
      new RoleManager({
        store,
        raft,
        clock,
        isConnected,
        hasUnreplicatedData,
        logger: logger.child({ component: 'roles' }),
      }),
    )
    term.add('ca', new RootRotator(store, clock, logger.child({ component: 'ca' })))
    this.modules.startFeatureLoops(modules, term)
    // After a failure, the next write stores the time.
    const timer = clock.every(STORE_TIME_MS / 4, () => void this.modules.store.storeTime(STORE_TIME_MS).catch(() => {}))
    term.add('cluster time', { stop: () => timer.cancel() })
    this.#tracker = tracker
    link.setLeading(true)
  }

  async #endTerm(): Promise<void> {
    this.#tracker = null
    await this.#term?.stop()
  }

  /**
   * Writes the cluster, the first node and the routing mesh in one transaction. It is repeated until it succeeds or
   * leadership ends.
   */
  async #initCluster(): Promise<void> {
    const { store, create, clock, logger } = this.modules
    while (create && this.#wanted && !store.view().cluster()) {
      try {
        await store.update((tx) => this.#createInitialObjects(tx, create))
      } catch (e) {
        logger.warn('failed to initialize the cluster, retrying', { error: ShoalError.from(e).message })
        await clock.sleep(RETRY_MS)
      }
    }
  }

  async #openRejoinWindow(): Promise<void> {
    const { store, clock, logger, readmits } = this.modules
    while (readmits && this.#wanted && !this.#hasOpened) {
      try {
        await store.update((tx) => {
          const cluster = tx.cluster()
          if (cluster) tx.update('cluster', { ...cluster, readmitUntil: timestamp(clock.now() + READMIT_MS) })
        })
        this.#hasOpened = true
      } catch (e) {
        logger.warn('failed to open the rejoin window, retrying', { error: ShoalError.from(e).message })
        await clock.sleep(RETRY_MS)
      }
    }
  }

  #createInitialObjects(tx: Transaction, { init, root }: NonNullable<LeadershipModules['create']>): void {
    const self = this.modules.identity()
    if (tx.cluster()) return
    const cluster = newCluster(self.clusterId, init, root)
    tx.create('cluster', cluster)
    tx.create('node', newNode(self.nodeId, NodeRole.MANAGER, init.availability, self.cert, 1))
    tx.create('network', ingressNetwork(newObjectId(), ingressSubnet(cluster, init.hostRoutes ?? [])))
  }
}
