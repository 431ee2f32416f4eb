import { setMaxListeners } from 'node:events'
import type { Dispatcher } from 'undici'
import type { Domain, DomainCertificate, DomainOrder, GatewayState, Timestamp } from '#proto'
import { type Clock, isKind, type Rng, ShoalError, type Timer, timeText } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { clusterMs, type DnsSolver, millis, WorkLoop } from '../objects/index.js'
import type { Store } from '../store/index.js'
import { AcmeClient } from './acme-client.js'
import { AcmeError } from './acme-error.js'
import { abandonUnlessValidated, completeOrder, createOrder, dnsTokenOf, fetchRenewalWindow } from './acme-order.js'
import { newKey, parseKeyPair, toDomainCertificate } from './certificate.js'
import { checkCredentials, credentialsError } from './dns-credentials.js'
import { dnsProviderOf, usesDns, validatedName } from './dns-settings.js'
import { isServing } from './gateway-nodes.js'
import {
  ARI_INTERVAL,
  CHECK_GRACE_MS,
  CHECK_RETRY_MS,
  CLOCK_SKEW_MS,
  DNS_ORDERS_MAX,
  DNS_RETEST_MS,
  HOUR_MS,
  INTERNAL_ISSUES_MAX,
  ORDERS_MAX,
  RECHECK_MS,
} from './options.js'
import { healthIdOf, judgeReachability, type Probe, type Verdict } from './reachability.js'
import {
  currentOrder,
  earliestRetryMs,
  nextAttemptMs,
  renewalInWindow,
  settingsOf,
  sourceFor,
  withCertificate,
  withFailure,
  withoutBackoff,
  withoutOrder,
} from './schedule.js'
import { issueInternal } from './x509.js'

/** How long a domain waits after its result could not be committed, in ms. */
const COMMIT_RETRY_MS = 5_000
/** Stands for the test of the DNS provider's secret among the jobs of domains. No domain has this name. */
const CREDENTIALS = 'DNS credentials'

export interface IssuerModules {
  readonly store: Store
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly probe: Probe
  readonly solver: DnsSolver
  /** Creates the HTTP agent for the CA. `ca`: its roots in PEM; "" for the system's. */
  readonly createAgent: (ca: string) => Dispatcher
  /** Whether the node has a session with a manager of this cluster. */
  readonly isConnected: (nodeId: string) => boolean
}

/** What only this leader knows about a domain. A new leader starts without it. Times are in ms of cluster time. */
interface Progress {
  /** Nothing is done for the domain before this. */
  pausedUntilMs: number
  /** When the check before the next order first failed. */
  checkFailedMs: number | null
  recheckAtMs: number
  /** When to ask for the renewal window of the certificate with this serial number. */
  ari: { readonly serial: string; readonly atMs: number } | null
}

interface Job {
  readonly atMs: number
  /** `remote` talks to the CA or the network, so that it may take long. `dns` also runs lego. */
  readonly kind: 'local' | 'remote' | 'dns'
  readonly run: () => Promise<unknown>
}

/** Obtains and renews the certificates of all domains. It runs on the leader only, so each is ordered once. */
export class CertificateIssuer {
  readonly #loop: WorkLoop
  readonly #stop = new AbortController()
  readonly #running = new Map<string, { readonly kind: Job['kind']; readonly done: Promise<unknown> }>()
  readonly #progress = new Map<string, Progress>()
  #acme: { readonly key: string; readonly client: AcmeClient; readonly agent: Dispatcher } | null = null
  #timer: Timer | null = null

  constructor(private readonly modules: IssuerModules) {
    setMaxListeners(0, this.#stop.signal)
    this.#loop = new WorkLoop(async () => this.#startDueJobs(), modules)
    this.#loop.follow(
      modules.store,
      () => this.#loop.kick(),
      ({ events }) => {
        if (events.some((e) => ['domain', 'cluster', 'node', 'secret'].includes(e.kind))) this.#loop.kick()
      },
    )
  }

