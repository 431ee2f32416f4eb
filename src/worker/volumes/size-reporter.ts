import { CopyState, type VolumeCopy, type VolumeSize } from '#proto'
import type { SizeStatus } from '../../runtime/index.js'

const FREE_BYTES_STEP_MIN = 32 * 1024 * 1024

/** Adds the usage of sized volumes to a node's report. Each report is a Raft write, so small changes are left out. */
export class SizeReporter {
  #reported = new Map<string, SizeStatus>()
  #free = { bytes: 0, copies: '' }

  /** The host's free space. It is exact whenever the copies that reserve space have changed. */
  freeBytes(bytes: number | null, reported: readonly VolumeCopy[]): number | null {
    if (bytes === null) return null
    const copies = reported.flatMap((c) => (c.id || c.size ? `${c.id} ${c.size?.sizeBytes}` : [])).join()
    const isSimilar = Math.abs(bytes - this.#free.bytes) < Math.max(bytes / 20, FREE_BYTES_STEP_MIN)
    if (!isSimilar || copies !== this.#free.copies) this.#free = { bytes, copies }
    return this.#free.bytes
  }

  withSizes(
    copies: VolumeCopy[],
    statuses: ReadonlyMap<string, SizeStatus>,
    errors: ReadonlyMap<string, string>,
  ): VolumeCopy[] {
    this.#reported = new Map([...statuses].map(([name, now]) => [name, unlessSimilar(now, this.#reported.get(name))]))
    return copies.map((copy) => {
      const status = copy.state === CopyState.COPY_ACTIVE && this.#reported.get(copy.name)
      if (!status) return copy
      const size: VolumeSize = {
        reserveError: '',
        isMetadataFull: false,
        ...status,
        growError: errors.get(copy.name) ?? '',
      }
      return { ...copy, size }
    })
  }
}

const unlessSimilar = (now: SizeStatus, before: SizeStatus | undefined): SizeStatus =>
  before?.sizeBytes === now.sizeBytes &&
  before.mountError === now.mountError &&
  before.reserveError === now.reserveError &&
  before.isMetadataFull === now.isMetadataFull &&
  Math.abs(before.availableBytes - now.availableBytes) < now.sizeBytes / 100
    ? before
    : now
