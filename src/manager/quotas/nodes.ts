// The nodes that quotas leave to a service.
import type { Node, ServiceSpec, StackQuota } from '#proto'
import { matchesStack } from '../../common/rules/stack-pattern.js'
import { matchesConstraints, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Whether the service is in a stack with this name or pattern. */
export const isInStacks = (pattern: string, spec: ServiceSpec | null): boolean =>
  stackOf(spec) !== '' && matchesStack(pattern, stackOf(spec))

export const quotasOf = (view: ReadView, spec: ServiceSpec | null): StackQuota[] =>
  view.list('stackQuota').filter(({ id }) => isInStacks(id, spec))

export const quotaConstraintsOf = (view: ReadView, spec: ServiceSpec | null): string[] => [
  ...new Set(quotasOf(view, spec).flatMap((quota) => quota.constraints)),
]

/** The nodes that meet the service's constraints and those of its quotas, whatever their state. */
export function allowedNodes(view: ReadView, spec: ServiceSpec, ofQuotas = quotaConstraintsOf(view, spec)): Node[] {
  const constraints = [...(spec.task?.placement?.constraints ?? []), ...ofQuotas]
  return view.list('node').filter((node) => matchesConstraints(constraints, node))
}

/** Whether only its quotas leave the service without a node. */
export const hasNoAllowedNode = (view: ReadView, spec: ServiceSpec): boolean =>
  allowedNodes(view, spec).length === 0 && allowedNodes(view, spec, []).length > 0
