import type { OverlayContext } from '../context.js'
import { linkAlias } from '../drivers/link-alias.js'
import { type Directions, NEITHER } from '../firewall/foreign/tables.js'
import { hasErrno, isNativeError, type NativeArrivals, type NativeDepartures } from '../native.js'
import type { OverlaySandbox } from './overlay-sandbox.js'
import type { Segment } from './segments.js'

/** Where this node's VXLAN packets leave and arrive, and the nodes that may send them. */
export interface Underlay {
  readonly address: string
  readonly port: number
  readonly members: readonly string[]
}

const NOWHERE: Underlay = { address: '', port: 0, members: [] }

/** The host's end of the link to a network's namespace. */
export const wayInto = (instance: string, vni: number): string => `${instance}in${vni}`

/** The programs at the host's interface. One is null if it is not allowed, or the kernel refuses it. */
interface Programs {
  readonly device: string
  readonly arrivals: NativeArrivals | null
  readonly departures: NativeDepartures | null
  /** The members that they were told of. */
  members: readonly string[]
  /** The VXLAN ids that they lead. */
  readonly led: Set<number>
}

function stopLeading({ arrivals, departures, led }: Programs, vni: number): void {
  led.delete(vni)
  arrivals?.way(vni, '')
  departures?.way(vni, 0)
}

/**
 * A shorter way for TCP frames of plain cluster networks: directly between the host's interface and the network's
 * namespace. The host's firewall does not see their packets then. So in each direction this is only done while no rule
 * of others could concern them, and it ends at once when others change the firewall.
 */
export class Bypass {
  #underlay = NOWHERE
  /** The networks that are ready, by their VXLAN ids. */
  readonly #sandboxes = new Map<number, OverlaySandbox>()
  /** The indexes of the inner ends of the links, for segments that have theirs. */
  readonly #linked = new WeakMap<Segment, number>()
  #allowed = NEITHER
  #programs: Programs | null = null
  /** How often the programs were closed. Those that were being opened meanwhile are out of date. */
  #closings = 0

  constructor(private readonly ctx: OverlayContext) {}

  /** The links that are in use. */
  get links(): string[] {
    return [...this.#sandboxes.keys()].map((vni) => wayInto(this.ctx.options.instance, vni))
  }

  /** Sets where packets leave and arrive, and from whom. */
  follow(underlay: Underlay): Promise<void> {
    if (underlay.address !== this.#underlay.address || underlay.port !== this.#underlay.port) this.#close()
    this.#underlay = underlay
    return this.#settle()
  }

  /** To be called when a network's namespace was made or taken over. Nobody needs to wait for its shorter way. */
  add(sandbox: OverlaySandbox): void {
    const { segments, wire, forwards } = sandbox.layout
    // Frames of an encrypted network go by its tunnel.
    if (forwards || wire.local === '') return
    for (const s of segments) {
      this.#sandboxes.set(s.vni, sandbox)
      this.#linked.delete(s)
    }
    void this.#settle().catch((e: unknown) =>
      this.ctx.log.warn('frames of a cluster network take the longer way', { error: String(e) }),
    )
  }

  /** To be called before these VXLAN ids lose their network. */
  drop(vnis: readonly number[]): void {
    for (const vni of vnis) {
      this.#sandboxes.delete(vni)
      if (this.#programs) stopLeading(this.#programs, vni)
    }
  }

  /** To be called when others are changing the firewall: from now on it sees all packets. */
  pause(): void {
    this.#allowed = NEITHER
    this.#close()
  }

  /** Says in which directions the firewalls of others have no rule that could concern the packets. */
  allow(directions: Directions): Promise<void> {
    if (directions.arriving !== this.#allowed.arriving || directions.leaving !== this.#allowed.leaving) this.#close()
    this.#allowed = directions
    return this.#settle()
  }

  #close(): void {
    this.#closings++
    const programs = this.#programs
    this.#programs = null
    if (!programs) return
    // This has its effect at once; closing takes the kernel a while.
    for (const vni of programs.led) stopLeading(programs, vni)
    void programs.arrivals?.close()
    void programs.departures?.close()
  }

  #settle(): Promise<void> {
    return this.ctx.locks.run('bypass', async () => {
      if (!this.#programs) await this.#open()
      const programs = this.#programs
      if (!programs || !(programs.arrivals || programs.departures)) return
      const { members } = this.#underlay
      for (const m of members) if (!programs.members.includes(m)) programs.arrivals?.member(m, true)
      for (const m of programs.members) if (!members.includes(m)) programs.arrivals?.member(m, false)
      programs.members = members
      for (const [vni, sandbox] of this.#sandboxes) if (!programs.led.has(vni)) await this.#lead(programs, vni, sandbox)
    })
  }

  async #open(): Promise<void> {
    const { native } = this.ctx
    const { address, port, members } = this.#underlay
    const { arriving, leaving } = this.#allowed
    if (!(arriving || leaving) || members.length < 2 || this.#sandboxes.size === 0) return
    const closings = this.#closings
    const device = (await native.netAddresses(null)).find((a) => a.address === address)?.dev
    if (!device) return
    const arrivals = arriving ? await native.netArrivals(device, address, port) : null
    const departures = leaving ? await native.netDepartures(device, address, port) : null
    this.#programs = { device, arrivals, departures, members: [], led: new Set() }
    if (closings !== this.#closings) this.#close()
  }

  /** Makes the way into one network, and out of it. Without it, frames go the usual way. */
  async #lead(programs: Programs, vni: number, { layout, netns }: OverlaySandbox): Promise<void> {
    const name = wayInto(this.ctx.options.instance, vni)
    const segment = layout.segments.find((s) => s.vni === vni)!
    try {
      const inner = this.#linked.get(segment) ?? (await this.#link(segment, netns))
      this.#linked.set(segment, inner)
      if (programs.departures) await this.ctx.native.netLink(null, [{ op: 'shortcutTo', name, dev: programs.device }])
      if (this.#sandboxes.get(vni)?.layout !== layout) return
      programs.arrivals?.way(vni, name)
      programs.departures?.way(vni, inner)
      programs.led.add(vni)
    } catch (e) {
      if (!isNativeError(e)) throw e
      // Otherwise it is being removed, or the kernel has no shortcuts.
      if (!hasErrno(e, 'ENOENT', 'EINVAL', 'ENODEV', 'EOPNOTSUPP'))
        this.ctx.log.warn('frames of a cluster network take the longer way', { vni, error: e.message })
    }
  }

  /** Resolves with the index of the inner end; with 0 if it is gone again. */
  async #link(s: Segment, netns: string): Promise<number> {
    const { native, kernelIpv6, options } = this.ctx
    const name = wayInto(options.instance, s.vni)
    const inner = `in${s.index}`
    await native.netLink(null, [
      { op: 'linkAdd', name, kind: 'veth', peerName: inner, peerNetns: netns, tolerate: ['EEXIST'] },
      { op: 'linkSet', name, alias: linkAlias(this.ctx, `in:${s.vni}`) },
    ])
    if (kernelIpv6) await native.netSysctl(null, { [`net.ipv6.conf.${name}.disable_ipv6`]: '1' })
    await native.netLink(null, [{ op: 'linkSet', name, up: true }])
    await native.netLink(netns, [
      { op: 'linkSet', name: inner, up: true },
      { op: 'shortcutFrom', dev: `vxlan${s.index}`, name: inner },
    ])
    return (await native.netLinks(netns)).find((l) => l.name === inner)?.index ?? 0
  }
}
