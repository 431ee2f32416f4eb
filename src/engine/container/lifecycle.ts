import { type Clock, Emitter, type Logger, Mutex, ShoalError, type Timer } from '../../common/index.js'
import type { LiveContainer } from '../../runtime/index.js'
import { ContainerTimers } from './container-timers.js'
import type { ContainerRecord } from './record.js'
import { policyOf } from './restart-policy.js'
import * as machine from './state-machine.js'

/** How the container's process exited. */
export interface ExitStatus {
  readonly exitCode: number
  readonly error: string
}

/** What the effects of one container need from the rest of the engine. */
export interface LifecycleHost {
  readonly clock: Pick<Clock, 'now' | 'monotonic' | 'after'>
  readonly logger: Pick<Logger, 'info' | 'warn' | 'error'>
  store(sync: boolean): Promise<void>
  /** Leaves nothing if it fails. */
  launch(): Promise<LiveContainer>
  /** Starts the health check, and connects the clients that have attached. */
  monitor(live: LiveContainer): Promise<void>
  setPaused(live: LiveContainer, isPaused: boolean): Promise<void>
  stopHealth(): void
  cancelAttachments(): void
  /** Releases what a run has used, in concurrent steps. */
  release(): readonly Promise<unknown>[]
  deleteShim(recorded?: Promise<unknown>): Promise<void>
  /** Deletes the record last. Idempotent. */
  remove(): Promise<void>
  unregister(): Promise<void>
  publish(action: string, attributes?: Record<string, string>): void
}

/** Owns a container's state. Passes events to `step` one at a time, and performs the effects. */
export class Lifecycle {
  /** Emitted after each exit of the process, once it is recorded. */
  readonly ended = new Emitter<ExitStatus>()
  readonly removed = new Emitter<ExitStatus>()
  /** Held while the container starts and while the daemon writes to its rootfs; both at once would mount it twice. */
  readonly rootfsLock = new Mutex()
  /** For the timeouts of the state machine and the health check. */
  readonly timers: ContainerTimers
  readonly #queue = new Mutex()
  /** Exists during `locked`, so that a long commit does not delay signals. */
  #signalQueue: Mutex | null = null
  #state: machine.State
  #live: LiveContainer | null = null
  #shimDeletion: Promise<unknown> | null = null
  #lastRequestId = 0
  readonly #replies = new Map<number, (error: ShoalError | null) => void>()
  readonly #timers: Timer[] = []

  constructor(
    private readonly record: ContainerRecord,
    private readonly host: LifecycleHost,
  ) {
    this.#state = machine.loadState(record)
    this.timers = new ContainerTimers(host.clock)
  }

  get state(): machine.State {
    return this.#state
  }

  get live(): LiveContainer | null {
    return this.#live
  }

  /** Resolves when the request has been carried out. */
  request(request: machine.Request): Promise<void> {
    const refusal = machine.immediateRefusal(this.#state, request, this.#facts())
    if (refusal) return Promise.reject(refusal)
    const id = ++this.#lastRequestId
    return new Promise((resolve, reject) => {
      this.#replies.set(id, (error) => (error ? reject(error) : resolve()))
      this.#send({ type: 'request', request: { ...request, id } }).catch(reject)
    })
  }

  /** Takes over a process that an earlier daemon has started. */
  adopt(live: LiveContainer): Promise<void> {
    this.#live = live
    return this.#send({ type: 'adopted', process: live })
  }

  recover(event: machine.Event & { readonly type: 'layersLost' | 'foundStopped' | 'daemonStarted' }): Promise<void> {
    return this.#send(event)
  }

  /** Runs `work` while no run begins or ends. Rejects after a removal, so that the record is not written again. */
  locked<T>(work: () => Promise<T>): Promise<T> {
    return this.#queue.run(async () => {
      if (this.#state.isRemoved) throw machine.noSuchContainer(this.record.id)
      const signals = new Mutex()
      this.#signalQueue = signals
      try {
        return await work()
      } finally {
        this.#signalQueue = null
        await signals.idle()
      }
    })
  }

  /** Waits for the events so far, but not for `locked`. */
  idle(): Promise<void> {
    return (this.#signalQueue ?? this.#queue).idle()
  }

  #facts(): machine.Facts {
    const { id, name, hostConfig } = this.record
    const autoRemove = hostConfig.AutoRemove === true
    return { id, name, policy: policyOf(this.record), autoRemove, nowMs: this.host.clock.now() }
  }

