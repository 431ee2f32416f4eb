// Decides what a scheduled update waits for (docs/internals/operations.md, "Who waits for whom"). Pure.
import type { Timestamp } from '#proto'
import { claimHolders } from '../../derived-state/index.js'
import { millis, type Operation, volumeClaims } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { VolumeIndex } from '../../volume-model/index.js'
import { servicesOf } from '../stacks/steps.js'

/** How long after its time a scheduled update may begin, and how long after that it may change production, in ms. */
export const UPDATE_WAIT_MS = 3 * 3_600_000

/** Returns an operation on the stack's volumes that its scheduled update has to wait for. */
export function updateBlocker(view: ReadView, stack: string, now: Timestamp): Operation | undefined {
  const services = new Set(servicesOf(view, stack))
  const used = [...new VolumeIndex(view).allServices].filter(([, uses]) =>
    uses.some(({ service }) => services.has(service)),
  )
  return claimHolders(view, 'update', volumeClaims(used.map(([name]) => name)), millis(now))[0]
}
