import { ManagerMessage, Node, NodeState } from '#proto'
import {
  type Clock,
  forbidden,
  runAtOnce,
  runInSlices,
  type Steps,
  type Timer,
  unavailable,
} from '../../common/index.js'
import { isMember } from '../../common/rules/volume-kind.js'
import { signer } from '../ca/index.js'
import { equal } from '../objects/index.js'
import type { Commit, Store, StoreEvent } from '../store/index.js'
import { homedObject } from '../volume-model/index.js'
import { GatewayFeed } from './gateway-feed.js'
import { MemberFeed } from './member-feed.js'
import { managerPeers } from './members.js'
import { affectsNetworkPolicy, networkPolicyOf } from './network-policy.js'
import { NetworkState } from './network-state.js'
import {
  FLUSH_MS,
  membersIntervalMs,
  REMOVALS_FLUSH_MS,
  RENEW_BATCH,
  RENEW_PAUSE_MS,
  RESET_SESSIONS_MAX,
} from './options.js'
import type { AgentClusterInfo, DispatcherSession } from './session.js'
import { SubscriptionIndex, subscriptionKey } from './subscriptions.js'

/**
 * Sends agents their state from this manager's replica of the store: all of it when a session starts, then the changes.
 * A commit costs only the sessions that it concerns.
 */
export class StateFeed {
  readonly index = new SubscriptionIndex<DispatcherSession>()
  readonly #sessions = new Map<string, DispatcherSession>()
  /** The sessions whose assignments may have changed since the last flush. */
  readonly #changed = new Set<DispatcherSession>()
  readonly #networks = new NetworkState()
  readonly #gateways = new GatewayFeed()
  readonly #members = new MemberFeed()
  /** While the networks are rebuilt from a snapshot: the remaining steps, and the commits since. Nothing is sent. */
  #loading: { readonly steps: Steps; readonly backlog: Commit[] } | null = null
  #loaded: Promise<void> = Promise.resolve()
  #clusterInfo: AgentClusterInfo
  /** Whether the network policy may have changed since the last flush. */
  #isPolicyStale = false
  #nodeCount: number
  #flushTimer: Timer | null = null
  /** The interval that the timer was set for, in ms. */
  #flushIntervalMs = 0
  /** When changes were last sent to agents, in ms of the monotonic clock. */
  #flushedMs = Number.NEGATIVE_INFINITY
  #membersTimer: Timer | null = null
  #membersSentMs = Number.NEGATIVE_INFINITY
  #renewTimer: Timer | null = null
  readonly #stopWatch: () => void