  #send(first: machine.Event): Promise<void> {
    const { type } = first.type === 'request' ? first.request : first
    const isSignal = this.#live !== null && (type === 'kill' || type === 'remove' || type === 'stopTimeout')
    return ((isSignal && this.#signalQueue) || this.#queue).run(async () => {
      for (let event: machine.Event | undefined = first; event;) event = await this.#handle(event)
    })
  }

  /** Returns the event that follows. */
  async #handle(event: machine.Event): Promise<machine.Event | undefined> {
    const { state, effects, next, onFailure } = machine.step(this.#state, event, this.#facts())
    this.#state = state
    Object.assign(this.record, machine.storedState(state))
    for (const effect of effects) {
      try {
        const result = this.#perform(effect, event)
        if (result instanceof Promise) await result
        if (effect.type === 'launch') return { type: 'started', process: this.#live! }
      } catch (caught) {
        if (onFailure) return { ...onFailure, error: ShoalError.from(caught) }
        this.#logFailure(effect.type, caught)
      }
    }
    return next
  }

  #perform(effect: machine.Effect, cause: machine.Event): unknown {
    const { host } = this
    const live = this.#live!
    switch (effect.type) {
      case 'store':
        return host.store(effect.sync)
      case 'launch':
        return this.rootfsLock.run(async () => {
          this.#live = await host.launch()
        })
      case 'monitor':
        live.onOom(() => void this.#send({ type: 'oom' }))
        // These bypass the queue, in which a request may be waiting for the end of the snapshot.
        live.onFreeze((isFrozen) => void this.#handle({ type: isFrozen ? 'frozen' : 'thawed' }))
        void live.exited.then((exit) => this.#send({ type: 'exited', exit }))
        return host.monitor(live)
      case 'signal':
        return live.signal(effect.signal).then(() => host.publish('kill', { signal: `${effect.signal}` }), ignoreExited)
      case 'pause':
      case 'resume':
        return host.setPaused(live, effect.type === 'pause')
      case 'thaw':
        return host.setPaused(live, false).catch(ignoreExited)
      case 'cleanUp':
        return this.#cleanUp(effect.sync)
      case 'deleteShim':
        return this.#shimDeletion ?? host.deleteShim()
      case 'timer':
        return this.#timers.push(this.timers.after(effect.delayMs, () => void this.#send(effect.event)))
      case 'cancelTimers':
        return this.#timers.splice(0).map((timer) => timer.cancel())
      case 'suspendTimers':
        return this.timers.suspend()
      case 'resumeTimers':
        return this.timers.resume()
      case 'publish':
        return host.publish(effect.action, effect.attributes)
      case 'notify':
        return this[effect.of].emit({ exitCode: effect.exitCode, error: effect.error })
      case 'reply':
        this.#replies.get(effect.id)!(effect.error)
        return this.#replies.delete(effect.id)
      case 'log': {
        const error = 'error' in cause ? cause.error.message : ''
        return host.logger[effect.level](effect.message, { containerId: this.record.id, error })
      }
      default:
        return host[effect.type]()
    }
  }

  /** Waits for every step but the shim's deletion. A failure is only logged, since the exit must be reported. */
  #cleanUp(sync: boolean): Promise<unknown> {
    const attempt = (work: Promise<unknown>): Promise<unknown> => work.catch((e) => this.#logFailure('cleanUp', e))
    this.#live = null
    this.host.stopHealth()
    const released = this.host.release().map(attempt)
    const recorded = attempt(this.host.store(sync))
    this.#shimDeletion = attempt(this.host.deleteShim(recorded))
    return Promise.all([recorded, ...released])
  }

  #logFailure(step: string, caught: unknown): void {
    const message = step === 'cleanUp' ? 'failed to clean up container' : 'failed to change container state'
    this.host.logger.error(message, { containerId: this.record.id, step, error: ShoalError.from(caught).message })
  }
}

/** The process was just exiting, and its exit is about to be handled. */
function ignoreExited(caught: unknown): void {
  const { kind, code, fields } = ShoalError.from(caught)
  if (kind !== 'unavailable' && code !== 'notRunning' && fields.errno !== 'ESRCH') throw caught
}
