import type { ServiceSpec } from '#proto'
import type { ReadView } from '../store/index.js'

/** The specifications that services have, are about to get, or can be rolled back to. What they refer to must be kept. */
export function retainedSpecs(view: Pick<ReadView, 'list'>): ServiceSpec[] {
  return [
    ...view.list('service').flatMap((s) => (s.pendingDelete ? [] : [s.spec, s.previousSpec, s.stableSpec])),
    ...view.list('stackRevision').flatMap((revision) => revision.services),
  ].filter((spec) => spec != null)
}
