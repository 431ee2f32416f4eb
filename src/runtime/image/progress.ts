import { type Clock, humanSize } from '../../common/index.js'
import type { OnProgress } from '../contract.js'

/** The shortest time between two messages about a layer, in milliseconds. It is dockerd's. */
const INTERVAL_MS = 100

/** The progress bar that the daemon draws for clients which print it unchanged. */
export function progressBar(current: number, total: number): string {
  if (current <= 0 && total <= 0) return ''
  if (total <= 0) return humanSize(current).padStart(8)
  const percent = Math.min(50, Math.trunc(Math.trunc((current / total) * 100) / 2))
  const bar = `[${'='.repeat(percent)}>${' '.repeat(50 - percent)}] `
  return current > total
    ? bar + humanSize(current).padStart(8)
    : `${bar}${humanSize(current).padStart(8)}/${humanSize(total)}`
}

/** Sends messages about the progress of one layer. */
export class LayerProgress {
  #lastMs = Number.NEGATIVE_INFINITY
  #isQuiet = false

  constructor(
    private readonly id: string,
    private readonly clock: Clock,
    private readonly emit: OnProgress,
  ) {}

  setStatus(status: string): void {
    this.emit({ status, progressDetail: {}, id: this.id })
  }

  /** Suppresses progress messages for the first interval, since a small layer may be done by then. */
  suppressInitial(): void {
    this.#lastMs = this.clock.monotonic()
    this.#isQuiet = true
  }

  advance(status: string, current: number, total: number): void {
    const now = this.clock.monotonic()
    if (now - this.#lastMs < INTERVAL_MS && (current < total || this.#isQuiet)) return
    this.#lastMs = now
    this.#isQuiet = false
    this.emit({ status, progressDetail: { current, total }, progress: progressBar(current, total), id: this.id })
  }
}
