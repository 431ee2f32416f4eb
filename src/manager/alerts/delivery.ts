import { Alert, AlertFormat, type AlertReceiver } from '#proto'
import { ShoalError } from '../../common/index.js'
import { problemKey } from '../problems/index.js'
import { type AlertRequest, eventsInMessage, type Notification, requestFor, shortened } from './message.js'
import { AMBIGUOUS_FAILURES_MAX } from './options.js'
import type { Sender } from './sender.js'
import { REFUSED_STATUSES } from './webhook.js'

/** These say that the receiver is busy or down, whatever the message. */
const UNAVAILABLE_STATUSES: ReadonlySet<number> = new Set([408, 429, 503, 504])

const statusOf = (e: unknown): number => Number(ShoalError.from(e).fields.status ?? 0)

/** It may concern the receiver, or only this message: firewalls answer 403 or 406, and some servers 500 to a long body. */
const isAmbiguous = (status: number): boolean =>
  status >= 400 && !REFUSED_STATUSES.has(status) && !UNAVAILABLE_STATUSES.has(status)

type RefusalTest = (e: unknown) => boolean

/**
 * Sends a receiver as many of its pending events as it accepts in one message. Receivers have limits that their format
 * does not tell, so a message that is refused is split, and a single event is shortened.
 */
export class Delivery {
  /** By receiver id: how many events its next message may have, while it has a backlog after a failure. */
  readonly #eventsMax = new Map<string, number>()
  /** By receiver id: how many attempts in a row have ended with an ambiguous status. */
  readonly #failures = new Map<string, number>()
  /** By receiver id: why its last message has reached only some of its recipients. */
  readonly #partialFailures = new Map<string, string>()

  constructor(private readonly sender: Pick<Sender, 'send'>) {}

  /** Resolves with the number of events, from the first on, that are not to be sent again. It is at least 1. */
  async send(receiver: AlertReceiver, notification: Notification): Promise<number> {
    const failures = this.#failures.get(receiver.id) ?? 0
    this.#failures.delete(receiver.id)
    const isRefusal = (e: unknown): boolean =>
      ShoalError.from(e).fields.isRefused === true ||
      REFUSED_STATUSES.has(statusOf(e)) ||
      (isAmbiguous(statusOf(e)) && failures >= AMBIGUOUS_FAILURES_MAX)
    try {
      return await this.#sendFirst(receiver, notification, isRefusal)
    } catch (e) {
      if (isAmbiguous(statusOf(e))) this.#failures.set(receiver.id, failures + 1)
      throw e
    }
  }

  /** Returns why the receiver's last message has reached only some of its recipients, or "" if it has reached all. */
  partialFailure({ id }: AlertReceiver): string {
    return this.#partialFailures.get(id) ?? ''
  }

  /** Sends one request. A partial failure is not retried, since the other recipients would get the message each time. */
  async #send({ id }: AlertReceiver, request: AlertRequest): Promise<void> {
    this.#partialFailures.delete(id)
    try {
      await this.sender.send(request)
    } catch (e) {
      const { fields, message } = ShoalError.from(e)
      if (!fields.isPartial) throw e
      this.#partialFailures.set(id, message)
    }
  }

  async #sendFirst(receiver: AlertReceiver, notification: Notification, isRefusal: RefusalTest): Promise<number> {
    const { events } = notification
    let count = Math.min(eventsInMessage(receiver, notification), this.#eventsMax.get(receiver.id) ?? events.length)
    for (;;) {
      try {
        await this.#send(receiver, requestFor(receiver, { ...notification, events: events.slice(0, count) }))
        break
      } catch (e) {
        const isRefused = isRefusal(e)
        if (isRefused && count === 1) {
          await this.#sendShortened(receiver, notification, isRefusal)
          break
        }
        count = Math.ceil(count / 2)
        if (isRefused || isAmbiguous(statusOf(e))) this.#eventsMax.set(receiver.id, count)
        if (!isRefused) throw e
      }
    }
    if (count === events.length) this.#eventsMax.delete(receiver.id)
    else if (this.#eventsMax.has(receiver.id)) this.#eventsMax.set(receiver.id, 2 * count)
    return count
  }

  /**
   * The first event is dropped only if the receiver refuses it and accepts the notice of that. One that refuses every
   * message keeps its events.
   */
  async #sendShortened(receiver: AlertReceiver, notification: Notification, isRefusal: RefusalTest): Promise<void> {
    const { events } = notification
    const request = requestFor(receiver, { ...notification, events: [shortened(events[0]!)] })
    try {
      await this.#send(receiver, request)
    } catch (e) {
      if (!isRefusal(e)) throw e
      await this.#sendNotice(receiver, notification, isRefusal)
      // The receiver may have been out of order until just now. If it refuses again, the notice was right.
      if (isAmbiguous(statusOf(e))) await this.#send(receiver, request).catch(() => {})
    }
  }

  /** Says that the first event is dropped. A program may insist on an entry in `alerts`, and then gets one. */
  async #sendNotice(receiver: AlertReceiver, notification: Notification, isRefusal: RefusalTest): Promise<void> {
    const notice = { ...notification, events: [], dropped: notification.dropped + 1 }
    try {
      await this.#send(receiver, requestFor(receiver, notice))
    } catch (e) {
      if (!isRefusal(e) || receiver.format !== AlertFormat.ALERT_JSON) throw e
      const { since, severity } = notification.events[0]!.alert!
      const kind = 'alert_delivery_failed'
      const key = problemKey({ kind, subject: { type: 'swarm', name: '', id: receiver.id } })
      const texts = { cause: 'this receiver has refused an alert', remedy: 'see shoal status' }
      const alert = Alert.create({ key, incidentKey: key, kind, subjectType: 'swarm', since, severity, ...texts })
      await this.#send(receiver, requestFor(receiver, { ...notice, events: [{ alert, resolvedAt: since }] }))
    }
  }
}
