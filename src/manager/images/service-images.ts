import { retainedSpecs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The images that services name now, or that they or their stack would be rolled back to, whether or not they have tasks. */
export function imagesOfServices(view: Pick<ReadView, 'list'>): string[] {
  return [...new Set(retainedSpecs(view).flatMap((spec) => spec.task?.container?.image || []))]
}
