import { changedTable, containerTable } from '../balancer/container-table.js'
import { dnsRedirectTable } from '../balancer/dns-redirect-table.js'
import { ResetRules } from '../balancer/reset-rules.js'
import { type ServiceList, type Step, stepsTo } from '../balancer/service-list.js'
import { isDefaultBridge } from '../bridge-options.js'
import type { ChangeScope } from '../change-scope.js'
import type { ClusterNetworkProvider } from '../cluster-network-provider.js'
import type { OverlayContext } from '../context.js'
import type { NetworkRecord } from '../contract.js'
import { type NameTable, NameTableBuilder } from '../dns/name-table.js'
import type { SandboxDnsConfig } from '../dns/resolver-protocol.js'
import { DNS_ADDRESS, DNS_PORT, ResolverSupervisor } from '../dns/resolver-supervisor.js'
import type { Attachment } from '../drivers/driver.js'
import { sendCommands } from '../firewall/batch-sender.js'
import type { TableModel } from '../firewall/table-model.js'
import { recordSuccessor, TableWriter } from '../firewall/table-writer.js'
import type { SandboxFiles, ServersInFile } from './etc-files.js'
import { ownsNetns, type SandboxState } from './sandbox-state.js'

/**
 * Whether containers find each other by name on the network. They do not on the default bridge, host, none, the
 * mesh and the gateway network.
 */
export const hasNames = (n: NetworkRecord | null): boolean =>
  n !== null && n.driver !== 'host' && n.driver !== 'null' && !n.ingress && !n.isGateway && !isDefaultBridge(n)

/** What discovery needs of networking. */
export interface DiscoveryModules {
  readonly cluster: ClusterNetworkProvider
  readonly files: SandboxFiles
  networkOf(id: string): NetworkRecord | null
  attachmentsOf(networkId: string): readonly Attachment[]
}

interface Tables {
  readonly ip: TableModel
  readonly ip6: TableModel
}

interface Model {
  readonly networks: readonly string[]
  /** The services of each network. */
  readonly parts: readonly ServiceList[]
  readonly tables: Tables
}

const hasServices = ({ sets }: TableModel): boolean =>
  [sets.vips, sets.empty].some((s) => s !== undefined && s.elements.size > 0)

/** Service discovery for a container: its DNS resolver, and the table in its namespace for virtual IPs. */
export class Discovery {
  /** Tables by what they are made of. Containers on the same networks share one, and its comparison with the next. */
  readonly #models = new Map<string, Model>()

