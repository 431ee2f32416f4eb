import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import type { Logger } from '../../../common/index.js'
import { programPath } from '../../find-program.js'
import { isV6 } from '../../ip.js'
import type { BridgeState, RelayedPort } from '../host-table.js'
import { formatPortRange } from '../port-ranges.js'

const run = promisify(execFile)

/** The table that firewalld keeps in nftables, as "FAMILY NAME". */
export const FIREWALLD_TABLE = 'inet firewalld'

/** How long to wait for an answer of firewalld, in milliseconds. A reload of thousands of rules takes seconds. */
const DBUS_TIMEOUT_MS = 20_000

const BUS_NAME = 'org.fedoraproject.FirewallD1'
const OBJECT = '/org/fedoraproject/FirewallD1'

/** The names of our policies: one for forwarded packets, one for packets to this host itself. */
const POLICIES = { forward: 'shoal', input: 'shoal-host' } as const
type Policy = keyof typeof POLICIES

/** The traffic that firewalld must accept. */
export interface AllowedTraffic {
  readonly bridges: readonly BridgeState[]
  readonly relayed: readonly RelayedPort[]
  /** The addresses or ranges of the nodes that send VXLAN packets. `dataPathPorts` has the UDP ports that they send to. */
  readonly members: readonly string[]
  readonly dataPathPorts: readonly number[]
  /** The WireGuard interfaces on which such packets arrive. */
  readonly tunnels?: readonly string[]
}

/**
 * The rules of each policy in firewalld's own language. Published ports and replies need none, as firewalld accepts
 * them. Pure.
 */
export function policyRules(p: AllowedTraffic): Readonly<Record<Policy, readonly string[]>> {
  const family = (address: string): string => `rule family="${isV6(address) ? 'ipv6' : 'ipv4'}"`
  const subnets = p.bridges.filter((b) => !b.internal).flatMap((b) => [b.subnet, b.subnet6].filter((s) => s !== ''))
  // The host's own table decides which ports of these subnets are open.
  const isDirect = (mode = 'nat'): boolean => mode === 'routed' || mode === 'nat-unprotected'
  const direct = p.bridges
    .flatMap((b) => [isDirect(b.gatewayMode4) ? b.subnet : '', isDirect(b.gatewayMode6) ? b.subnet6 : ''])
    .filter((s) => s !== '')
  return {
    forward: [
      ...subnets.map((s) => `${family(s)} source address="${s}" accept`),
      ...direct.map((s) => `${family(s)} destination address="${s}" accept`),
    ],
    input: [
      ...p.members.flatMap((m) =>
        p.dataPathPorts.map((port) => `${family(m)} source address="${m}" port port="${port}" protocol="udp" accept`),
      ),
      ...p.relayed.map((r) => {
        const to = r.hostIp === '' ? '' : ` destination address="${r.hostIp}"`
        return `rule family="ipv6"${to} port port="${formatPortRange(r)}" protocol="${r.protocol}" accept`
      }),
    ],
  }
}

/**
 * Makes firewalld accept the traffic of our networks. Where firewalld owns its table, the kernel lets nobody else add a
 * rule to it, so firewalld itself is asked for a policy that accepts packets from our subnets.
 *
 * Zones stay as they are, and so does what containers can reach on the host itself. Each bridge is only added to the
 * default zone, which applies to it anyway, because firewalld ignores policies for interfaces that are in no zone.
 *
 * A policy can only be added to the permanent configuration, which takes one reload. Its rules are not permanent: they
 * are lost at the next reload.
 */
export class Firewalld {
  /** The bridges that we added to a zone. */
  #zonedBridges = new Set<string>()
  /** The rules that firewalld got last. They are kept since it may list them in other words than ours. */
  readonly #sentRules = new Map<string, string>()

  constructor(private readonly log: Logger) {}

