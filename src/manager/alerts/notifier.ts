import { AlertAcknowledgement, type AlertReceiver, type AlertState, type Incident } from '#proto'
import { type Clock, ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { isPast } from '../../common/rules/incidents.js'
import { clusterMs } from '../objects/index.js'
import { type ClusterStatus, COMMITS_FAILING } from '../problems/index.js'
import type { Store } from '../store/index.js'
import { Delivery } from './delivery.js'
import { isCritical } from './events.js'
import type { Notification } from './message.js'
import {
  FIRING_DELAY_MS,
  HEARTBEAT_INTERVAL_MS,
  INCIDENT_WAIT_MAX_MS,
  MESSAGE_INTERVAL_MS,
  NEW_LEADER_DELAY_MS,
  RECOVERY_DELAY_MS,
  RETRY_MIN_MS,
} from './options.js'
import { endingAlerts, updatedEvent } from './outdated.js'
import type { Sender } from './sender.js'
import { withoutExpiredSilences } from './silences.js'
import {
  alertState,
  changeState,
  getsMessages,
  pendingEvents,
  type Transitions,
  withDeliveryError,
  withTransitions,
} from './state.js'
import { dueTransitions } from './transitions.js'

export interface NotifierModules {
  readonly store: Store
  readonly sender: Sender
  readonly isLeader: () => boolean
  /** Commits an entry that changes nothing. Resolves with whether that has succeeded. */
  readonly probeCommit?: () => Promise<boolean>
  /** Records a delivery at whichever manager leads now. */
  readonly acknowledge: (ack: AlertAcknowledgement) => Promise<void>
  readonly origin: () => Pick<Notification, 'clusterId' | 'clusterName' | 'manager'>
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * Announces problems while this manager leads. A transition is committed to the queue before it is sent, and the
 * delivery afterwards. So a new leader continues where the last one stopped, and repeats a message only if that one
 * died between the receiver's response and the commit.
 */
export class AlertNotifier {
  readonly #delivery: Delivery
  /** Since when this manager has known the problems, in ms of the monotonic clock; null while it does not. */
  #currentSinceMs: number | null = null
  #isLeading = false
  /** By receiver id: the last event that an earlier leader may still be sending, and until when, by the same clock. */
  #inherited = new Map<string, { readonly sequence: number; readonly untilMs: number }>()
  #isWriting = false
  /** The incidents of the last evaluation. */
  #incidents: readonly Incident[] = []

  constructor(private readonly modules: NotifierModules) {
    this.#delivery = new Delivery(modules.sender)
  }

  /** To be called with each evaluation of the problems. It waits for nothing. */
  observe(status: ClusterStatus): void {
    const { store, sender, clock, isLeader } = this.modules
    const state = alertState(store.view())
    sender.retain(state.receivers)
    this.#currentSinceMs = status.isCurrent ? (this.#currentSinceMs ?? clock.monotonic()) : null
    const wasLeading = this.#isLeading
    this.#isLeading = isLeader() && status.isCurrent
    if (!this.#isLeading) return
    this.#incidents = status.incidents ?? []
    if (!wasLeading) this.#inheritQueue(state)
    if (!this.#isAlertDelayed(status, state))
      for (const receiver of state.receivers.filter((r) => r.heartbeatUrl !== ''))
        sender.attempt(receiver, 'heartbeat', () => this.#sendHeartbeat(receiver), HEARTBEAT_INTERVAL_MS)
    const transitions = this.#dueTransitions(status, state)
    if (transitions) this.#record(transitions, state)
    this.#sendQueued()
  }

  #sendQueued(): void {
    const { store, sender, clock, isLeader } = this.modules
    if (!this.#isLeading || !isLeader()) return
    const state = alertState(store.view())
    if (state.queue.length === 0) return
    const ending = endingAlerts(state.firing, this.#incidents, clusterMs(store.now()))
    for (const receiver of state.receivers) {
      const events = pendingEvents(state, receiver)
      // A critical alert or a request for action waits until it is known whether its problem has ended.
      const urgent = events.filter(
        ({ alert, resolvedAt }) => !resolvedAt && (alert!.needsOperator || isCritical(alert)),
      )
      if (urgent.some(({ alert }) => !isPast(alert!) && ending.has(alert!.key))) continue
      const mayBeInFlight = clock.monotonic() < (this.#inherited.get(receiver.id)?.untilMs ?? 0)
      if (!mayBeInFlight && events.length > 0)
        sender.attempt(receiver, 'webhook', () => this.#deliver(state, receiver, ending), MESSAGE_INTERVAL_MS)
    }
  }

  /** Null while there is nothing to decide, or the problems may be out of date. */
  #dueTransitions(status: ClusterStatus, state: AlertState): Transitions | null {
    const { store, clock } = this.modules
    if (clock.monotonic() - this.#currentSinceMs! < RECOVERY_DELAY_MS) return null
    if (state.silences.length === 0 && !state.receivers.some(getsMessages)) return null
    // `QuorumAlert` announces that one, since it cannot be queued.
    const problems = [...(status.alertOnlyProblems ?? []), ...status.problems.filter((p) => p.kind !== COMMITS_FAILING)]
    return dueTransitions({ problems, incidents: status.incidents ?? [] }, state.firing, store.now())
  }

  /**
   * Whether a critical problem or a silent node waits for its alert after a restart or a lost quorum. A manager that never
   * runs for `RECOVERY_DELAY_MS`, or cannot store incidents, may never send it. The missing heartbeat then shows the outage.
   */
  #isAlertDelayed({ problems }: ClusterStatus, { firing, receivers }: AlertState): boolean {
    const currentMs = this.modules.clock.monotonic() - this.#currentSinceMs!
    if (currentMs >= FIRING_DELAY_MS + INCIDENT_WAIT_MAX_MS || !receivers.some(getsMessages)) return false
    return problems.some(
      (p) =>
        (isCritical(p) || p.kind === 'node_down') &&
        !p.silencedUntilMs &&
        !p.work &&
        !firing.some(({ key }) => key === p.key),
    )
  }

  /** A manager waits only once for an event. Otherwise frequent elections would keep it from ever being sent. */
  #inheritQueue(state: AlertState): void {
    const untilMs = this.modules.clock.monotonic() + NEW_LEADER_DELAY_MS
    const before = this.#inherited
    this.#inherited = new Map()
    for (const receiver of state.receivers) {
      const sequence = pendingEvents(state, receiver).at(-1)?.sequence
      const known = before.get(receiver.id)
      if (sequence !== undefined)
        this.#inherited.set(receiver.id, known && known.sequence > receiver.delivered ? known : { sequence, untilMs })
    }
  }

  /** A heartbeat says that the cluster can commit, which an idle leader does not know without trying. */
  async #sendHeartbeat({ heartbeatUrl: url }: AlertReceiver): Promise<void> {
    const { sender, probeCommit } = this.modules
    if (probeCommit && !(await unlessAborted(probeCommit(), sender.signal)))
      throw unavailable('cannotCommit', 'not sent, since the cluster cannot commit changes')
    await sender.send({ url })
  }

  #record(transitions: Transitions, state: AlertState): void {
    const { store } = this.modules
    const change = (before: AlertState): AlertState =>
      withTransitions(withoutExpiredSilences(before, store.now()), transitions)
    if (this.#isWriting || change(state) === state) return
    this.#isWriting = true
    void store
      .update((tx) => changeState(tx, change))
      // After an election, what is still queued has to wait.
      .then(() => this.#sendQueued())
      .catch((e: unknown) => {
        // The next evaluation tries again.
        const { kind, message: error } = ShoalError.from(e)
        this.modules.logger[kind === 'unavailable' ? 'debug' : 'error']('failed to store alerts', { error })
      })
      .finally(() => {
        this.#isWriting = false
      })
  }

  #recordError(receiverId: string, error: string): void {
    const { store, logger } = this.modules
    store
      .update((tx) => changeState(tx, (state) => withDeliveryError(state, receiverId, error)))
      // The next attempt stores its own error.
      .catch((e: unknown) => logger.debug('failed to store delivery error', { error: ShoalError.from(e).message }))
  }

  async #deliver(state: AlertState, receiver: AlertReceiver, ending: ReadonlySet<string>): Promise<void> {
    const { sender, origin, acknowledge, clock, logger } = this.modules
    const events = pendingEvents(state, receiver)
    const { id: receiverId, dropped } = receiver
    const notification = {
      ...origin(),
      events: events.map((event) => updatedEvent(event, state.firing, ending)),
      dropped,
    }
    const count = await this.#delivery.send(receiver, notification).catch((e: unknown) => {
      if (!sender.signal.aborted) this.#recordError(receiverId, ShoalError.from(e).message)
      throw e
    })
    const ack = AlertAcknowledgement.create({ receiverId, sequence: events[count - 1]!.sequence, dropped })
    // The message must not be sent again, so only the acknowledgement is retried, also after a loss of leadership.
    for (;;) {
      try {
        await unlessAborted(acknowledge(ack), sender.signal)
        const partialFailure = this.#delivery.partialFailure(receiver)
        if (partialFailure) this.#recordError(receiverId, partialFailure)
        return
      } catch (e) {
        logger.debug('failed to record alert delivery, retrying', { error: ShoalError.from(e).message })
        await clock.sleep(RETRY_MIN_MS, sender.signal)
      }
    }
  }
}