  readonly #resolver: ResolverSupervisor
  readonly #resetRules: ResetRules

  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: DiscoveryModules,
  ) {
    this.#resolver = new ResolverSupervisor(ctx, (id, only) => this.#nameTable(id, only))
    this.#resetRules = new ResetRules(ctx)
  }

  /** Finds the resolver of an earlier daemon. */
  start(): Promise<void> {
    return this.#resolver.start()
  }

  /** To be called when all containers were reconciled once. */
  ready(): Promise<void> {
    return this.#resolver.ready()
  }

  /** `ends`: no container keeps running. */
  async stop(ends: boolean): Promise<void> {
    this.#resetRules.stop()
    await this.#resolver.stop(ends)
  }

  /** Resolves when containers get answers with the present names. */
  flush(): Promise<void> {
    return this.#resolver.flush()
  }

  /** Marks names of the network as changed: only these, or with null all. They are collected at the next `flush`. */
  invalidate(networkId: string, only: ChangeScope | null = null): void {
    this.#resolver.change(networkId, only)
  }

  /** Collects the names of a network of which any may have changed. `flush` has less to do then. */
  prepare(networkId: string): void {
    this.#resolver.prepare(networkId)
  }

  /** Closes the name server and the tables of a container. */
  async close(s: SandboxState): Promise<void> {
    if (s.isServed) this.#resolver.drop(s.spec.id)
    if (s.isServed) await this.#resolver.flush()
    for (const table of [s.table, s.table6]) if (table) this.#resetRules.forget(table)
    s.isServed = false
    s.table = null
    s.table6 = null
  }

  /** Writes a container's tables completely, since somebody may have changed them. */
  async repair(s: SandboxState): Promise<void> {
    await Promise.all([s.table?.restore(), s.table6?.restore()])
  }

  /**
   * To be called once after `reconcile` for a container of an earlier daemon. That one may have been killed before it could
   * remove tables that the container does not need any more.
   */
  async removeStaleTables(s: SandboxState): Promise<void> {
    if (!ownsNetns(s)) return
    const families = [s.table ? [] : ['ip'], s.table6 || !this.ctx.kernelIpv6 ? [] : ['ip6']].flat()
    const tables = families.map((family) => `table ${family} ${this.ctx.options.instance}`)
    if (tables.length > 0)
      await sendCommands(this.ctx.native, s.netns, tables.map((t) => `add ${t}\ndelete ${t}\n`).join(''))
  }

  /** Brings name server and virtual addresses in line with the container's attachments. */
  async reconcile(s: SandboxState): Promise<void> {
    const named = s.attachments.some((a) => !a.hidden && hasNames(this.deps.networkOf(a.record.networkId)))
    const hasIpv6 = s.attachments.some((a) => a.record.ipv6Address !== '')
    const wanted = named || (await this.deps.files.needsForwarder(s.spec, hasIpv6))
    if (wanted) this.#resolver.set(s.spec.id, s.netns!, this.#dnsConfig(s))
    else if (s.isServed) this.#resolver.drop(s.spec.id)
    s.isServed = wanted
    await Promise.all([
      this.#resolver.flush(),
      this.balance(s, [], []),
      this.#writeResolvConf(s, wanted ? 'ours' : hasIpv6 ? 'all' : 'ipv4'),
    ])
  }

  async #writeResolvConf(s: SandboxState, wanted: ServersInFile): Promise<void> {
    if (s.namesInFile === wanted) return
    await this.deps.files.writeResolvConf(s.spec, wanted)
    s.namesInFile = wanted
  }

  /** Writes the table in the container's namespace: the redirected DNS port, and virtual addresses. */
  async balance(s: SandboxState, died: readonly string[], revived: readonly string[]): Promise<void> {
    if (!ownsNetns(s)) return
    const { ip, ip6 } = this.#tables(s)
    if (s.table || s.isServed || hasServices(ip)) s.table ??= new TableWriter(this.ctx.native, s.netns, this.ctx.log)
    if (s.table6 || hasServices(ip6)) s.table6 ??= new TableWriter(this.ctx.native, s.netns, this.ctx.log)
    await Promise.all([
      s.table && this.#resetRules.write(s.table, ip, died, revived),
      s.table6 && this.#resetRules.write(s.table6, ip6, died, revived),
    ])
  }

  #tables(s: SandboxState): Tables {
    const networks = networksOf(s)
    const key = `${s.isServed ? 'dns' : ''} ${networks.join(' ')}`
    const parts = networks.map((id) => this.deps.cluster.services(id))
    const known = this.#models.get(key)
    const steps = known ? stepsTo(known.parts, parts) : null
    const changed = known && steps?.reduce(changedTables, known.tables)
    if (changed) {
      if (changed !== known.tables) this.#models.set(key, { networks, parts, tables: changed })
      return changed
    }
    const dns = s.isServed ? { address: DNS_ADDRESS, port: DNS_PORT } : null
    const { instance } = this.ctx.options
    const services = parts.flatMap((p) => [...p.services.values()])
    const tables = {
      ip: networks.some((id) => this.deps.networkOf(id)?.driver === 'overlay')
        ? containerTable(instance, dns, services)
        : dnsRedirectTable(instance, dns),
      ip6: containerTable(instance, null, services, 'ip6'),
    }
    this.#pruneModels()
    this.#models.set(key, { networks, parts, tables })
    return tables
  }

  #pruneModels(): void {
    for (const [key, { networks }] of this.#models)
      if (networks.some((id) => this.deps.networkOf(id) === null)) this.#models.delete(key)
    if (this.#models.size >= MAX_MODELS) this.#models.clear()
  }

  /** To be called when one of the container's networks has changed. The resolver gets them with the next `flush`. */
  updateAliases(s: SandboxState): void {
    this.#resolver.setMemberships(s.spec.id, this.#memberships(s))
  }

  #memberships(s: SandboxState): SandboxDnsConfig['memberships'] {
    return s.attachments
      .filter((a) => !a.hidden)
      .map(({ record: { networkId, ipv4Address, ipv6Address }, links }) => ({
        network: networkId,
        aliases: { ...this.deps.cluster.aliases(networkId, ipv4Address || ipv6Address), ...links },
      }))
  }

  #dnsConfig(s: SandboxState): SandboxDnsConfig {
    return {
      memberships: this.#memberships(s),
      stack: s.spec.stack,
      servers: this.#upstreams(s),
    }
  }

  #upstreams(s: SandboxState): SandboxDnsConfig['servers'] {
    const networks = networksOf(s).flatMap((id) => this.deps.networkOf(id) ?? [])
    const unrouted = networks.filter((n) => hasNames(n) && (n.driver !== 'bridge' || n.internal))
    const subnets = unrouted.flatMap((n) => n.ipam.pools.map((pool) => pool.subnet))
    const servers = this.deps.files.upstreams(s.spec, subnets)
    if (this.#hasExternalAccess(s)) return servers
    // From the container's namespace, a query reaches only what the container itself does.
    const inside = servers === 'host' ? [] : servers.filter((server) => server.home)
    return inside.length > 0 ? inside : null
  }

  /**
   * Whether the host may forward queries. A container on internal networks could exfiltrate data in them (CVE-2024-29018).
   */
  #hasExternalAccess = (s: SandboxState): boolean =>
    s.attachments.some((a) => !a.hidden && this.deps.networkOf(a.record.networkId)?.internal === false)

  /** The names of one network, or a part of them. */
  #nameTable(networkId: string, only: ChangeScope | null): NameTable {
    const network = this.deps.networkOf(networkId)
    const b = new NameTableBuilder(network?.name ?? '', only)
    if (network && hasNames(network)) {
      this.deps.cluster.names(networkId, b)
      const given = b.defined()
      for (const { record } of this.deps.attachmentsOf(networkId)) {
        if (!b.wants(record.dnsNames, [record.ipv4Address, record.ipv6Address])) continue
        // A name that the managers have given to a service belongs to the service, not to one of its tasks.
        for (const address of [record.ipv4Address, record.ipv6Address].filter((a) => a !== '')) {
          for (const name of record.dnsNames) if (!given.has(name.toLowerCase())) b.add(name, address)
          b.reverse(address, record.name)
        }
      }
    }
    return b.build()
  }
}

/** Null if the tables must be recreated. */
function changedTables(tables: Tables | null, { gone, now }: Step): Tables | null {
  const follow = (from: TableModel | undefined): TableModel | null => {
    const changed = from && changedTable(from, gone, now)
    if (changed) recordSuccessor(from, changed.table, changed.text)
    return changed?.table ?? null
  }
  const [ip, ip6] = [follow(tables?.ip), follow(tables?.ip6)]
  return ip && ip6 && { ip, ip6 }
}

const networksOf = (s: SandboxState): string[] => s.attachments.filter((a) => !a.hidden).map((a) => a.record.networkId)

/** For how many combinations of networks the tables are remembered. */
const MAX_MODELS = 256
