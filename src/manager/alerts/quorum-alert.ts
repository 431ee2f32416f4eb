import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Alert, AlertFormat, type AlertReceiver } from '#proto'
import { type Clock, isOutOfSpace, Mutex, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { severityOf } from '../../common/rules/problem-kinds.js'
import { type Remedy, remedy } from '../../common/rules/remedy.js'
import { readIfPresent } from '../../common/state-files.js'
import type { RaftNode } from '../../raft/index.js'
import { timestamp } from '../objects/index.js'
import {
  type ActiveProblem,
  type ClusterStatus,
  COMMITS_FAILING,
  problemKey,
  QUORUM_LOST,
  RESOLVE_DELAY_MS,
} from '../problems/index.js'
import type { Store } from '../store/index.js'
import { Delivery } from './delivery.js'
import type { Notification, NotifiedEvent } from './message.js'
import { FIRING_DELAY_MS, RETRY_MAX_MS } from './options.js'
import { endedEvent } from './outdated.js'
import { writePreallocated } from './preallocated-file.js'
import type { Channel, Sender } from './sender.js'
import { alertOf, alertState, getsMessages } from './state.js'

const FILE = 'quorum-alert.json'
/** The file keeps this much space, since a full disk is a common cause of its alerts. */
const BYTES_PER_RECEIVER = 4096
const MANAGER_STOPPED = 'manager_stopped'
/** How often a demoted manager tries to send the end of an alert. */
const FINAL_ATTEMPTS_MAX = 60
/** How long an alert waits until it is in the file, in ms. A disk that hangs may be its cause. */
const SAVE_TIMEOUT_MS = 250
/** How long a manager may need to find the leader once its network is back, in ms. */
const RECONNECT_MS = 20_000
const RECONNECTING = `No action needed yet: this manager could not send alerts either, so its network may just have come back. Another message follows in ${RECONNECT_MS / 1000} s.`

/** What to do for a manager that cannot write its Raft log. */
export const managerStoppedRemedy = (isFull: boolean): Remedy =>
  remedy(isFull ? 'free space in its data root; the manager then restarts' : 'repair the disk and restart shoald')

/** The kinds of problems that are announced here, with their channels. */
const CHANNELS: Readonly<Record<string, Channel>> = {
  [QUORUM_LOST]: 'quorum',
  [COMMITS_FAILING]: 'commits',
  [MANAGER_STOPPED]: 'log',
}

/** Older versions know only the lost quorum, by the receiver's id. */
const entryKey = (receiver: AlertReceiver, kind: string): string =>
  kind === QUORUM_LOST ? receiver.id : `${receiver.id}/${kind}`
/** The key of an alert that the receiver has not acknowledged. It may have got it, so the same alert is sent again. */
const unacknowledgedKey = (receiver: AlertReceiver, kind: string): string => `${receiver.id}/${kind}/unacknowledged`

export interface QuorumAlertModules {
  readonly store: Pick<Store, 'view'>
  readonly raft: Pick<RaftNode, 'status'>
  readonly sender: Sender
  readonly origin: () => Pick<Notification, 'clusterId' | 'clusterName' | 'manager'>
  /** <data-root>/swarm */
  readonly dir: string
  /** Keeps the announced alerts for the next manager of this process, in case the file cannot be written. */
  readonly announcedAlerts?: Map<string, Alert> | undefined
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * Announces that a quorum of managers cannot store changes, and the end of that: there is no quorum, the leader commits
 * nothing, or this manager's log has failed. The alert cannot be committed then, so a manager sends on its own, to the
 * receivers in its replica. It keeps the announced alerts in a file, since a recovery restarts the manager.
 */
export class QuorumAlert {
  /** By `entryKey` or `unacknowledgedKey`: the alerts whose end has not been sent yet. */
  readonly #announced: Map<string, Alert>
  #isLoaded = false
  /** How many receivers the file has space for. */
  #receiverCount = 0
  /** By kind: since when there is a leader and no such problem, by both clocks. */
  readonly #recovered = new Map<string, { readonly wallMs: number; readonly monotonicMs: number }>()
  readonly #delivery: Delivery
  /** Delivers the beginning of a lost quorum. A request that still waits for its connection is aborted with `#quorumLoss`. */
  readonly #quorumDelivery: Delivery
  /** Aborted while this manager has a leader. */
  #quorumLoss = new AbortController()
  readonly #writes = new Mutex()

  constructor(private readonly modules: QuorumAlertModules) {
    this.#announced = modules.announcedAlerts ?? new Map()
    this.#delivery = new Delivery(modules.sender)
    this.#quorumDelivery = new Delivery({ send: (request) => modules.sender.send(request, this.#quorumLoss.signal) })
  }

  /** Reads the file. Nothing is sent before. */
  async load(): Promise<void> {
    try {
      const stored = JSON.parse((await readIfPresent(join(this.modules.dir, FILE))) ?? '{}') as Record<string, Alert>
      for (const [key, alert] of Object.entries(stored)) this.#announced.set(key, Alert.create(alert))
    } catch (e) {
      this.modules.logger.warn('failed to read the quorum alert; its end is not announced', { error: String(e) })
    }
    this.#isLoaded = true
  }

  /** To be called with each evaluation of the problems. It waits for nothing. */
  observe(status: ClusterStatus): void {
    if (!this.#isLoaded) return
    const { clock } = this.modules
    const nowMs = clock.monotonic()
    this.#preallocate(this.#receivers().length)
    const hadLeader = this.#quorumLoss.signal.aborted
    if (status.hasLeader && !hadLeader) this.#quorumLoss.abort(unavailable('alertEnded', 'the quorum is back'))
    if (!status.hasLeader && hadLeader) this.#quorumLoss = new AbortController()
    for (const kind of Object.keys(CHANNELS)) {
      const problem = status.problems.find((p) => p.kind === kind)
      if (problem || !status.hasLeader || !status.isCurrent) this.#recovered.delete(kind)
      else if (!this.#recovered.has(kind)) this.#recovered.set(kind, { wallMs: clock.now(), monotonicMs: nowMs })
      const recovered = this.#recovered.get(kind)
      if (recovered && nowMs - recovered.monotonicMs >= RESOLVE_DELAY_MS) this.#resolve(kind, recovered.wallMs)
      else if (problem && !problem.silencedUntilMs && nowMs - problem.observedMs >= FIRING_DELAY_MS)
        this.#report(problem)
    }
  }

  /** Announces at once that this manager stops because its log cannot be written. It may be the only one. */
  logFailed(error: Error): void {
    const { origin, clock } = this.modules
    const subject = { type: 'node', name: origin().manager } as const
    const isFull = isOutOfSpace(error)
    const key = problemKey({ kind: MANAGER_STOPPED, subject })
    this.#fire({
      key,
      incidentKey: key,
      severity: severityOf({ kind: MANAGER_STOPPED }),
      kind: MANAGER_STOPPED,
      subject,
      cause: `its manager has stopped, since ${isFull ? 'its disk is full' : `the Raft log failed: ${error.message}`}`,
      ...managerStoppedRemedy(isFull),
      sinceMs: clock.now(),
      observedMs: clock.monotonic(),
    })
  }

  /**
   * For a manager that was demoted, and evaluates no problems any more. The demotion was committed, so those that it has
   * announced are over. They stay in the file until they are sent, in case the node is promoted again. Never rejects.
   */
  async resolveAll(sender: Pick<Sender, 'send'>): Promise<void> {
    const { origin, clock, logger } = this.modules
    const [delivery, resolvedAt] = [new Delivery(sender), timestamp(clock.now())]
    const pending = this.#receivers().flatMap((receiver) =>
      Object.keys(CHANNELS)
        .flatMap((kind) => [entryKey(receiver, kind), unacknowledgedKey(receiver, kind)])
        .flatMap((key) => {
          const alert = this.#announced.get(key)
          return alert ? { receiver, key, alert } : []
        }),
    )
    this.#receiverCount = 0
    const resolve = async ({ receiver, key, alert }: (typeof pending)[number]): Promise<void> => {
      // After a promotion, the next manager shares the map.
      const isPending = (): boolean => this.#announced.get(key) === alert
      for (let attempt = 1; ; attempt++)
        try {
          if (isPending()) await delivery.send(receiver, { ...origin(), events: [{ alert, resolvedAt }], dropped: 0 })
          if (!isPending()) return
          this.#announced.delete(key)
          return await this.#writes.run(() => this.#save())
        } catch (e) {
          if (attempt === FINAL_ATTEMPTS_MAX)
            return logger.warn('failed to resolve alert', { receiver: receiver.name, error: String(e) })
          await clock.sleep(RETRY_MAX_MS)
        }
    }
    await Promise.all([this.#writes.run(() => this.#save()), ...pending.map(resolve)])
  }

  /** Resolves when no write of the file is under way. */
  async flush(): Promise<void> {
    await this.#writes.idle()
  }

  #preallocate(receiverCount: number): void {
    if (receiverCount === this.#receiverCount) return
    this.#receiverCount = receiverCount
    void this.#writes.run(() => this.#save())
  }

  /** One manager reports: the leader or, of the managers that reach each other, the one with the lowest Raft id. */
  #report(problem: ActiveProblem): void {
    const { raftId, members, leading, role } = this.modules.raft.status()
    if (problem.kind !== QUORUM_LOST) {
      // A leader that has committed nothing in its term does not count as leading yet.
      if (leading || role === 'leader') this.#fire(problem)
    } else if (!members.some((m) => m.reachable && !m.learner && m.raftId < raftId))
      // Another manager may have a quorum, so the message says whose view this is.
      this.#fire({ ...problem, cause: `${this.modules.origin().manager} has lost the quorum. ${problem.cause}` })
  }

  #fire(problem: ActiveProblem): void {
    for (const receiver of this.#receivers()) {
      const announced = this.#announced.get(entryKey(receiver, problem.kind))
      if (announced && !(problem.kind === QUORUM_LOST && announced.needsOperator === false)) continue
      const earlier = announced ?? this.#announced.get(unacknowledgedKey(receiver, problem.kind))
      // The time is part of the alert's id.
      const alert = { ...alertOf(problem), ...(earlier && { since: earlier.since }) }
      // After a partition, a retry can reach the receiver before this manager has found the leader.
      if (problem.kind === QUORUM_LOST && !announced && this.modules.sender.error(receiver, 'quorum')) {
        const provisional = { ...alert, needsOperator: false, remedy: RECONNECTING }
        this.#announce(receiver, { alert: provisional, resolvedAt: null }, RECONNECT_MS)
      } else this.#announce(receiver, { alert, resolvedAt: null })
    }
  }

  #resolve(kind: string, resolvedMs: number): void {
    for (const receiver of this.#receivers()) {
      const announced = this.#announced.get(entryKey(receiver, kind))
      const alert = announced ?? this.#announced.get(unacknowledgedKey(receiver, kind))
      if (!alert) continue
      // A program expects a beginning before each end.
      const needsBeginning = !announced && receiver.format === AlertFormat.ALERT_JSON
      this.#announce(receiver, needsBeginning ? endedEvent(alert) : { alert, resolvedAt: timestamp(resolvedMs) })
    }
  }

  #receivers(): AlertReceiver[] {
    return alertState(this.modules.store.view()).receivers.filter(getsMessages)
  }

  /** Sends the event, and records that. The next one of its kind waits for `pauseMs`. */
  #announce(receiver: AlertReceiver, event: NotifiedEvent, pauseMs = 0): void {
    const { sender, origin, clock } = this.modules
    const alert = event.alert!
    const isQuorumLost = alert.kind === QUORUM_LOST && !event.resolvedAt && !event.hasEnded
    const delivery = isQuorumLost ? this.#quorumDelivery : this.#delivery
    const deliver = async (): Promise<void> => {
      const key = unacknowledgedKey(receiver, alert.kind)
      if (!event.resolvedAt && !this.#announced.has(key)) {
        this.#announced.set(key, alert)
        await Promise.race([this.#writes.run(() => this.#save()), clock.sleep(SAVE_TIMEOUT_MS)])
      }
      await delivery.send(receiver, { ...origin(), events: [event], dropped: 0 })
      this.#announced.delete(key)
      if (!event.resolvedAt) this.#announced.set(entryKey(receiver, alert.kind), alert)
      else this.#announced.delete(entryKey(receiver, alert.kind))
      await this.#writes.run(() => this.#save())
    }
    sender.attempt(receiver, CHANNELS[alert.kind] ?? 'quorum', deliver, pauseMs)
  }

  async #save(): Promise<void> {
    const { dir, store, logger } = this.modules
    const { receivers } = alertState(store.view())
    const entries = [...this.#announced].filter(([key]) => receivers.some((r) => r.id === key.split('/')[0]))
    const [path, size] = [join(dir, FILE), this.#receiverCount * BYTES_PER_RECEIVER]
    try {
      if (entries.length === 0 && size === 0) await rm(path, { force: true })
      else await writePreallocated(path, JSON.stringify(Object.fromEntries(entries)), size)
    } catch (e) {
      // The state in memory serves until the daemon stops.
      logger.warn('failed to save the quorum alert', { error: String(e) })
    }
  }
}
