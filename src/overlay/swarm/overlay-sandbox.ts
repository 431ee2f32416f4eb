import { existsSync } from 'node:fs'
import { unavailable } from '../../common/index.js'
import type { OverlayContext } from '../context.js'
import type { Attachment } from '../drivers/driver.js'
import { bringUp, ipv6Sysctls } from '../drivers/interface-setup.js'
import { linkAlias } from '../drivers/link-alias.js'
import { isV6, macOf, parseCidr } from '../ip.js'
import { IPV6_MTU_MIN } from '../mtu.js'
import { hasErrno, type LinkOperation, type LinkState } from '../native.js'
import type { FastPathSubnet } from './fast-path.js'
import { type ForwardingPlan, type PlanEntry, planChanges, planOf } from './forwarding-plan.js'
import { type Segment, segmentOf } from './segments.js'

/** The settings of the VXLAN devices. If they change, the devices must be recreated. */
export interface VxlanConfig {
  readonly port: number
  /** The source of the packets; "" (IPv4) or "::" (IPv6) to let the route decide. */
  readonly local: string
  /** The MTU of the devices, in bytes; containers may have less (mtu.ts). */
  readonly mtu: number
}

/** What the sandbox is made of. */
export interface Layout {
  readonly segments: readonly Segment[]
  readonly wire: VxlanConfig
  /** The largest packet of containers, and of what the bridge itself sends, in bytes. */
  readonly packetMtu: number
  /** The gateway's MAC address. With null, it is derived from the gateway's address, and so the same on every node. */
  readonly bridgeMac: string | null
  /** Whether the sandbox routes all its packets, as the mesh's does. Others carry frames. */
  readonly forwards: boolean
  /** Whether each bridge is its subnet's gateway to the other subnets. */
  readonly routesSubnets?: boolean
  /** Whether its VXLAN devices answer for IPv6 neighbours too. */
  readonly ipv6: boolean
}

/** The layout of a sandbox that is only to be removed. */
const NO_LAYOUT: Layout = {
  segments: [],
  wire: { port: 0, local: '', mtu: 0 },
  packetMtu: 0,
  bridgeMac: null,
  forwards: false,
  ipv6: false,
}

/** The name of a VXLAN device after it was made in the host's namespace and before it was moved. */
const tempVxlanName = (ctx: OverlayContext, vni: number): string => `${ctx.options.instance}vx${vni}`

/** Whether this is a device that a crash has left there. It would keep its VXLAN id in use. */
export const isTempVxlan = (ctx: OverlayContext, name: string, kind: string): boolean =>
  kind === 'vxlan' && name.startsWith(tempVxlanName(ctx, 0).slice(0, -1))

/** How many changes the addon gets at once. */
const OPERATIONS_PER_CALL = 500

/**
 * One cluster network on this node. It has a namespace of its own with a bridge and a VXLAN device for each subnet. The
 * device is made in the host's namespace and then moved, so that its packets leave by the host's routes while the inner
 * side is out of reach of the host's firewall rules.
 */
export class OverlaySandbox {
  #applied: Map<string, PlanEntry> | null = null

  constructor(
    private readonly ctx: OverlayContext,
    readonly netns: string,
    readonly networkName: string,
    readonly layout: Layout = NO_LAYOUT,
  ) {}

