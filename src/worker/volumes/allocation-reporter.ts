import { CopyState, type VolumeCopy } from '#proto'
import type { VolumeCopies } from '../../runtime/index.js'

/** A node's copies. `retired` is absent where they have no images to trim. */
type MeasuredCopies = Pick<VolumeCopies, 'inactive' | 'get' | 'mounts' | 'allocatedBytes'> & {
  readonly retired?: { releasedBytes(): Promise<Record<string, number>> }
}

interface Measurement {
  readonly bytes: number
  /** What trimming had released of a retired copy's image by then. */
  readonly releasedBytes: number | undefined
}

/**
 * Measures the disk space of retired copies, and of directories with a home that no container uses, for quotas. Nothing
 * writes to them, so each is read once, and again after it was trimmed or used.
 */
export class AllocationReporter {
  /** By the id of the copy. */
  #measured = new Map<string, Measurement>()
  #isMeasuring = false

  constructor(private readonly copies: MeasuredCopies) {}

  /** Returns the report with the sizes that are known. */
  withAllocations(report: readonly VolumeCopy[]): VolumeCopy[] {
    return report.map((copy) => ({ ...copy, allocatedBytes: this.#measured.get(copy.id)?.bytes ?? null }))
  }

  /** Measures the reported copies that are new or have changed. Does nothing during an earlier call. */
  async refresh(report: readonly VolumeCopy[]): Promise<void> {
    if (this.#isMeasuring) return
    this.#isMeasuring = true
    try {
      this.#measured = await this.#measure(report)
    } finally {
      this.#isMeasuring = false
    }
  }

  async #measure(report: readonly VolumeCopy[]): Promise<Map<string, Measurement>> {
    const { copies } = this
    const retired = [...copies.inactive()].filter(({ state }) => state === 'retired')
    const unused = report
      .filter(({ id, state, size }) => id !== '' && state === CopyState.COPY_ACTIVE && !size)
      .filter(({ name, members }) => [name, ...members].every((volume) => copies.mounts(volume).length === 0))
      .map(({ id, name }) => ({ id, record: copies.get(name) }))
    const released = await copies.retired?.releasedBytes()
    const measured = new Map<string, Measurement>()
    for (const { id, record } of [...retired, ...unused]) {
      const known = this.#measured.get(id)
      const releasedBytes = released?.[id]
      if (known && known.releasedBytes === releasedBytes) measured.set(id, known)
      else if (record) {
        // The copy may be removed meanwhile. If it is not, the next call tries again.
        const bytes = await copies.allocatedBytes(record).catch(() => null)
        if (bytes !== null) measured.set(id, { bytes, releasedBytes })
      }
    }
    return measured
  }
}
