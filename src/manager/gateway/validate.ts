// What the control API checks of services and secrets for the gateway's sake.

import { DeploymentState, type Secret, type Service, type ServiceSpec } from '#proto'
import { invalid, ShoalError } from '../../common/index.js'
import { ALLOW_LABEL, AUTH_LABEL, DOMAIN_LABEL, hasRouteOptions, TLS_LABEL } from '../../common/rules/domain-labels.js'
import { isOfProject } from '../../common/rules/listening.js'
import {
  badSpec,
  equal,
  isDnsCredentials,
  networksOf,
  payloadReferences,
  refused,
  stackOf,
  usesGateway,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { allowListWarnings } from './allow-warnings.js'
import { certificateOfSecret, hasIntermediate, secretLacksIssuer } from './certificate.js'
import { dnsProviderOf, sharedWildcards } from './dns-settings.js'
import {
  type DomainLabels,
  hasSuffix,
  internalSuffixes,
  namesOf,
  parseDomainLabels,
  secretOf,
  storedDomainLabels,
} from './labels.js'
import { ensureGatewayNetwork } from './network.js'
import { ingressGatewayPorts, portHolders, waitingText } from './port-holders.js'
import { redirectLoopWarnings } from './redirect-checks.js'
import { type FileKind, findFile, scopedName } from './route-files.js'
import { admitRouteOptions, compressionWarnings } from './route-options.js'
import { RoutingTable, serviceName } from './routing-table.js'

/**
 * Checks a service's domains against the cluster, and creates the network that its tasks need for them.
 *
 * @throws invalid
 */
export function admitDomains(tx: Transaction, { id, spec }: { id: string; spec: ServiceSpec }, nowMs: number): void {
  const gateway = tx.cluster()?.gateway
  const held = ingressGatewayPorts(tx.get('service', id))
  const port = ingressGatewayPorts({ spec }).find((other) => !held.includes(other))
  const labels = parseDomainLabels(spec)
  if (port && gateway?.enabled && !isHandoverUndone(tx, spec)) {
    const target = spec.endpoint?.ports.find(({ publishedPort }) => publishedPort === port)?.targetPort
    const remedy = labels
      ? `stop publishing it, and let the service's domain lead to port ${target} if that is for HTTP`
      : `give the service a domain instead (${isOfProject(spec.task) ? 'shoal protect --domain SERVICE=NAME' : `label ${DOMAIN_LABEL}`}), or run: shoal gateway disable`
    throw badSpec(`port '${port}' is already in use by the gateway: ${remedy}`)
  }
  if (!labels) return
  if (spec.mode?.replicatedJob || spec.mode?.globalJob)
    throw badSpec(`label ${DOMAIN_LABEL}: a job cannot have a domain`)
  const mode = networksOf(spec).find((n) => n.target === 'host' || n.target === 'none')?.target
  if (mode)
    throw badSpec(`label ${DOMAIN_LABEL}: the gateway cannot reach tasks on network ${mode}: use another network`)
  ensureGatewayNetwork(tx)
  const stored = tx.get('service', id)?.spec
  const files = (own: ServiceSpec): unknown[] => [payloadReferences(own, 'secret'), payloadReferences(own, 'config')]
  if (stored && equal(storedDomainLabels(stored), labels) && equal(files(stored), files(spec))) return
  admitRouteOptions(tx, labels)
  for (const kind of ['secret', 'config'] as const) checkFile(tx, spec, labels, kind)
  const table = new RoutingTable(tx, id)
  const conflict = table.add({ id, spec }, labels)
  if (conflict) throw refused('domainInUse', conflict)
  const before = new RoutingTable(tx).domains
  for (const name of namesOf(labels)) {
    const tls = table.tlsOf({ spec }, labels, name)
    // A certificate that has expired since must not block other changes of the service.
    const isUnchanged = before.get(name)?.tls === tls && before.get(name)?.serviceIds.includes(id)
    if (!isUnchanged) checkTls(tx, name, tls, nowMs)
  }
}

/** Whether the failed deploy of the service's stack is being rolled back, which returns the ports that it has handed over. */
const isHandoverUndone = (view: ReadView, spec: ServiceSpec): boolean =>
  view.list('deployment').some((d) => d.stack === stackOf(spec) && d.state === DeploymentState.DEPLOYMENT_ROLLING_BACK)

const fileNameOf = (labels: DomainLabels, kind: FileKind): string =>
  kind === 'secret' ? labels.authSecret : labels.errorPageConfig

function checkFile(view: ReadView, spec: ServiceSpec | null, labels: DomainLabels, kind: FileKind): void {
  const name = fileNameOf(labels, kind)
  const file = name === '' ? null : findFile(view, spec, kind, name)
  if (file instanceof ShoalError) throw file
}

function checkTls(view: ReadView, name: string, tls: string, nowMs: number): void {
  const settings = view.cluster()?.gateway?.spec
  if (tls !== 'acme' && sharedWildcards(settings).includes(name))
    throw badSpec(
      `label ${TLS_LABEL}: other domains share the certificate of ${name}, which is ordered by DNS-01: remove the label`,
    )
  const suffixes = internalSuffixes(settings)
  if (tls === 'internal' && !hasSuffix(name, suffixes))
    throw badSpec(
      `label ${TLS_LABEL}: the internal CA issues only for names under ${suffixes.join(', ')}, not for ${name}: add a suffix with: shoal gateway enable --internal-suffix SUFFIX`,
    )
  const secretName = secretOf(tls)
  if (secretName === null) return
  const secret = view.byName('secret', secretName)
  if (!secret)
    throw badSpec(
      `label ${TLS_LABEL}: secret ${secretName} not found: create it from a PEM file with the certificate chain and its key`,
    )
  certificateOfSecret(secret, name, nowMs)
}

/** Warns of domains that will not be served as things are. */
export function domainWarnings(view: ReadView, serviceId: string): string[] {
  const service = view.get('service', serviceId)
  if (!service) return []
  if (!usesGateway(service)) return removedRuleWarnings(service)
  const gateway = view.cluster()?.gateway
  if (!gateway?.enabled)
    return ['the gateway is not enabled, so the domains are not served: shoal gateway enable --email ADDRESS']
  const warnings = [
    ...portHolders(view).map((holder) => `the domains are not served yet: ${waitingText(holder)}`),
    ...routeOptionWarnings(service),
    ...allowListWarnings(view, service),
    ...chainWarnings(view, service),
    ...compressionWarnings(view, service),
    ...redirectLoopWarnings(view, service),
  ]
  if (gateway.spec?.acmeDirectory) return warnings
  const needsAcme = [...new RoutingTable(view).domains].find(
    ([, d]) => d.tls === 'acme' && d.serviceIds.includes(serviceId),
  )
  return needsAcme ? [`domain ${needsAcme[0]} gets no certificate: ${NO_ACME}`, ...warnings] : warnings
}

/** `--domain-rm` removes all labels of the gateway with the last domain, which may be the first step of a rename. */
function removedRuleWarnings({ previousSpec }: Service): string[] {
  const labels = previousSpec && storedDomainLabels(previousSpec)
  if (!labels || labels instanceof ShoalError) return []
  const removed = [...(labels.allow.length > 0 ? [ALLOW_LABEL] : []), ...(labels.authSecret ? [AUTH_LABEL] : [])]
  return removed.map(
    (label) =>
      `label ${label} was removed with the last domain: set it again with the next one, or that is not protected`,
  )
}

function chainWarnings(view: ReadView, { spec }: Service): string[] {
  const labels = spec && storedDomainLabels(spec)
  const given = !labels || labels instanceof ShoalError ? null : secretOf(labels.tls)
  const secret = given === null ? null : view.byName('secret', scopedName(view, spec, 'secret', given))
  return secret && secretLacksIssuer(secret) ? [`secret ${secret.spec?.annotations?.name} ${NO_INTERMEDIATE}`] : []
}

function routeOptionWarnings({ spec }: Service): string[] {
  const labels = spec && storedDomainLabels(spec)
  if (!labels || labels instanceof ShoalError) return []
  if (!hasRouteOptions({ ...spec.task?.container?.labels, ...spec.annotations?.labels })) return []
  const warnings: string[] = []
  const label = labels.allow.length > 0 ? ALLOW_LABEL : labels.authSecret ? AUTH_LABEL : null
  const port = spec.endpoint?.ports.find((p) => labels.routes.some((r) => r.port === p.targetPort))
  if (label && port)
    warnings.push(
      `label ${label} does not apply to published ports, and port ${port.targetPort} is published: remove it with --publish-rm ${port.targetPort}`,
    )
  return warnings
}

/** The services whose password file or error page has this name. */
function usersOfFile(view: ReadView, kind: FileKind, name: string): { service: Service; labels: DomainLabels }[] {
  return view.list('service').flatMap((service) => {
    const labels = service.spec && !service.pendingDelete ? storedDomainLabels(service.spec) : null
    if (!labels || labels instanceof ShoalError || fileNameOf(labels, kind) === '') return []
    const used = scopedName(view, service.spec, kind, fileNameOf(labels, kind))
    return used.toLowerCase() === name.toLowerCase() ? [{ service, labels }] : []
  })
}

/** @throws invalid if services use the secret or config as password file or error page, and its new value is none */
export function checkFileUpdate(view: ReadView, kind: FileKind, name: string): void {
  const [user] = usersOfFile(view, kind, name)
  if (user) checkFile(view, user.service.spec, user.labels, kind)
}

/** @throws invalid `secretInUse`, `configInUse` if it is a service's password file or error page */
export function checkFileRemoval(view: ReadView, kind: FileKind, name: string): void {
  const [user] = usersOfFile(view, kind, name)
  if (user)
    throw refused(
      `${kind}InUse`,
      `${kind} '${name}' is in use by domain ${user.labels.routes[0]!.name} of service ${serviceName(user.service)}`,
    )
}

/** Why a public name gets no certificate, and the remedy. */
export const NO_ACME = 'the gateway has no ACME account: shoal gateway enable --email ADDRESS'

const NO_INTERMEDIATE =
  "lacks the certificate's issuer, so clients other than browsers fail: use the full chain, such as fullchain.pem"

const domainsOfSecret = (view: ReadView, secretName: string) =>
  [...new RoutingTable(view).domains].filter(([, d]) => secretOf(d.tls)?.toLowerCase() === secretName.toLowerCase())

/** @throws invalid if the secret's new value is no certificate for the domains that use it, or of no use to the DNS provider */
export function checkSecretForDomains(view: ReadView, secret: Secret, nowMs: number): void {
  const secretName = secret.spec?.annotations?.name ?? ''
  if (isDnsCredentials(view, secretName)) dnsProviderOf(view, view.cluster()!.gateway!.spec!)
  for (const [name] of domainsOfSecret(view, secretName)) {
    certificateOfSecret(secret, name, nowMs)
    const served = view.get('domain', name)?.certificate
    if (served && secretLacksIssuer(secret) && hasIntermediate(served))
      throw invalid('badCertificate', `secret ${secretName} cannot be used for domain ${name}: it ${NO_INTERMEDIATE}`)
  }
}

/** @throws invalid `secretInUse` if the secret is a domain's certificate, or has the DNS provider's credentials */
export function checkSecretRemoval(view: ReadView, secretName: string): void {
  if (isDnsCredentials(view, secretName))
    throw refused(
      'secretInUse',
      `secret '${secretName}' is in use by the gateway's DNS provider: first run shoal gateway enable with another --dns-credentials, or with --dns-provider ""`,
    )
  const [used] = domainsOfSecret(view, secretName)
  if (!used) return
  const service = serviceName(view.get('service', used[1].serviceIds[0]!))
  throw refused('secretInUse', `secret '${secretName}' is in use by domain ${used[0]} of service ${service}`)
}