  /** Creates what is missing. `fresh`: recreates the VXLAN devices, because their `VxlanConfig` has changed. */
  async ensure(fresh: boolean): Promise<void> {
    try {
      if (!(await this.#exists())) {
        await this.ctx.native.netnsDelete(this.netns)
        await this.ctx.native.netnsCreate(this.netns, this.#initialSysctls())
        this.#applied = new Map()
      }
      const there = new Set((await this.ctx.native.netLinks(this.netns)).map((l) => l.name))
      for (const s of this.layout.segments) await this.#ensureSegment(s, there, fresh)
      if (this.layout.routesSubnets) await this.#enableRouting()
      if (!this.layout.forwards) await this.ctx.fastPath.reconcile(this.netns, this.#fastPathSubnets())
    } catch (e) {
      if (!(e instanceof Error) || !('syscall' in e)) throw e
      const vnis = this.layout.segments.map((s) => s.vni).join(', ')
      const why = hasErrno(e, 'EEXIST')
        ? `VXLAN id ${vnis} on port ${this.layout.wire.port} is already in use on this host`
        : hasErrno(e, 'EADDRINUSE')
          ? `UDP port ${this.layout.wire.port} is in use by another program or device`
          : e.message
      throw unavailable(
        'overlaySetup',
        `cannot set up overlay network ${this.networkName} on this node: ${why}`,
        { network: this.networkName, vnis },
        { cause: e },
      )
    }
  }

  /**
   * Removes the links before the namespace. The kernel removes a namespace later, and its VXLAN ids would stay in use
   * until then.
   */
  async destroy(): Promise<void> {
    await this.#remove((l) => l.name !== 'lo')
    await this.ctx.native.netnsDelete(this.netns)
    this.ctx.fastPath.forget(this.netns)
  }

  /** Removes the VXLAN devices, so that their ids are free. Containers of this node still reach each other. */
  removeVxlanDevices(): Promise<void> {
    return this.#remove((l) => l.kind === 'vxlan')
  }

  async #remove(isMeant: (l: LinkState) => boolean): Promise<void> {
    this.#applied = null
    try {
      const links = (await this.ctx.native.netLinks(this.netns)).filter(isMeant)
      await this.ctx.native.netLink(
        this.netns,
        links.map((l): LinkOperation => ({ op: 'linkDel', name: l.name, tolerate: ['ENODEV'] })),
      )
    } catch (e) {
      if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // already gone
    }
  }

  /**
   * Connects a container. The outer end of its interface is a port of the segment's bridge, which learns nothing, so
   * nobody can take over a MAC address.
   */
  async attach(segment: Segment, a: Attachment, containerNetns: string): Promise<void> {
    const e = a.record
    try {
      await this.ctx.native.netLink(this.netns, [
        {
          op: 'linkAdd',
          name: a.hostLink,
          kind: 'veth',
          mtu: this.layout.wire.mtu,
          peerName: e.interfaceName,
          peerMac: e.macAddress,
          peerMtu: this.layout.packetMtu,
          peerNetns: containerNetns,
        },
        { op: 'linkSet', name: a.hostLink, master: `br${segment.index}`, up: true },
        { op: 'bridgePort', name: a.hostLink, learning: false, flood: false },
        { op: 'fdbReplace', dev: a.hostLink, mac: e.macAddress },
      ])
      await this.#addToFastPath(segment, a)
      await bringUp(this.ctx, a, containerNetns)
    } catch (error) {
      await this.detach(a)
      throw error
    }
  }

  /** Reattaches the host end of a container's veth pair to its bridge. */
  async repairPort(segment: Segment, a: Attachment): Promise<void> {
    const tolerate = ['ENODEV'] // it disappeared with the container's end
    await this.ctx.native.netLink(this.netns, [
      { op: 'linkSet', name: a.hostLink, master: `br${segment.index}`, up: true, tolerate },
      { op: 'bridgePort', name: a.hostLink, learning: false, flood: false, tolerate },
      { op: 'fdbReplace', dev: a.hostLink, mac: a.record.macAddress, tolerate },
    ])
    await this.#addToFastPath(segment, a)
  }

  /** Disconnects a container. Idempotent. */
  async detach(a: Attachment): Promise<void> {
    // The address may soon belong to a container on another node.
    for (const { vxlan } of this.#fastPathSubnets(this.#segmentsWithMacOf(a)))
      await this.ctx.fastPath.apply(this.netns, { op: 'remove', vxlan, mac: a.record.macAddress })
    try {
      await this.ctx.native.netLink(this.netns, [{ op: 'linkDel', name: a.hostLink, tolerate: ['ENODEV'] }])
    } catch (e) {
      if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // the sandbox is gone, and the link with it
    }
  }

  /** Without IPv4, an endpoint of another subnet can have the same MAC address. */
  #segmentsWithMacOf({ record }: Attachment): readonly Segment[] {
    const own = record.ipv4Address === '' && segmentOf(this.layout.segments, record.ipv6Address)
    return own ? [own] : this.layout.segments
  }

  /** A namespace that routes all its packets has no fast path, since its rules are on the bridge. */
  #fastPathSubnets(segments = this.layout.segments): FastPathSubnet[] {
    if (this.layout.forwards) return []
    return segments.map((s) => ({
      vxlan: `vxlan${s.index}`,
      bridge: `br${s.index}`,
      bridgeMac: this.#bridgeMac(s),
    }))
  }

  async #addToFastPath(s: Segment, { record, hostLink: port }: Attachment): Promise<void> {
    if (this.layout.forwards) return
    await this.ctx.fastPath.apply(this.netns, { op: 'add', vxlan: `vxlan${s.index}`, mac: record.macAddress, port })
  }

