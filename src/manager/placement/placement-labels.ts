import type { Service, ServiceSpec } from '#proto'

/** `spread` or `binpack`: ranks nodes by their reservations. */
export const STRATEGY_LABEL = 'shoal.placement'
/** Services that each need a task on the node. */
export const WITH_LABEL = 'shoal.placement.with'
/** Services that must have no task on the node. */
export const AVOID_LABEL = 'shoal.placement.avoid'
/** `false`: running tasks of the service are never moved. */
export const REBALANCE_LABEL = 'shoal.rebalance'

export type Strategy = 'spread' | 'binpack'
export type AffinityLabel = typeof WITH_LABEL | typeof AVOID_LABEL

export const labelOf = (spec: ServiceSpec | null, key: string): string | undefined => spec?.annotations?.labels[key]

export const serviceName = (service: Pick<Service, 'id' | 'spec'>): string =>
  service.spec?.annotations?.name ?? service.id

/** Whether the spec has a label that the scheduler reads. */
export const hasPlacementLabels = (spec: ServiceSpec | null): boolean =>
  labelOf(spec, STRATEGY_LABEL) !== undefined ||
  labelOf(spec, WITH_LABEL) !== undefined ||
  labelOf(spec, AVOID_LABEL) !== undefined

/** Null without the label, or with a value that an older version accepted. */
export function strategyOf(spec: ServiceSpec | null): Strategy | null {
  const value = labelOf(spec, STRATEGY_LABEL)?.toLowerCase()
  return value === 'spread' || value === 'binpack' ? value : null
}

/** The service names in a label, as written. */
export const namesIn = (spec: ServiceSpec | null, label: AffinityLabel): string[] =>
  (labelOf(spec, label) ?? '')
    .split(',')
    .map((name) => name.trim())
    .filter((name) => name !== '')
