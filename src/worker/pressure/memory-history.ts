const MINUTE_MS = 60_000
/** The periods in which steady growth is looked for, in minutes. Each is a multiple of `PARTS`. */
const PERIODS = [5, 20, 90, 360]
const PARTS = 5
/** Growth is steady if each part of a period has at least this share of the average growth. */
const STEADY_SHARE = 0.5
/** Growth is extrapolated for at most this multiple of the period in which it was seen. */
const HORIZON_FACTOR = 2

/** A container's lowest memory usage in each minute of the last hours. Minima leave out garbage and short peaks. Pure. */
export class MemoryHistory {
  /** Oldest first. The last minute is incomplete. */
  readonly #minima: number[] = []
  #minute = Number.NaN

  /** `isFromStart`: the container has just started, so it used nothing before the first sample. */
  constructor(private readonly isFromStart: boolean) {}

  add(nowMs: number, bytes: number): void {
    const minute = Math.floor(nowMs / MINUTE_MS)
    this.#minima.push(minute === this.#minute ? Math.min(this.#minima.pop()!, bytes) : bytes)
    this.#minute = minute
    if (this.#minima.length > PERIODS.at(-1)! + 1) this.#minima.shift()
  }

  /** The lowest usage in the last minutes, in bytes. */
  lowest(minutes: number): number {
    return this.isFromStart && this.#minima.length <= minutes ? 0 : Math.min(...this.#minima.slice(-minutes - 1))
  }

  /** The time until steady growth will have taken `freeBytes` more, in ms. Null if that is not foreseeable. */
  timeToFillMs(freeBytes: number): number | null {
    for (const period of PERIODS.filter((minutes) => minutes < this.#minima.length)) {
      const recent = this.#minima.slice(-period - 1, -1)
      const length = period / PARTS
      const parts = Array.from({ length: PARTS }, (_, i) => Math.min(...recent.slice(i * length, (i + 1) * length)))
      const average = (parts.at(-1)! - parts[0]!) / (PARTS - 1)
      const isSteady = average > 0 && parts.slice(1).every((bytes, i) => bytes - parts[i]! >= STEADY_SHARE * average)
      const minutes = (freeBytes / average) * length
      if (isSteady && minutes <= HORIZON_FACTOR * period) return minutes * MINUTE_MS
    }
    return null
  }
}
