import { hash } from 'node:crypto'
import { Domain, DomainFailure, type Timestamp } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { isWildcard } from '../../common/rules/gateway.js'
import {
  clusterMs,
  equal,
  gatewayNetwork,
  isDeploying,
  isGatewayAttachment,
  millis,
  throwUnavailable,
  usesGateway,
  WorkLoop,
} from '../objects/index.js'
import { activeCutover, asksForHold, isStartingTask } from '../project-policy/index.js'
import type { ReadView, Store, StoreEvent, Transaction } from '../store/index.js'
import { announcedServices, announcesRoutes } from './announced-routes.js'
import { bindStoredSettings } from './binding.js'
import { certificateOfSecret } from './certificate.js'
import { withClosure } from './closures.js'
import { sharedWildcards, usesDns } from './dns-settings.js'
import { withStoredHold } from './hold-plan.js'
import { secretOf } from './labels.js'
import { ensureGatewayNetwork, reconcileAttachments } from './network.js'
import { DAY_MS, HOUR_MS } from './options.js'
import { ingressGatewayPorts } from './port-holders.js'
import { type DesiredDomain, RoutingTable } from './routing-table.js'
import { withoutBackoff } from './schedule.js'
import { withTaskPorts } from './task-ports.js'

/** Keeps the store's domains in line with services and secrets, and the gateways' attachments with the nodes. */
export class DomainReconciler {
  readonly #loop: WorkLoop
  readonly #sweep: Timer
  #areDomainsDirty = true
  #areNodesDirty = true

