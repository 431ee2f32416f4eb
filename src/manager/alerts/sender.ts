import type { AlertReceiver } from '#proto'
import { type Clock, ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { sendEmail } from './email.js'
import type { AlertRequest } from './message.js'
import { EMAIL_TIMEOUT_MS, REQUEST_TIMEOUT_MS, RETRY_MAX_MS, RETRY_MIN_MS } from './options.js'
import { sendWebhook, type Transport } from './webhook.js'

/** How long a request in flight may delay the manager's shutdown, in ms. One that is cut off may be sent twice. */
const STOP_GRACE_MS = 1000

/** A receiver's independent kinds of requests. */
export type Channel = 'webhook' | 'heartbeat' | 'quorum' | 'commits' | 'log'

/** Sends a request over the network, by SMTP or HTTP. */
export const systemTransport: Transport = (request, signal, clock) =>
  'email' in request ? sendEmail(request, signal, clock) : sendWebhook(request, signal)

interface Attempts {
  running: Promise<void> | null
  failures: number
  /** In ms of the monotonic clock. */
  notBeforeMs: number
  error: string
  /** Why the last test failed, until a request succeeds. */
  testError: string
}

/** Sends requests in the background: one at a time for each receiver and channel, with a timeout and backoff. */
export class Sender {
  readonly #attempts = new Map<string, Map<Channel, Attempts>>()
  readonly #stopped = new AbortController()
  #isStopping = false

  constructor(
    private readonly modules: { readonly clock: Clock; readonly logger: Logger; readonly transport?: Transport },
  ) {}

  /** Fires when this manager stops. */
  get signal(): AbortSignal {
    return this.#stopped.signal
  }

  /** Sends one request now. `cancelled` aborts it. */
  async send(request: AlertRequest, cancelled?: AbortSignal): Promise<void> {
    const { clock, transport = systemTransport } = this.modules
    this.signal.throwIfAborted()
    cancelled?.throwIfAborted()
    const timeout = new AbortController()
    const timeoutMs = 'email' in request ? EMAIL_TIMEOUT_MS : REQUEST_TIMEOUT_MS
    using _timer = clock.after(timeoutMs, () =>
      timeout.abort(unavailable('webhookFailed', `no response within ${timeoutMs / 1000} s`)),
    )
    const signal = AbortSignal.any([this.signal, timeout.signal, ...(cancelled ? [cancelled] : [])])
    // A connection attempt does not end with the signal.
    await unlessAborted(transport(request, signal, clock), signal)
  }

  /**
   * Starts `deliver`, unless the last one still runs, failed a moment ago, or succeeded less than `intervalMs` ago.
   * Callers repeat the call for as long as there is something to deliver.
   */
  attempt(receiver: AlertReceiver, channel: Channel, deliver: () => Promise<void>, intervalMs = 0): void {
    const { clock, logger } = this.modules
    const state = this.#attemptsOf(receiver, channel)
    if (this.#isStopping || state.running || clock.monotonic() < state.notBeforeMs) return
    const succeeded = (): void => {
      const notBeforeMs = clock.monotonic() + intervalMs
      Object.assign(state, { running: null, failures: 0, notBeforeMs, error: '', testError: '' })
    }
    const failed = ({ message: error }: Error): void => {
      if (error !== state.error && !this.#isStopping)
        logger.warn('failed to notify alert receiver, retrying', { receiver: receiver.name, channel, error })
      const delayMs = Math.min(RETRY_MAX_MS, RETRY_MIN_MS * 2 ** state.failures++)
      Object.assign(state, { running: null, notBeforeMs: clock.monotonic() + delayMs, error })
    }
    state.running = deliver().then(succeeded, failed)
  }

  /** Sends a test now, without a retry. Resolves with the reason of its failure, or with "". */
  async test(receiver: AlertReceiver, channel: Channel, request: AlertRequest): Promise<string> {
    const error = await this.send(request).then(
      () => '',
      (caught: unknown) => ShoalError.from(caught).message,
    )
    this.#attemptsOf(receiver, channel).testError = error
    return error
  }

  /** Why the last attempt or test failed; "" if neither did. */
  error(receiver: AlertReceiver, channel: Channel): string {
    const state = this.#attempts.get(receiver.id)?.get(channel)
    return state?.error || state?.testError || ''
  }

  #attemptsOf(receiver: AlertReceiver, channel: Channel): Attempts {
    const channels = this.#attempts.getOrInsertComputed(receiver.id, () => new Map())
    return channels.getOrInsert(channel, { running: null, failures: 0, notBeforeMs: 0, error: '', testError: '' })
  }

  /** Forgets all other receivers. */
  retain(receivers: readonly AlertReceiver[]): void {
    for (const id of this.#attempts.keys()) if (!receivers.some((r) => r.id === id)) this.#attempts.delete(id)
  }

  /** Waits up to `graceMs` for the requests in flight. */
  async stop(graceMs = STOP_GRACE_MS): Promise<void> {
    this.#isStopping = true
    const abort = (): void => this.#stopped.abort(unavailable('stopping', 'this manager is shutting down'))
    const timer = this.modules.clock.after(graceMs, abort)
    await Promise.all([...this.#attempts.values()].flatMap((channels) => [...channels.values()].map((a) => a.running)))
    timer.cancel()
    abort()
  }
}
