// A service's specification as revisions store and compare it.
import { ServiceSpec } from '#proto'
import { equal } from './equal.js'

const cache = new WeakMap<ServiceSpec, ServiceSpec>()

/** Returns a spec as revisions store it: without credentials, and without the counter that a restart raises. */
export function storedSpec(spec: ServiceSpec): ServiceSpec {
  if (cache.has(spec)) return cache.get(spec)!
  const { task } = spec
  const container = task?.container ? { ...task.container, pullOptions: null } : null
  // Through the wire format, so that it compares equal to a revision that was read from the log.
  const stored = ServiceSpec.decode(
    ServiceSpec.encode({ ...spec, task: task && { ...task, container, forceUpdate: 0 } }),
  )
  cache.set(spec, stored).set(stored, stored)
  return stored
}

const withoutReplicas = (spec: ServiceSpec): ServiceSpec =>
  spec.mode?.replicated ? { ...spec, mode: { ...spec.mode, replicated: { replicas: 0 } } } : spec

/** Whether a change of a service is more than scaling or a restart. */
export const isRevised = (before: ServiceSpec, after: ServiceSpec): boolean =>
  before !== after && !equal(withoutReplicas(storedSpec(before)), withoutReplicas(storedSpec(after)))

/** Whether two lists in the same order differ at most by scaling and restarts. */
export const haveSameDefinitions = (a: readonly ServiceSpec[], b: readonly ServiceSpec[]): boolean =>
  a.length === b.length && a.every((spec, i) => !isRevised(spec, b[i]!))