  async reconcile(passes: AllowedTraffic): Promise<void> {
    const wanted = policyRules(passes)
    await this.#ensurePolicies()
    for (const policy of ['forward', 'input'] as const) {
      const rules = wanted[policy]
      const text = rules.join('\n')
      const there = await this.#rulesOf(POLICIES[policy])
      if (there.length === rules.length && (text === '' || this.#sentRules.get(policy) === text)) continue
      const values = ['sa{sv}', POLICIES[policy], '1', 'rich_rules', 'as', String(rules.length), ...rules]
      await this.#call('policy', 'setPolicySettings', values)
      this.#sentRules.set(policy, text)
    }
    const bridges = new Set([...passes.bridges.map((b) => b.bridge), ...(passes.tunnels ?? [])])
    const zones = await this.#zones()
    for (const b of this.#zonedBridges) if (!bridges.has(b)) await this.#removeFromZone(b, zones)
    for (const b of bridges) {
      if (zones.has(b)) continue
      await this.#call('zone', 'addInterface', ['ss', '', b])
      this.#zonedBridges.add(b)
    }
  }

  /** Removes everything that would last until the next reload. The policies stay, without rules. */
  async removeRules(): Promise<void> {
    const zones = await this.#zones()
    for (const b of this.#zonedBridges) await this.#removeFromZone(b, zones)
    const known = await this.#policies()
    for (const name of Object.values(POLICIES))
      if (known.includes(name))
        await this.#call('policy', 'setPolicySettings', ['sa{sv}', name, '1', 'rich_rules', 'as', '0'])
  }

  async #removeFromZone(bridge: string, zones: ReadonlyMap<string, string>): Promise<void> {
    this.#zonedBridges.delete(bridge)
    const zone = zones.get(bridge)
    if (zone !== undefined) await this.#call('zone', 'removeInterface', ['ss', zone, bridge])
  }

  /** The zone of each interface that is in one. */
  async #zones(): Promise<Map<string, string>> {
    const [active] = (await this.#call('zone', 'getActiveZones', [])).data as [
      Readonly<Record<string, { readonly interfaces?: readonly string[] }>>,
    ]
    return new Map(Object.entries(active).flatMap(([zone, of]) => (of.interfaces ?? []).map((i) => [i, zone] as const)))
  }

  async #ensurePolicies(): Promise<void> {
    const known = await this.#policies()
    const missing = (['forward', 'input'] as const).filter((p) => !known.includes(POLICIES[p]))
    if (missing.length === 0) return
    const permanent = (await this.#call('config', 'getPolicyNames', [])).data[0] as string[]
    for (const p of missing) {
      if (permanent.includes(POLICIES[p])) continue
      const zones = ['ingress_zones', 'as', '1', 'ANY', 'egress_zones', 'as', '1', p === 'input' ? 'HOST' : 'ANY']
      const settings = ['4', 'target', 's', 'CONTINUE', 'priority', 'i', '-1', ...zones]
      await this.#call('config', 'addPolicy', ['sa{sv}', POLICIES[p], ...settings])
    }
    this.log.info('added firewalld policies for containers, reloading firewalld', { policies: missing })
    await this.#call(null, 'reload', [])
    this.#zonedBridges.clear()
  }

  async #policies(): Promise<string[]> {
    return (await this.#call('policy', 'getPolicies', [])).data[0] as string[]
  }

  async #rulesOf(policy: string): Promise<string[]> {
    const [settings] = (await this.#call('policy', 'getPolicySettings', ['s', policy])).data as [
      { readonly rich_rules?: { readonly data: string[] } },
    ]
    return settings.rich_rules?.data ?? []
  }

  async #call(part: 'policy' | 'zone' | 'config' | null, method: string, args: readonly string[]): Promise<DbusReply> {
    const program = await programPath('busctl')
    if (program === null) throw new Error('failed to configure firewalld: busctl is not installed')
    const path = part === 'config' ? `${OBJECT}/config` : OBJECT
    const to = [BUS_NAME, path, part === null ? BUS_NAME : `${BUS_NAME}.${part}`, method]
    const options = ['--auto-start=no', '--json=short', '--', 'call']
    const { stdout } = await run(program, [...options, ...to, ...args], { timeout: DBUS_TIMEOUT_MS })
    return stdout.trim() === '' ? { data: [] } : (JSON.parse(stdout) as DbusReply)
  }
}

interface DbusReply {
  readonly data: readonly unknown[]
}
