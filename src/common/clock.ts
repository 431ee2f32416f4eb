import type { NodeTime } from '#proto'

/** A time of day in ms since 1970 UTC, by the clock of this process or of the leader. It is not assignable to `ClusterMs`. */
export type WallMs = number & { readonly clock?: 'wall' }
/** A cluster time in ms, which stands still while no manager runs (docs/internals/cluster-time.md). */
export type ClusterMs = number & { readonly clock?: 'cluster' }

/** Returns a node's time of day as it reports it. That is no number for the compiler, so no other time can be subtracted from it. */
export const nodeTimeOf = (wallMs: WallMs): NodeTime => Math.floor(wallMs) as unknown as NodeTime

/** Returns how long ago a node's time was, in ms. `nodeNowMs` has to be from the same node's clock. */
export const ageOfNodeTime = (time: NodeTime, nodeNowMs: WallMs): number => nodeNowMs - (time as number)

/** A pending call. `cancel` does nothing after it has run. `using` cancels it at the end of its scope. */
export interface Timer extends Disposable {
  cancel(): void
}

export const timerOf = (cancel: () => void): Timer => ({ cancel, [Symbol.dispose]: cancel })

/** The only source of time. Wall time is for records shown to people; monotonic time for every decision. */
export interface Clock {
  /** Wall time in milliseconds since 1970 UTC. */
  now(): WallMs
  /** Monotonic milliseconds, with fractions, from an arbitrary start. */
  monotonic(): number
  /** Calls back once after `ms`. Timers never keep the process alive. */
  after(ms: number, fn: () => void): Timer
  /** Calls back every `ms` until cancelled. Late calls are not made up for. */
  every(ms: number, fn: () => void): Timer
  /** Resolves after `ms`; rejects with the signal's reason when aborted. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>
}

/** Node.js fires a timer with a longer delay, about 25 days, at once. */
export const TIMER_MAX_MS = 2 ** 31 - 1

/** A timeout of any length. */
function startTimer(ms: number, fn: () => void, { keepsAlive = false } = {}): Timer {
  let timeout: NodeJS.Timeout
  const wait = (leftMs: number): void => {
    timeout = leftMs > TIMER_MAX_MS ? setTimeout(wait, TIMER_MAX_MS, leftMs - TIMER_MAX_MS) : setTimeout(fn, leftMs)
    if (!keepsAlive) timeout.unref()
  }
  wait(ms)
  return timerOf(() => clearTimeout(timeout))
}

function startLongInterval(ms: number, fn: () => void): Timer {
  const tick = (): void => {
    timer = startTimer(ms, tick)
    fn()
  }
  let timer = startTimer(ms, tick)
  return timerOf(() => timer.cancel())
}

/** The clock of this host. */
export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  after: startTimer,
  every(ms, fn) {
    if (ms > TIMER_MAX_MS) return startLongInterval(ms, fn)
    const t = setInterval(fn, ms)
    t.unref()
    return timerOf(() => clearInterval(t))
  },
  sleep(ms, signal) {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason)
      const stop = (): void => {
        timer.cancel()
        reject(signal?.reason)
      }
      const wake = (): void => {
        signal?.removeEventListener('abort', stop)
        resolve()
      }
      const timer = startTimer(ms, wake, { keepsAlive: true })
      signal?.addEventListener('abort', stop, { once: true })
    })
  },
}

/** RFC 3339 with nanosecond digits, as the Engine API writes times. `ms` may have fractions. */
export function rfc3339(ms: number): string {
  const whole = Math.floor(ms)
  const nanos = Math.round((ms - whole) * 1e6)
  return `${new Date(whole).toISOString().slice(0, -1)}${String(nanos).padStart(6, '0')}Z`
}

/** A time to the second, for sentences: "2026-01-02T03:04:05Z". */
export const timeText = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, '')

/** What to do if this host's clock is the cause of a problem. */
export const CLOCK_REMEDY = 'set it (timedatectl set-ntp true)'

/** What the Engine API writes for "never": the zero time of Go. */
export const ZERO_TIME = '0001-01-01T00:00:00Z'

/**
 * Seconds and nanoseconds since 1970 → milliseconds with fractions. Use only this to convert: the same time as a text,
 * as a stored timestamp and as a query's "1700000000.25" must give the same number, since they are compared.
 */
export const millisOf = (seconds: number, nanos: number): number => seconds * 1000 + nanos / 1e6

/** The digits after a decimal point (".25", or "") as nanoseconds. Further digits are cut off. */
export const nanosOf = (fraction: string): number => Number(fraction.slice(1, 10).padEnd(9, '0'))

/** RFC 3339 with up to nine digits of fraction → milliseconds with fractions; NaN if it is no such time. */
export function parseTime(time: string): number {
  const m = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$/.exec(time)
  if (!m) return Number.NaN
  return millisOf(Date.parse(`${m[1]}${m[3]}`) / 1000, nanosOf(m[2] ?? ''))
}
