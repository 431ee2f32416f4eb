// Finds out whether DNS-01 would work, without a request to the CA.
import { randomBytes } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import type * as grpc from '@grpc/grpc-js'
import { type CheckLegoResponse, Gateway, type GatewaySpec } from '#proto'
import { callUnary } from '../../common/grpc/index.js'
import { type Clock, conflict, invalid, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { type DnsProvider, type DnsSolver, equal, isManager, WorkLoop } from '../objects/index.js'
import type { Store } from '../store/index.js'
import { AcmeError } from './acme-error.js'
import { newKey } from './certificate.js'
import { dnsProviderOf, validatedName } from './dns-settings.js'
import { nodeName } from './gateway-nodes.js'
import { LEGO_CHECK_MS, RECHECK_MS } from './options.js'

export interface DnsCheckModules {
  readonly store: Store
  readonly solver: DnsSolver
  readonly selfId: () => string
  readonly dialManager: (nodeId: string) => grpc.Client | null
}

/** The checks of one manager. */
export class DnsChecks {
  readonly #stop = new AbortController()

  constructor(private readonly modules: DnsCheckModules) {
    setMaxListeners(0, this.#stop.signal)
  }

  stop(): void {
    this.#stop.abort()
  }

  /**
   * Checks lego on all managers, then creates and removes a TXT record for each of the domains.
   *
   * @throws conflict `legoUnusable`; invalid `dnsCheckFailed`
   */
  async checkSettings(spec: GatewaySpec, domains: readonly string[]): Promise<void> {
    const { store, solver } = this.modules
    const view = store.view()
    const provider = dnsProviderOf(view, spec)
    const errors = await this.checkManagers(spec)
    const error = [...errors.values()].find(Boolean)
    if (error) {
      const names = view.list('node').flatMap((node) => (errors.get(node.id) === error ? nodeName(node) : []))
      throw conflict('legoUnusable', `cannot use DNS-01 on ${names.sort().join(', ')}: ${error}`)
    }
    const failure = await testRecords(solver, provider, domains, this.#stop.signal)
    if (failure !== '') throw invalid('dnsCheckFailed', failure)
  }

  /** By node id: why a manager cannot use the provider; "" if it can, and null if it does not answer. */
  async checkManagers(spec: GatewaySpec, signal: AbortSignal = this.#stop.signal): Promise<Map<string, string | null>> {
    const { store, selfId, dialManager } = this.modules
    const errorOf = async (nodeId: string): Promise<string | null> => {
      if (nodeId === selfId()) return (await this.checkHost(spec, signal)).error
      const client = dialManager(nodeId)
      try {
        return client && (await callUnary(client, Gateway.CheckLego, spec, { deadlineMs: LEGO_CHECK_MS, signal })).error
      } catch {
        return null // the monitor asks it again
      } finally {
        client?.close()
      }
    }
    const managers = store.view().list('node').filter(isManager)
    return new Map(await Promise.all(managers.map(async ({ id }) => [id, await errorOf(id)] as const)))
  }

  async checkHost(spec: GatewaySpec, signal: AbortSignal = this.#stop.signal): Promise<CheckLegoResponse> {
    const { store, solver } = this.modules
    try {
      await solver.checkProvider(dnsProviderOf(store.view(), spec), signal)
      return { error: '' }
    } catch (caught) {
      if (!(caught instanceof AcmeError)) throw caught
      return { error: caught.message }
    }
  }
}

/** Creates and removes a TXT record for each of the domains. Returns the first error, or "". */
export async function testRecords(
  solver: DnsSolver,
  provider: DnsProvider,
  domains: readonly string[],
  signal: AbortSignal,
): Promise<string> {
  for (const name of new Set(domains.map(validatedName))) {
    const challenge = { name, token: randomBytes(32).toString('base64url'), accountKey: newKey() }
    try {
      await solver.withRecord(provider, challenge, signal, async () => {})
    } catch (caught) {
      if (caught instanceof AcmeError) return caught.message
      throw caught
    }
  }
  return ''
}

/** Records which managers could not renew certificates as the leader, such as one that has joined without lego. */
export class LegoMonitor {
  readonly #stop = new AbortController()
  readonly #loop: WorkLoop
  readonly #timer: Timer

  constructor(
    private readonly checks: DnsChecks,
    private readonly modules: { readonly store: Store; readonly clock: Clock; readonly logger: Logger },
  ) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#timer = modules.clock.every(RECHECK_MS, () => this.#loop.kick())
    this.#loop.kick()
  }

  async stop(): Promise<void> {
    this.#timer.cancel()
    this.#stop.abort()
    await this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    const gateway = store.view().cluster()?.gateway
    if (!gateway?.enabled || !gateway.spec?.dns) return
    const legoErrors: Record<string, string> = {}
    for (const [nodeId, answer] of await this.checks.checkManagers(gateway.spec, this.#stop.signal)) {
      const error = answer ?? gateway.legoErrors[nodeId]
      if (error) legoErrors[nodeId] = error
    }
    if (this.#stop.signal.aborted || equal(legoErrors, gateway.legoErrors)) return
    await store.update((tx) => {
      const cluster = tx.cluster()!
      if (cluster.gateway?.revision === gateway.revision)
        tx.update('cluster', { ...cluster, gateway: { ...cluster.gateway, legoErrors } })
    })
  }
}
