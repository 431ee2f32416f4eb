import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

export interface FirewallFacts {
  /** The setting `iptables`: whether the daemon adds accept rules for its containers, also to other firewalls. */
  readonly isManaged: boolean
  /** The setting `ip-forward`. */
  readonly setsForwarding: boolean
  readonly isForwarding: boolean
  /** Whether forwarded packets are dropped unless a rule accepts them. */
  readonly drops: boolean
  readonly firewalls: readonly ('ufw' | 'firewalld')[]
  /** Whether busctl is there, which is needed to ask firewalld. */
  readonly hasBusctl: boolean
  /** The bridge of the default network. */
  readonly bridge: string
}

export async function readFirewall(
  reader: HostReader,
  settings: Pick<FirewallFacts, 'isManaged' | 'setsForwarding' | 'bridge'>,
): Promise<FirewallFacts> {
  const rules =
    (await reader.run('iptables', '-S', 'FORWARD')) ??
    (await reader.run('nft', 'list', 'chain', 'ip', 'filter', 'FORWARD'))
  const isActive = async (unit: string): Promise<boolean> =>
    (await reader.run('systemctl', 'is-active', unit))?.trim() === 'active'
  const ufw = /^\s*ENABLED=["']?yes/im.test(reader.text('/etc/ufw/ufw.conf') ?? '')
  const firewalld = await isActive('firewalld.service')
  return {
    ...settings,
    isForwarding: reader.text('/proc/sys/net/ipv4/ip_forward')?.trim() === '1',
    drops: /^-P FORWARD DROP|policy drop;/m.test(rules ?? ''),
    firewalls: [...(ufw ? (['ufw'] as const) : []), ...(firewalld ? (['firewalld'] as const) : [])],
    hasBusctl: (await reader.run('busctl', '--version')) !== null,
  }
}

const openFor = (bridge: string): string =>
  ['-i', '-o'].map((direction) => `iptables -I FORWARD ${direction} ${bridge} -j ACCEPT`).join('; ')

export function checkFirewall(f: FirewallFacts): Finding[] {
  const { ok, warning } = findings('firewall')
  const all: Finding[] = []
  if (!f.setsForwarding && !f.isForwarding)
    all.push(
      warning(
        'IPv4 forwarding is off and "ip-forward" is false: containers have no outbound connectivity; set net.ipv4.ip_forward=1 with sysctl, or remove the setting',
      ),
    )
  if (!f.isManaged && f.drops)
    all.push(
      warning(
        `the FORWARD chain drops by default and "iptables" is false: containers have no outbound connectivity; accept their traffic (${openFor(f.bridge)}), or remove the setting`,
      ),
    )
  if (f.isManaged && f.firewalls.includes('firewalld') && !f.hasBusctl)
    all.push(
      warning(
        'firewalld is running, but busctl, which is needed to configure it, was not found; install systemd with its tools',
      ),
    )
  const others = [...f.firewalls, ...(f.drops && f.firewalls.length === 0 ? ['a FORWARD chain that drops'] : [])]
  return all.length > 0
    ? all
    : [
        ok(
          others.length === 0
            ? 'no firewall blocks container traffic'
            : `${others.join(' and ')}: the daemon adds rules that accept container traffic`,
        ),
      ]
}
