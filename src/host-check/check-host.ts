import { type Finding, findings } from './finding.js'
import { createHostReader, type HostReader } from './host-reader.js'
import { checkAppArmor, readAppArmor } from './rules/apparmor.js'
import { checkBtrfs } from './rules/btrfs.js'
import { checkCgroups, readCgroups } from './rules/cgroups.js'
import { type ClockFacts, checkClock, isSynchronised } from './rules/clock.js'
import { checkDisk, readDisk } from './rules/disk.js'
import { checkNameServers, readNameServers } from './rules/dns.js'
import { checkEngines, readEngines } from './rules/engines.js'
import { checkFirewall, readFirewall } from './rules/firewall.js'
import { checkHaproxy, readHaproxy } from './rules/haproxy.js'
import { checkKernel, readKernel } from './rules/kernel.js'
import { checkMtu, readUplink } from './rules/mtu.js'
import { checkNftables, type MissingFeature } from './rules/nftables.js'
import { checkPorts, type RequiredPort, readPorts } from './rules/ports.js'
import { checkRestic, readRestic } from './rules/restic.js'
import { checkSockets, readStaleSockets, type SocketMount } from './rules/sockets.js'

/** The daemon's settings and its role in a swarm, which decide what a host needs. */
export interface CheckOptions {
  readonly dataRoot: string
  readonly dns: readonly string[]
  /** The settings `iptables` and `ip-forward`. */
  readonly packetRules: boolean
  readonly forwarding: boolean
  /** The bridge of the default network. */
  readonly bridge: string
  /** The setting `mtu`; 1500 if it is 0 or absent. */
  readonly mtu?: number
  readonly ports: readonly RequiredPort[]
  /** The sockets that running containers mount. Absent without a running daemon, and then not checked. */
  readonly socketMounts?: readonly SocketMount[]
  readonly nowMs: number
  readonly builtMs: number
  /** See `ClockFacts.manager`. */
  readonly managerTime: () => Promise<ClockFacts['manager']>
  /** Tries the features of nftables; null if it may not. Without this function they are not checked. */
  readonly missingNftablesFeatures?: () => Promise<readonly MissingFeature[] | null>
}

/**
 * Checks everything that containers need from this host, and changes nothing. The findings are in the order of the
 * rules.
 */
export async function checkHost(o: CheckOptions, reader: HostReader = createHostReader()): Promise<Finding[]> {
  const rules: Readonly<Record<string, () => Promise<Finding[]>>> = {
    kernel: async () => checkKernel(readKernel(reader)),
    nftables: async () => checkNftables((await o.missingNftablesFeatures?.()) ?? null),
    cgroups: async () => checkCgroups(await readCgroups(reader)),
    disk: async () => checkDisk(await readDisk(reader, o.dataRoot)),
    firewall: async () => {
      const settings = { isManaged: o.packetRules, setsForwarding: o.forwarding, bridge: o.bridge }
      return checkFirewall(await readFirewall(reader, settings))
    },
    'name servers': async () => checkNameServers(readNameServers(reader, o.dns)),
    mtu: async () => checkMtu(await readUplink(reader), o.mtu || 1500),
    clock: async () => {
      const [synchronised, manager] = await Promise.all([isSynchronised(reader), o.managerTime()])
      return checkClock({ nowMs: o.nowMs, builtMs: o.builtMs, isSynchronised: synchronised, manager })
    },
    ports: async () => checkPorts(readPorts(reader, o.ports)),
    sockets: async () => (o.socketMounts ? checkSockets(readStaleSockets(reader, o.socketMounts)) : []),
    apparmor: async () => checkAppArmor(await readAppArmor(reader)),
    haproxy: async () => checkHaproxy(await readHaproxy(reader)),
    restic: async () => checkRestic(await readRestic(reader)),
    btrfs: () => checkBtrfs(reader, o.dataRoot),
    'other engines': async () => checkEngines(readEngines(reader)),
  }
  const all = await Promise.all(
    Object.entries(rules).map(([name, rule]) =>
      rule().catch((e: unknown) => [findings(name).warning(`check failed: ${(e as Error).message}`)]),
    ),
  )
  return all.flat()
}
