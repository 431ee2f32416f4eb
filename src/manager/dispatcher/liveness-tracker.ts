import {
  Node,
  type NodeDescription,
  type NodeReport,
  NodeState,
  NodeStatus,
  type ReportBatch,
  Task,
  TaskEndReason,
  TaskState,
  TaskStatus,
  type TaskStatusUpdate,
} from '#proto'
import { type Clock, isKind, isOutOfSpace, ShoalError, type Timer, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { boundedPeriodMs, HEARTBEAT_PERIOD_MIN_MS, heartbeatPeriodMs } from '../../common/rules/heartbeat.js'
import {
  acceptedStatus,
  DESCRIPTION_COST_MIN,
  type ReportedWrite,
  STATUS_COST_MIN,
  WRITE_RATE,
  WriteLimiter,
  withDescription,
} from '../node-reports/index.js'
import {
  clusterMs,
  ENFORCED_MESSAGE,
  equal,
  HEARTBEAT_FAILURE,
  isDaemonRestarting,
  isDrained,
  isStable,
  LEADERSHIP_CHANGE,
  maintenanceDeadlineMs,
  mayStillRun,
  stateOf,
  storedEndReason,
} from '../objects/index.js'
import type { Store, Transaction } from '../store/index.js'
import { clockSkewMinutes } from './clock-skew.js'
import { DuplicateDetector } from './duplicate-detector.js'
import { grantedPeriodMs, missedHeartbeatMs, nodeDownMs, unknownDelayMs, unresponsiveMs } from './heartbeat-times.js'
import {
  ELECTION_SHARE,
  FAILOVER_MS,
  MAINTENANCE_GRACE_MS,
  MANAGER_SILENT_MS,
  ORPHAN_MS,
  ORPHAN_SWEEP_MS,
  RECONNECT_GRACE_MAX_MS,
  RESTART_GRACE_MS,
  reconnectGraceMs,
  STALL_MS,
  SWEEP_MS,
  WAITING_CONNECTIONS_MS,
} from './options.js'
import { type Arrival, asReported, withClusterTimes } from './reported-times.js'
import type { ReportReceiver } from './reporter.js'

interface Liveness {
  sessionId: string
  /** The id of the manager that holds the node's session. */
  manager: string
  lastHeartbeatMs: number
  /** As in the node's status. Absent until the node has reported to this leader. */
  clockSkewMinutes?: number
  /** The time within which the next one was to follow, in ms. */
  periodMs: number
  /** The time since then that does not count, in ms: this process was stalled, or the node waited for a manager. */
  ignoredMs: number
  /** The highest `reconnectGraceMs` since then, and the time in which connections waited. It stays while the other nodes return. */
  graceMs: number
  /**
   * The time for which the node had been unresponsive under earlier leaders, in ms. That counts against a planned grace
   * period.
   */
  earlierSilenceMs: number
  health: Health
  /**
   * Whether the node has told this leader that it is restarting. The store may not say so yet, since a slow disk can
   * delay the write beyond the heartbeat timeout.
   */
  isRestarting: boolean | undefined
}

const unregistered = (lastHeartbeatMs: number, periodMs: number, health: Health): Liveness => ({
  sessionId: '',
  manager: '',
  lastHeartbeatMs,
  periodMs,
  ignoredMs: 0,
  graceMs: 0,
  earlierSilenceMs: 0,
  health,
  isRestarting: undefined,
})

const silenceMs = (p: Liveness, now: number): number => now - p.lastHeartbeatMs - p.ignoredMs

const hasMissedHeartbeat = (p: Liveness, now: number): boolean => silenceMs(p, now) >= missedHeartbeatMs(p.periodMs)

/** What the age of a node's last heartbeat means. */
type Health = 'responsive' | 'unresponsive' | 'down'

/**
 * Tracks node heartbeats on the leader. After a leader change, a node that was Ready is Unknown until it reports,
 * within one grace period. A node without a heartbeat for `unresponsiveMs` is marked unresponsive, and after
 * `nodeDownMs` it is Down; later if many nodes are silent at once. This is also the only writer of the task statuses that agents report.
 */
export class NodeLivenessTracker implements ReportReceiver {
  readonly #nodes = new Map<string, Liveness>()
  /** The time of each manager's last report, in ms of the monotonic clock. */
  readonly #reportedMs = new Map<string, number>()
  /** The nodes whose last status write failed. Each sweep writes them again. */
  readonly #unwritten = new Set<string>()
  readonly #duplicates = new DuplicateDetector()
  readonly #descriptionLimiter: WriteLimiter
  readonly #statusLimiter: WriteLimiter
  /** The reports that the store has refused on a full disk. They must not hold up those that it admits. */
  readonly #refused: WriteLimiter
  readonly #orphans: Timer
  #sweepTimer: Timer
  #unknownTimer: Timer | null = null
  /** The time of the next check for missed heartbeats, in ms of the monotonic clock. */
  #nextSweep: number
  #lastSweep: number
  /** The time at which a manager last reported connections that wait for their handshake. */
  #waitingConnectionsMs = Number.NEGATIVE_INFINITY
  #stopped = false

  constructor(
    private readonly store: Store,
    private readonly selfId: string,
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {
    this.#descriptionLimiter = new WriteLimiter(WRITE_RATE, clock)
    this.#statusLimiter = new WriteLimiter(WRITE_RATE, clock)
    this.#refused = new WriteLimiter(WRITE_RATE, clock)
    this.#restoreNodes()
    this.#lastSweep = clock.monotonic()
    this.#nextSweep = this.#lastSweep + SWEEP_MS
    this.#sweepTimer = clock.after(SWEEP_MS, () => this.#sweep())
    this.#orphans = clock.every(ORPHAN_SWEEP_MS, () => this.#orphan())
  }

  stop(): void {
    this.#stopped = true
    this.#sweepTimer.cancel()
    this.#orphans.cancel()
    this.#unknownTimer?.cancel()
  }

  /** The manager that holds the node's session; null if it is not known. */
  managerOf(nodeId: string): string | null {
    const p = this.#nodes.get(nodeId)
    return p && p.health !== 'down' && p.manager !== '' ? p.manager : null
  }

  async accept(fromManager: string, batch: ReportBatch): Promise<void> {
    if (this.#stopped) throw unavailable('notLeader', 'this manager is no longer the leader')
    const writes: ReportWrite[] = []
    const now = this.clock.monotonic()
    this.#reportedMs.set(fromManager, now)
    if (batch.hasWaitingConnections) this.#waitingConnectionsMs = now
    for (const id of batch.queuedNodes) {
      const p = this.#nodes.get(id)
      if (p) p.ignoredMs = now - p.lastHeartbeatMs
    }
    for (const report of batch.reports) this.#handleReport(fromManager, report, writes)
    if (writes.length === 0) return
    for (const { objectId } of writes) this.#refused.cancel(objectId)
    for (const [i, e] of (await this.store.batch(writes.map((w) => w.apply))).entries()) {
      if (isOutOfSpace(e)) {
        this.#refused.defer({ ...writes[i]!, cost: STATUS_COST_MIN })
        continue
      }
      if (isKind(e, 'unavailable')) {
        // Descriptions and task statuses are sent again, but only for sessions that last.
        for (const { nodeId } of batch.reports) this.#unwritten.add(nodeId)
        throw e
      }
      // Any other error would only repeat itself.
      if (e) this.logger.warn('failed to store node report', { error: e.message })
    }
  }

  #handleReport(manager: string, report: NodeReport, writes: ReportWrite[]): void {
    const { nodeId, sessionId } = report
    if (report.gone) {
      // The grace period begins at the node's last heartbeat.
      const p = this.#nodes.get(nodeId)
      if (p?.sessionId === sessionId) p.manager = ''
      return
    }
    this.#heartbeat(manager, report, writes)
    if (report.statuses.length === 0) return
    const arrival = { now: this.store.now(), nodeNowMs: report.clockMs || this.clock.now() }
    for (const update of report.statuses)
      writes.push({
        nodeId,
        objectId: `${nodeId}/${update.taskId}`,
        apply: (tx) => this.#updateTaskStatus(tx, nodeId, update, arrival),
      })
  }

  /**
   * Handles a node's heartbeat. The session with the latest heartbeat is the node's current one. A manager may report
   * an earlier session for a while, since a partitioned agent cannot close it.
   */
  #heartbeat(manager: string, report: NodeReport, writes: ReportWrite[]): void {
    const { nodeId, sessionId, description, silentMs } = report
    const now = this.clock.monotonic()
    const heartbeatMs = now - silentMs
    this.#duplicates.observe(report, heartbeatMs)
    const old = this.#nodes.get(nodeId)
    const isRegistered = old !== undefined && old.sessionId !== ''
    if (!isRegistered && !description) return
    // A report of the earlier session may have been delayed, so a registration need not be the very latest.
    const toleranceMs = description ? HEARTBEAT_PERIOD_MIN_MS : 0
    if (isRegistered && old.sessionId !== sessionId && heartbeatMs + toleranceMs <= old.lastHeartbeatMs) return
    const lastHeartbeatMs = Math.max(old?.lastHeartbeatMs ?? heartbeatMs, heartbeatMs)
    const periodMs = boundedPeriodMs(report.periodMs)
    const p = unregistered(lastHeartbeatMs, periodMs, old?.health ?? 'down')
    p.sessionId = sessionId
    p.manager = manager
    p.isRestarting = description ? isDaemonRestarting({ description }) : old?.isRestarting
    const storedSkew = this.store.view().get('node', nodeId)?.status?.clockSkewMinutes ?? 0
    const knownSkew = old?.clockSkewMinutes ?? storedSkew
    p.clockSkewMinutes = report.clockMs > 0 ? clockSkewMinutes(report.clockMs - this.clock.now(), knownSkew) : knownSkew
    // A delayed report does not shorten the node's time.
    if (old) p.ignoredMs = Math.max(0, old.lastHeartbeatMs + old.ignoredMs - lastHeartbeatMs)
    if (old && silentMs >= missedHeartbeatMs(periodMs)) p.graceMs = old.graceMs
    this.#nodes.set(nodeId, p)
    const cluster = this.store.view().cluster()
    // Only the sweep makes a node's health worse.
    if (silentMs < Math.min(unresponsiveMs(cluster, periodMs), nodeDownMs(cluster, periodMs))) p.health = 'responsive'
    if (description)
      writes.push({ nodeId, objectId: nodeId, apply: (tx) => this.#register(tx, nodeId, description, report.address) })
    else if (p.health !== old?.health || p.clockSkewMinutes !== knownSkew)
      writes.push({ nodeId, objectId: `${nodeId} health`, apply: (tx) => this.#writeHealth(tx, nodeId) })
  }

  #register(tx: Transaction, nodeId: string, description: NodeDescription, address: string): void {
    const registered = (view: Transaction): Node | null => {
      const node = view.get('node', nodeId)
      if (!node) return null
      const next = {
        ...withDescription(view, node, description, address),
        status: { ...this.#statusOf(node), address },
      }
      return isSameNode(node, next) ? null : next
    }
    this.#descriptionLimiter.cancel(nodeId)
    const next = registered(tx)
    if (next === null) return
    const cost = Math.max(DESCRIPTION_COST_MIN, Node.encode(next).length)
    const apply = (later: Transaction): void => {
      const node = registered(later)
      if (node) later.update('node', node)
    }
    if (this.#descriptionLimiter.admit({ nodeId, objectId: nodeId, cost, apply })) tx.update('node', next)
    else this.#writeHealth(tx, nodeId)
  }

  /** Writes the current health, since a heartbeat may have arrived while this write was queued. */
  #writeHealth(tx: Transaction, nodeId: string): void {
    const node = tx.get('node', nodeId)
    if (!node) return
    const next = { ...node, status: this.#statusOf(node) }
    if (!isSameNode(node, next)) tx.update('node', next)
  }

  #statusOf(node: Node): NodeStatus {
    const p = this.#nodes.get(node.id)
    const stored = node.status ?? NodeStatus.create()
    if (!p) return stored
    const duplicateAddresses = [...this.#duplicates.addressesOf(node.id)]
    const unresponsive = p.health !== 'responsive'
    const unresponsiveSince = unresponsive ? (stored.unresponsiveSince ?? this.store.now()) : null
    const status = {
      ...stored,
      clockSkewMinutes: p.clockSkewMinutes ?? stored.clockSkewMinutes,
      duplicateAddresses,
      unresponsive,
      unresponsiveSince,
    }
    if (p.health === 'down') return { ...status, state: NodeState.NODE_DOWN, message: HEARTBEAT_FAILURE }
    if (p.sessionId !== '') return { ...status, state: NodeState.NODE_READY, message: '', isLostInRebuild: false }
    return stored.state === NodeState.NODE_READY
      ? { ...status, state: NodeState.NODE_UNKNOWN, message: LEADERSHIP_CHANGE }
      : status
  }

  #updateTaskStatus(tx: Transaction, nodeId: string, update: TaskStatusUpdate, arrival: Arrival): void {
    const task = tx.get('task', update.taskId)
    const status = update.status && acceptedStatus(update.status, this.clock.now())
    // The task was deleted meanwhile, or belongs to another node.
    if (!task || task.nodeId !== nodeId || !status) return
    if (status.state >= stateOf(task)) this.#statusLimiter.cancel(task.id)
    const next = this.#withStatus(task, status, arrival)
    if (next === null) return
    // A task has few states, so only the updates within one state need a limit.
    if (stateOf(next) === stateOf(task) && isStable(next) === isStable(task) && !mayStillRun(task)) {
      const cost = Math.max(STATUS_COST_MIN, Task.encode(next).length)
      const apply = (later: Transaction): void => {
        const current = later.get('task', task.id)
        const updated = current && this.#withStatus(current, status, arrival)
        if (updated) later.update('task', updated)
      }
      if (!this.#statusLimiter.admit({ nodeId, objectId: task.id, cost, apply })) return
    }
    tx.update('task', next)
  }

  /** Returns the task with a reported status, or null if the status changes nothing. */
  #withStatus(task: Task, status: TaskStatus, arrival: Arrival): Task | null {
    const stored = task.status ?? TaskStatus.create()
    // The task stays rejected. But its node has stopped it now, so its addresses can be released.
    const reported =
      mayStillRun(task) && status.state > TaskState.TASK_RUNNING
        ? { ...stored, message: ENFORCED_MESSAGE, mayStillRun: false }
        : status
    // The observed state never goes back. Orphaned is the last state.
    if (reported.state < stored.state || reported.state < TaskState.TASK_ASSIGNED) return null
    const isStable = stored.isStable || (reported.isStable && reported.state >= TaskState.TASK_RUNNING)
    const endReason = storedEndReason(task, reported)
    const listening = reported.listening ?? null
    const applied = { isStable, appliedBy: this.selfId, appliedAt: this.store.now() }
    const next = { ...reported, ...applied, endReason, listening, startup: asReported(reported.startup) }
    const isSame =
      next.state === stored.state && equal({ ...stored, ...applied, startup: asReported(stored.startup) }, next)
    if (!isSame)
      return { ...task, status: { ...next, startup: next.startup && withClusterTimes(task, next.startup, arrival) } }
    // Becoming stable does not change since when the task runs.
    return isStable === stored.isStable ? null : { ...task, status: { ...stored, isStable } }
  }

  /** Takes over the nodes as the last leader left them. */
  #restoreNodes(): void {
    const now = this.clock.monotonic()
    const view = this.store.view()
    const nodes = view.list('node')
    const delayMs = unknownDelayMs(heartbeatPeriodMs(nodes.length))
    const periodMs = grantedPeriodMs(view)
    const [atOnce, later]: [string[], string[]] = [[], []]
    for (const node of nodes) {
      const state = node.status?.state ?? NodeState.NODE_UNKNOWN
      if (state === NodeState.NODE_DOWN) continue
      const health = node.status?.unresponsive ? 'unresponsive' : 'responsive'
      const p = unregistered(now, periodMs, health)
      const since = node.status?.unresponsiveSince
      if (since) p.earlierSilenceMs = Math.max(0, clusterMs(this.store.now()) - clusterMs(since))
      if (node.managerStatus?.leader && node.id !== this.selfId) {
        // If the previous leader has failed, that was before the election.
        p.manager = node.id
        p.lastHeartbeatMs -= ELECTION_SHARE * nodeDownMs(view.cluster())
      }
      this.#nodes.set(node.id, p)
      if (state === NodeState.NODE_READY) (delayMs === 0 || p.manager === node.id ? atOnce : later).push(node.id)
    }
    this.#markUnknown(atOnce)
    if (later.length > 0) this.#unknownTimer = this.clock.after(delayMs, () => this.#markUnknown(later))
  }

  #markUnknown(nodeIds: readonly string[]): void {
    const silent = nodeIds.filter((id) => this.#nodes.get(id)?.sessionId === '')
    void this.#writeStatuses(silent)
  }

  #sweep(): void {
    const now = this.clock.monotonic()
    // This process was not running for a while (SIGSTOP, a stalled host). What the nodes sent meanwhile is still to be
    // read.
    const lateMs = now - this.#nextSweep
    if (lateMs > STALL_MS)
      for (const p of this.#nodes.values()) p.ignoredMs += Math.max(0, Math.min(lateMs, silenceMs(p, now)))
    this.#extendGrace(now)
    const changed = new Set([...this.#unwritten, ...this.#duplicates.sweep(now)])
    this.#unwritten.clear()
    const view = this.store.view()
    const cluster = view.cluster()
    let waitMs = SWEEP_MS
    for (const [id, p] of this.#nodes) {
      if (p.health === 'down') continue
      const [avoidMs, downMs] = [unresponsiveMs(cluster, p.periodMs), nodeDownMs(cluster, p.periodMs)]
      const downAtMs = downMs + p.graceMs + Math.max(0, this.#plannedGraceMs(id, p, now) - p.earlierSilenceMs)
      const failoverMs = this.#isFailingOver(id, p, now) ? FAILOVER_MS + p.graceMs : 0
      const limitMs = p.health === 'responsive' ? Math.min(downAtMs, avoidMs + failoverMs) : downAtMs
      const silentMs = silenceMs(p, now)
      if (silentMs < limitMs) {
        waitMs = Math.min(waitMs, limitMs - silentMs)
        continue
      }
      if (!view.get('node', id)) {
        this.#nodes.delete(id)
        continue
      }
      p.health = silentMs < downAtMs ? 'unresponsive' : 'down'
      this.logger.info(p.health === 'down' ? 'node is down' : 'node is unresponsive', { nodeId: id })
      changed.add(id)
    }
    this.#nextSweep = now + waitMs
    this.#sweepTimer = this.clock.after(waitMs, () => this.#sweep())
    void this.#writeStatuses([...changed])
    for (const limiter of [this.#descriptionLimiter, this.#statusLimiter, this.#refused])
      void limiter.flush((writes) => this.#write(writes))
  }

  /** Gives nodes more time if many of them are silent. */
  #extendGrace(now: number): void {
    const silent = [...this.#nodes.values()].filter((p) => p.health !== 'down' && hasMissedHeartbeat(p, now))
    const waitedMs = now - this.#waitingConnectionsMs < WAITING_CONNECTIONS_MS ? now - this.#lastSweep : 0
    this.#lastSweep = now
    for (const p of silent) {
      const graceMs = Math.max(p.graceMs, reconnectGraceMs(silent.length))
      if (graceMs > 0) p.graceMs = Math.min(RECONNECT_GRACE_MAX_MS, graceMs + waitedMs)
    }
  }

  /** The extra time of a node that is expected to be silent, and has tasks that must not be replaced meanwhile, in ms. */
  #plannedGraceMs(nodeId: string, p: Liveness, now: number): number {
    if (!hasMissedHeartbeat(p, now)) return 0
    const node = this.store.view().get('node', nodeId)
    if (node === null || isDrained(node)) return 0
    if (maintenanceDeadlineMs(node) !== undefined) return MAINTENANCE_GRACE_MS
    return (p.isRestarting ?? isDaemonRestarting(node)) ? RESTART_GRACE_MS : 0
  }

  /** Whether the node's heartbeats may be missing only because another node, its manager, has failed. */
  #isFailingOver(nodeId: string, p: Liveness, now: number): boolean {
    if (p.manager === nodeId) return false
    if (p.manager === '') return p.sessionId === ''
    return now - (this.#reportedMs.get(p.manager) ?? 0) > MANAGER_SILENT_MS
  }

  /** Notes a change of a node. One that joined and never appeared is watched too; a removed one is forgotten. */
  observeNode(node: Node, removed: boolean): void {
    if (removed) {
      this.#nodes.delete(node.id)
      this.#reportedMs.delete(node.id)
      this.#duplicates.forget(node.id)
    } else if (!this.#nodes.has(node.id) && node.status?.state !== NodeState.NODE_DOWN)
      this.#nodes.set(node.id, unregistered(this.clock.monotonic(), grantedPeriodMs(this.store.view()), 'responsive'))
  }

  /** Orphans the tasks of nodes that have been down for a day, which releases their addresses and names. */
  #orphan(): void {
    const now = this.store.now()
    const view = this.store.view()
    const writes: ((tx: Transaction) => void)[] = []
    for (const node of view.list('node')) {
      if (node.status?.state !== NodeState.NODE_DOWN) continue
      if (clusterMs(now) - clusterMs(node.meta?.updatedAt) < ORPHAN_MS) continue
      for (const { id } of view.tasksOfNode(node.id))
        writes.push((tx) => {
          const task = tx.get('task', id)
          const state = task?.status?.state ?? 0
          if (!task || state < TaskState.TASK_ASSIGNED || state > TaskState.TASK_RUNNING) return
          const status = TaskStatus.create({
            ...task.status,
            state: TaskState.TASK_ORPHANED,
            endReason: TaskEndReason.END_HOST_DOWN,
            timestamp: now,
            message: 'orphaned: its node is down for 24 hours',
          })
          tx.update('task', { ...task, status })
        })
    }
    // The next call finds the tasks again whose write has failed.
    void this.#write(writes)
  }

  /**
   * Stores the health of nodes, and notes the writes to repeat. The store can refuse a write while this manager stays
   * the leader, as it does with a full disk.
   */
  async #writeStatuses(nodeIds: readonly string[]): Promise<void> {
    const errors = await this.#write(nodeIds.map((id) => (tx) => this.#writeHealth(tx, id)))
    for (const [i, id] of nodeIds.entries()) if (errors[i]) this.#unwritten.add(id)
  }

  /** Runs the writes, and returns the error of each. It never rejects. */
  async #write(writes: readonly ((tx: Transaction) => void)[]): Promise<readonly (Error | null)[]> {
    if (writes.length === 0) return []
    const errors = await this.store.batch(writes).catch((e: unknown) => writes.map(() => ShoalError.from(e)))
    const error = errors.find((e) => e !== null)
    if (error) this.logger.debug('failed to update node status, retrying', { error: error.message })
    return errors
  }
}

type ReportWrite = Omit<ReportedWrite, 'cost'>

function isSameNode(a: Node, b: Node): boolean {
  const encode = (n: Node): Uint8Array => Node.encode({ ...n, meta: null })
  return Buffer.compare(encode(a), encode(b)) === 0
}
