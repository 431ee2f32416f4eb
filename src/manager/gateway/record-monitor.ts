// Looks up the domains' A and AAAA records: periodically on the leader, and before a command removes a gateway.
import { once } from 'node:events'
import { type Domain, type DomainRecords, type Node, NodeRole } from '#proto'
import type { Timer } from '../../common/index.js'
import { canonicalIp } from '../../common/ip.js'
import type { LoopModules } from '../feature/index.js'
import { equal, isLostNode, WorkLoop } from '../objects/index.js'
import type { ReadView, StoreEvent } from '../store/index.js'
import { isSelected } from './binding.js'
import { addressesOf, gatewaysText, knownAddresses, presentGateways } from './domain-records.js'
import { LOOKUP_INTERVAL_MS, LOOKUPS_MAX } from './options.js'
import { type DnsClient, healthIdOf, probedName } from './reachability.js'
import { isInUse } from './schedule.js'

/** Stores the gateways' addresses, and which of them each domain resolves to. Only on the leader. */
export class RecordMonitor {
  readonly #loop: WorkLoop
  readonly #timer: Timer
  readonly #stop = new AbortController()
  readonly #stopped = once(this.#stop.signal, 'abort')
  /** The domains that have been looked up in this interval, and the gateways' addresses at that time. */
  readonly #checked = new Set<string>()
  #addresses: readonly string[] = []

  constructor(
    private readonly dns: DnsClient,
    private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'>,
  ) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    const checkAll = (): void => {
      this.#checked.clear()
      this.#loop.kick()
    }
    this.#timer = modules.clock.every(LOOKUP_INTERVAL_MS, checkAll)
    this.#loop.follow(modules.store, checkAll, ({ events }) => {
      if (events.some(affectsRecords)) this.#loop.kick()
    })
  }

  async stop(): Promise<void> {
    this.#timer.cancel()
    this.#stop.abort()
    await this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    const gateways = presentGateways(store.view())
    // Until a gateway has started, no name leads to one.
    if (!gateways.some(({ description }) => description?.gateway)) return
    if (!equal(knownAddresses(store.view()), store.view().cluster()!.gateway!.knownAddresses))
      await store.update((tx) => {
        const cluster = tx.cluster()!
        tx.update('cluster', { ...cluster, gateway: { ...cluster.gateway!, knownAddresses: knownAddresses(tx) } })
      })
    const addresses = gateways.flatMap(addressesOf)
    if (!equal(addresses, this.#addresses)) this.#checked.clear()
    this.#addresses = addresses
    const due = store
      .view()
      .list('domain')
      .filter((domain) => isInUse(domain) && !this.#checked.has(domain.id))
    for (const { id } of due) this.#checked.add(id)
    const checks = forEachDomain(due, async (domain) => {
      if (!this.#stop.signal.aborted) await this.#check(domain)
    })
    await Promise.race([checks, this.#stopped])
  }

  async #check(domain: Domain): Promise<void> {
    const { store } = this.modules
    const records = await lookUpRecords(this.dns, store.view(), domain)
    if (this.#stop.signal.aborted || equal(records, domain.records)) return
    await store.update((tx) => {
      const stored = tx.get('domain', domain.id)
      if (stored) tx.update('domain', { ...stored, records })
    })
  }
}

function affectsRecords(e: StoreEvent): boolean {
  if (e.kind === 'domain') return !e.old || isInUse(e.old) !== isInUse(e.object)
  if (e.kind !== 'node') return e.kind === 'cluster'
  const hasStartedOrStopped = !e.old?.description?.gateway !== !e.object.description?.gateway
  return (
    e.action !== 'update' || hasStartedOrStopped || e.old?.role !== e.object.role || !equal(e.old.spec, e.object.spec)
  )
}

/** Returns the domain's present records. If the lookup fails, those of the last one stay. */
async function lookUpRecords(dns: DnsClient, view: ReadView, domain: Domain): Promise<DomainRecords | null> {
  const addresses = await resolve(dns, view, domain)
  if (addresses === null) return domain.records
  const gateways = presentGateways(view)
  const leadsToGateway = hasAddressOf(gateways, addresses)
  if (!leadsToGateway && !domain.records) return null
  const known = new Set(knownAddresses(view).map(({ address }) => address))
  const mayBeProxy =
    addresses.some((address) => !known.has(address)) ||
    (!leadsToGateway && addresses.length > 0 && (await isAnsweredBy(gateways, { dns, view, domain })))
  return { gatewayAddresses: mayBeProxy ? [] : addresses }
}

/** A demotion or removal of nodes. */
export interface NodeChange {
  readonly nodeIds: readonly string[]
  readonly isDemotion: boolean
}

/** The domains that would resolve to no gateway after a change, and where their records should point instead. */
export interface DependentDomains {
  readonly names: readonly string[]
  readonly target: string
}

/** Finds the domains whose last gateway a change would take away. */
export async function dependentDomains(dns: DnsClient, view: ReadView, change: NodeChange): Promise<DependentDomains> {
  const gateways = presentGateways(view)
  const asWorker = (node: Node): Node => ({ ...node, role: NodeRole.WORKER })
  const needsRole = (node: Node): boolean => !isSelected(view.cluster()!.gateway!, asWorker(node))
  const leaving = gateways.filter((node) => change.nodeIds.includes(node.id) && (!change.isDemotion || needsRole(node)))
  // A role changes some seconds after its demotion. A gateway that is down is no substitute for one that is up.
  const staying = gateways.filter(
    (node) =>
      !leaving.includes(node) &&
      !(node.spec?.desiredRole === NodeRole.WORKER && needsRole(node)) &&
      (!isLostNode(node) || leaving.every(isLostNode)),
  )
  const names: string[] = []
  await forEachDomain(leaving.length > 0 ? view.list('domain').filter(isInUse) : [], async (domain) => {
    const addresses = (await resolve(dns, view, domain)) ?? domain.records?.gatewayAddresses ?? []
    if (!hasAddressOf(leaving, addresses) || hasAddressOf(staying, addresses)) return
    if (!(await isAnsweredBy(staying, { dns, view, domain }))) names.push(domain.id)
  })
  return { names: names.sort(), target: gatewaysText(staying) }
}

const resolversOf = (view: ReadView): readonly string[] => view.cluster()?.gateway?.spec?.resolvers ?? []

async function resolve(dns: DnsClient, view: ReadView, { id }: Domain): Promise<string[] | null> {
  return (await dns.lookup(probedName(id), resolversOf(view)))?.map(canonicalIp).sort() ?? null
}

const hasAddressOf = (nodes: readonly Node[], addresses: readonly string[]): boolean =>
  nodes.flatMap(addressesOf).some((address) => addresses.includes(address))

/** Whether one of the gateways answers at an address of the domain, as it does through a proxy or at a floating address. */
async function isAnsweredBy(
  gateways: readonly Node[],
  { dns, view, domain }: { readonly dns: DnsClient; readonly view: ReadView; readonly domain: Domain },
): Promise<boolean> {
  const { addresses } = await dns.probe(probedName(domain.id), resolversOf(view))
  return addresses.some(({ healthId }) => gateways.some(({ id }) => healthIdOf(id) === healthId))
}

async function forEachDomain(domains: readonly Domain[], check: (domain: Domain) => Promise<void>): Promise<void> {
  for (let i = 0; i < domains.length; i += LOOKUPS_MAX) await Promise.all(domains.slice(i, i + LOOKUPS_MAX).map(check))
}
