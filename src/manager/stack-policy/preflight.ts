import type { Caller } from '#proto'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { requireStack } from './caller.js'
import { StackScope, shown } from './scope.js'
import {
  type ObjectViolation,
  objectText,
  payloadUserViolations,
  refuse,
  type StackSpec,
  specViolations,
  storedViolations,
} from './violations.js'

/** What a deploy or rollback is about to create or update. An object that exists under its name is updated. */
export interface PlannedStack {
  readonly stack: string
  readonly objects: readonly StackSpec[]
}

/** Applies the checks of the control API to a whole stack. @throws forbidden, with all forbidden settings */
export function checkPlannedStack(view: ReadView, caller: Caller, { stack, objects }: PlannedStack): void {
  requireStack(caller, stack)
  const planned = new Set(objects.map(({ kind, spec }) => `${kind} ${spec.annotations?.name}`))
  const scope = new StackScope(view, stack, planned)
  const violations = objects.flatMap((object) => plannedViolations(scope, caller, object))
  refuse(caller, scope, `deploy stack ${shown(stack)}`, violations)
}

function plannedViolations(scope: StackScope, caller: Caller, object: StackSpec): ObjectViolation[] {
  const { view } = scope
  const { kind, spec } = object
  const name = spec.annotations?.name ?? ''
  const stored = view.byName(kind, name)
  const violations = specViolations(scope, object, stored === null)
  if (stored === null) return violations
  if (stackOf(stored.spec) !== scope.stack)
    return [{ object: objectText(kind, spec.annotations), field: 'Name', reason: 'it exists outside the stack' }]
  if (kind === 'network') return violations
  const ofStored =
    kind === 'service'
      ? storedViolations(scope, view.byName(kind, name)!.spec!)
      : payloadUserViolations(view, caller, kind, stored.id)
  const isRepeated = (a: ObjectViolation): boolean =>
    violations.some((b) => a.field === b.field && a.reason === b.reason)
  return [...violations, ...ofStored.filter((violation) => !isRepeated(violation))]
}
