import type * as grpc from '@grpc/grpc-js'
import {
  type Cluster,
  ConfigureGatewayRequest,
  type Domain,
  Empty,
  Gateway,
  GatewaySpec,
  GatewayState,
  PublishMode,
  type RenewDomainRequest,
  type SetMaintenanceRequest,
  type Timestamp,
} from '#proto'
import { peerOf, unary } from '../../common/grpc/index.js'
import { type Clock, conflict, notFound, unavailable } from '../../common/index.js'
import { isOfProject } from '../../common/rules/listening.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { equal, holdsNode } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { thumbprintOf } from './acme-client.js'
import { bindingFor, constraintsOf, isSelected, unboundNodes } from './binding.js'
import { newKey } from './certificate.js'
import type { DnsChecks } from './dns-checks.js'
import { passedCheck } from './dns-credentials.js'
import { checkOutsideStacks, dnsProviderOf, validatedName } from './dns-settings.js'
import { withExternalAccount } from './external-account.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'
import { internalSuffixes, normalName, quoted, secretOf } from './labels.js'
import { ensureGatewayNetwork } from './network.js'
import { ENABLE_TIMEOUT_MS, MAINTENANCE_TIMEOUT_MS } from './options.js'
import { isGatewayPort } from './port-holders.js'
import { type DnsClient, probedName, SYSTEM_DNS } from './reachability.js'
import { type DependentDomains, dependentDomains, type NodeChange } from './record-monitor.js'
import { RoutingTable, serviceName } from './routing-table.js'
import { certificateOwner, isManaged, renewalRefusal, sourceFor } from './schedule.js'
import { normalizeGatewaySpec } from './settings.js'
import { pendingGateways, setMaintenance } from './stack-maintenance.js'
import {
  certificateError,
  type DomainExplanation,
  type DomainSummary,
  explainDomain,
  type GatewaySummary,
  summarizeDomain,
  summarizeGateway,
} from './summaries.js'
import { createInternalRoot } from './x509.js'

/** The gateway's API on any manager. */
export type GatewayApi = Omit<GatewayControl, 'handlers' | 'stop' | 'dnsChecks'>

type LeaderMethods = Omit<typeof Gateway, 'CheckLego'>

export interface GatewayControlModules extends LeaderCallModules {
  readonly store: Store
  readonly clock: Clock
  /** Resolves when this manager's store has everything that was committed before the call. */
  readonly readBarrier: () => Promise<void>
  /** Replaces the lookups and checks of domains. */
  readonly acme?: DnsClient | undefined
}

/** Changes the gateway's settings through the leader, and reports on gateways and domains from this manager's store. */
export class GatewayControl {
  readonly #calls: LeaderCalls<LeaderMethods>

