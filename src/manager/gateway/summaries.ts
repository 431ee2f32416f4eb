// The gateway and the domains as operators see them: without keys. Pure.

import {
  type Domain,
  type DomainCertificate,
  type DomainRoute,
  GatewaySpec,
  type Node,
  NodeState,
  type Timestamp,
} from '#proto'
import type { AddressState } from '../../common/api/gateway.js'
import { isPortOpen } from '../../common/rules/listening.js'
import { type Header, rateText } from '../../common/rules/route-options.js'
import { isReady, toWallMs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { publicAddresses } from './address-set.js'
import { addressStates } from './address-states.js'
import { usesDns } from './dns-settings.js'
import { currentStatus, gatewayError, isServing, nodeName, selectedNodes } from './gateway-nodes.js'
import { secretOf } from './labels.js'
import { portHolders } from './port-holders.js'
import { healthIdOf, type Reachability } from './reachability.js'
import { serviceIdOf, serviceName } from './routing-table.js'
import { certificateOwner, isInUse, nextAttemptMs, sourceFor } from './schedule.js'
import { NO_ACME } from './validate.js'

export interface GatewaySummary {
  readonly enabled: boolean
  readonly revision: number
  readonly spec: GatewaySpec
  /** The internal CA's root in PEM; "" if the gateway was never enabled. */
  readonly internalCa: string
  /** The published ports that the enabled gateway waits for. It has no nodes until they are closed. */
  readonly waitsFor: readonly { readonly service: string; readonly port: number }[]
  readonly nodes: readonly {
    readonly nodeId: string
    readonly hostname: string
    readonly address: string
    /** "" if it serves; null while it starts. */
    readonly error: string | null
    readonly proxyVersion: string
    readonly publicAddresses: readonly string[]
    /** Null without an address job. */
    readonly addressState: AddressState | null
  }[]
}

export interface RouteSummary {
  readonly path: string
  readonly service: string
  readonly port: number
  readonly readyTasks: number
  readonly protocol: 'http' | 'h2c' | 'h2c-only'
  readonly allow: readonly string[]
  /** The names of the secret with the users, and of the config with the error page; "" for none. */
  readonly authSecret: string
  readonly errorPageConfig: string
  /** The values of their labels, such as "all" and "600/m"; "" for the defaults. */
  readonly compression: string
  readonly rateLimit: string
  readonly headers: readonly Header[]
  readonly isInMaintenance: boolean
  /** Why no request passes; "" if the access rules can be applied. */
  readonly error: string
  /** The gateways on which it answers with errors, or fails its check. */
  readonly failingOn: readonly string[]
}

export interface DomainSummary {
  readonly name: string
  readonly tls: string
  /** "" unless its certificate is ordered by ACME. */
  readonly challenge: '' | 'http-01' | 'dns-01'
  /** The domain whose certificate it shares; "" if it has its own. */
  readonly wildcard: string
  readonly services: readonly string[]
  readonly routes: readonly RouteSummary[]
  readonly redirects: readonly { readonly path: string; readonly url: string; readonly service: string }[]
  readonly redirectTo: string
  readonly certificate: Pick<DomainCertificate, 'issuer' | 'serial' | 'notBeforeMs' | 'notAfterMs'> | null
  /** When a certificate is ordered next; 0 for now, null for never. */
  readonly nextAttemptMs: number | null
  /** Why the domain has no new certificate; "" if nothing has failed. */
  readonly error: string
  readonly failedAttempts: number
  /** The host names of the gateways that serve it as it is now, and how many are selected. */
  readonly servedBy: readonly string[]
  readonly gateways: number
}

export interface DomainExplanation extends DomainSummary {
  readonly dnsError: string
  /** `gateway`: the host name of the node that answers on port 80 there; "" if `error` says why none does. */
  readonly addresses: readonly { readonly address: string; readonly gateway: string; readonly error: string }[]
}

export function summarizeGateway(view: ReadView, now: Timestamp): GatewaySummary {
  const states = addressStates(view, now)
  const gateway = view.cluster()?.gateway
  return {
    enabled: gateway?.enabled ?? false,
    revision: gateway?.revision ?? 0,
    spec: gateway?.spec ?? GatewaySpec.create(),
    internalCa: gateway?.internalCaCert ?? '',
    waitsFor: (gateway?.enabled ? portHolders(view) : []).map(({ service, port }) => ({
      service: serviceName(service),
      port,
    })),
    nodes: selectedNodes(view).map((node) => ({
      nodeId: node.id,
      hostname: nodeName(node),
      address: node.status?.address ?? '',
      error: gatewayError(view, node),
      proxyVersion: currentStatus(view, node)?.proxyVersion ?? '',
      publicAddresses: publicAddresses(node),
      addressState: states.get(node.id) ?? null,
    })),
  }
}

/** Why the domain has no new certificate, or a gateway does not serve it; "" if nothing has failed. */
export function certificateError(view: ReadView, domain: Domain, nodes = selectedNodes(view)): string {
  const gateway = view.cluster()?.gateway
  if (!gateway?.enabled || domain.tls === 'none') return ''
  if (secretOf(domain.tls) === null && sourceFor(domain, gateway) === null)
    return domain.tls === 'acme' ? NO_ACME : 'the internal CA does not issue for its suffix any more'
  if (domain.failure) return domain.failure.error
  for (const node of nodes) {
    const rejected = currentStatus(view, node)?.rejected ?? {}
    if (Object.hasOwn(rejected, domain.id))
      return `HAProxy on ${nodeName(node)} refuses the certificate: ${rejected[domain.id]}`
  }
  return ''
}

export function summarizeDomain(
  view: ReadView,
  domain: Domain,
  now: Timestamp,
  nodes = selectedNodes(view),
): DomainSummary {
  const gateway = view.cluster()?.gateway
  const owner = certificateOwner(view, domain)
  // Gateways get a wildcard without services only as the certificate of other domains.
  const sent = isInUse(domain) ? [domain] : view.list('domain').filter((d) => d.wildcard === domain.id && isInUse(d))
  const attemptMs = gateway ? nextAttemptMs(owner, gateway, now) : null
  const certificate = domain.tls === 'none' ? null : domain.certificate
  const servedBy = nodes.filter((node) => {
    const status = isServing(view, node) ? currentStatus(view, node) : null
    const isApplied = !!status && sent.every((d) => status.domainsVersion >= (d.meta?.version?.index ?? 0))
    return isApplied && !Object.hasOwn(status.rejected, domain.id) && (certificate !== null || domain.tls === 'none')
  })
  return {
    name: domain.id,
    tls: domain.tls,
    challenge: domain.tls !== 'acme' ? '' : usesDns(gateway?.spec, domain.id) ? 'dns-01' : 'http-01',
    wildcard: domain.wildcard,
    services: domain.serviceIds.map((id) => serviceName(view.get('service', id))),
    routes: domain.routes.map((route) => ({
      ...summarizeRoute(view, route),
      failingOn: nodes.filter((node) => isFailingOn(node, domain, route)).map(nodeName),
    })),
    redirects: domain.redirects.flatMap(({ path, url, serviceId }) =>
      url ? { path, url, service: serviceName(view.get('service', serviceId)) } : [],
    ),
    redirectTo: domain.redirectTo,
    certificate: certificate && {
      issuer: certificate.issuer,
      serial: certificate.serial,
      notBeforeMs: certificate.notBeforeMs,
      notAfterMs: certificate.notAfterMs,
    },
    nextAttemptMs: attemptMs && toWallMs(attemptMs, now),
    error: certificateError(view, domain, nodes) || (owner === domain ? '' : certificateError(view, owner, nodes)),
    failedAttempts: owner.failure?.count ?? 0,
    servedBy: servedBy.map(nodeName).sort(),
    gateways: nodes.length,
  }
}

const isFailingOn = (node: Node, { id }: Domain, { path }: DomainRoute): boolean =>
  node.status?.state !== NodeState.NODE_DOWN &&
  (node.description?.gateway?.failingRoutes.some((r) => r.domain === id && r.path === path) ?? false)

function summarizeRoute(view: ReadView, route: DomainRoute): Omit<RouteSummary, 'failingOn'> {
  const { path, port, h2c, h2cOnly, access, errorPageId, options } = route
  return {
    path,
    port,
    service: serviceName(view.get('service', serviceIdOf(route))),
    readyTasks: view
      .tasksOfService(serviceIdOf(route))
      .filter((t) => view.get('node', t.nodeId)?.status?.state !== NodeState.NODE_DOWN)
      .filter((t) => isReady(t) && isPortOpen(t.status?.listening, route.taskPorts[t.id] ?? port))
      .filter((t) => t.networks.some((n) => n.network?.spec?.gateway)).length,
    protocol: h2cOnly ? 'h2c-only' : h2c ? 'h2c' : 'http',
    allow: access?.allow ?? [],
    authSecret: view.get('secret', access?.usersId ?? '')?.spec?.annotations?.name ?? '',
    errorPageConfig: view.get('config', errorPageId)?.spec?.annotations?.name ?? '',
    compression: options?.compression ?? '',
    rateLimit: options?.rateLimit ? rateText(options.rateLimit) : '',
    headers: options?.headers ?? [],
    isInMaintenance: Boolean(options?.maintenance),
    error: access?.error ?? '',
  }
}

export function explainDomain(
  view: ReadView,
  domain: Domain,
  now: Timestamp,
  { dnsError, addresses }: Reachability,
): DomainExplanation {
  const names = new Map(selectedNodes(view).map((node) => [healthIdOf(node.id), nodeName(node)]))
  return {
    ...summarizeDomain(view, domain, now),
    dnsError,
    addresses: addresses.map(({ address, healthId, error }) => {
      const gateway = names.get(healthId) ?? ''
      return { address, gateway, error: gateway ? '' : error || 'a gateway of another cluster answered' }
    }),
  }
}
