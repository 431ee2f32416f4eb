import type { ExecutionContext } from 'ava'
import { type Domain, GatewaySpec, GatewayStatus, NodeRole, type Service } from '#proto'
import { type Clock, nullLogger, timerOf } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { DnsChecks } from '../../../src/manager/gateway/dns-checks.js'
import { GatewayControl } from '../../../src/manager/gateway/index.js'
import { CertificateIssuer } from '../../../src/manager/gateway/issuer.js'
import { ACME_REQUEST_MS } from '../../../src/manager/gateway/options.js'
import { healthIdOf, type Reachability } from '../../../src/manager/gateway/reachability.js'
import { DomainReconciler } from '../../../src/manager/gateway/reconciler.js'
import { until } from '../../support/until.js'
import { ControlLab, named, spec } from '../control/lab.js'
import { FakeClock } from '../support/fake-clock.js'
import { DIRECTORY, FakeCa } from './fake-ca.js'
import { FakeLego } from './fake-lego.js'

export const NODE_ID = 'gateway1'
/** The probe's result for a name that points to this address, where the node with this id answers. */
export const pointingTo = (nodeId: string): Reachability => ({
  dnsError: '',
  addresses: [{ address: '192.0.2.1', healthId: healthIdOf(nodeId), error: '' }],
})

/** A leader with one gateway node and a fake CA, on a fake clock. */
export class DomainLab {
  readonly ca
  readonly lego: FakeLego
  readonly gateway: GatewayControl
  reachability = pointingTo(NODE_ID)
  probes = 0
  #issuer: CertificateIssuer | null = null

  private constructor(
    readonly control: ControlLab,
    readonly clock: FakeClock,
  ) {
    this.ca = new FakeCa(this.clock)
    this.lego = new FakeLego(() => this.ca)
    const checks = new DnsChecks({
      store: control.store,
      solver: this.lego,
      selfId: () => NODE_ID,
      dialManager: () => null,
    })
    this.gateway = new GatewayControl(
      {
        store: control.store,
        clock: this.clock,
        link: { leading: true, call: (local) => local(), read: (local) => local() },
        authorise: (peer) => peer!,
        readBarrier: async () => {},
      },
      checks,
    )
  }

  static async create(t: ExecutionContext): Promise<DomainLab> {
    const clock = new FakeClock(Math.floor(Date.now() / 1000) * 1000)
    const lab = new DomainLab(await ControlLab.create(clock), clock)
    await lab.control.node({ id: NODE_ID, role: NodeRole.MANAGER }, { hostname: 'm1', features: [...FEATURES] })
    await lab.ca.start()
    const reconciler = new DomainReconciler({ store: lab.store, clock: lab.clock, logger: nullLogger })
    t.teardown(async () => {
      await Promise.all([reconciler.stop(), lab.stopIssuer()])
      lab.ca.stop()
    })
    return lab
  }

  get store() {
    return this.control.store
  }

  /** Enables the gateway, and has its node report `error`. */
  async enable(
    { eabHmacKey, ...fields }: Partial<GatewaySpec> & { eabHmacKey?: string } = {},
    error = '',
  ): Promise<void> {
    const revision = (this.store.view().cluster()!.gateway?.revision ?? 0) + 1
    await this.report({ revision, error })
    await this.gateway.enable(() => GatewaySpec.create({ acmeDirectory: DIRECTORY, ...fields }), '', eabHmacKey)
  }

  report(status: Partial<GatewayStatus>): Promise<void> {
    return this.store.update((tx) => {
      const node = tx.get('node', NODE_ID)!
      tx.update('node', { ...node, description: { ...node.description!, gateway: GatewayStatus.create(status) } })
    })
  }

  startIssuer(): void {
    // Requests take real time: they neither time out when the test moves the clock, nor wait for it between polls.
    const clock: Clock = {
      now: () => this.clock.now(),
      monotonic: () => this.clock.monotonic(),
      every: (ms, fn) => this.clock.every(ms, fn),
      after: (ms, fn) => (ms === ACME_REQUEST_MS ? timerOf(() => {}) : this.clock.after(ms, fn)),
      sleep: async () => {},
    }
    this.#issuer = new CertificateIssuer({
      ...{ store: this.store, clock, rng: { random: () => 0.5 }, logger: nullLogger },
      probe: async () => {
        this.probes++
        return this.reachability
      },
      solver: this.lego,
      createAgent: () => this.ca.agent(),
      isConnected: (nodeId) => nodeId === NODE_ID,
    })
  }

  async stopIssuer(): Promise<void> {
    await this.#issuer?.stop()
  }

  service(name: string, labels: Record<string, string>): Promise<Service> {
    return this.control.service(spec({ annotations: named(name, labels) }))
  }

  domain(name: string): Domain | null {
    return this.store.view().get('domain', name)
  }

  /** Waits until `pick` finds something in the domain. */
  until<T>(name: string, pick: (domain: Domain) => T): Promise<NonNullable<T>> {
    return until(`${name}: ${pick.toString()}`, () => {
      const domain = this.domain(name)
      return domain && pick(domain)
    }) as Promise<NonNullable<T>>
  }

  advanceTo(ms: number): Promise<void> {
    return this.clock.advance(ms - this.clock.now())
  }
}
