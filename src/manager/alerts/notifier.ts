import { AlertAcknowledgement, type AlertReceiver, type AlertState } from '#proto'
import { type Clock, ShoalError, unlessAborted } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { ClusterStatus } from '../problems/index.js'
import type { Store } from '../store/index.js'
import { type Notification, webhookRequest } from './message.js'
import { HEARTBEAT_INTERVAL_MS, NEW_LEADER_DELAY_MS, RETRY_MIN_MS } from './options.js'
import type { Sender } from './sender.js'
import { alertState, changeState, pendingEvents, withTransitions } from './state.js'
import { TransitionTracker } from './transition-tracker.js'

export interface NotifierModules {
  readonly store: Store
  readonly sender: Sender
  readonly isLeader: () => boolean
  /** Records a delivery at whichever manager leads now. */
  readonly acknowledge: (ack: AlertAcknowledgement) => Promise<void>
  readonly origin: () => Pick<Notification, 'clusterId' | 'manager'>
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * Announces problems while this manager leads. A transition is committed to the queue before it is sent, and the
 * delivery afterwards. So a new leader continues where the last one stopped, and repeats a message only if that one
 * died between the receiver's response and the commit.
 */
export class AlertNotifier {
  readonly #tracker: TransitionTracker
  /** In ms of the monotonic clock; null while this manager does not lead. */
  #leaderSinceMs: number | null = null
  #isWriting = false

  constructor(private readonly modules: NotifierModules) {
    this.#tracker = new TransitionTracker(modules.clock)
  }

  /** To be called with each evaluation of the problems. It waits for nothing. */
  observe(status: ClusterStatus): void {
    const { store, sender, clock, isLeader } = this.modules
    const state = alertState(store.view())
    sender.retain(state.receivers)
    if (!isLeader() || !status.isCurrent) {
      this.#leaderSinceMs = null
      this.#tracker.reset()
      return
    }
    this.#leaderSinceMs ??= clock.monotonic()
    for (const receiver of state.receivers.filter((r) => r.heartbeatUrl !== ''))
      sender.attempt(receiver, 'heartbeat', () => sender.send({ url: receiver.heartbeatUrl }), HEARTBEAT_INTERVAL_MS)
    if (clock.monotonic() - this.#leaderSinceMs < NEW_LEADER_DELAY_MS) return
    if (state.receivers.some((r) => r.webhookUrl !== '')) this.#record(status, state)
    for (const receiver of state.receivers)
      if (pendingEvents(state, receiver).length > 0)
        sender.attempt(receiver, 'webhook', () => this.#deliver(state, receiver))
  }

  #record(status: ClusterStatus, state: AlertState): void {
    const transitions = this.#tracker.due(status.problems, state.firing)
    if (this.#isWriting || withTransitions(state, transitions) === state) return
    this.#isWriting = true
    void this.modules.store
      .update((tx) => changeState(tx, (now) => withTransitions(now, transitions)))
      .catch((e: unknown) => {
        // The next evaluation tries again.
        const { kind, message: error } = ShoalError.from(e)
        this.modules.logger[kind === 'unavailable' ? 'debug' : 'error']('failed to store alerts', { error })
      })
      .finally(() => {
        this.#isWriting = false
      })
  }

  async #deliver(state: AlertState, receiver: AlertReceiver): Promise<void> {
    const { sender, origin, acknowledge, clock, logger } = this.modules
    const events = pendingEvents(state, receiver)
    const { id: receiverId, dropped } = receiver
    await sender.send(webhookRequest(receiver, { ...origin(), events, dropped }))
    const ack = AlertAcknowledgement.create({ receiverId, sequence: events.at(-1)!.sequence, dropped })
    // The message must not be sent again, so only the acknowledgement is retried, also after a loss of leadership.
    for (;;) {
      try {
        return await unlessAborted(acknowledge(ack), sender.signal)
      } catch (e) {
        logger.debug('failed to record alert delivery, retrying', { error: ShoalError.from(e).message })
        await clock.sleep(RETRY_MIN_MS, sender.signal)
      }
    }
  }
}
