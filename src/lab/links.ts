// Applies faults on the switch: partitions, loss and MTU by nftables, rate and delay by tc.
import { existsSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { unimplemented } from '../common/errors.js'
import { isV6 } from '../common/ip.js'
import { onPath } from './binaries.js'
import { type Direction, directions, type FaultSpec } from './faults.js'
import { netnsPath, run } from './kernel.js'
import { betweenPorts, switchPorts } from './nat.js'
import { native } from './native.js'
import { portName } from './network.js'
import { type LabHost, type LabPlan, lastByte } from './plan.js'
import { RATE_MAX } from './values.js'

const TABLE = 'bridge shoal_lab'
/** ARP, and the neighbour solicitations and advertisements of IPv6. */
const ADDRESS_RESOLUTION = ['meta protocol arp accept', 'meta l4proto icmpv6 @th,0,8 { 135, 136 } accept']
const MILLION = 1_000_000
const FRAME_BYTES = 1514
/** A class may send this much of its rate at once, so that late timers on a busy machine do not lower it. */
const BURST_S = 0.02
/** A full queue adds this much delay. */
const QUEUE_S = 0.1
const QUEUE_PACKETS_MIN = 32
/** The rate for which the queue of a link with delay and without a rate is sized. */
const UNLIMITED_QUEUE_RATE = 1e9
/** The kernel's default. */
const GSO_SEGMENTS = 65535

/** The nft commands that replace the switch's table; pure. */
export function faultRules(all: readonly Direction[]): string {
  const rules = all.flatMap(({ from, to, isPartitioned, mtu, lossPercent }) => {
    const match = `iifname "${portName(from)}" oifname "${portName(to)}"`
    if (isPartitioned || lossPercent === 100) return [`${match} drop`]
    const lost = `meta mark set numgen random mod ${MILLION} meta mark 0-${Math.round((lossPercent ?? 0) * 1e4) - 1}`
    return [
      ...(mtu ? [`${match} meta length ${mtu + 1}-${2 ** 31} drop`] : []),
      // The mark does not leave the switch: the kernel clears it between network namespaces.
      ...(lossPercent ? [`${match} ${lost} drop`] : []),
    ]
  })
  const table = [
    `add table ${TABLE}`,
    `add chain ${TABLE} forward { type filter hook forward priority 0; }`,
    // Without address resolution, a one-way partition would block both ways, and senders would get errors, not timeouts.
    ...[...ADDRESS_RESOLUTION, ...rules].map((rule) => `add rule ${TABLE} forward ${rule}`),
  ]
  return [`add table ${TABLE}`, `delete table ${TABLE}`, ...(rules.length > 0 ? table : []), ''].join('\n')
}

/** A port of the switch, with the source address of its packets. */
type Port = Pick<LabHost, 'name' | 'address'>

const hasDelay = (d: Direction): boolean => Boolean(d.delayMs || d.jitterMs)

/** The tc commands for the port of a receiver, with a class for each sender whose packets are shaped; pure. */
export function queueCommands(receiver: Port, all: readonly Direction[], hosts: readonly Port[]): string[] {
  const dev = `dev ${portName(receiver.name)}`
  const shaped = all.filter((d) => d.to === receiver.name && (d.bitsPerSecond || hasDelay(d)))
  const classes = shaped.flatMap((d) => {
    const { address } = hosts.find((h) => h.name === d.from)!
    const id = `1:${lastByte(address).toString(16)}`
    const match = isV6(address)
      ? `ipv6 prio 1 u32 match ip6 src ${address}/128`
      : `ip prio 1 u32 match ip src ${address}/32`
    const rate = d.bitsPerSecond ?? RATE_MAX
    const burst = Math.max(2 * FRAME_BYTES, Math.round((rate / 8) * BURST_S))
    const [delayMs, jitterMs] = [d.delayMs ?? 0, d.jitterMs ?? 0]
    // The queue also holds the packets that are being delayed.
    const bytes = ((d.bitsPerSecond ?? UNLIMITED_QUEUE_RATE) / 8) * (QUEUE_S + (delayMs + jitterMs) / 1000)
    const limit = `limit ${Math.max(QUEUE_PACKETS_MIN, Math.ceil(bytes / FRAME_BYTES))}`
    const us = (ms: number): string => `${Math.round(ms * 1000)}us`
    const queue = hasDelay(d) ? `netem ${limit} delay ${us(delayMs)} ${us(jitterMs)}` : `pfifo ${limit}`
    return [
      `class add ${dev} parent 1: classid ${id} htb rate ${rate}bit burst ${burst} cburst ${burst} quantum ${FRAME_BYTES}`,
      `qdisc add ${dev} parent ${id} ${queue}`,
      `filter add ${dev} parent 1: protocol ${match} flowid ${id}`,
    ]
  })
  return classes.length > 0 ? [`qdisc add ${dev} root handle 1: htb`, ...classes] : []
}

/** With segmentation offload, one packet on the switch is up to 64 kB, and would be lost or delayed as a whole. */
const needsSegments = (sender: LabHost, all: readonly Direction[]): boolean =>
  all.some((d) => d.from === sender.name && (d.lossPercent || d.mtu || d.bitsPerSecond || hasDelay(d)))

function iproute2(program: 'ip' | 'tc'): string {
  const path = onPath(program) ?? [`/usr/sbin/${program}`, `/sbin/${program}`].find((p) => existsSync(p))
  if (!path) throw unimplemented('noIproute2', `impaired links need the program ${program}: apt install iproute2`)
  return path
}

/** Tries what these faults need in a network namespace of its own. @throws unimplemented, with the missing feature */
export async function checkKernelSupport(faults: readonly FaultSpec[]): Promise<void> {
  const wanted = faults.flatMap((f) => f.impairment ?? [])
  if (wanted.some((i) => Object.values(i).some(Boolean))) iproute2('ip')
  const delays = wanted.some((i) => i.delayMs || i.jitterMs)
  const qdiscs = [
    ...(delays ? [{ qdisc: 'netem', what: 'delay or jitter' }] : []),
    ...(delays || wanted.some((i) => i.bitsPerSecond) ? [{ qdisc: 'htb', what: 'rate or delay' }] : []),
  ]
  for (const { qdisc, what } of qdiscs)
    await run('unshare', '--net', iproute2('tc'), 'qdisc', 'add', 'dev', 'lo', 'root', qdisc).catch((e: Error) => {
      if (!/unknown|not found|no such file/i.test(e.message)) throw e
      throw unimplemented(
        'noQdisc',
        `cannot apply ${what}: this kernel has no ${qdisc} queueing discipline; install the module sch_${qdisc}, or leave it out`,
      )
    })
}

/** A lab with its faults. */
export interface FaultState {
  readonly plan: LabPlan
  readonly faults: readonly FaultSpec[]
}

/** Changes the switch from one state to another. Queues that stay the same keep their packets. */
export async function applyFaults(before: FaultState, after: FaultState): Promise<void> {
  const { hosts, switchNetns } = after.plan
  const [old, now] = [directions(before.faults, before.plan.hosts), directions(after.faults, hosts)]
  if (old.length + now.length === 0) return
  for (const host of hosts.filter((h) => needsSegments(h, old) !== needsSegments(h, now))) {
    const segments = String(needsSegments(host, now) ? 1 : GSO_SEGMENTS)
    await run(
      'nsenter',
      `--net=${netnsPath(host.netns)}`,
      iproute2('ip'),
      'link',
      'set',
      'eth0',
      'gso_max_segs',
      segments,
    )
  }
  const [oldPorts, ports] = [switchPorts(before.plan.hosts), switchPorts(hosts)]
  const [oldOnSwitch, onSwitch] = [betweenPorts(old, before.plan.hosts), betweenPorts(now, hosts)]
  const commands = ports.flatMap((port) => {
    const wanted = queueCommands(port, onSwitch, ports)
    if (wanted.join() === queueCommands(port, oldOnSwitch, oldPorts).join()) return []
    // Deleting fails if there is no queue, and replacing does not.
    const root = `dev ${portName(port.name)} root`
    return [`qdisc replace ${root} handle 2: pfifo`, `qdisc del ${root}`, ...wanted]
  })
  if (commands.length > 0) await runTc(after.plan, commands)
  await native().netNft(netnsPath(switchNetns), faultRules(onSwitch))
}

async function runTc(plan: LabPlan, commands: readonly string[]): Promise<void> {
  const dir = await mkdtemp(join(plan.dir, '.tc-'))
  try {
    await writeFile(join(dir, 'batch'), `${commands.join('\n')}\n`)
    await run('nsenter', `--net=${netnsPath(plan.switchNetns)}`, iproute2('tc'), '-batch', join(dir, 'batch'))
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

/** Removes the partitions that a lab of format 1 keeps inside its hosts. */
export async function removeHostRules(plan: LabPlan): Promise<void> {
  for (const h of plan.hosts)
    await native().netNft(netnsPath(h.netns), 'add table inet shoal_lab\ndelete table inet shoal_lab\n')
}
