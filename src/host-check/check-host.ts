import { type Finding, findings } from './finding.js'
import { type Look, lookAt } from './look.js'
import { judgeAppArmor, readAppArmor } from './rules/apparmor.js'
import { judgeCgroups, readCgroups } from './rules/cgroups.js'
import { type ClockFacts, isSynchronised, judgeClock } from './rules/clock.js'
import { judgeDisk, readDisk } from './rules/disk.js'
import { judgeEngines, readEngines } from './rules/engines.js'
import { judgeFirewall, readFirewall } from './rules/firewall.js'
import { judgeKernel, readKernel } from './rules/kernel.js'
import { judgeNameServers, readNameServers } from './rules/names.js'
import { judgePorts, readPorts, type WantedPort } from './rules/ports.js'
import { judgeSockets, readStaleSockets, type SocketMount } from './rules/sockets.js'

/** The daemon's settings and its role in a swarm, which decide what a host needs. */
export interface CheckOptions {
  readonly dataRoot: string
  readonly dns: readonly string[]
  /** The settings `iptables` and `ip-forward`. */
  readonly packetRules: boolean
  readonly forwarding: boolean
  /** The bridge of the default network. */
  readonly bridge: string
  readonly ports: readonly WantedPort[]
  /** The sockets that running containers mount. Absent without a running daemon, and then not checked. */
  readonly socketMounts?: readonly SocketMount[]
  readonly nowMs: number
  readonly builtMs: number
  /** See `ClockFacts.manager`. */
  readonly managerTime: () => Promise<ClockFacts['manager']>
}

/**
 * Checks everything that containers need from this host, and changes nothing. The findings are in the order of the
 * rules.
 */
export async function checkHost(o: CheckOptions, look: Look = lookAt()): Promise<Finding[]> {
  const rules: Readonly<Record<string, () => Promise<Finding[]>>> = {
    kernel: async () => judgeKernel(readKernel(look)),
    cgroups: async () => judgeCgroups(await readCgroups(look)),
    disk: async () => judgeDisk(await readDisk(look, o.dataRoot)),
    firewall: async () => {
      const settings = { isManaged: o.packetRules, setsForwarding: o.forwarding, bridge: o.bridge }
      return judgeFirewall(await readFirewall(look, settings))
    },
    'name servers': async () => judgeNameServers(readNameServers(look, o.dns)),
    clock: async () => {
      const [synchronised, manager] = await Promise.all([isSynchronised(look), o.managerTime()])
      return judgeClock({ nowMs: o.nowMs, builtMs: o.builtMs, isSynchronised: synchronised, manager })
    },
    ports: async () => judgePorts(readPorts(look, o.ports)),
    sockets: async () => (o.socketMounts ? judgeSockets(readStaleSockets(look, o.socketMounts)) : []),
    apparmor: async () => judgeAppArmor(await readAppArmor(look)),
    'other engines': async () => judgeEngines(readEngines(look)),
  }
  const all = await Promise.all(
    Object.entries(rules).map(([name, rule]) =>
      rule().catch((e: unknown) => [findings(name).warning(`check failed: ${(e as Error).message}`)]),
    ),
  )
  return all.flat()
}
