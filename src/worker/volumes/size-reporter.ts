import { CopyState, type VolumeCopy, type VolumeSize } from '#proto'
import type { SizeStatus } from '../../runtime/index.js'

/** Adds the usage of sized volumes to a node's report. Each report is a Raft write, so small changes are left out. */
export class SizeReporter {
  #reported = new Map<string, SizeStatus>()

  withSizes(
    copies: VolumeCopy[],
    statuses: ReadonlyMap<string, SizeStatus>,
    errors: ReadonlyMap<string, string>,
  ): VolumeCopy[] {
    this.#reported = new Map([...statuses].map(([name, now]) => [name, unlessSimilar(now, this.#reported.get(name))]))
    return copies.map((copy) => {
      const status = copy.state === CopyState.COPY_ACTIVE && this.#reported.get(copy.name)
      if (!status) return copy
      const size: VolumeSize = { ...status, growError: errors.get(copy.name) ?? '' }
      return { ...copy, size }
    })
  }
}

const unlessSimilar = (now: SizeStatus, before: SizeStatus | undefined): SizeStatus =>
  before?.sizeBytes === now.sizeBytes &&
  before.mountError === now.mountError &&
  Math.abs(before.availableBytes - now.availableBytes) < now.sizeBytes / 100
    ? before
    : now
