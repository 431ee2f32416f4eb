// The routes and redirects that a specification of the Engine API claims.
import {
  type DomainClaim,
  labelClaims,
  labelsWithClaims,
  labelsWithoutClaims,
  overlaps,
} from '../../common/rules/domain-claims.js'
import type { Labels } from '../../common/rules/labels.js'
import type { ServiceSpec } from '../../compose/stack/index.js'

export { type DomainClaim, isSameClaim, labelClaims } from '../../common/rules/domain-claims.js'

const containerLabels = (spec: ServiceSpec): Labels => (spec.TaskTemplate.ContainerSpec.Labels ?? {}) as Labels

/** The labels that the gateway reads: those of the service and of its containers. */
export const allLabels = (spec: ServiceSpec): Labels => ({ ...containerLabels(spec), ...spec.Labels })

export const domainClaims = (spec: ServiceSpec | undefined): DomainClaim[] => (spec ? labelClaims(allLabels(spec)) : [])

/** Whether a spec claims something that cannot be served together with `claim`. */
export const conflictsWith = (spec: ServiceSpec, claim: DomainClaim): boolean =>
  domainClaims(spec).some((c) => overlaps(c, claim))

export function withClaims(spec: ServiceSpec, old: ServiceSpec, restored: readonly DomainClaim[]): ServiceSpec {
  if (restored.length === 0) return spec
  return { ...spec, Labels: { ...spec.Labels, ...labelsWithClaims(allLabels(spec), allLabels(old), restored) } }
}

export function withoutClaims(spec: ServiceSpec, lost: readonly DomainClaim[]): ServiceSpec {
  if (lost.length === 0) return spec
  const edited = labelsWithoutClaims(allLabels(spec), lost)
  const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Labels: edited(containerLabels(spec)) }
  return { ...spec, Labels: edited(spec.Labels), TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } }
}
