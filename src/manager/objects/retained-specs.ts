import type { ServiceSpec } from '#proto'
import { hasSucceeded, rollbackRevision, stackRevisions } from './stack.js'
import type { ReadView } from './store-contract.js'

/**
 * The specifications that services have, are about to get, or would be rolled back to. What they refer to must be kept.
 * `allRevisions` adds those that need `stack rollback STACK REVISION`, whose images would take too much space.
 */
export function retainedSpecs(view: Pick<ReadView, 'list'>, { allRevisions = false } = {}): ServiceSpec[] {
  const byStack = Map.groupBy(stackRevisions(view), (r) => r.stack)
  const revisions = [...byStack.values()].flatMap((all) =>
    allRevisions ? all : [all.findLast(hasSucceeded), rollbackRevision(all)],
  )
  return [
    ...view.list('service').flatMap((s) => (s.pendingDelete ? [] : [s.spec, s.previousSpec, s.stableSpec])),
    ...revisions.flatMap((revision) => revision?.services ?? []),
    ...view.list('deploymentStep').flatMap((step) => [step.spec, step.previousSpec]),
  ].filter((spec) => spec != null)
}
