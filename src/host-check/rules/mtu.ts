import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** The interface of the host's default route. */
export interface Uplink {
  readonly name: string
  readonly mtu: number
}

/** Null without a default route for IPv4. */
export async function readUplink(reader: HostReader): Promise<Uplink | null> {
  const [route] = (reader.text('/proc/net/route') ?? '')
    .split('\n')
    .map((line) => line.split(/\s+/))
    .map(([name = '', destination, , , , , metric, mask]) => ({ name, destination, mask, metric: Number(metric) }))
    .filter(({ destination, mask }) => destination === '00000000' && mask === '00000000')
    .sort((a, b) => a.metric - b.metric)
  if (!route) return null
  // sysfs shows the network namespace that has mounted it, which in a lab is another one.
  const link = await reader.run('ip', 'link', 'show', 'dev', route.name)
  const mtu = Number(link?.match(/ mtu (\d+)/)?.[1] ?? reader.text(`/sys/class/net/${route.name}/mtu`))
  return mtu > 0 ? { name: route.name, mtu } : null
}

/** @param bridgeMtu that of bridge networks, in bytes */
export function checkMtu(uplink: Uplink | null, bridgeMtu: number): Finding[] {
  if (!uplink) return []
  const { ok, warning } = findings('mtu')
  const facts = `bridge networks have an MTU of ${bridgeMtu}, and ${uplink.name} has ${uplink.mtu}`
  if (bridgeMtu <= uplink.mtu) return [ok(facts)]
  return [
    warning(
      `${facts}: where ICMP is blocked, containers' downloads hang; set "mtu": ${uplink.mtu} in /etc/shoal/daemon.json, then restart the daemon and the containers`,
    ),
  ]
}
