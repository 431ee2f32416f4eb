import type { OverlayContext } from '../context.js'
import { PASS_BIT } from './pass-mark.js'
import { deleteTable, type TableModel } from './table-model.js'
import { TableWriter } from './table-writer.js'

/** After br_netfilter (priority 0) has passed a bridged packet through the host's `forward` chains. */
const FORWARD_PRIORITY = 10

/**
 * The table that isolates these bridge ports from the other containers of their bridges, except for packets that the
 * host's table has accepted. Pure.
 */
export function isolationTable(name: string, links: readonly string[]): TableModel {
  return {
    family: 'bridge',
    name,
    sets: { publishing: { kind: 'set', spec: 'type ifname;', elements: new Map(links.map((l) => [`"${l}"`, ''])) } },
    chains: {
      forw: [
        `type filter hook forward priority ${FORWARD_PRIORITY}; policy accept;`,
        `meta mark & 0x${PASS_BIT.toString(16)} != 0 accept`,
        'iifname @publishing oifname "veth*" drop',
        'oifname @publishing iifname "veth*" drop',
      ],
    },
  }
}

/**
 * Keeps published ports reachable from the same bridge when that bridge has `icc=false`, as the gateway bridge of tasks
 * does.
 *
 * Ports of such a bridge have the kernel's `isolated` flag. With br_netfilter, a packet that DNAT sends back to the
 * bridge it came from is bridged rather than routed, and the flag drops it. So a container with published ports is
 * isolated by `isolationTable` instead. The table exists only while there is such a container.
 */
export class PortIsolation {
  readonly writer: TableWriter
  /** The host's end of the veth pair that published ports are forwarded to, by container ID. */
  readonly #wanted = new Map<string, string>()
  /** The links whose flag has been cleared. */
  readonly #cleared = new Set<string>()

  constructor(private readonly ctx: OverlayContext) {
    this.writer = new TableWriter(ctx.native, null, ctx.log)
  }

  /** Sets or, with null, removes the link of a container. Takes effect with the next `apply`. */
  set(owner: string, link: string | null): void {
    if (link === null) this.#wanted.delete(owner)
    else this.#wanted.set(owner, link)
  }

  has(owner: string): boolean {
    return this.#wanted.has(owner)
  }

  /** At every moment, each link is isolated by its flag, by the table, or by both. */
  apply(): Promise<void> {
    return this.ctx.locks.run('port-isolation', async () => {
      const links = [...this.#wanted.values()]
      const removed = [...this.#cleared].filter((l) => !links.includes(l))
      await this.isolate(removed)
      for (const link of removed) this.#cleared.delete(link)
      if (!(await this.#write(links))) return
      const added = links.filter((l) => !this.#cleared.has(l))
      for (const link of added) this.#cleared.add(link)
      await this.#setFlags(added, false)
    })
  }

  /** Sets the flag of these links. */
  isolate(links: readonly string[]): Promise<void> {
    return this.#setFlags(links, true)
  }

  /** False if the kernel refuses the table. The ports then still work for all other clients. */
  async #write(links: readonly string[]): Promise<boolean> {
    const table = isolationTable(this.ctx.options.instance, links)
    try {
      if (links.length > 0) await this.writer.write(table)
      else if (this.writer.table !== null) await this.writer.remove()
      else await this.ctx.native.netNft(null, deleteTable(table)) // a previous daemon may have left it
      return true
    } catch (e) {
      if (links.length > 0)
        this.ctx.log.warn('published ports may be unreachable from their own bridge: failed to write its filter', {
          error: String(e),
        })
      return false
    }
  }

  async #setFlags(links: readonly string[], isolated: boolean): Promise<void> {
    if (links.length === 0) return
    await this.ctx.native.netLink(
      null,
      links.map((name) => ({ op: 'bridgePort', name, isolated, tolerate: ['ENODEV'] })),
    )
  }
}
