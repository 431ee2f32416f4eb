import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { OverlayContext } from './context.js'
import type { HostFirewall } from './firewall/host-firewall.js'
import { RecordStore } from './record-store.js'

type Family = 'ipv4' | 'ipv6'

const FORWARDING_SYSCTL = {
  ipv4: { file: '/proc/sys/net/ipv4/ip_forward', key: 'net.ipv4.ip_forward' },
  ipv6: { file: '/proc/sys/net/ipv6/conf/all/forwarding', key: 'net.ipv6.conf.all.forwarding' },
} as const

const IPV6_INTERFACES = '/proc/sys/net/ipv6/conf'

/**
 * Enables IP forwarding, which containers need and which applies to the whole host. If it was off, the host's table
 * first blocks all other forwarded traffic (`HostFirewall.close`), and that is remembered until reboot. If it was
 * already on, the host is a router on purpose, and stays one.
 */
export class Forwarding {
  readonly #store: RecordStore<{ readonly closed: readonly Family[] }>
  #closed: readonly Family[] = []
  /** The families that containers need, and whether the last check found them off. */
  readonly #wasOff = new Map<Family, boolean>()

  constructor(
    private readonly ctx: OverlayContext,
    private readonly firewall: HostFirewall,
  ) {
    this.#store = new RecordStore(join(ctx.options.runDir, 'forwarding'), 'process', ctx.log)
  }

  /** Reads which families an earlier process has switched on. They stay closed for others. */
  async load(): Promise<void> {
    this.#closed = (await this.#store.load()).get('host')?.closed ?? []
    this.firewall.close(this.#closed)
  }

  /** Switches forwarding on. Idempotent. Resolves when the kernel forwards. */
  async enable(family: Family): Promise<void> {
    if (!this.ctx.options.forwarding) return
    this.#wasOff.set(family, false)
    if (await isOn(family)) return
    if (!this.#closed.includes(family)) {
      this.#closed = [...this.#closed, family]
      await this.#store.put('host', { closed: this.#closed })
      this.firewall.close(this.#closed)
      await this.firewall.apply()
    }
    const sysctls = family === 'ipv6' ? await acceptRaSysctls() : {}
    await this.ctx.native.netSysctl(null, { ...sysctls, [FORWARDING_SYSCTL[family].key]: '1' })
  }

  /**
   * Enables forwarding again if another program has disabled it, as a reload of sysctl.d can. It must be off in two calls
   * in a row: a restart of the host's network disables it for a moment, and a router must stay one.
   */
  async restore(): Promise<void> {
    for (const [family, wasOff] of [...this.#wasOff]) {
      const isOff = !(await isOn(family))
      this.#wasOff.set(family, isOff)
      if (!isOff || !wasOff) continue
      this.ctx.log.warn('IP forwarding was disabled, and containers need it: enabling it; check /etc/sysctl.d', {
        sysctl: FORWARDING_SYSCTL[family].key,
      })
      await this.enable(family)
    }
  }
}

const isOn = async (family: Family): Promise<boolean> =>
  (await readFile(FORWARDING_SYSCTL[family].file, 'utf8')).trim() !== '0'

/**
 * Sets accept_ra=2 where it was 1. Otherwise enabling forwarding would drop the default routes that the host has
 * learned from router advertisements.
 */
async function acceptRaSysctls(): Promise<Record<string, string>> {
  const sysctls: Record<string, string> = {}
  for (const dev of await readdir(IPV6_INTERFACES)) {
    const accepts = await readFile(`${IPV6_INTERFACES}/${dev}/accept_ra`, 'utf8').catch(() => '') // it is gone
    if (accepts.trim() === '1') sysctls[`net.ipv6.conf.${dev.replaceAll('.', '/')}.accept_ra`] = '2'
  }
  return { ...sysctls, 'net.ipv6.conf.default.forwarding': '1' }
}
