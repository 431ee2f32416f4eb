import type * as grpc from '@grpc/grpc-js'
import { Dispatcher, NodeDescription, NodeReport, type ReportAck, ReportBatch, TaskStatusUpdate } from '#proto'
import { openBidi } from '../../common/grpc/index.js'
import { type Clock, Emitter, ShoalError, type Timer, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { boundedPeriodMs, extraPeriodMs } from '../../common/rules/heartbeat.js'
import type { LeaderConnection } from '../leader/index.js'
import {
  CLOSED_SESSIONS_MAX,
  HEARTBEAT_REPORT_MS,
  REPORT_BYTES_MAX,
  REPORT_MAX,
  REPORT_MS,
  SESSION_STATUS_MAX,
  STALLED_REPORTS,
} from './options.js'

/** How long to wait, in ms, before the leader is tried again. */
const RETRY_MS = 200
/** If the leader has not acknowledged a batch by then, in ms, the reporter starts again on a new stream. */
const ACK_DEADLINE_MS = 10_000

/** Receives reports on the leader. If the leader is this process, the reporter calls it directly. */
export interface ReportReceiver {
  accept(fromManager: string, batch: ReportBatch): Promise<void>
}

interface PendingStatus {
  readonly update: TaskStatusUpdate
  readonly bytes: number
  readonly done: (error: ShoalError | null) => void
}

/** What the leader has to know of a node with a session here. */
interface LiveNode {
  readonly sessionId: string
  readonly address: string
  readonly instanceId: number
  description: NodeDescription
  /** The node is not registered with the current leader yet. */
  unregistered: boolean
  heard: boolean
  /** When the node's last heartbeat came, in ms of the monotonic clock. */
  heartbeatMs: number
  /** The time within which the next one follows, in ms; 0 for the shortest period. */
  periodMs: number
  /** The node's wall clock minus this one's monotonic clock, in ms. Absent until a heartbeat has the time. */
  clockOffsetMs?: number
  statuses: PendingStatus[]
}

/**
 * Forwards heartbeats and task statuses of the nodes with sessions here to the leader. One batch is in flight at a
 * time, so a slow leader gets larger batches, not more of them. If the connection breaks, everything unacknowledged is
 * resent and every node is registered again; the leader accepts duplicates.
 *
 * Heartbeats go in batches of their own, which do not wait for the leader's disk. So a slow write marks no node down,
 * and missing acknowledgements mean that the leader is unreachable.
 */
export class Reporter {
  readonly #nodes = new Map<string, LiveNode>()
  readonly #closedSessions: NodeReport[] = []
  readonly #dirty = new Set<string>()
  readonly #queued = new Set<string>()
  #timer: Timer | null = null
  #busy = false
  #stopped = false
  #stream: { client: grpc.Client; call: grpc.ClientDuplexStream<ReportBatch, ReportAck> } | null = null
  #acked: ((sequence: number) => void) | null = null
  #broken: ((error: Error) => void) | null = null
  #sequence = 0
  /** When the last batch was sent, in ms of the monotonic clock. */
  #sentMs = Number.NEGATIVE_INFINITY
  #registeredAt: unknown = null
  /** Heartbeat periods since the last acknowledgement or reconnect. A count, so that a pause of this process is not included. */
  #unacknowledged = 0
  #isStalled = false
  readonly #stalled = new Emitter<void>()
  readonly #heartbeatTimer: Timer
  readonly #offLink: () => void

  constructor(
    private readonly link: Pick<LeaderConnection, 'connection' | 'onChange' | 'reconnect'>,
    private readonly tracker: () => ReportReceiver | null,
    private readonly selfId: string,
    private readonly clock: Clock,
    private readonly logger: Logger,
    private readonly hasWaitingConnections: () => boolean = () => false,
  ) {
    this.#heartbeatTimer = clock.every(HEARTBEAT_REPORT_MS, () => this.#beat())
    this.#offLink = link.onChange(() => {
      if (this.#destination() !== this.#registeredAt) this.#sendHeartbeats()
    })
  }

  /** Whether the leader has acknowledged nothing for longer than an election takes. */
  get isStalled(): boolean {
    return this.#isStalled
  }

  /** Calls the listener when `isStalled` becomes true. */
  onStalled(listener: () => void): () => void {
    return this.#stalled.on(listener)
  }

  register(nodeId: string, sessionId: string, description: NodeDescription, address: string, instanceId = 0): void {
    const old = this.#nodes.get(nodeId)
    if (old && old.sessionId === sessionId) {
      old.description = description
      old.unregistered = true
    } else {
      this.#fail(old, unavailable('sessionReplaced', `node ${nodeId} has a newer session`))
      this.#nodes.set(nodeId, {
        sessionId,
        address,
        instanceId,
        description,
        unregistered: true,
        heard: true,
        heartbeatMs: this.clock.monotonic(),
        periodMs: 0,
        statuses: [],
      })
    }
    this.#mark(nodeId)
  }

  heard(nodeId: string, sessionId: string, periodMs = 0, clockMs = 0): void {
    const node = this.#nodes.get(nodeId)
    if (node?.sessionId !== sessionId) return
    node.heard = true
    node.periodMs = periodMs
    if (clockMs > 0) node.clockOffsetMs = clockMs - this.clock.monotonic()
    node.heartbeatMs = this.clock.monotonic()
  }

  /** Notes that a node is connected and waits for its session to start. */
  queued(nodeId: string): void {
    this.#queued.add(nodeId)
  }

  /** Resolves when the store has all of them. */
  async statuses(nodeId: string, sessionId: string, updates: readonly TaskStatusUpdate[]): Promise<void> {
    const node = this.#nodes.get(nodeId)
    if (node?.sessionId !== sessionId) throw unavailable('sessionLost', `node ${nodeId} has no such session here`)
    if (node.statuses.length + updates.length > SESSION_STATUS_MAX)
      throw unavailable('overloaded', `${node.statuses.length} statuses of node ${nodeId} wait for the leader`)
    const waits = updates.map(
      (update) =>
        new Promise<void>((resolve, reject) =>
          node.statuses.push({
            update,
            bytes: TaskStatusUpdate.encode(update).length,
            done: (e) => (e ? reject(e) : resolve()),
          }),
        ),
    )
    this.#mark(nodeId)
    await Promise.all(waits)
  }

  sessionClosed(nodeId: string, sessionId: string): void {
    const node = this.#nodes.get(nodeId)
    if (node?.sessionId !== sessionId) return
    this.#nodes.delete(nodeId)
    this.#dirty.delete(nodeId)
    this.#fail(node, unavailable('sessionLost', `the session of node ${nodeId} ended`))
    // These are only information for the leader. While there is none, the oldest are dropped.
    if (this.#closedSessions.length >= CLOSED_SESSIONS_MAX) this.#closedSessions.shift()
    this.#closedSessions.push(NodeReport.create({ nodeId, sessionId, gone: true }))
    this.#scheduleSoon()
  }

  stop(): void {
    this.#stopped = true
    this.#heartbeatTimer.cancel()
    this.#timer?.cancel()
    this.#offLink()
    this.#drop(unavailable('stopped', 'this manager is shutting down'))
    for (const node of this.#nodes.values()) this.#fail(node, unavailable('stopped', 'this manager is shutting down'))
  }

  #mark(nodeId: string): void {
    this.#dirty.add(nodeId)
    this.#scheduleSoon()
  }

  #scheduleSoon(): void {
    this.#schedule(Math.max(0, this.#sentMs + REPORT_MS - this.clock.monotonic()))
  }

  #beat(): void {
    const overdueMs = (++this.#unacknowledged - STALLED_REPORTS) * HEARTBEAT_REPORT_MS
    if (overdueMs >= 0 && overdueMs >= this.#extraWaitMs()) {
      this.#unacknowledged = 0
      // TCP retransmits ever more rarely, so a new connection notices the end of an outage sooner.
      this.#drop(unavailable('noAck', 'the leader does not acknowledge reports'))
      this.link.reconnect()
      const wasStalled = this.#isStalled
      this.#isStalled = true
      if (!wasStalled) this.#stalled.emit()
    }
    this.#sendHeartbeats()
  }

  /**
   * How much longer the leader may take than in a small cluster, in ms. A new stream makes a busy leader register every
   * node again, and closed sessions cost a TLS handshake each. The node with the shortest period has the least time.
   */
  #extraWaitMs(): number {
    let periodMs = this.#nodes.size > 0 ? Number.POSITIVE_INFINITY : 0
    for (const node of this.#nodes.values()) periodMs = Math.min(periodMs, node.periodMs)
    return extraPeriodMs(boundedPeriodMs(periodMs))
  }

  #onAcknowledged(): void {
    this.#unacknowledged = 0
    this.#isStalled = false
  }

  #sendHeartbeats(): void {
    const queuedNodes = [...this.#queued]
    this.#queued.clear()
    const destination = this.#destination()
    if (destination === null) return
    this.#registerAt(destination)
    this.#schedule(0)
    const reports: NodeReport[] = []
    for (const [nodeId, node] of this.#nodes) {
      if (!node.heard) continue
      node.heard = false
      // Its registration may wait behind other batches, and those for the leader's disk.
      if (node.unregistered) queuedNodes.push(nodeId)
      else reports.push(NodeReport.create({ nodeId, ...this.#heartbeatOf(node) }))
    }
    const hasWaitingConnections = this.hasWaitingConnections()
    const batch = ReportBatch.create({ sequence: ++this.#sequence, reports, queuedNodes, hasWaitingConnections })
    if (this.#stream) this.#stream.call.write(batch)
    else {
      this.#onAcknowledged()
      // The registrations repeat whatever could not be written.
      ;(destination as ReportReceiver).accept(this.selfId, batch).catch(() => this.#failedAt(destination))
    }
  }

  /** Another leader, or a new stream to it, knows none of our nodes. */
  #registerAt(destination: unknown): void {
    if (destination === this.#registeredAt) return
    this.#registeredAt = destination
    for (const [id, node] of this.#nodes) {
      node.unregistered = true
      this.#dirty.add(id)
    }
  }

  #failedAt(destination: unknown): void {
    if (destination === this.#registeredAt) this.#registeredAt = null
  }

  #heartbeatOf({ sessionId, heartbeatMs, periodMs, clockOffsetMs }: LiveNode): Partial<NodeReport> {
    const nowMs = this.clock.monotonic()
    const clockMs =
      clockOffsetMs === undefined ? 0 : Math.min(Number.MAX_SAFE_INTEGER, Math.round(nowMs + clockOffsetMs))
    return { sessionId, periodMs, clockMs, silentMs: Math.max(0, Math.round(nowMs - heartbeatMs)) }
  }

  #schedule(ms: number): void {
    if (this.#stopped || this.#busy || this.#timer) return
    if (this.#dirty.size === 0 && this.#closedSessions.length === 0) return
    this.#timer = this.clock.after(ms, () => {
      this.#timer = null
      this.#busy = true
      this.#send().then(
        () => {
          this.#busy = false
          this.#scheduleSoon()
        },
        (e: unknown) => {
          this.#busy = false
          this.logger.debug('failed to send report to the leader, retrying', { error: ShoalError.from(e).message })
          this.#schedule(RETRY_MS)
        },
      )
    })
  }

  async #send(): Promise<void> {
    const destination = this.#destination()
    if (destination === null) throw unavailable('noLeader', 'no leader to report to')
    this.#registerAt(destination)
    const { batch, settle } = this.#collect()
    this.#sentMs = this.clock.monotonic()
    try {
      if (destination === this.tracker()) await (destination as ReportReceiver).accept(this.selfId, batch)
      else await this.#deliver(batch)
    } catch (e) {
      this.#failedAt(destination)
      if (destination === this.#stream?.call) this.#drop(ShoalError.from(e))
      settle(false)
      throw e
    }
    settle(true)
  }

  /** The local tracker, or the stream to the leader. Its identity shows when the destination has changed. */
  #destination(): unknown {
    const tracker = this.tracker()
    if (tracker) {
      this.#drop(unavailable('leaderMoved', 'this manager is now the leader'))
      return tracker
    }
    const client = this.link.connection()
    if (!client) return null
    if (this.#stream?.client !== client) {
      this.#drop(unavailable('leaderMoved', 'the leader has changed'))
      const call = openBidi(client, Dispatcher.Report)
      const stream = { client, call }
      this.#stream = stream
      const broken = (error: Error): void => {
        if (this.#stream !== stream) return
        this.#stream = null
        this.#broken?.(error)
      }
      call.on('data', (ack: ReportAck) => {
        this.#onAcknowledged()
        this.#acked?.(ack.sequence)
      })
      call.on('error', broken)
      call.on('end', () => broken(unavailable('leaderMoved', 'the leader ended the report stream')))
    }
    return this.#stream?.call ?? null
  }

  #collect(): { batch: ReportBatch; settle: (taken: boolean) => void } {
    const reports = this.#closedSessions.splice(0)
    const gone = reports.length
    const members: { id: string; node: LiveNode; registered: boolean; statuses: PendingStatus[] }[] = []
    let statuses = 0
    let bytes = 0
    let isFull = false
    /** Adds to the batch's size if there is room. The first item always fits. */
    const fits = (size: number): boolean => {
      isFull ||= statuses >= REPORT_MAX || (bytes > 0 && bytes + size > REPORT_BYTES_MAX)
      if (!isFull) bytes += size
      return !isFull
    }
    for (const id of this.#dirty) {
      const node = this.#nodes.get(id)
      if (!fits(node?.unregistered ? NodeDescription.encode(node.description).length : 0)) break
      this.#dirty.delete(id)
      if (!node) continue
      let count = 0
      for (; count < node.statuses.length && fits(node.statuses[count]!.bytes); count++) statuses++
      const taken = node.statuses.splice(0, count)
      if (node.statuses.length > 0) this.#dirty.add(id)
      const registered = node.unregistered
      node.unregistered = false
      node.heard = false
      members.push({ id, node, registered, statuses: taken })
      reports.push(
        NodeReport.create({
          nodeId: id,
          ...this.#heartbeatOf(node),
          description: registered ? node.description : null,
          address: registered ? node.address : '',
          instanceId: registered ? node.instanceId : 0,
          statuses: taken.map((w) => w.update),
        }),
      )
    }
    const settle = (taken: boolean): void => {
      if (!taken) this.#closedSessions.unshift(...reports.slice(0, gone))
      for (const m of members) {
        if (taken) for (const w of m.statuses) w.done(null)
        else if (this.#nodes.get(m.id) === m.node) {
          m.node.statuses.unshift(...m.statuses)
          m.node.unregistered ||= m.registered
          this.#dirty.add(m.id)
        } else for (const w of m.statuses) w.done(unavailable('sessionLost', `the session of node ${m.id} ended`))
      }
    }
    return { batch: ReportBatch.create({ sequence: ++this.#sequence, reports }), settle }
  }

  #deliver(batch: ReportBatch): Promise<void> {
    const stream = this.#stream
    if (!stream) return Promise.reject(unavailable('noLeader', 'no leader to report to'))
    return new Promise((resolve, reject) => {
      const end = (then: () => void): void => {
        timer.cancel()
        this.#acked = null
        this.#broken = null
        then()
      }
      const deadlineMs = ACK_DEADLINE_MS + 2 * this.#extraWaitMs()
      const timer = this.clock.after(deadlineMs, () =>
        end(() => reject(unavailable('noAck', `the leader did not acknowledge a report within ${deadlineMs} ms`))),
      )
      this.#acked = (sequence) => {
        if (sequence === batch.sequence) end(resolve)
      }
      this.#broken = (e) => end(() => reject(e))
      stream.call.write(batch)
    })
  }

  #drop(error: Error): void {
    const stream = this.#stream
    this.#stream = null
    stream?.call.cancel()
    this.#broken?.(error)
  }

  #fail(node: LiveNode | undefined, error: ShoalError): void {
    for (const w of node?.statuses.splice(0) ?? []) w.done(error)
  }
}
