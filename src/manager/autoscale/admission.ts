import { AutoscaleDecision, AutoscaleStatus, type Service, type ServiceSpec } from '#proto'
import { AUTOSCALE_LABEL, type AutoscalePolicy, SHOWN_REPLICAS_LABEL } from '../../common/rules/autoscale.js'
import type { AdmittedService, ServiceChange } from '../feature/index.js'
import {
  autoscalePolicy,
  checkUnlessStored,
  clampReplicas,
  desiredReplicas,
  equal,
  hasStableSpec,
  refused,
  specPolicy,
  timestamp,
} from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import type { ReadView } from '../store/index.js'
import { DECISIONS_MAX } from './options.js'
import { checkAutoscale, policyWarnings } from './validate.js'

const specReplicas = (spec: ServiceSpec | null): number => spec?.mode?.replicated?.replicas ?? 0
const replicasText = (n: number): string => `${n} replica${n === 1 ? '' : 's'}`

/**
 * Decides what a change does to the replica count of a service that is autoscaled before or after it.
 *
 * @throws invalid `badSpec` | `badAutoscale`; conflict `autoscaled` for manual scaling
 */
export function admitAutoscale(view: ReadView, { old, next, isRollback, nowMs }: ServiceChange): AdmittedService {
  // Only a label that does not turn autoscaling on can stay as an earlier version has stored it.
  const stored = specPolicy(next.spec) ? null : (old?.spec ?? null)
  const tolerated = isRollback ? [] : checkUnlessStored(next.spec!, stored, (s) => checkAutoscale(view, s))
  const spec = isRollback ? next.spec! : storedSpec(next.spec!, old)
  const policy = specPolicy(spec)
  const oldPolicy = old && autoscalePolicy(old)
  const current = old ? desiredReplicas(old) : 0
  const given = specReplicas(spec)

  if (!policy) {
    // The status stays while a rollback, also an automatic one, can turn autoscaling on again.
    const autoscale =
      old?.autoscale && (oldPolicy || (!hasStableSpec(next) && specPolicy(next.stableSpec)))
        ? { ...old.autoscale, replicas: given, atMaximumSince: null }
        : null
    const count =
      given === current ? `keeps its ${replicasText(given)}` : `goes from ${current} to ${replicasText(given)}`
    const warnings = oldPolicy ? [`service ${serviceName(next)} is no longer autoscaled, and ${count}`] : tolerated
    return { service: { ...next, spec, autoscale }, warnings }
  }
  // Turning autoscaling on removes no replica below the maximum: a stack file without `replicas` means 1.
  const replicas = clampReplicas(oldPolicy ? current : Math.max(current, given), policy)
  const isNewPolicy = !equal(policy, oldPolicy)
  const status = old?.autoscale ?? AutoscaleStatus.create()
  const decisions = old && replicas !== current ? [byUpdate({ from: current, to: replicas, policy, nowMs })] : []
  const autoscale = {
    replicas,
    decisions: [...status.decisions, ...decisions].slice(-DECISIONS_MAX),
    atMaximumSince: isNewPolicy ? null : status.atMaximumSince,
  }
  // 1 is what clients send if no count was given.
  const isOverridden = !isRollback && given !== replicas && given !== 1 && given !== specReplicas(old?.spec ?? null)
  const warnings = [
    ...(isOverridden
      ? [
          `service ${serviceName(next)} is autoscaled: it has ${replicasText(replicas)}, not ${given}; ${remedy(policy)}`,
        ]
      : []),
    ...policyWarnings(spec, policy),
  ]
  return { service: { ...next, spec, autoscale }, warnings }
}

/** Undoes what the API has put into the spec that the client has read: the autoscaler's count, and the label with it. */
function storedSpec(given: ServiceSpec, old: Service | null): ServiceSpec {
  const { [SHOWN_REPLICAS_LABEL]: shown, ...labels } = given.annotations?.labels ?? {}
  if (shown === undefined) return given
  const spec = { ...given, annotations: { ...given.annotations!, labels } }
  if (!old || !autoscalePolicy(old)) return spec
  const policy = specPolicy(spec)
  if (String(specReplicas(spec)) === shown) {
    const replicas = policy ? specReplicas(old.spec) : desiredReplicas(old)
    return { ...spec, mode: { ...spec.mode!, replicated: { replicas } } }
  }
  if (!policy) return spec
  const [name, wanted] = [serviceName(old), specReplicas(spec)]
  throw refused(
    'autoscaled',
    `service ${name} is autoscaled and cannot be scaled to ${wanted}: ${remedy(policy)}, or turn autoscaling off: shoal service update --autoscale none --replicas ${wanted} ${name}`,
  )
}

const remedy = ({ min, max }: AutoscalePolicy): string =>
  `change min=${min} and max=${max} with --autoscale or in the label ${AUTOSCALE_LABEL}`

function byUpdate(change: { from: number; to: number; policy: AutoscalePolicy; nowMs: number }): AutoscaleDecision {
  const { from, to, policy, nowMs } = change
  const reason = `the service was updated, with min=${policy.min} and max=${policy.max}`
  return AutoscaleDecision.create({ time: timestamp(nowMs), from, to, reason })
}
