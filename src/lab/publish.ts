// Published ports. A relay in the switch's namespace inherits a listening socket of the machine, so the machine needs
// neither a route into the lab nor a packet rule.
import { closeSync } from 'node:fs'
import { join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { conflict } from '../common/errors.js'
import { parseIp } from '../common/ip.js'
import { hasErrno, nativeProgram } from '../overlay/native.js'
import { createCgroup } from './host-cgroup.js'
import { killAll, netnsPath, processesIn, removeCgroup } from './kernel.js'
import { native } from './native.js'
import { FIRST_HOST, HOSTS_MAX, type LabPlan, labAddress, labCgroup, type PublishedPort } from './plan.js'
import { spawnBackground } from './processes.js'
import type { LabRecord } from './record.js'
import { listenText } from './values.js'

/** The user that the relay changes to (native/relay/poll.c). */
const RELAY_UID = 65534

/** No host name begins with "_". */
const relayCgroup = (plan: LabPlan, p: PublishedPort): string => `${labCgroup(plan.name)}/_port-${listenText(p)}`

export const isPublished = (plan: LabPlan, p: PublishedPort): boolean => processesIn(relayCgroup(plan, p)).length > 0

/** Opens the listening socket of a port on the machine. The caller closes it. @throws conflict if that fails */
export async function listenOnMachine(p: PublishedPort): Promise<number> {
  try {
    return await native().netSocket(null, {
      protocol: 'tcp',
      address: p.address,
      port: p.port,
      listen: true,
      reuseAddress: true,
    })
  } catch (e) {
    const why = hasErrno(e, 'EADDRINUSE')
      ? 'the port is in use; stop the program that listens on it, or publish another port'
      : hasErrno(e, 'EADDRNOTAVAIL')
        ? 'this machine has no such address; use one of its own'
        : (e as Error).message
    throw conflict('cannotPublish', `cannot publish ${listenText(p)}: ${why}`)
  }
}

/** Returns the first of `count` ports from that of `p` on that is free on the machine. @throws conflict if none is */
export async function firstFreePort(p: PublishedPort, count: number): Promise<PublishedPort> {
  try {
    closeSync(await listenOnMachine(p))
    return p
  } catch (e) {
    if (count <= 1) throw e
    return firstFreePort({ ...p, port: p.port + 1 }, count - 1)
  }
}

/** Starts the relay of a port, unless it runs. Without a host, it tries every address that a host can have. */
export async function publishPort(plan: LabPlan, p: PublishedPort): Promise<void> {
  if (isPublished(plan, p)) return
  const target = plan.hosts.find((h) => h.name === p.host)?.address ?? hostRange(plan)
  const socket = await listenOnMachine(p)
  try {
    spawnBackground({
      cgroups: createCgroup(relayCgroup(plan, p)),
      steps: ['netns', netnsPath(plan.switchNetns)],
      command: [nativeProgram('shoal-relay'), '--detached', 'tcp', '3', target, String(p.labPort)],
      log: join(plan.dir, 'relay.log'),
      descriptors: [socket],
    })
  } finally {
    closeSync(socket)
  }
}

/** The addresses that hosts can have, as FIRST+COUNT. */
function hostRange(plan: LabPlan): string {
  const [first, last] = [labAddress(plan, FIRST_HOST), labAddress(plan, FIRST_HOST + HOSTS_MAX - 1)]
  return `${first}+${parseIp(last)!.value - parseIp(first)!.value + 1n}`
}

export async function unpublishPort(plan: LabPlan, p: PublishedPort, clock: Clock): Promise<void> {
  await killAll(relayCgroup(plan, p), clock)
  await removeCgroup(relayCgroup(plan, p), clock)
}

/**
 * Resets the relays' connections to every address but those of hosts that are on. A relay then tries the next host at
 * once, and a client's open connection ends instead of hanging.
 */
export async function setRelayTargets({ plan, poweredOff, frozen }: LabRecord): Promise<void> {
  const serving = plan.hosts.filter((h) => !poweredOff.includes(h.name) && !frozen.includes(h.name))
  const family = plan.ipv6Only ? 'ip6' : 'ip'
  const table = `${family} shoal_lab_relay`
  const rules = [
    ...serving.map((h) => `${family} daddr ${h.address} accept`),
    `meta skuid ${RELAY_UID} meta l4proto tcp reject with tcp reset`,
  ]
  const commands = [
    `add table ${table}`,
    `add chain ${table} output { type filter hook output priority 0; }`,
    `flush chain ${table} output`,
    ...rules.map((rule) => `add rule ${table} output ${rule}`),
  ]
  await native().netNft(netnsPath(plan.switchNetns), `${commands.join('\n')}\n`)
}