  constructor(
    private readonly modules: GatewayControlModules,
    /** Null: settings for DNS-01 are stored without a test. */
    readonly dnsChecks: DnsChecks | null = null,
  ) {
    this.#calls = new LeaderCalls<LeaderMethods>(modules, Gateway, {
      Configure: (request) => this.#storeSettings(request),
      Renew: (request) => this.#requestRenewal(request),
      SetMaintenance: async (request) => {
        await modules.store.update((tx) => setMaintenance(tx, request))
        return Empty.create()
      },
    })
  }

  async inspect(): Promise<GatewaySummary> {
    return summarizeGateway(await this.#view(), this.modules.store.now())
  }

  /**
   * Enables the gateway or changes its settings, and waits for the gateways' status. `change` gets the stored settings.
   * They lack the HMAC key of the external account binding, which stays the same if `eabHmacKey` is "". With `rebind`,
   * unchanged constraints are bound again, to the nodes that meet them now. With `retestDns`, unchanged settings for
   * DNS-01 are tested again.
   *
   * @throws invalid; conflict `gatewayFailed` if it was disabled and no node can run it. It then stays disabled.
   */
  async enable(
    change: (spec: GatewaySpec) => GatewaySpec,
    subnet: string,
    eabHmacKey = '',
    rebind = false,
    retestDns = false,
  ): Promise<GatewaySummary> {
    const before = await this.inspect()
    const spec = change(before.spec)
    if (spec.dns) await this.#testDns(normalizeGatewaySpec(spec), before.spec, retestDns)
    await this.#configure({
      enabled: true,
      spec,
      subnet,
      eabHmacKey,
      rebind,
      revision: before.revision,
    })
    const after = await this.#waitForGateways()
    if (before.enabled || after.waitsFor.length > 0 || after.nodes.some((n) => !n.error)) return after
    await this.#configure({ enabled: false, revision: after.revision })
    const errors = after.nodes.slice(0, 5).map((n) => `${n.hostname}: ${n.error}`)
    throw conflict('gatewayFailed', `no node can run the gateway: ${errors.join('; ')}`)
  }

  /** Stops the gateways. Settings and certificates are kept. */
  async disable(): Promise<void> {
    const { enabled, revision } = await this.inspect()
    if (enabled) await this.#configure({ enabled: false, revision })
  }

  async domains(): Promise<DomainSummary[]> {
    const view = await this.#view()
    const nodes = selectedNodes(view)
    return view
      .list('domain')
      .filter((domain) => isManaged(domain, view.cluster()?.gateway))
      .map((domain) => summarizeDomain(view, domain, this.modules.store.now(), nodes))
  }

  /** Adds what DNS and port 80 look like from this manager. @throws notFound */
  async explain(name: string): Promise<DomainExplanation> {
    const view = await this.#view()
    const domain = findDomain(view, name)
    const { probe } = this.modules.acme ?? SYSTEM_DNS
    return explainDomain(
      view,
      domain,
      this.modules.store.now(),
      await probe(probedName(domain.id), view.cluster()?.gateway?.spec?.resolvers ?? []),
    )
  }

  /** Finds the domains whose last gateway a change would take away, by what DNS answers this manager now. */
  async dependentDomains(change: NodeChange): Promise<DependentDomains> {
    return dependentDomains(this.modules.acme ?? SYSTEM_DNS, await this.#view(), change)
  }

  /** Has a certificate ordered now. @throws notFound; conflict if that is impossible, or risks the CA's rate limits */
  async renew(name: string): Promise<void> {
    await this.#calls.call('Renew', { name })
  }

  /**
   * Turns a stack's maintenance mode on or off, and waits for the gateways. Returns the host names of those that have not
   * applied it in time. @throws invalid; notFound; conflict
   */
  async setMaintenance(request: SetMaintenanceRequest): Promise<string[]> {
    await this.#calls.call('SetMaintenance', request)
    const pending = (): string[] => pendingGateways(this.modules.store.view(), request.stack).map(nodeName)
    await this.#waitUntil(() => pending().length === 0, MAINTENANCE_TIMEOUT_MS)
    return pending()
  }

  handlers(): grpc.UntypedServiceImplementation {
    const CheckLego = unary(async (spec: GatewaySpec, call) => {
      this.modules.authorise(peerOf(call), 'manager')
      await this.modules.readBarrier()
      return spec.dns && this.dnsChecks ? this.dnsChecks.checkHost(spec) : { error: '' }
    })
    return { ...this.#calls.handlers(), CheckLego }
  }

  stop(): void {
    this.dnsChecks?.stop()
  }

  /** Tests what has changed, so that an outage of the DNS provider blocks no other setting. */
  async #testDns(spec: GatewaySpec, old: GatewaySpec, retest: boolean): Promise<void> {
    const view = this.modules.store.view()
    checkDns(view, spec)
    const tested = equal(providerOf(spec), providerOf(old)) ? old.dns!.domains : []
    // A test could replace the record of an order in progress.
    const ordered = new Set(view.list('domain').flatMap(({ id, order }) => (order ? validatedName(id) : [])))
    const domains = spec.dns!.domains.filter(
      (name) => !tested.includes(name) || (retest && !ordered.has(validatedName(name))),
    )
    if (retest || domains.length > 0) await this.dnsChecks?.checkSettings(spec, domains)
  }

  async #view(): Promise<ReadView> {
    await this.modules.readBarrier()
    return this.modules.store.view()
  }

  async #configure(fields: Partial<ConfigureGatewayRequest>): Promise<void> {
    const request = ConfigureGatewayRequest.create(fields)
    await this.#calls.call('Configure', request)
  }

  async #waitForGateways(): Promise<GatewaySummary> {
    const { store } = this.modules
    const summary = (): GatewaySummary => summarizeGateway(store.view(), store.now())
    await this.#waitUntil(() => summary().nodes.every((n) => n.error !== null), ENABLE_TIMEOUT_MS)
    return summary()
  }

  /** Resolves when the condition holds after a commit, or else after the timeout. */
  async #waitUntil(isDone: () => boolean, timeoutMs: number): Promise<void> {
    const { store, clock } = this.modules
    await this.modules.readBarrier()
    return new Promise((resolve) => {
      const check = (isLate: boolean): void => {
        if (!isLate && !isDone()) return
        timer.cancel()
        unsubscribe()
        resolve()
      }
      const timer = clock.after(timeoutMs, () => check(true))
      const unsubscribe = store.onCommit(() => check(false))
      check(false)
    })
  }

  async #storeSettings(request: ConfigureGatewayRequest): Promise<Empty> {
    const { store, clock } = this.modules
    const stored = requireCluster(store.view())
    if (!request.enabled && !stored.gateway) return Empty.create()
    const spec = request.spec ? normalizeGatewaySpec(request.spec) : (stored.gateway?.spec ?? GatewaySpec.create())
    const gateway = {
      ...(await withKeys(stored, { spec, eabHmacKey: request.eabHmacKey }, clock.now())),
      enabled: request.enabled,
    }
    await store.update((tx) => {
      const cluster = requireCluster(tx)
      if ([cluster, stored].some((c) => (c.gateway?.revision ?? 0) !== request.revision))
        throw conflict('outOfSequence', "the gateway's settings were changed at the same time: try again")
      const isSameProvider = equal(providerOf(spec), providerOf(cluster.gateway?.spec ?? GatewaySpec.create()))
      const next = {
        ...gateway,
        binding: bindingFor(tx, gateway, request.rebind),
        revision: request.revision + 1,
        maintenance: cluster.gateway?.maintenance ?? [],
        dnsCredentialsCheck: isSameProvider ? (cluster.gateway?.dnsCredentialsCheck ?? null) : passedCheck(tx, gateway),
      }
      if (request.enabled) {
        checkPlacement(tx, next)
        checkDns(tx, spec)
        ensureGatewayNetwork(tx, request.subnet)
      }
      tx.update('cluster', { ...cluster, gateway: next })
    })
    return Empty.create()
  }

  async #requestRenewal({ name }: RenewDomainRequest): Promise<Empty> {
    await this.modules.store.update((tx) => {
      const domain = certificateOwner(tx, findDomain(tx, name))
      const refusal = whyNoRenewal(tx, domain, tx.now)
      if (refusal) throw conflict('notRenewable', `cannot renew ${domain.id}: ${refusal}`)
      tx.update('domain', { ...domain, renewalRequested: true })
    })
    return Empty.create()
  }
}

