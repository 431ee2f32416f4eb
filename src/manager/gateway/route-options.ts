// Derives the options of a service's routes, and checks that all managers and gateways have them. Pure.
import { RouteOptions, type Service, type ServiceSpec, type StackMaintenance } from '#proto'
import { conflict, ShoalError } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { isLoggedStack } from '../../common/rules/access-log.js'
import { COMPRESS_LABEL, HEADERS_LABEL, RATE_LIMIT_LABEL, REDIRECT_LABEL } from '../../common/rules/domain-labels.js'
import { type FeatureName, versionNeededFor } from '../../common/rules/features.js'
import { remedy } from '../../common/rules/remedy.js'
import { COMPRESSION_VERSION_MIN, canCompress, isNativeHeader } from '../../common/rules/route-options.js'
import { hasFeature, managersSupport, requireManagers, stackOf } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'
import { type DomainLabels, storedDomainLabels } from './labels.js'

const FEATURE: FeatureName = 'gateway-site-options'
/** Keeps a sealed copy out of search engines. */
const NO_INDEX = { name: 'x-robots-tag', value: 'noindex, nofollow' }

/** Returns the stack's maintenance mode; null if it is off. */
export const maintenanceOf = (view: ReadView, stack: string): StackMaintenance | null =>
  view.cluster()?.gateway?.maintenance.find((entry) => entry.stack === stack) ?? null

/** Returns the options of a service's routes. They are null while a manager would drop them from its replica. */
export function routeOptionsOf(view: ReadView, spec: ServiceSpec | null, labels: DomainLabels): RouteOptions | null {
  if (!managersSupport(view, FEATURE)) return null
  const stack = stackOf(spec)
  const isCopy = Boolean(view.get('projectRecord', stack)?.copy)
  return RouteOptions.create({
    stack: isLoggedStack(stack) ? stack : '',
    headers: isCopy ? [...labels.headers.filter(({ name }) => name !== NO_INDEX.name), NO_INDEX] : [...labels.headers],
    rateLimit: labels.rateLimit,
    compression: labels.compression,
    maintenance: maintenanceOf(view, stack),
  })
}

/** Returns the options that also apply to the service's redirects. */
export const redirectOptions = (options: RouteOptions | null): RouteOptions | null =>
  options && RouteOptions.create({ stack: options.stack, headers: options.headers })

/** Names a label of the service that the previous release lacks; "" if it has none. */
function newLabelOf({ compression, headers, rateLimit, urlRedirects }: DomainLabels): string {
  if (urlRedirects.length > 0) return `a URL in the label ${REDIRECT_LABEL}`
  if (headers.length > 0) return `the label ${HEADERS_LABEL}`
  if (rateLimit) return `the label ${RATE_LIMIT_LABEL}`
  return compression ? `the label ${COMPRESS_LABEL}` : ''
}

/** Checks that no manager or gateway would ignore the labels. @throws conflict */
export function admitRouteOptions(view: ReadView, labels: DomainLabels): void {
  const label = newLabelOf(labels)
  if (label) requireRouteOptions(view, label)
}

/** @param what the request, for the message. @throws conflict `managersTooOld`, `upgradeNotFinalized`, `nodeTooOld` */
export function requireRouteOptions(view: ReadView, what: string): void {
  requireManagers(view, FEATURE, what)
  const old = selectedNodes(view).filter((node) => node.description && !hasFeature(node, FEATURE))
  if (old.length > 0)
    throw conflict(
      'nodeTooOld',
      `${what} needs ${versionNeededFor(FEATURE)} on all gateways: upgrade ${listOf(old.map(nodeName))}`,
    )
}

function validLabels({ spec, pendingDelete }: Service): DomainLabels | null {
  const labels = spec && !pendingDelete ? storedDomainLabels(spec) : null
  return labels instanceof ShoalError ? null : labels
}

/** Warns if the service asks for compression, and the HAProxy of a gateway has none. */
export function compressionWarnings(view: ReadView, service: Service): string[] {
  if (validLabels(service)?.compression !== 'all') return []
  const lacking = selectedNodes(view).filter(({ description }) => {
    const status = description?.gateway
    return status?.proxyVersion && (status.lacksLua || !canCompress(status.proxyVersion))
  })
  if (lacking.length === 0) return []
  return [
    `label ${COMPRESS_LABEL}: nothing is compressed on ${listOf(lacking.map(nodeName))}: install HAProxy ${COMPRESSION_VERSION_MIN} or newer, with Lua`,
  ]
}

/** Reports the gateways that ignore options in use: an older node that has become one since, and a HAProxy without Lua. */
export const ignoredOptionProblems: ProblemRule = (view) => {
  const limited = selectedNodes(view).filter(
    (node) => node.description && (!hasFeature(node, FEATURE) || node.description.gateway?.lacksLua),
  )
  if (limited.length === 0) return []
  const all = view.list('service').flatMap((service) => validLabels(service) ?? [])
  const newOption = view.cluster()?.gateway?.maintenance.length ? 'maintenance mode' : all.map(newLabelOf).find(Boolean)
  const needsLua = all.some(({ headers }) => !headers.every(isNativeHeader))
  return limited.flatMap((node): Problem[] => {
    const isOld = !hasFeature(node, FEATURE)
    if (isOld ? !newOption : !needsLua) return []
    return [
      {
        kind: 'gateway_ignores_options',
        subject: { type: 'node', name: nodeName(node), id: node.id },
        cause: isOld
          ? `ignores ${newOption}, since its Shoal is older`
          : `ignores the label ${HEADERS_LABEL}, since its HAProxy was built without Lua`,
        ...remedy(
          isOld ? `upgrade it to ${versionNeededFor(FEATURE)}` : "install the distribution's package haproxy there",
        ),
      },
    ]
  })
}
