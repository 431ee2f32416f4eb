// Internet access: a veth pair from the switch to the machine, masquerading, and a relay to the machine's name server.
import { closeSync, existsSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { nativeProgram } from '../overlay/native.js'
import { onPath } from './binaries.js'
import { createCgroup } from './host-cgroup.js'
import { killAll, netnsPath, run } from './kernel.js'
import { native } from './native.js'
import { uplinkAddress } from './network.js'
import { type LabPlan, labCgroup, switchAddress } from './plan.js'
import { spawnBackground } from './processes.js'

const UPLINK_PREFIX = 'shlab-'
const CONF_DIR = '/proc/sys/net/ipv4/conf'

/** The machine's interface into a lab. */
export const uplinkName = (plan: LabPlan): string => `${UPLINK_PREFIX}${plan.name}`
const tableOf = (plan: LabPlan): string => `ip shoal_lab_${plan.name}`
const dnsCgroup = (plan: LabPlan): string => `${labCgroup(plan.name)}/_dns`

export const hasUplink = (plan: LabPlan): boolean => existsSync(join(CONF_DIR, uplinkName(plan)))

/** Connects a lab to the machine's networks. Connections can only be opened from inside the lab, and by the machine. */
export async function connectInternet(plan: LabPlan, clock: Clock): Promise<void> {
  await disconnectInternet(plan, clock)
  const [name, table, netns] = [uplinkName(plan), tableOf(plan), netnsPath(plan.switchNetns)]
  const rules = [
    `add table ${table}`,
    `add chain ${table} postrouting { type nat hook postrouting priority srcnat; }`,
    `add rule ${table} postrouting iifname "${name}" oifname != "${name}" masquerade`,
    `add chain ${table} forward { type filter hook forward priority 0; }`,
    `add rule ${table} forward oifname "${name}" ct state established,related accept`,
    `add rule ${table} forward oifname "${name}" drop`,
  ]
  await native().netNft(null, `${rules.join('\n')}\n`)
  await native().netLink(null, [
    { op: 'linkAdd', name, kind: 'veth', peerName: 'uplink', peerNetns: netns },
    { op: 'addrAdd', dev: name, address: uplinkAddress(plan), prefix: 24 },
    { op: 'linkSet', name, up: true },
  ])
  await native().netLink(netns, [{ op: 'linkSet', name: 'uplink', master: 'br0', up: true }])
  await enableForwarding()
  if ((await iptables('-S', 'FORWARD'))?.includes('-P FORWARD DROP'))
    for (const rule of acceptRules(plan)) await run('iptables', '-w', '-I', ...rule)
  await startDnsRelay(plan)
}

/** Undoes `connectInternet`, or any part of it. */
export async function disconnectInternet(plan: LabPlan, clock: Clock): Promise<void> {
  await killAll(dnsCgroup(plan), clock)
  if ((await iptables('-S', 'FORWARD'))?.includes(` ${uplinkName(plan)} `))
    for (const rule of acceptRules(plan)) await iptables('-D', ...rule)
  await native().netLink(null, [{ op: 'linkDel', name: uplinkName(plan), tolerate: ['ENODEV'] }])
  await native().netNft(null, `add table ${tableOf(plan)}\ndelete table ${tableOf(plan)}\n`)
  restoreForwarding()
}

/** dockerd and ufw make iptables drop forwarded packets by default, and an accept in another table cannot override that. */
const acceptRules = (plan: LabPlan): string[][] =>
  ['-i', '-o'].map((side) => ['FORWARD', side, uplinkName(plan), '-j', 'ACCEPT'])

/** The output of iptables; null if it fails or is not installed. */
const iptables = async (...args: string[]): Promise<string | null> =>
  onPath('iptables') ? run('iptables', '-w', ...args).catch(() => null) : null

/** Lists the interfaces on which labs have enabled forwarding. A reboot resets both. */
const forwardingFile = (): string => `/run/shoal-lab-forwarding.${readlinkSync('/proc/self/ns/net').replace(/\D/g, '')}`
const enabledByLabs = (): string[] =>
  existsSync(forwardingFile()) ? readFileSync(forwardingFile(), 'utf8').split('\n').filter(Boolean) : []
const forwardingOf = (device: string): string => join(CONF_DIR, device, 'forwarding')
const forwards = (device: string): boolean => readFileSync(forwardingOf(device), 'utf8').trim() !== '0'

/** Enables forwarding per interface, since net.ipv4.ip_forward also resets other settings and is used by other programs. */
async function enableForwarding(): Promise<void> {
  const routed = new Set((await native().netRoutes(null)).map((route) => route.dev))
  const devices = readdirSync(CONF_DIR).filter((device) => device !== 'lo' && routed.has(device) && !forwards(device))
  if (devices.length > 0) writeFileSync(forwardingFile(), [...enabledByLabs(), ...devices].join('\n'))
  for (const device of devices) writeFileSync(forwardingOf(device), '1')
}

function restoreForwarding(): void {
  const devices = readdirSync(CONF_DIR)
  if (devices.some((device) => device.startsWith(UPLINK_PREFIX))) return
  // If another program has enabled forwarding for all interfaces since, it stays on.
  if (!forwards('all'))
    for (const device of enabledByLabs()) if (devices.includes(device)) writeFileSync(forwardingOf(device), '0')
  rmSync(forwardingFile(), { force: true })
}

/** The relay listens on the switch and runs on the machine, so it also reaches a name server on the machine's loopback. */
async function startDnsRelay(plan: LabPlan): Promise<void> {
  const conf = existsSync('/etc/resolv.conf') ? readFileSync('/etc/resolv.conf', 'utf8') : ''
  // resolv.conf(5): without an entry, the local name server is used.
  const server = /^nameserver[ \t]+([\da-fA-F.:]+)(?=\s|$)/m.exec(conf)?.[1] ?? '127.0.0.1'
  const address = switchAddress(plan)
  const descriptors = await native().netSockets(netnsPath(plan.switchNetns), [
    { protocol: 'udp', address, port: 53 },
    { protocol: 'tcp', address, port: 53, listen: true, reuseAddress: true },
  ])
  try {
    spawnBackground({
      cgroups: createCgroup(dnsCgroup(plan)),
      steps: [],
      command: [nativeProgram('shoal-relay'), '--detached', 'udp', '3', server, '53', 'tcp', '4', server, '53'],
      log: join(plan.dir, 'relay.log'),
      descriptors,
    })
  } finally {
    for (const fd of descriptors) closeSync(fd)
  }
}