  constructor(private readonly modules: { readonly store: Store; readonly clock: Clock; readonly logger: Logger }) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    const resync = (): void => {
      this.#areDomainsDirty = true
      this.#areNodesDirty = true
      this.#loop.kick()
    }
    this.#loop.follow(modules.store, resync, ({ events }) => {
      this.#areDomainsDirty ||= events.some(affectsDomains)
      this.#areNodesDirty ||= events.some(affectsAttachments)
      if (this.#areDomainsDirty || this.#areNodesDirty) this.#loop.kick()
    })
    // Removes unused domains whose certificates have expired.
    this.#sweep = modules.clock.every(HOUR_MS, resync)
  }

  async stop(): Promise<void> {
    this.#sweep.cancel()
    await this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { store, logger } = this.modules
    const view = store.view()
    const writes = this.#areDomainsDirty ? planDomains(view, store.now()) : []
    if (view.cluster()?.gateway?.binding === null) writes.unshift(bindStoredSettings)
    const hasNetwork = gatewayNetwork(view) !== null
    const isEnabled = view.cluster()?.gateway?.enabled ?? false
    // An automatic rollback can bring back a domain after the network was pruned.
    if (!hasNetwork && (isEnabled || (this.#areDomainsDirty && view.list('service').some(isLiveUser))))
      writes.push((tx) => ensureGatewayNetwork(tx))
    if (hasNetwork && this.#areNodesDirty) writes.push(reconcileAttachments)
    this.#areDomainsDirty = false
    this.#areNodesDirty = false
    if (writes.length === 0) return
    const errors = await store.batch(writes)
    throwUnavailable(errors)
    for (const error of errors) if (error) logger.warn('failed to reconcile domains', { error: error.message })
  }
}

const isLiveUser = (service: Parameters<typeof usesGateway>[0] & { pendingDelete: boolean }): boolean =>
  !service.pendingDelete && usesGateway(service)

function affectsDomains(e: StoreEvent): boolean {
  if (e.kind === 'deployment')
    return (
      announcesRoutes(e.old) !== announcesRoutes(e.object) ||
      (e.old !== null && isDeploying(e.old)) !== isDeploying(e.object) ||
      e.old?.project?.rehearsal?.startMs !== e.object.project?.rehearsal?.startMs ||
      (activeCutover(e.old) !== null && activeCutover(e.object) === null)
    )
  if (e.kind === 'projectRecord') return !e.old?.copy !== !e.object.copy
  // Routes get their options once all managers store them.
  if (e.kind === 'node')
    return (
      e.action === 'remove' ||
      e.old?.role !== e.object.role ||
      !equal(e.old.description?.features, e.object.description?.features)
    )
  if (e.kind === 'volume') return !e.old?.move !== !e.object.move
  if (e.kind === 'task') {
    const task = e.action === 'remove' ? null : e.object
    return asksForHold(e.old) !== asksForHold(task) || (isStartingTask(e.old) && !isStartingTask(task))
  }
  if (e.kind === 'domain')
    return (
      (isWildcard(e.object.id) && e.object.certificate?.chain !== e.old?.certificate?.chain) ||
      heldRouteCount(e.object) < heldRouteCount(e.old)
    )
  if (e.kind !== 'service') return e.kind === 'secret' || e.kind === 'config' || e.kind === 'cluster'
  return usesGateway(e.object) || (e.old !== null && usesGateway(e.old))
}

const heldRouteCount = (domain: Domain | null): number => domain?.routes.filter(({ hold }) => hold).length ?? 0

function affectsAttachments(e: StoreEvent): boolean {
  if (e.kind === 'service') return [e.object, e.old].some((service) => ingressGatewayPorts(service).length > 0)
  if (e.kind === 'task') return isGatewayAttachment(e.object)
  return e.kind === 'node' || e.kind === 'cluster' || e.kind === 'network'
}

/** The writes that bring the domains up to date. Each reads its domain again, since the issuer writes them too. */
function planDomains(view: ReadView, now: Timestamp): ((tx: Transaction) => void)[] {
  const domains = desiredDomains(view)
  const names = new Set([...domains.keys(), ...view.list('domain').map((d) => d.id)])
  return [...names].flatMap((name) => {
    const next = (at: ReadView): Domain | null => nextDomain(at, name, domains.get(name) ?? null, now)
    if (equal(view.get('domain', name), next(view))) return []
    return (tx: Transaction): void => {
      const [stored, wanted] = [tx.get('domain', name), next(tx)]
      if (wanted) tx[stored ? 'update' : 'create']('domain', wanted)
      else if (stored) tx.remove('domain', name)
    }
  })
}

type PlannedDomain = DesiredDomain & Pick<Domain, 'wildcard' | 'dnsSettings'>

/** The domains of services and the shared wildcards, with the way in which each gets its certificate. */
function desiredDomains(view: ReadView): Map<string, PlannedDomain> {
  const spec = view.cluster()?.gateway?.spec
  const table = new RoutingTable(view)
  for (const service of announcedServices(view)) table.announce(service)
  const { domains } = table
  for (const name of sharedWildcards(spec))
    if (!domains.has(name))
      domains.set(name, { routes: [], redirects: [], redirectTo: '', tls: 'acme', serviceIds: [] })
  // A service may have had the wildcard first, with its own certificate.
  const shared = new Set(sharedWildcards(spec).filter((name) => domains.get(name)!.tls === 'acme'))
  const digest = dnsDigest(view)
  return new Map(
    [...domains].map(([name, domain]) => {
      const isDns = domain.tls === 'acme' && usesDns(spec, name)
      const parent = name.replace(/^[^.]+/, '*')
      const wildcard = isDns && parent !== name && shared.has(parent) ? parent : ''
      return [name, { ...domain, wildcard, dnsSettings: isDns && wildcard === '' ? digest : '' }]
    }),
  )
}

/** Identifies everything that the operator can change to make a DNS-01 challenge succeed. */
function dnsDigest(view: ReadView): string {
  const { spec, legoErrors = {} } = view.cluster()?.gateway ?? {}
  if (!spec?.dns) return ''
  const secretId = view.byName('secret', spec.dns.credentialsSecret)?.id
  const settings = [
    spec.dns.provider,
    secretId,
    spec.dns.propagationWaitMs,
    spec.resolvers,
    Object.keys(legoErrors).sort(),
  ]
  return hash('sha256', JSON.stringify(settings)).slice(0, 16)
}

function nextDomain(view: ReadView, name: string, desired: PlannedDomain | null, now: Timestamp): Domain | null {
  const stored = view.get('domain', name) ?? Domain.create({ id: name })
  if (!desired)
    return isWorthKeeping(stored, now)
      ? { ...stored, routes: [], redirects: [], redirectTo: '', serviceIds: [], renewalRequested: false }
      : null
  const isSameMode = stored.tls === desired.tls && stored.wildcard === desired.wildcard
  // The old certificate is served until the new mode has one.
  const domain = {
    ...(stored.dnsSettings === desired.dnsSettings ? stored : withoutBackoff(stored)),
    ...desired,
    routes: desired.routes.map((route) =>
      withClosure(view, withStoredHold(withTaskPorts(view, route, stored.routes), stored.routes)),
    ),
    ...(isSameMode ? {} : { order: null, failure: null, renewalRequested: false }),
  }
  if (domain.wildcard !== '') return withWildcard(view, domain, millis(now))
  const secretName = secretOf(domain.tls)
  return secretName === null ? domain : withSecret(view, domain, secretName, millis(now))
}

/** A service that is created again must neither order a second certificate, nor escape a backoff. */
const isWorthKeeping = ({ certificate, failure, order, meta }: Domain, now: Timestamp): boolean =>
  (!!certificate?.source.startsWith('https://') && certificate.notAfterMs > millis(now)) ||
  (!!failure?.settings && failure.retryAtMs + HOUR_MS > clusterMs(now)) ||
  (order !== null && clusterMs(meta?.updatedAt) + DAY_MS > clusterMs(now))

/**
 * Returns the domain with the certificate of its wildcard. Only a certificate that the cluster has ordered is shared.
 * The domain keeps its own until there is one.
 */
function withWildcard(view: ReadView, domain: Domain, nowMs: number): Domain {
  const certificate = view.get('domain', domain.wildcard)?.certificate
  if (!certificate?.source.startsWith('https://') || certificate.notAfterMs <= nowMs) return domain
  return { ...domain, certificate: { ...certificate, source: `wildcard:${domain.wildcard}`, renewAtMs: 0 } }
}

function withSecret(view: ReadView, domain: Domain, secretName: string, nowMs: number): Domain {
  const secret = view.byName('secret', secretName)
  if (secret && domain.certificate?.source === `secret:${secret.id}`) return { ...domain, failure: null }
  let error = `secret ${secretName} not found`
  try {
    if (secret) return { ...domain, certificate: certificateOfSecret(secret, domain.id, nowMs), failure: null }
  } catch (caught) {
    error = (caught as Error).message
  }
  if (domain.failure?.error === error) return domain
  return { ...domain, failure: DomainFailure.create({ error, count: 1, sinceMs: Math.floor(nowMs) }) }
}
