import type { Service, ServiceSpec } from '#proto'
import { AUTOSCALE_LABEL, type AutoscalePolicy, parseAutoscale } from '../../common/rules/autoscale.js'

/** Objects of the store never change. */
const policies = new WeakMap<ServiceSpec, AutoscalePolicy | null>()

/** The number of replicas that a replicated service should have: the autoscaler's, or else the spec's. 0 in other modes. */
export function desiredReplicas(service: Service): number {
  const policy = autoscalePolicy(service)
  return policy ? clampReplicas(service.autoscale!.replicas, policy) : (service.spec?.mode?.replicated?.replicas ?? 0)
}

/** The most replicas that the service can have without an update. */
export const maxReplicas = (service: Service): number => autoscalePolicy(service)?.max ?? desiredReplicas(service)

/** Null unless the service is autoscaled. A label that a version without autoscaling has accepted does not count. */
export const autoscalePolicy = (service: Service): AutoscalePolicy | null =>
  service.autoscale ? specPolicy(service.spec) : null

/** The policy in the spec's label. Null if it has none, or one that is not valid for it. */
export function specPolicy(spec: ServiceSpec | null): AutoscalePolicy | null {
  const label = spec?.annotations?.labels[AUTOSCALE_LABEL]
  if (label === undefined || !spec?.mode?.replicated || reservedCpus(spec) === 0) return null
  if (!policies.has(spec))
    try {
      policies.set(spec, parseAutoscale(label))
    } catch {
      // Only an older version can have stored it.
      policies.set(spec, null)
    }
  return policies.get(spec) ?? null
}

/** The CPU reservation of each task, in cores. */
export const reservedCpus = (spec: ServiceSpec | null): number =>
  Number(spec?.task?.resources?.reservations?.nanoCpus ?? 0) / 1e9

export const clampReplicas = (replicas: number, { min, max }: AutoscalePolicy): number =>
  Math.min(max, Math.max(min, replicas))
