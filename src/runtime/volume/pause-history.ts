// The recent pauses of one volume's writers (docs/reference/volumes.md, "Pauses"). Pure.
import { LONG_PAUSE_MS, PAUSE_WINDOW_MINUTES } from '../../common/rules/volume-pauses.js'

/** A volume is slow when this many minutes of the window had a long pause, and until none has one. */
const SLOW_MINUTES = 5

/** The longest pauses within the window, and the freezes since the daemon has found the volume mounted. */
export interface PauseStatus {
  readonly longestFreezeMs: number
  readonly longestWriteMs: number
  readonly isSlow: boolean
  readonly freezes: number
  readonly frozenMs: number
}

/** `freeze`: the containers were frozen for a snapshot. `write`: the time that a flushed write has taken. */
type PauseKind = 'freeze' | 'write'

export class PauseHistory {
  /** The longest pause of each kind, by the minute of the monotonic clock. */
  readonly #minutes = new Map<number, Record<PauseKind, number>>()
  #freezes = 0
  #frozenMs = 0
  #isSlow = false

  add(kind: PauseKind, durationMs: number, nowMs: number): void {
    this.#update(nowMs)
    const longest = this.#minutes.get(minuteOf(nowMs)) ?? { freeze: 0, write: 0 }
    this.#minutes.set(minuteOf(nowMs), { ...longest, [kind]: Math.max(longest[kind], Math.round(durationMs)) })
    if (kind !== 'freeze') return
    this.#freezes++
    this.#frozenMs += durationMs
  }

  status(nowMs: number): PauseStatus {
    this.#update(nowMs)
    const longest = (kind: PauseKind): number => Math.max(0, ...[...this.#minutes.values()].map((ms) => ms[kind]))
    return {
      longestFreezeMs: longest('freeze'),
      longestWriteMs: longest('write'),
      isSlow: this.#isSlow,
      freezes: this.#freezes,
      frozenMs: this.#frozenMs,
    }
  }

  /** Drops the minutes that have left the window, and decides whether the volume is slow. */
  #update(nowMs: number): void {
    for (const minute of this.#minutes.keys())
      if (minute <= minuteOf(nowMs) - PAUSE_WINDOW_MINUTES) this.#minutes.delete(minute)
    const slow = [...this.#minutes.values()].filter(({ freeze, write }) => Math.max(freeze, write) >= LONG_PAUSE_MS)
    this.#isSlow = slow.length >= (this.#isSlow ? 1 : SLOW_MINUTES)
  }
}

const minuteOf = (ms: number): number => Math.floor(ms / 60_000)
