// The labels that Shoal reads, and which of them a deployer may set.
import { AUTOSCALE_LABEL, SHOWN_REPLICAS_LABEL } from '../../common/autoscale.js'
import {
  ALLOW_LABEL,
  AUTH_LABEL,
  DOMAIN_LABEL,
  ERROR_PAGE_LABEL,
  labelEntries,
  labelReference,
  PROTOCOL_LABEL,
  REDIRECT_LABEL,
  TLS_LABEL,
} from '../../common/domain-labels.js'
import { GATEWAY_LABEL, isWildcard } from '../../common/gateway.js'
import { ShoalError, STACK_LABEL } from '../../common/index.js'
import { normalName, storedDomainLabels } from '../gateway/labels.js'
import { scopedName } from '../gateway/route-files.js'
import { stackOf } from '../objects/index.js'
import { AVOID_LABEL, REBALANCE_LABEL, STRATEGY_LABEL, WITH_LABEL } from '../placement/placement-labels.js'
import type { ServiceContext } from './context.js'
import { grantedValues, isNameGranted } from './grants.js'
import { ADMIN_ONLY, type Finding, keyPart } from './rules.js'
import { type Denial, denied, needsGrant, type StackScope, shown } from './scope.js'

type Labels = Readonly<Record<string, string>>

/** `volume`: checked together with its mount (mounts.ts). A function checks the label of a service or its containers. */
type LabelRule = 'allowed' | 'refused' | 'volume' | ((value: string, context: ServiceContext, key: string) => Denial[])

/** A label that begins with `shoal.` and is not listed is refused. */
export const LABEL_RULES: ReadonlyMap<string, LabelRule> = new Map<string, LabelRule>([
  ['shoal.affinity', 'allowed'],
  [AUTOSCALE_LABEL, 'allowed'],
  [SHOWN_REPLICAS_LABEL, 'allowed'],
  ['shoal.backup', 'volume'],
  ['shoal.backup.command', 'volume'],
  ['shoal.backup.keep', 'volume'],
  ['shoal.backup.max-pause', 'volume'],
  ['shoal.backup.max-shrink', 'volume'],
  ['shoal.backup.mode', 'volume'],
  ['shoal.backup.restore-command', 'volume'],
  ['shoal.backup.target', 'volume'],
  ['shoal.backup.timezone', 'volume'],
  ['shoal.backup.verify', 'volume'],
  ['shoal.backup.verify-command', 'volume'],
  ['shoal.backup-verification', 'refused'],
  ['shoal.build.cache', 'refused'],
  [DOMAIN_LABEL, checkDomains],
  [ALLOW_LABEL, 'allowed'],
  [AUTH_LABEL, checkFileReference],
  [ERROR_PAGE_LABEL, checkFileReference],
  [PROTOCOL_LABEL, 'allowed'],
  [REDIRECT_LABEL, checkDomains],
  [TLS_LABEL, checkFileReference],
  [GATEWAY_LABEL, 'refused'],
  ['shoal.home', 'volume'],
  ['shoal.hostname', 'refused'],
  ['shoal.images', 'refused'],
  ['shoal.max-concurrent', 'allowed'],
  [STRATEGY_LABEL, 'allowed'],
  [AVOID_LABEL, checkServiceNames],
  [WITH_LABEL, checkServiceNames],
  ['shoal.prefer-local', 'allowed'],
  [REBALANCE_LABEL, 'allowed'],
  ['shoal.schedule', 'allowed'],
  ['shoal.schedule.catch-up', 'allowed'],
  ['shoal.schedule.overlap', 'allowed'],
  ['shoal.schedule.zone', 'allowed'],
  ['shoal.simulated', 'refused'],
])

/** Checks what holds for the labels of any object. */
export const checkLabels = (labels: Labels, scope: StackScope): Finding[] =>
  Object.entries(labels).flatMap(([key, value]) => at(key, checkLabel(key, value, scope)))

/** Checks the labels of a service, or of its containers. */
export const checkServiceLabels = (labels: Labels, context: ServiceContext): Finding[] => [
  ...checkLabels(labels, context.scope),
  ...Object.entries(labels).flatMap(([key, value]) => {
    const rule = LABEL_RULES.get(key)
    return typeof rule === 'function' ? at(key, rule(value, context, key)) : []
  }),
]

export const at = (key: string, denials: readonly Denial[]): Finding[] =>
  denials.map((denial) => ({ ...denial, part: keyPart(key) }))

function checkLabel(key: string, value: string, { stack }: StackScope): Denial[] {
  if (key === STACK_LABEL) return value === stack ? [] : denied(`it must be ${stack}`)
  if (key.startsWith('com.docker.swarm.')) return denied('only the swarm sets it')
  if (!key.startsWith('shoal.')) return []
  const rule = LABEL_RULES.get(key)
  if (rule === undefined) return denied('Shoal has no such label: correct or remove it')
  return rule === 'refused' ? denied(ADMIN_ONLY) : []
}

function checkDomains(value: string, { scope }: ServiceContext): Denial[] {
  const names = labelEntries(value).map((entry) => normalName(entry.split(/[/:]/)[0]!))
  return [...new Set(names)].flatMap((name) => checkDomain(name, scope))
}

/** A wildcard grant does not cover a name that another stack has, since a route with a path would take a part of it. */
export function checkDomain(name: string, scope: StackScope): Denial[] {
  const granted = grantedValues(scope.view, scope.stack, 'domain')
  if (granted.includes(name)) return []
  if (!granted.some((grant) => isWildcard(grant) && name.endsWith(grant.slice(1))))
    return needsGrant('domain', name, `domain ${shown(name)} is not granted`)
  return isDomainOfOthers(name, scope)
    ? needsGrant('domain', name, `domain ${shown(name)} belongs to another stack`)
    : []
}

function isDomainOfOthers(name: string, scope: StackScope): boolean {
  const { view, stack } = scope
  if (view.list('stackAllowlist').some(({ id }) => id !== stack && isNameGranted(view, id, 'domain', name))) return true
  return scope.otherServices().some(({ spec, pendingDelete }) => {
    const labels = spec && !pendingDelete ? storedDomainLabels(spec) : null
    if (!labels || labels instanceof ShoalError) return false
    return labels.routes.some((route) => route.name === name) || labels.redirects.includes(name)
  })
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

/** These labels also keep the tasks of the named services on a node, or away from it. */
function checkServiceNames(value: string, { scope }: ServiceContext): Denial[] {
  return labelEntries(value).flatMap((name) => {
    if (scope.isPlanned('service', scope.prefix + name)) return []
    const service = scope.view.byName('service', scope.prefix + name) ?? scope.view.byName('service', name)
    const isOwn = service ? stackOf(service.spec) === scope.stack : scope.otherStackOf(name) === null
    return isOwn ? [] : denied(`${shown(name)} is outside the stack: name its own services, as ${scope.prefix}NAME`)
  })
}