  async stop(): Promise<void> {
    this.#stop.abort()
    await this.#loop.stop()
    this.#timer?.cancel()
    await Promise.all([...this.#running.values()].map((job) => job.done))
    await this.#acme?.agent.destroy()
  }

  #startDueJobs(): void {
    const { store, clock } = this.modules
    const view = store.view()
    const gateway = view.cluster()?.gateway
    this.#timer?.cancel()
    if (!gateway?.enabled) return
    const now = store.now()
    const nowMs = clusterMs(now)
    for (const name of this.#progress.keys())
      if (name !== CREDENTIALS && !view.get('domain', name)) this.#progress.delete(name)
    // A validation that no gateway answers would only use up the CA's limit.
    const canValidate = view.list('node').some((node) => isServing(view, node))
    // Timers are bounded, and the wall clock may be stepped.
    let wakeMs = nowMs + HOUR_MS
    // Counted apart, so that a CA that hangs does not delay internal certificates.
    const free = { remote: ORDERS_MAX, dns: DNS_ORDERS_MAX, local: INTERNAL_ISSUES_MAX }
    for (const job of this.#running.values()) free[job.kind]--
    const consider = (name: string, job: Job | null): void => {
      if (!job || this.#running.has(name) || (job.kind !== 'local' && !canValidate)) return
      const atMs = Math.max(job.atMs, this.#progressOf(name).pausedUntilMs)
      if (atMs > nowMs) wakeMs = Math.min(wakeMs, atMs)
      else if (free[job.kind]-- > 0) this.#start(name, job)
    }
    for (const domain of view.list('domain')) consider(domain.id, this.#nextJob(domain, gateway, now))
    consider(CREDENTIALS, this.#credentialsJob(credentialsError(view, gateway), gateway))
    this.#timer = clock.after(wakeMs - nowMs, () => this.#loop.kick())
  }

  /** `error`: the result of the last test, or null if the secret has changed since. */
  #credentialsJob(error: string | null, gateway: GatewayState): Job | null {
    if (error === '') return null
    const progress = this.#progressOf(CREDENTIALS)
    const run = async (): Promise<void> => {
      await checkCredentials(gateway, this.modules, this.#stop.signal)
      progress.recheckAtMs = this.#nowMs() + DNS_RETEST_MS
    }
    return { atMs: error === null ? 0 : progress.recheckAtMs, kind: 'dns', run }
  }

  #nextJob(domain: Domain, gateway: GatewayState, now: Timestamp): Job | null {
    const atMs = nextAttemptMs(domain, gateway, now)
    if (atMs === null) return null
    const { certificate, failure } = domain
    if (domain.tls === 'internal') {
      const isNotYetValid = certificate !== null && certificate.notBeforeMs > millis(now)
      return { atMs: isNotYetValid ? 0 : atMs, kind: 'local', run: () => this.#issueInternal(domain, gateway) }
    }
    const { ari, recheckAtMs } = this.#progressOf(domain.id)
    let job: Job = {
      atMs,
      kind: usesDns(gateway.spec, domain.id) ? 'dns' : 'remote',
      run: () => this.#order(domain, gateway),
    }
    // An order that is due comes first.
    const consider = (other: Omit<Job, 'kind'>): void => {
      if (job.atMs > Math.max(other.atMs, clusterMs(now))) job = { ...other, kind: 'remote' }
    }
    if (failure?.checkError)
      consider({ atMs: Math.max(recheckAtMs, earliestRetryMs(domain)), run: () => this.#recheck(domain, gateway) })
    if (certificate?.source === sourceFor(domain, gateway) && !failure)
      consider({
        atMs: ari?.serial === certificate.serial ? ari.atMs : 0,
        run: () => this.#updateRenewalTime(domain.id, certificate, gateway),
      })
    return job
  }

  #start(name: string, { kind, run }: Job): void {
    const { logger } = this.modules
    const done = run()
      .catch((caught: unknown) => {
        if (this.#stop.signal.aborted) return
        this.#progressOf(name).pausedUntilMs = this.#nowMs() + COMMIT_RETRY_MS
        logger.warn('failed to update domain, retrying', { domain: name, error: ShoalError.from(caught).message })
      })
      .finally(() => {
        this.#running.delete(name)
        this.#loop.kick()
      })
    this.#running.set(name, { kind, done })
  }

  async #issueInternal({ id: name }: Domain, gateway: GatewayState): Promise<void> {
    const [key, nowMs] = [newKey(), this.modules.clock.now()]
    const chain = await issueInternal(
      { cert: gateway.internalCaCert, key: gateway.internalCaKey },
      { name, key, nowMs },
    )
    const certificate = toDomainCertificate(parseKeyPair(chain + key), { name, source: 'internal', nowMs })
    await this.#update(name, (d, now) => (d.tls === 'internal' ? withCertificate(d, certificate, now) : d))
  }

  async #order(domain: Domain, gateway: GatewayState): Promise<void> {
    const { store, clock, rng, logger } = this.modules
    const name = domain.id
    const progress = this.#progressOf(name)
    const client = this.#client(gateway)
    const isDns = usesDns(gateway.spec, name)
    const isWanted = (d: Domain): boolean => d.tls === 'acme' && d.wildcard === ''
    let checkError = domain.failure?.checkError ?? ''
    try {
      let order = currentOrder(domain, gateway)
      // The lego of an earlier attempt may have left the record for this order, or may still remove it.
      if (order && isDns && (await abandonUnlessValidated(client, order))) {
        await this.#update(name, withoutOrder)
        return
      }
      if (!order) {
        const verdict = isDns ? { error: '', isForeign: false } : await this.#check(name, gateway)
        checkError = verdict.error
        if (checkError !== '' && !domain.failure && !domain.renewalRequested) {
          progress.checkFailedMs ??= this.#nowMs()
          progress.pausedUntilMs = this.#nowMs() + CHECK_RETRY_MS
          if (this.#nowMs() < progress.checkFailedMs + CHECK_GRACE_MS) return
        }
        progress.checkFailedMs = null
        if (verdict.isForeign) throw new AcmeError('refused', 'not ordered: the domain points to another cluster')
        const replaces = domain.certificate?.source === client.options.directory ? domain.certificate.chain : null
        order = await createOrder(client, { name, profile: gateway.spec!.acmeProfile, replaces })
        // This commit comes before the order is finalized. If it fails, no certificate is issued for the order.
        if (!(await this.#update(name, (d) => (d.wildcard === '' ? { ...d, order } : d)))) return
      }
      const chain = isDns
        ? await this.#completeByDns(client, { name, order }, gateway)
        : await completeOrder(client, { name, order }, { clock, signal: this.#stop.signal })
      const certificate = acceptChain(chain + order.key, { name, source: order.directory, nowMs: clock.now() })
      checkReplacement(domain.certificate, certificate, clock.now())
      // If this commit fails, the order is still stored, and the next attempt downloads the same certificate.
      await this.#update(name, (d, now) => (isWanted(d) ? withCertificate(d, certificate, now) : d))
      logger.info('certificate issued', { domain: name, serial: certificate.serial, issuer: certificate.issuer })
    } catch (caught) {
      if (!(caught instanceof AcmeError) || this.#stop.signal.aborted) throw caught
      client.reset()
      logger.warn('failed to obtain certificate', { domain: name, error: caught.message })
      progress.recheckAtMs = this.#nowMs() + RECHECK_MS
      const attempt = { settings: settingsOf(domain, gateway), checkError, now: store.now(), random: rng.random() }
      await this.#update(name, (d) => {
        if (!isWanted(d)) return d
        const failed = withFailure(d, caught, attempt)
        return d.dnsSettings === domain.dnsSettings ? failed : withoutBackoff(failed)
      })
    }
  }

  async #completeByDns(
    client: AcmeClient,
    { name, order }: { readonly name: string; readonly order: DomainOrder },
    { spec, accountKey }: GatewayState,
  ): Promise<string> {
    const { store, clock, solver } = this.modules
    const { signal } = this.#stop
    const complete = (): Promise<string> => completeOrder(client, { name, order, type: 'dns-01' }, { clock, signal })
    const token = await dnsTokenOf(client, order)
    if (token === null) return complete()
    const challenge = { name: validatedName(name), token, accountKey }
    try {
      return await solver.withRecord(dnsProviderOf(store.view(), spec!), challenge, signal, complete)
    } catch (caught) {
      // The record may be left, and some providers refuse an equal one. The first error is the one to report.
      if (caught instanceof AcmeError && caught.kind === 'validation')
        await abandonUnlessValidated(client, order).catch(() => {})
      throw caught
    }
  }

  /** Ends the backoff once the operator has corrected DNS or opened port 80. */
  async #recheck({ id: name }: Domain, gateway: GatewayState): Promise<void> {
    const { error } = await this.#check(name, gateway)
    this.#progressOf(name).recheckAtMs = this.#nowMs() + RECHECK_MS
    if (error === '') await this.#update(name, withoutBackoff)
  }

  async #check(name: string, gateway: GatewayState): Promise<Verdict> {
    const { store, probe, isConnected } = this.modules
    const reachability = await probe(name, gateway.spec!.resolvers)
    const connected = store
      .view()
      .list('node')
      .filter((n) => isConnected(n.id))
    return judgeReachability(reachability, new Set(connected.map((n) => healthIdOf(n.id))))
  }

  async #updateRenewalTime(name: string, certificate: DomainCertificate, gateway: GatewayState): Promise<void> {
    const { clock, rng, logger } = this.modules
    const client = this.#client(gateway)
    const window = await fetchRenewalWindow(client, certificate.chain).catch((caught: unknown) => {
      // The renewal time that is stored still applies.
      client.reset()
      logger.debug('failed to get renewal information', { domain: name, error: String(caught) })
      return null
    })
    const { minMs, defaultMs, maxMs } = ARI_INTERVAL
    const waitMs = window?.retryAtMs ? Math.min(maxMs, Math.max(minMs, window.retryAtMs - clock.now())) : defaultMs
    const renewAtMs = window ? renewalInWindow(certificate, window, rng.random()) : certificate.renewAtMs
    if (renewAtMs !== certificate.renewAtMs)
      await this.#update(name, (d) =>
        d.certificate?.serial === certificate.serial ? { ...d, certificate: { ...d.certificate, renewAtMs } } : d,
      )
    this.#progressOf(name).ari = { serial: certificate.serial, atMs: this.#nowMs() + waitMs }
  }

  /** Resolves with false if the domain is gone. */
  #update(name: string, change: (domain: Domain, now: Timestamp) => Domain): Promise<boolean> {
    this.#stop.signal.throwIfAborted()
    return this.modules.store.update((tx) => {
      const domain = tx.get('domain', name)
      if (domain) tx.update('domain', change(domain, tx.now))
      return domain !== null
    })
  }

  #client({ spec, accountKey, eabHmacKey }: GatewayState): AcmeClient {
    const { acmeDirectory: directory, acmeCa, email, acmeEabKeyId } = spec!
    const binding = acmeEabKeyId === '' ? null : { keyId: acmeEabKeyId, hmacKey: eabHmacKey }
    const options = { directory, accountKey, email, binding }
    const key = JSON.stringify([options, acmeCa])
    if (this.#acme?.key !== key) {
      // Closing waits for the requests in flight. Later ones fail, and are retried with the new settings.
      this.#acme?.agent.close().catch(() => {})
      const agent = this.modules.createAgent(acmeCa)
      const modules = { clock: this.modules.clock, agent, signal: this.#stop.signal }
      this.#acme = { key, agent, client: new AcmeClient(options, modules) }
    }
    return this.#acme.client
  }

  #nowMs(): number {
    return clusterMs(this.modules.store.now())
  }

  #progressOf(name: string): Progress {
    const progress = this.#progress.get(name) ?? { pausedUntilMs: 0, checkFailedMs: null, recheckAtMs: 0, ari: null }
    this.#progress.set(name, progress)
    return progress
  }
}

function acceptChain(pem: string, options: Parameters<typeof toDomainCertificate>[1]): DomainCertificate {
  try {
    return toDomainCertificate(parseKeyPair(pem), options)
  } catch (caught) {
    if (!isKind(caught, 'invalid')) throw caught
    throw new AcmeError('unreadable', `the CA's response cannot be used: ${(caught as Error).message}`)
  }
}

/** A certificate that is not valid yet waits with its order, for as long as the old one works. */
function checkReplacement(old: DomainCertificate | null, next: DomainCertificate, nowMs: number): void {
  if (!old || old.notAfterMs <= nowMs || next.notBeforeMs <= nowMs + CLOCK_SKEW_MS) return
  const message = `the new certificate is not valid before ${timeText(next.notBeforeMs)}: check the leader's clock`
  throw new AcmeError('unavailable', message, { retryAtMs: Math.min(next.notBeforeMs, old.notAfterMs) })
}
