import { setTimeout as sleep } from 'node:timers/promises'
import { DeletionBatch } from '../../build/src/worker/volumes/standby/deletions.js'
import { SnapshotSpacing } from '../../build/src/worker/volumes/standby/spacing.js'

/** The standby's side of write barriers: each commit waits for a snapshot that is requested after it. */
export class Barriers {
  /** For each commit, when it was made, and how long it has waited. */
  waits = []
  #committedMs = []
  #spacing = new SnapshotSpacing()
  #deletions = new DeletionBatch()
  #wake = () => {}

  onCommit = () => {
    this.#committedMs.push(Date.now())
    this.#wake()
  }

  /**
   * Requests snapshots while commits wait, until the signal is aborted.
   * @param sendSnapshot resolves when the standby answers the barriers
   */
  async run(sendSnapshot, signal) {
    signal.addEventListener('abort', () => this.#wake())
    while (!signal.aborted) {
      if (this.#committedMs.length === 0) await new Promise((resolve) => (this.#wake = resolve))
      if (signal.aborted) return
      await sleep(this.#spacing.delayMs(performance.now()))
      const [requestedMs, covered] = [performance.now(), this.#committedMs.splice(0)]
      await sendSnapshot({ deletions: this.#deletions })
      this.#spacing.take(requestedMs, performance.now())
      this.waits.push(...covered.map((committedMs) => ({ committedMs, waitMs: Date.now() - committedMs })))
    }
  }
}