/** The settings whose change is tested with all domains. */
const providerOf = ({ dns, resolvers }: GatewaySpec): object => ({ ...dns, domains: [], resolvers })

/** Refuses a secret that cannot be used, and settings without which a service's domain would not be served. */
function checkDns(view: ReadView, spec: GatewaySpec): void {
  const old = view.cluster()?.gateway?.spec?.dns ?? null
  if (equal(old, spec.dns)) return
  if (spec.dns) {
    const { secretName } = dnsProviderOf(view, spec)
    if (secretName !== old?.credentialsSecret) checkOutsideStacks(view, secretName)
  }
  const known = new RoutingTable(view).errors
  for (const [id, error] of new RoutingTable(view, '', spec).errors)
    if (!known.has(id))
      throw conflict(
        'domainInUse',
        `service ${serviceName(view.get('service', id))} needs the present settings for DNS-01. With the new ones, ${error}`,
      )
}

function requireCluster(view: ReadView): Cluster {
  const cluster = view.cluster()
  if (!cluster) throw unavailable('noCluster', 'the cluster is not set up yet; try again')
  return cluster
}

function findDomain(view: ReadView, name: string): Domain {
  const domain = view.get('domain', normalName(name))
  if (domain && isManaged(domain, view.cluster()?.gateway)) return domain
  throw notFound('domainNotFound', `domain ${quoted(name)} not found: see \`shoal domain ls\``)
}

