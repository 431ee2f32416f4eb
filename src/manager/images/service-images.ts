import type { ServiceSpec } from '#proto'
import type { ReadView } from '../store/index.js'

/** The images that services name now, or that they or their stack would be rolled back to, whether or not they have tasks. */
export function imagesOfServices(view: Pick<ReadView, 'list'>): string[] {
  const specs = view.list('service').flatMap((s) => (s.pendingDelete ? [] : [s.spec, s.previousSpec]))
  return [...new Set([...specs, ...previousRevisions(view)].flatMap((spec) => spec?.task?.container?.image || []))]
}

/** Scaling replaces a service's previous specification, but not what `stack rollback` returns to. */
function previousRevisions(view: Pick<ReadView, 'list'>): ServiceSpec[] {
  const revisions = view.list('stackRevision')
  const latest = new Map<string, number>()
  for (const { stack, number } of revisions) latest.set(stack, Math.max(number, latest.get(stack) ?? 0))
  return revisions.filter(({ stack, number }) => number === latest.get(stack)! - 1).flatMap((r) => r.services)
}
