import { type Clock, Emitter, type Timer, timerOf } from '../../../../src/common/index.js'
import { LocalClock, type Owner, type VirtualTime } from '../../virtual-time.js'

/** The true time at the start of each run: a Monday. */
export const START_MS = Date.UTC(2027, 0, 4, 10)

/** A process and its clock. Its timers wait while it is frozen, and never fire after it has exited. */
export class Process implements Owner, Clock {
  life = 0
  pausedUntil = 0
  readonly clock = new LocalClock()
  readonly exited = new Emitter<void>()
  readonly #startedMs: number

  constructor(
    private readonly time: VirtualTime,
    readonly host: { readonly name: string; readonly clockOffsetMs: number } = { name: '', clockOffsetMs: 0 },
  ) {
    this.#startedMs = time.now
  }

  get isAlive(): boolean {
    return this.life === 0
  }

  get isFrozen(): boolean {
    return this.pausedUntil > this.time.now
  }

  kill(): void {
    if (this.life++ > 0) return
    this.time.cancelAll(this)
    this.exited.emit()
  }

  now(): number {
    return START_MS + this.time.now + this.host.clockOffsetMs
  }

  monotonic(): number {
    return this.time.now - this.#startedMs
  }

  /** As in Node.js, a timer takes at least 1 ms, and one that overflows fires at once. */
  after(ms: number, fn: () => void): Timer {
    const event = this.time.schedule(this, ms >= 1 && ms < 2 ** 31 ? Math.ceil(ms) : 1, fn)
    if (!this.isAlive) event.cancel()
    return timerOf(() => event.cancel())
  }

  every(ms: number, fn: () => void): Timer {
    const again = (): void => {
      timer = this.after(ms, again)
      fn()
    }
    let timer = this.after(ms, again)
    return timerOf(() => timer.cancel())
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const abort = (): void => {
        timer.cancel()
        reject(signal?.reason)
      }
      const timer = this.after(ms, () => {
        signal?.removeEventListener('abort', abort)
        resolve()
      })
      signal?.addEventListener('abort', abort, { once: true })
    })
  }
}
