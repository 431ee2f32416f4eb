import type { AutoscaleDecision, Service } from '#proto'
import type { AutoscaleDecisionJson, ServiceJson } from '../../common/api/service.js'
import type { ServiceSpecJson } from '../../common/api/service-spec.js'
import { SHOWN_REPLICAS_LABEL } from '../../common/rules/autoscale.js'
import { autoscalePolicy, desiredReplicas } from '../../manager/index.js'
import { timeJson } from './proto.js'

/**
 * The fields of an autoscaled service's JSON; none for other services. Its spec shows the autoscaler's count, since
 * Docker's clients wait until that many tasks run.
 */
export function autoscaleJson(
  service: Service,
  spec: ServiceSpecJson,
): Partial<Pick<ServiceJson, 'Spec' | 'Autoscale'>> {
  const policy = autoscalePolicy(service)
  if (!policy) return {}
  const { decisions, atMaximumSince } = service.autoscale!
  const replicas = desiredReplicas(service)
  return {
    Spec: {
      ...spec,
      Labels: { ...spec.Labels, [SHOWN_REPLICAS_LABEL]: String(replicas) },
      Mode: { Replicated: { Replicas: replicas } },
    },
    Autoscale: {
      Replicas: replicas,
      SpecReplicas: service.spec!.mode!.replicated!.replicas,
      Min: policy.min,
      Max: policy.max,
      TargetCPUPercent: policy.cpuPercent,
      ...(atMaximumSince && { AtMaximumSince: timeJson(atMaximumSince) }),
      Decisions: decisions.map(decisionJson),
    },
  }
}

const decisionJson = (d: AutoscaleDecision): AutoscaleDecisionJson => ({
  Time: timeJson(d.time!),
  From: d.from,
  To: d.to,
  ...(d.cpuPercent !== null && {
    CPUPercent: d.cpuPercent,
    TargetCPUPercent: d.targetPercent,
    MeasuredTasks: d.measuredTasks,
    StartingTasks: d.startingTasks,
    MissingTasks: d.missingTasks,
  }),
  Reason: d.reason,
})
