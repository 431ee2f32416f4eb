// Checks the labels that a deployer sets.

import { DeploymentState, type ServiceSpec } from '#proto'
import { ShoalError, STACK_LABEL } from '../../common/index.js'
import {
  AUTH_LABEL,
  DOMAIN_LABEL,
  ERROR_PAGE_LABEL,
  labelEntries,
  labelReference,
  REDIRECT_LABEL,
  TLS_LABEL,
} from '../../common/rules/domain-labels.js'
import { isWildcard } from '../../common/rules/gateway.js'
import { findLabel } from '../../common/rules/label-table.js'
import type { Labels } from '../../common/rules/labels.js'
import { matchesStack } from '../../common/rules/stack-pattern.js'
import { namesOf, normalName, storedDomainLabels } from '../gateway/labels.js'
import { scopedName } from '../gateway/route-files.js'
import { equal, stackOf } from '../objects/index.js'
import { AVOID_LABEL, WITH_LABEL } from '../placement/placement-labels.js'
import type { ReadView } from '../store/index.js'
import type { ServiceContext } from './context.js'
import { grantedValues } from './grants.js'
import { ADMIN_ONLY, type Finding, keyPart } from './rules.js'
import { asConflicts, type Denial, denied, needsGrant, type StackScope, shown } from './scope.js'

type ValueCheck = (value: string, context: ServiceContext, key: string) => Denial[]

/**
 * The checks of the label values of a service or its containers. The labels of a volume are checked with its mount
 * (mounts.ts).
 */
const VALUE_CHECKS: ReadonlyMap<string, ValueCheck> = new Map<string, ValueCheck>([
  [DOMAIN_LABEL, checkDomains],
  [REDIRECT_LABEL, checkDomains],
  [AUTH_LABEL, checkFileReference],
  [ERROR_PAGE_LABEL, checkFileReference],
  [TLS_LABEL, checkFileReference],
  [AVOID_LABEL, checkServiceNames],
  [WITH_LABEL, checkServiceNames],
])

/** Checks what holds for the labels of any object. */
export const checkLabels = (labels: Labels, scope: StackScope): Finding[] =>
  Object.entries(labels).flatMap(([key, value]) => at(key, checkLabel(key, value, scope)))

/** Checks the labels of a service, or of its containers. */
export const checkServiceLabels = (labels: Labels, context: ServiceContext): Finding[] => [
  ...checkLabels(labels, context.scope),
  ...Object.entries(labels).flatMap(([key, value]) => at(key, VALUE_CHECKS.get(key)?.(value, context, key) ?? [])),
]

export const at = (key: string, denials: readonly Denial[]): Finding[] =>
  denials.map((denial) => ({ ...denial, part: keyPart(key) }))

function checkLabel(key: string, value: string, { stack }: StackScope): Denial[] {
  if (key === STACK_LABEL) return value === stack ? [] : denied(`it must be ${stack}`)
  if (key.startsWith('com.docker.swarm.')) return denied('only the swarm sets it')
  if (!key.startsWith('shoal.')) return []
  const label = findLabel(key)
  if (!label) return denied('Shoal has no such label: correct or remove it')
  return label.role === 'admin' ? denied(ADMIN_ONLY) : []
}

/** A service keeps the domains that an admin has given it without a grant, as long as its domain labels stay as they are. */
function checkDomains(value: string, context: ServiceContext): Denial[] {
  const { scope } = context
  return labelEntries(value).flatMap((entry) => {
    const name = domainIn(entry)
    const denials = checkDomain(name, scope, /^[^/=]*(\/[^:=]*)/.exec(entry)?.[1])
    if (coveringGrants(name, scope).length > 0) return denials
    return keepsDomainLabels(context) ? [] : asConflicts(DOMAIN_CHANGE, denials)
  })
}

/** Checks the domains that an update takes from a service. That needs their grants too. */
export function checkRemovedDomains({ scope, spec, name }: ServiceContext): Finding[] {
  const kept = domainsOf(spec)
  return domainsOf(storedSpec(scope, name))
    .filter((domain) => !kept.includes(domain) && coveringGrants(domain, scope).length === 0)
    .flatMap((domain) =>
      needsGrant('domain', domain, `domain ${shown(domain)} is not granted, so its labels cannot change`),
    )
    .flatMap((denial) => at(DOMAIN_LABEL, asConflicts(DOMAIN_CHANGE, [denial])))
}

/** The conflict of a change of domain labels. A stored service never has it. */
const DOMAIN_CHANGE = 'domain labels'

const domainIn = (entry: string): string => normalName(entry.split(/[/:=]/)[0]!)

/** Returns the domain labels of a service, and those of its containers. */
const domainLabelsOf = (spec: ServiceSpec | null): Labels[] =>
  [spec?.annotations?.labels, spec?.task?.container?.labels].map((labels = {}) =>
    Object.fromEntries(Object.entries(labels).filter(([key]) => `${key}.`.startsWith(`${DOMAIN_LABEL}.`))),
  )

