// Finds the forbidden settings of whole objects, and reports them.

import type { Annotations, Caller, ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec } from '#proto'
import { forbidden } from '../../common/index.js'
import { someLines } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { rootGrantWarning } from '../../common/rules/root-grants.js'
import { stackOf, supersededBy } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { mayDeploy } from './caller.js'
import { allowCommand } from './grants.js'
import { CONFIG, NETWORK, SECRET } from './object-fields.js'
import { otherOwners } from './owners.js'
import { type Violation, violationsOf } from './rules.js'
import { type StackKind, StackScope, shown } from './scope.js'
import { serviceViolations } from './service-fields.js'

/** How many settings a message lists. Its command allows all of them. */
const LISTED_MAX = 50

export type StackSpec =
  | { readonly kind: 'service'; readonly spec: ServiceSpec }
  | { readonly kind: 'network'; readonly spec: NetworkSpec }
  | { readonly kind: 'secret'; readonly spec: SecretSpec }
  | { readonly kind: 'config'; readonly spec: ConfigSpec }

/** A forbidden setting, with its object: "service shop_web". */
export type ObjectViolation = Violation & { readonly object: string }

export const objectText = (kind: StackKind, annotations: Annotations | null | undefined): string =>
  `${kind} ${shown(annotations?.name ?? '')}`

/** The forbidden settings of a specification. `isNew`: its name is checked too. */
export function specViolations(scope: StackScope, object: StackSpec, isNew: boolean): ObjectViolation[] {
  const { annotations } = object.spec
  const name = annotations?.name ?? ''
  const user = object.kind === 'secret' && scope.credentialsUser(name)
  const ofName = [...(isNew ? scope.checkName(name) : []), ...(user ? [{ reason: `${user} uses it` }] : [])]
  const all = [...ofName.map((denial) => ({ ...denial, field: 'Name' })), ...fieldViolations(scope, object)]
  return all.map((violation) => ({ ...violation, object: objectText(object.kind, annotations) }))
}

function fieldViolations(scope: StackScope, { kind, spec }: StackSpec): Violation[] {
  switch (kind) {
    case 'service':
      return withoutStoredConflicts(scope, spec, serviceViolations(scope, spec))
    case 'network':
      return violationsOf(spec, NETWORK, scope)
    case 'secret':
      return violationsOf(spec, SECRET, scope)
    case 'config':
      return violationsOf(spec, CONFIG, scope)
  }
}

function withoutStoredConflicts(scope: StackScope, spec: ServiceSpec, violations: Violation[]): Violation[] {
  const stored = scope.view.byName('service', spec.annotations?.name ?? '')?.spec
  if (!stored || !violations.some((v) => v.conflict)) return violations
  const kept = new Set(serviceViolations(scope, stored).map((v) => v.conflict))
  return violations.filter((v) => !v.conflict || !kept.has(v.conflict))
}

/** The privileges of a stored service, which an admin may have created or a revoked grant may have allowed. */
export const storedViolations = (scope: StackScope, spec: ServiceSpec): ObjectViolation[] =>
  serviceViolations(scope, spec)
    .filter((v) => !v.conflict)
    .map((v) => ({ ...v, object: `${objectText('service', spec.annotations)}, as it runs now` }))

/** What keeps a deployer from changing the value of a secret or config, which updates every service that uses it. */
export function payloadUserViolations(
  view: ReadView,
  caller: Caller,
  kind: 'secret' | 'config',
  id: string,
): ObjectViolation[] {
  const payload = view.get(kind, id)
  const object = objectText(kind, payload?.spec?.annotations)
  const users = (payload ? supersededBy(view, kind, payload) : []).flatMap(({ id: version }) =>
    kind === 'secret' ? view.servicesUsingSecret(version) : view.servicesUsingConfig(version),
  )
  return [...new Set(users)].flatMap(({ spec, pendingDelete }) => {
    if (!spec || pendingDelete) return []
    const stack = stackOf(spec)
    if (!mayDeploy(caller, stack)) return { object, field: 'Data', reason: 'a service of another stack uses it' }
    const violations = storedViolations(new StackScope(view, stack), spec)
    // The message has one command, for the stack of the secret or config.
    return stack === stackOf(view.get(kind, id)?.spec) ? violations : violations.map(({ grant: _, ...rest }) => rest)
  })
}

/**
 * @param what for the message: "update service shop_web"
 * @throws forbidden `forbiddenSetting` if there is a violation, with each field and the command that allows them
 */
export function refuse(
  caller: Caller,
  { view, stack }: StackScope,
  what: string,
  violations: readonly ObjectViolation[],
): void {
  if (violations.length === 0) return
  const lines = [...new Set(violations.map((v) => `${v.object}: ${printable(v.field)}: ${v.reason}`))]
  const grants = violations.flatMap((v) => v.grant ?? [])
  const remedies = [
    ...(grants.length < violations.length
      ? [`No grant allows ${grants.length > 0 ? 'some of ' : ''}this: change it, or ask an admin to make the change.`]
      : []),
    ...new Set(
      grants.flatMap(({ kind, value }) => rootGrantWarning(kind, value) || []).map((text) => `WARNING: ${text}`),
    ),
    ...new Set(
      grants
        .slice(0, LISTED_MAX)
        .filter((grant) => otherOwners(view, stack, grant).length > 0)
        .map(
          ({ kind, value }) =>
            `WARNING: ${kind} ${value} belongs to another stack: use your own, unless both stacks are meant to share it`,
        ),
    ),
    ...(grants.length > 0
      ? [
          `An admin can allow ${grants.length < violations.length ? 'the rest' : 'this'} with: ${allowCommand(stack, grants)}`,
        ]
      : []),
  ]
  const message = [
    `user ${caller.user} may not ${what}:`,
    ...someLines(lines, LISTED_MAX).map((line) => `  ${line}`),
    ...remedies,
  ]
  throw forbidden('forbiddenSetting', message.join('\n'))
}