  constructor(private readonly modules: { readonly store: Store; readonly clock: Clock }) {
    const { store } = modules
    const { view, stop } = store.viewAndWatch((commit) => this.#commit(commit))
    this.#stopWatch = stop
    this.#networks.reset(view, store.version)
    this.#members.reset(view)
    this.#nodeCount = view.list('node').length
    this.#clusterInfo = this.#readClusterInfo()
  }

  /** By node id. */
  get sessions(): ReadonlyMap<string, DispatcherSession> {
    return this.#sessions
  }

  get clusterInfo(): AgentClusterInfo {
    return this.#clusterInfo
  }

  get nodeCount(): number {
    return this.#nodeCount
  }

  /** Resolves when a snapshot is loaded; null if none is being loaded. `add` would load the rest without a break. */
  get loading(): Promise<void> | null {
    return this.#loading && this.#loaded
  }

  /** Sends the full state to a new session. The node must have no other one. */
  add(session: DispatcherSession, node: Node, membersDigest: Uint8Array): void {
    if (this.#loading) runAtOnce(this.#loading.steps)
    const view = this.modules.store.view()
    this.#flush()
    this.#sessions.set(session.nodeId, session)
    session.sendSessionInfo(node, this.#clusterInfo, false)
    if (session.hasOldRole(node) || session.hadOldRoots) session.sendSessionInfo(node, this.#clusterInfo, true)
    this.#members.sendFull(view, session, membersDigest)
    session.sendFullState(view, this.#networks)
    this.#gateways.sendFull(view, session)
  }

  remove(session: DispatcherSession): void {
    this.index.remove(session)
    this.#changed.delete(session)
    if (this.#sessions.get(session.nodeId) === session) this.#sessions.delete(session.nodeId)
  }

  stop(): void {
    this.#stopWatch()
    this.#loading?.steps.return()
    this.#flushTimer?.cancel()
    this.#membersTimer?.cancel()
    this.#renewTimer?.cancel()
  }

  // ---------------------------------------------------------------- store events

  #commit(commit: Commit): void {
    if (commit.reset) {
      this.#reset()
      return
    }
    for (const { kind, action } of commit.events)
      if (kind === 'node' && action !== 'update') this.#nodeCount += action === 'create' ? 1 : -1
    if (this.#loading) {
      this.#loading.backlog.push(commit)
      return
    }
    let dirty = false
    for (const event of commit.events) dirty = this.#handleEvent(event) || dirty
    let isUrgent = this.#networks.hasUrgentChanges
    for (const event of commit.events) isUrgent = this.#gateways.handleEvent(event) || isUrgent
    const view = this.modules.store.view()
    this.#isPolicyStale ||= commit.events.some((event) =>
      affectsNetworkPolicy(event, view, this.#clusterInfo.networkPolicy),
    )
    if (isUrgent || this.#isPolicyStale || this.#changed.size > 0) this.#flushWithin(FLUSH_MS)
    else if (dirty) this.#flushWithin(REMOVALS_FLUSH_MS)
  }

  #reset(): void {
    // Registrations wait for a time that follows from it, also during the loading.
    this.#nodeCount = this.modules.store.view().list('node').length
    this.#loading?.steps.return()
    const backlog: Commit[] = []
    this.#loading = { steps: this.#load(backlog), backlog }
    this.#loaded = runInSlices(this.#loading.steps, { clock: this.modules.clock })
  }

  *#load(backlog: readonly Commit[]): Steps {
    const { store } = this.modules
    yield* this.#networks.load(store.view(), store.version)
    for (const { events } of backlog)
      for (const event of events) {
        this.#networks.handleEvent(event)
        yield
      }
    this.#networks.flush(store.version)
    this.#loading = null
    this.#resend()
  }

  #resend(): void {
    const { store } = this.modules
    this.#members.reset(store.view())
    this.#clusterInfo = this.#readClusterInfo()
    for (const [i, session] of [...this.#sessions.values()].entries()) {
      const node = store.view().get('node', session.nodeId)
      // Perhaps the snapshot is older than the node. It registers again until it appears.
      if (!node || i >= RESET_SESSIONS_MAX) {
        session.end(unavailable('stateReplaced', "this manager's state was replaced; register again"))
        continue
      }
      session.sendSessionInfo(node, this.#clusterInfo, session.hasOldRole(node))
      this.#members.sendFull(store.view(), session)
      session.sendFullState(store.view(), this.#networks)
      this.#gateways.sendFull(store.view(), session)
    }
    this.#renewNextBatch()
  }

  /** Notes the sessions that the event concerns. Returns whether a network has changed. */
  #handleEvent(event: StoreEvent): boolean {
    const removed = event.action === 'remove'
    const network = this.#networks.handleEvent(event)
    switch (event.kind) {
      case 'task': {
        const now = removed ? null : event.object
        for (const id of new Set([event.old?.nodeId, now?.nodeId])) {
          const session = id ? this.#sessions.get(id) : undefined
          if (!session) continue
          session.updateTask(event.old, now)
          this.#changed.add(session)
        }
        return network
      }
      case 'secret':
      case 'config':
        for (const s of this.index.subscribersOf(subscriptionKey(event.kind, event.object.id))) {
          s.assignments.updateDependency(event.kind, event.object.id)
          this.#changed.add(s)
        }
        return network
      case 'volume': {
        // A new member is sent with its group.
        const group = isMember(event.object) ? homedObject(this.modules.store.view(), event.object) : null
        for (const volume of group ? [event.object, group] : [event.object]) {
          const { id, home, move, standby } = volume
          const named = [home, move?.target ?? '', move?.point?.nodeId ?? '', standby?.nodeId ?? ''].flatMap(
            (nodeId) => this.#sessions.get(nodeId) ?? [],
          )
          for (const s of [...named, ...this.index.subscribersOf(subscriptionKey('volume', id))])
            if (s.assignments.volumes.update(volume)) this.#changed.add(s)
        }
        return network
      }
      case 'network':
        if (event.object.spec?.ingress && event.action !== 'update')
          for (const s of this.#sessions.values()) {
            s.followIngress(event.object.id, removed ? -1 : 1)
            this.#changed.add(s)
          }
        return network
      case 'node':
        this.#nodeChanged(event)
        return network
      case 'cluster':
        this.#clusterInfoChanged()
        return network
      default:
        return network
    }
  }

  #nodeChanged(event: StoreEvent & { kind: 'node' }): void {
    const { old, object: node } = event
    const now = event.action === 'remove' ? null : node
    if (this.#members.updateNode(old, now)) this.#membersChanged()
    if ((old?.managerStatus?.address ?? '') !== (now?.managerStatus?.address ?? '')) this.#clusterInfoChanged()
    const session = this.#sessions.get(node.id)
    if (!session) return
    if (event.action === 'remove') {
      session.end(forbidden('nodeRemoved', `node ${node.id} was removed from the cluster`))
      return
    }
    const roleChanged = old?.role !== node.role
    // The agent itself reported its status and description, and learns only once that the cluster has them.
    const hasNewCleanUp = node.cleanUp !== null && old?.cleanUp?.id !== node.cleanUp.id
    const restartId = node.description?.restartingInstanceId
    const hasNewRestart = !!restartId && restartId !== old?.description?.restartingInstanceId
    if (roleChanged || hasNewCleanUp || hasNewRestart || !sameSpec(old, node) || (isReady(node) && !isReady(old)))
      session.sendSessionInfo(node, this.#clusterInfo, roleChanged)
  }

  #clusterInfoChanged(): void {
    const before = this.#clusterInfo
    this.#clusterInfo = this.#readClusterInfo()
    if (Buffer.compare(before.trust, this.#clusterInfo.trust) !== 0) this.#renewNextBatch()
    const same =
      before.managers.map((m) => m.nodeId + m.address).join() ===
      this.#clusterInfo.managers.map((m) => m.nodeId + m.address).join()
    if (same && equal(before.networkPolicy, this.#clusterInfo.networkPolicy)) return
    const view = this.modules.store.view()
    for (const s of [...this.#sessions.values()]) {
      const node = view.get('node', s.nodeId)
      if (node) s.sendSessionInfo(node, this.#clusterInfo, false)
    }
  }

  /**
   * A changed root asks every node for a new certificate. Only a few are asked at a time, because the leader signs them
   * all.
   */
  #renewNextBatch(): void {
    if (this.#renewTimer) return
    const { clock, store } = this.modules
    let left = RENEW_BATCH
    for (const s of [...this.#sessions.values()]) {
      if (Buffer.compare(s.roots.trust, this.#clusterInfo.trust) === 0) continue
      if (left-- === 0) {
        this.#renewTimer = clock.after(RENEW_PAUSE_MS, () => {
          this.#renewTimer = null
          this.#renewNextBatch()
        })
        return
      }
      s.roots = this.#clusterInfo
      const node = store.view().get('node', s.nodeId)
      if (node) s.sendSessionInfo(node, this.#clusterInfo, true)
    }
  }

  #readClusterInfo(): AgentClusterInfo {
    const view = this.modules.store.view()
    const cluster = view.cluster()
    const root = cluster?.rootCa
    return {
      managers: managerPeers(view),
      networkPolicy: networkPolicyOf(view),
      trust: cluster && root ? Buffer.from(signer(cluster).trust) : new Uint8Array(),
      // A rotation raises this twice: first for certificates of the new root, then to stop trusting the old one.
      rootEpoch: root ? root.epoch * 2 + (root.rotation ? 1 : 0) : 0,
    }
  }

  // ---------------------------------------------------------------- sending to agents

  /** Flushes when this time has passed since the last flush. */
  #flushWithin(intervalMs: number): void {
    // Without sessions there is nothing to batch. A later one begins with the full state, which contains the changes.
    if (this.#sessions.size === 0) {
      this.#flush()
      return
    }
    if (this.#flushTimer && this.#flushIntervalMs <= intervalMs) return
    const { clock } = this.modules
    this.#flushTimer?.cancel()
    this.#flushIntervalMs = intervalMs
    this.#flushTimer = clock.after(Math.max(0, this.#flushedMs + intervalMs - clock.monotonic()), () => this.#flush())
  }

  #flush(): void {
    this.#flushTimer?.cancel()
    this.#flushTimer = null
    if (this.#loading) return
    // A node gets the network policy before the tasks that it applies to.
    if (this.#isPolicyStale) this.#clusterInfoChanged()
    this.#isPolicyStale = false
    const { store, clock } = this.modules
    const view = store.view()
    /** The sessions to flush, each with the updates of its networks. */
    const affected = new Map([...this.#changed].map((s) => [s, new Map<string, ManagerMessage>()]))
    this.#changed.clear()
    let hasChanges = false
    for (const [id, network] of this.#networks.flush(store.version)) {
      const message = ManagerMessage.create({ network })
      for (const s of this.index.subscribersOf(subscriptionKey('network', id))) {
        affected.getOrInsertComputed(s, () => new Map<string, ManagerMessage>()).set(id, message)
        hasChanges = true
      }
    }
    for (const [s, updates] of affected) hasChanges = s.flush(view, this.#networks, updates) || hasChanges
    this.#gateways.flush(view, this.#gateways.affected(this.#sessions))
    if (hasChanges) this.#flushedMs = clock.monotonic()
  }

  #membersChanged(): void {
    const { clock, store } = this.modules
    if (this.#sessions.size === 0) {
      this.#members.flush(store.view(), [])
      return
    }
    if (this.#membersTimer) return
    const dueMs = this.#membersSentMs + membersIntervalMs(this.#nodeCount)
    this.#membersTimer = clock.after(Math.max(FLUSH_MS, dueMs - clock.monotonic()), () => {
      this.#membersTimer = null
      if (this.#loading) return
      this.#membersSentMs = clock.monotonic()
      this.#members.flush(store.view(), this.#sessions.values())
    })
  }
}

const EMPTY = new Uint8Array()

const isReady = (n: Node | null): boolean => n?.status?.state === NodeState.NODE_READY

function sameSpec(a: Node | null, b: Node): boolean {
  if (!a) return false
  if (a.spec === b.spec && a.ingressIndex === b.ingressIndex) return true
  const encode = (n: Node): Uint8Array =>
    Node.encode({
      ...n,
      meta: null,
      status: null,
      description: null,
      rejected: null,
      managerStatus: null,
      certificate: EMPTY,
    })
  return Buffer.compare(encode(a), encode(b)) === 0
}