const domainsOf = (spec: ServiceSpec | null): string[] =>
  domainLabelsOf(spec)
    .flatMap((labels) => [DOMAIN_LABEL, REDIRECT_LABEL].flatMap((key) => labelEntries(labels[key] ?? '')))
    .map(domainIn)

function storedSpec({ view, stack }: StackScope, name: string): ServiceSpec | null {
  const spec = view.byName('service', name)?.spec ?? null
  return stackOf(spec) === stack ? spec : null
}

/** Returns what a service was before the deploy that is being rolled back, which may have removed it. */
function specBeforeFailedDeploy({ view, stack }: StackScope, name: string): ServiceSpec | null {
  const deployment = view
    .list('deployment')
    .find((other) => other.stack === stack && other.state === DeploymentState.DEPLOYMENT_ROLLING_BACK)
  if (!deployment) return null
  // The steps of the deploy come before those of its rollback.
  const steps = Array.from({ length: deployment.firstStep }, (_, i) =>
    view.get('deploymentStep', `${deployment.id}/${i}`),
  )
  return steps.find((step) => step?.name === name)?.previousSpec ?? null
}

const keepsDomainLabels = ({ scope, spec, name }: ServiceContext): boolean =>
  equal(domainLabelsOf(spec), domainLabelsOf(storedSpec(scope, name) ?? specBeforeFailedDeploy(scope, name)))

const covers = (domain: string, name: string): boolean =>
  domain === name || (isWildcard(domain) && name.endsWith(domain.slice(1)))

const coveringGrants = (name: string, { view, stack }: StackScope): string[] =>
  grantedValues(view, stack, 'domain').filter((domain) => covers(domain, name))

/**
 * Checks that a stack is granted a domain. A wildcard grant does not cover a name that another stack has, since a route
 * with a path would take a part of it. Nor does it cover the names below another stack's narrower wildcard.
 */
export function checkDomain(name: string, scope: StackScope, path = ''): Denial[] {
  const granted = coveringGrants(name, scope)
  if (granted.includes(name)) return []
  if (granted.length === 0) return needsGrant('domain', name, `domain ${shown(name)} is not granted`)
  const isTaken = domainsOfOthers(scope).some(
    (domain) => domain === name || (covers(domain, name) && granted.every((own) => domain.length > own.length)),
  )
  return isTaken
    ? asConflicts(`domain ${name}${path}`, needsGrant('domain', name, `domain ${shown(name)} belongs to another stack`))
    : []
}

/** The names and wildcards that other stacks serve or were granted. */
const domainsOfOthers = ({ view, stack }: StackScope): string[] =>
  domainClaims(view).flatMap((claim) => (matchesStack(claim.stack, stack) ? [] : claim.domain))

/** The names and wildcards that are served or granted, each with its stack or pattern. */
export function domainClaims(view: ReadView): { readonly domain: string; readonly stack: string }[] {
  const served = view.list('service').flatMap(({ spec, pendingDelete }) => {
    const labels = spec && !pendingDelete ? storedDomainLabels(spec) : null
    if (!labels || labels instanceof ShoalError) return []
    return namesOf(labels).map((domain) => ({ domain, stack: stackOf(spec) }))
  })
  const granted = view
    .list('stackAllowlist')
    .flatMap(({ id, grants }) =>
      grants.flatMap(({ kind, value }) => (kind === 'domain' ? { domain: value, stack: id } : [])),
    )
  return [...served, ...granted]
}

/** The gateway tries the name with the stack's prefix first. */
function checkFileReference(value: string, { scope, spec }: ServiceContext, key: string): Denial[] {
  const reference = labelReference(key, value)
  if (!reference) return []
  const { kind, name } = reference
  const prefixed = scope.prefix + name
  return scope.checkReference(
    kind,
    '',
    scope.isPlanned(kind, prefixed) ? prefixed : scopedName(scope.view, spec, kind, name),
  )
}

/**
 * Checks that a placement label names only the stack's own services. Such labels also keep the tasks of the named
 * services on a node, or away from it.
 */
function checkServiceNames(value: string, { scope }: ServiceContext, key: string): Denial[] {
  return labelEntries(value).flatMap((name) => {
    if (scope.isPlanned('service', scope.prefix + name)) return []
    const service = scope.view.byName('service', scope.prefix + name) ?? scope.view.byName('service', name)
    const isOwn = service ? stackOf(service.spec) === scope.stack : scope.otherStackOf(name) === null
    return isOwn
      ? []
      : asConflicts(
          `${key} ${name}`,
          denied(`${shown(name)} is outside the stack: name its own services, as ${scope.prefix}NAME`),
        )
  })
}
