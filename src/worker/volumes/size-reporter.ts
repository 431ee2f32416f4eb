import { CopyState, type VolumeCopy, type VolumePauses, type VolumeSize } from '#proto'
import type { SizeStatus } from '../../runtime/index.js'

const FREE_BYTES_STEP_MIN = 32 * 1024 * 1024
/** Shorter pauses are not reported. */
const PAUSE_MS_MIN = 100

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
        pauses: reportedPauses(status),
        growError: errors.get(copy.name) ?? '',
      }
      return { ...copy, size }
    })
  }
}

function reportedPauses({ pauses }: SizeStatus): VolumePauses | null {
  if (!pauses || Math.max(pauses.longestFreezeMs, pauses.longestWriteMs) < PAUSE_MS_MIN) return null
  const { longestFreezeMs, longestWriteMs, isSlow } = pauses
  return { longestFreezeMs, longestWriteMs, isSlow }
}

/** Whether no pause has doubled or halved. */
function hasSimilarPauses(...statuses: [SizeStatus, SizeStatus]): boolean {
  const [a, b] = statuses.map(reportedPauses)
  if (!a || !b) return a === b
  const isNear = (x: number, y: number): boolean => Math.max(x, y) < Math.max(PAUSE_MS_MIN, 2 * Math.min(x, y))
  return (
    a.isSlow === b.isSlow && isNear(a.longestFreezeMs, b.longestFreezeMs) && isNear(a.longestWriteMs, b.longestWriteMs)
  )
}

const unlessSimilar = (now: SizeStatus, before: SizeStatus | undefined): SizeStatus =>
  before?.sizeBytes === now.sizeBytes &&
  before.mountError === now.mountError &&
  before.reserveError === now.reserveError &&
  before.isMetadataFull === now.isMetadataFull &&
  hasSimilarPauses(now, before) &&
  Math.abs(before.availableBytes - now.availableBytes) < now.sizeBytes / 100
    ? before
    : now