  #bridgeMac = (s: Segment): string => this.layout.bridgeMac ?? macOf(s.gateway)

  /** Whether this process knows what the kernel has, so that a part of the plan is enough. */
  get isSynced(): boolean {
    return this.#applied !== null
  }

  /**
   * Brings the kernel's entries in line with the plan. `between` runs when the new ones exist and the old ones still
   * do. `part`: the keys of the only entries that may differ; the plan then needs to contain no others.
   */
  async syncForwarding(plan: ForwardingPlan, between: () => Promise<void>, part?: readonly string[]): Promise<void> {
    const present = this.#applied ?? new Map(await this.read())
    const keys = part && new Set([...part, ...plan.keys()])
    const from = keys ? new Map([...keys].flatMap((k) => (present.has(k) ? [[k, present.get(k)!]] : []))) : present
    const { first, after } = planChanges(from, plan)
    this.#applied = null // unknown until everything has succeeded
    await this.#run(first)
    await between()
    await this.#run(after)
    for (const key of from.keys()) if (!plan.has(key)) present.delete(key)
    for (const [key, entry] of plan) present.set(key, entry)
    this.#applied = present
  }

  /** Applies the changes in pieces, so that a long list does not block the event loop. */
  async #run(operations: readonly LinkOperation[]): Promise<void> {
    for (let i = 0; i < operations.length; i += OPERATIONS_PER_CALL)
      await this.ctx.native.netLink(this.netns, operations.slice(i, i + OPERATIONS_PER_CALL))
  }

  async #exists(): Promise<boolean> {
    try {
      await this.ctx.native.netLinks(this.netns)
      return true
    } catch (e) {
      if (hasErrno(e, 'ENOENT', 'EINVAL')) return false
      throw e
    }
  }

  /** The plan that the kernel follows now, for a new process. */
  async read(): Promise<ForwardingPlan> {
    const entries: PlanEntry[] = []
    for (const n of await this.ctx.native.netNeighbours(this.netns, 'ip'))
      entries.push({ kind: 'neigh', dev: n.dev, key: n.address, value: n.mac })
    for (const n of await this.ctx.native.netNeighbours(this.netns, 'bridge'))
      if (n.dev.startsWith('vxlan') && n.address !== '')
        entries.push({ kind: 'fdb', dev: n.dev, key: n.mac, value: n.address })
    for (const r of await this.ctx.native.netRoutes(this.netns))
      if (r.table === 254 && (r.to.endsWith('/128') || (r.to.endsWith('/32') && r.via !== '')))
        entries.push({ kind: 'route', dev: r.dev, key: r.to.split('/')[0]!, value: r.via })
    return planOf(entries)
  }

  async #ensureSegment(s: Segment, there: ReadonlySet<string>, fresh: boolean): Promise<void> {
    const bridge = `br${s.index}`
    const vxlan = `vxlan${s.index}`
    const { packetMtu, ipv6 } = this.layout
    const { mtu, port, local } = this.layout.wire
    const own = { name: bridge, mac: this.#bridgeMac(s), mtu: packetMtu }
    if (!there.has(bridge)) await this.ctx.native.netLink(this.netns, [{ op: 'linkAdd', kind: 'bridge', ...own }])
    await this.ctx.native.netLink(this.netns, [
      { op: 'linkSet', ...own, up: true },
      // A bridge that routes needs its IPv4 address. On others it only answers a ping.
      ...(isV6(s.gateway)
        ? []
        : [
            {
              op: 'addrAdd' as const,
              dev: bridge,
              address: s.gateway,
              prefix: parseCidr(s.subnet)!.prefix,
              tolerate: ['EEXIST'],
            },
          ]),
    ])
    if (there.has(vxlan) && !fresh)
      return this.ctx.native.netLink(this.netns, [{ op: 'linkSet', name: vxlan, master: bridge, up: true }])
    const tempName = tempVxlanName(this.ctx, s.vni)
    if (there.has(vxlan))
      await this.ctx.native.netLink(this.netns, [{ op: 'linkDel', name: vxlan, tolerate: ['ENODEV'] }])
    this.#applied = null
    await this.ctx.native.netLink(null, [
      { op: 'linkDel', name: tempName, tolerate: ['ENODEV'] }, // left by a crash between making and moving
      {
        op: 'linkAdd',
        name: tempName,
        kind: 'vxlan',
        vni: s.vni,
        port,
        ...(local === '' ? {} : { local }),
        learning: false,
        proxy: true,
        udpChecksum: true,
      },
      { op: 'linkSet', name: tempName, alias: linkAlias(this.ctx, `vx:${s.vni}`) },
      { op: 'linkSet', name: tempName, netns: this.netns, rename: vxlan },
    ])
    // Neighbours can be added only if the device has IPv6. It gets no address, and sends nothing by itself.
    if (ipv6 && this.ctx.kernelIpv6) {
      const at = `net.ipv6.conf.${vxlan}`
      await this.ctx.native.netSysctl(this.netns, { [`${at}.addr_gen_mode`]: '1', [`${at}.disable_ipv6`]: '0' })
    }
    await this.ctx.native.netLink(this.netns, [
      { op: 'linkSet', name: vxlan, mtu, master: bridge, up: true },
      // This is the only port that frames for unknown addresses may leave by. The device drops those for which it has
      // no entry.
      { op: 'bridgePort', name: vxlan, learning: false, flood: true },
    ])
  }

  /**
   * The namespace has routes only to the network's own subnets. A packet is routed on the sender's node, and goes from
   * there like a frame of the receiver's subnet.
   */
  async #enableRouting(): Promise<void> {
    const { segments } = this.layout
    const sysctls: Record<string, string> = isV6(segments[0]!.subnet) ? {} : { 'net.ipv4.ip_forward': '1' }
    if (this.routesIpv6) {
      sysctls['net.ipv6.conf.all.forwarding'] = '1'
      // A bridge sends neighbour solicitations from its link-local address.
      for (const { index } of segments) Object.assign(sysctls, ipv6Sysctls(`br${index}`, false))
    }
    await this.ctx.native.netSysctl(this.netns, sysctls)
  }

  /** Whether IPv6 is routed between the bridges, so that the plan needs entries for that. */
  get routesIpv6(): boolean {
    const { routesSubnets = false, ipv6, packetMtu } = this.layout
    return routesSubnets && ipv6 && this.ctx.kernelIpv6 && packetMtu >= IPV6_MTU_MIN
  }

  #initialSysctls(): Record<string, string> {
    const bridged = existsSync('/proc/sys/net/bridge')
    return {
      // Bridged frames must not pass rules that are meant for the host, whatever new namespaces inherit.
      ...(bridged
        ? {
            'net.bridge.bridge-nf-call-iptables': '0',
            'net.bridge.bridge-nf-call-ip6tables': '0',
            'net.bridge.bridge-nf-call-arptables': '0',
          }
        : {}),
      ...(this.ctx.kernelIpv6 ? { 'net.ipv6.conf.default.disable_ipv6': '1' } : {}),
      'net.ipv4.conf.all.rp_filter': '0',
      'net.ipv4.conf.default.rp_filter': '0',
      'net.ipv4.conf.all.send_redirects': '0',
      'net.ipv4.conf.default.send_redirects': '0',
      'net.ipv4.ip_forward': this.layout.forwards ? '1' : '0',
    }
  }
}