function whyNoRenewal(view: ReadView, domain: Domain, now: Timestamp): string | null {
  const gateway = view.cluster()?.gateway
  const secret = secretOf(domain.tls)
  if (!gateway?.enabled) return 'the gateway is not enabled'
  if (domain.tls === 'none') return 'it is served without TLS'
  if (secret) return `its certificate is a secret: shoal secret update ${secret} FILE`
  return sourceFor(domain, gateway) === null ? certificateError(view, domain) : renewalRefusal(domain, gateway, now)
}

/** The state with new settings. The root keeps its key when its suffixes change. */
async function withKeys(
  cluster: Cluster,
  { spec, eabHmacKey }: { readonly spec: GatewaySpec; readonly eabHmacKey: string },
  nowMs: number,
): Promise<GatewayState> {
  const stored = cluster.gateway ?? GatewayState.create({ accountKey: newKey(), internalCaKey: newKey() })
  const state = withExternalAccount(stored, spec, eabHmacKey)
  const suffixes = internalSuffixes(spec)
  const keepsRoot = state.internalCaCert !== '' && internalSuffixes(state.spec).join() === suffixes.join()
  const root = { key: state.internalCaKey, clusterId: cluster.id, suffixes, nowMs }
  return {
    ...state,
    spec,
    legoErrors: spec.dns?.provider === state.spec?.dns?.provider ? state.legoErrors : {},
    accountThumbprint: await thumbprintOf(state.accountKey),
    internalCaCert: keepsRoot ? state.internalCaCert : await createInternalRoot(root),
  }
}

/**
 * Refuses constraints that select no node, and nodes on which a service publishes port 80 or 443. A project's port in the
 * routing mesh is no obstacle: the gateway waits until a deploy hands it over.
 */
function checkPlacement(view: ReadView, gateway: GatewayState): void {
  const nodeIds = new Set(view.list('node').flatMap((n) => (isSelected(gateway, n) ? [n.id] : [])))
  const constraints = constraintsOf(gateway)
  if (nodeIds.size === 0 && unboundNodes(view, gateway).length > 0)
    throw conflict(
      'noGatewayNode',
      `the nodes that met the constraints ${constraints.map(quoted).join(', ')} are gone: give --constraint again to select those that meet them now`,
    )
  if (nodeIds.size === 0)
    throw conflict(
      'noGatewayNode',
      `no node meets the constraints ${constraints.map(quoted).join(', ')}: label one first`,
    )
  for (const service of view.list('service')) {
    const ports = service.pendingDelete ? [] : (service.spec?.endpoint?.ports.filter(isGatewayPort) ?? [])
    const isOnGateway = (): boolean =>
      view.tasksOfService(service.id).some((t) => holdsNode(t) && nodeIds.has(t.nodeId))
    const canWait = isOfProject(service.spec?.task)
    const port = ports.find((p) => (p.publishMode === PublishMode.INGRESS ? !canWait : isOnGateway()))
    if (!port) continue
    const remedy = isOfProject(service.spec?.task)
      ? `in its project's directory, run \`shoal protect --close-port ${port.publishedPort}\` and \`shoal deploy\` first`
      : 'remove the service or its published port first'
    throw conflict(
      'portInUse',
      `port ${port.publishedPort} is already in use by service ${serviceName(service)}: ${remedy}`,
    )
  }
}
