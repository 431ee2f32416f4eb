// What the control API checks of a deployer's change, in the transaction that stores it. Each function does nothing for an
// admin or without a user, and throws forbidden.
import type { Annotations, Caller, ServiceSpec } from '#proto'
import { forbidden, isStackPattern, STACK_LABEL } from '../../common/index.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { isRestricted, mayDeploy, requireStack } from './caller.js'
import { ANNOTATIONS } from './object-fields.js'
import { violationsOf } from './rules.js'
import { type StackKind, StackScope } from './scope.js'
import {
  objectText,
  payloadUserViolations,
  refuse,
  type StackSpec,
  specViolations,
  storedViolations,
} from './violations.js'

type Annotated = { readonly annotations: Annotations | null } | null

/** Checks a new object, or with `stored` the specification that replaces that one. */
export function authorizeSpec(
  view: ReadView,
  caller: Caller | null,
  object: StackSpec,
  stored: Annotated = null,
): void {
  if (!isRestricted(caller)) return
  const what = `${stored ? 'update' : 'create'} ${objectText(object.kind, object.spec.annotations)}`
  const stack = stored ? stackOf(stored) : stackOf(object.spec)
  if (stackOf(object.spec) === '') throw missingLabel(caller, what, stack)
  requireStack(caller, stack)
  const scope = new StackScope(view, stack)
  refuse(caller, scope, what, specViolations(scope, object, stored === null))
}

/**
 * Checks that a stored object belongs to one of the caller's stacks.
 *
 * @param next the annotations that an update gives it
 */
export function authorizeObject(
  view: ReadView,
  caller: Caller | null,
  { kind, spec }: { readonly kind: StackKind; readonly spec: Annotated },
  next: Annotated = null,
): void {
  if (!isRestricted(caller)) return
  const object = objectText(kind, spec?.annotations)
  const stack = stackOf(spec)
  if (!mayDeploy(caller, stack))
    throw forbidden('otherStack', `${object} does not belong to a stack that user ${caller.user} may deploy`)
  const scope = new StackScope(view, stack)
  const user = kind === 'secret' && scope.credentialsUser(spec?.annotations?.name ?? '')
  if (user) throw forbidden('adminRequired', `${object} has the credentials of ${user}: only an admin may change it`)
  if (!next) return
  if (stackOf(next) === '') throw missingLabel(caller, `update ${object}`, stack)
  const violations = violationsOf(next.annotations!, ANNOTATIONS, scope).map((v) => ({ ...v, object }))
  refuse(caller, scope, `update ${object}`, violations)
}

/**
 * Checks that a stored service is the caller's, and has no forbidden settings. Otherwise a new image, or a command in
 * its container, would get what an admin has given the service.
 *
 * @param verb for the message: "update"
 */
export function authorizeService(view: ReadView, caller: Caller | null, spec: ServiceSpec, verb: string): void {
  if (!isRestricted(caller)) return
  authorizeObject(view, caller, { kind: 'service', spec })
  const scope = new StackScope(view, stackOf(spec))
  const what = `${verb} ${objectText('service', spec.annotations)}`
  refuse(caller, scope, what, storedViolations(scope, spec))
}

/** Checks a new value of a stored secret or config. */
export function authorizePayloadUpdate(
  view: ReadView,
  caller: Caller | null,
  kind: 'secret' | 'config',
  id: string,
): void {
  if (!isRestricted(caller)) return
  const spec = view.get(kind, id)?.spec ?? null
  authorizeObject(view, caller, { kind, spec })
  const what = `update ${objectText(kind, spec?.annotations)}`
  refuse(caller, new StackScope(view, stackOf(spec)), what, payloadUserViolations(view, caller, kind, id))
}

function missingLabel({ user, stacks }: Caller, what: string, stack: string): Error {
  const [only = '*'] = stacks.length === 1 ? stacks : []
  const name = stack || (isStackPattern(only) ? 'STACK' : only)
  return forbidden(
    'noStack',
    `user ${user} may not ${what} outside a stack: it needs the label ${STACK_LABEL}=${name}, and a name that begins with ${name}_`,
  )
}
