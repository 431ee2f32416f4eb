import { readFile } from 'node:fs/promises'
import { cpus, freemem, networkInterfaces, totalmem } from 'node:os'
import { Counter, Gauge, type Registry } from 'prom-client'
import { cpuTimes } from '../api/index.js'
import type { SizeStatus } from '../runtime/index.js'
import { type ContainerSource, type Counters, type FileSystem, TaskCounters, ZERO_COUNTERS } from '../worker/index.js'

export type { ContainerSource }

/** The counters of a service: the metric's name, its field and its help text. */
const COUNTERS = [
  ['cpu_seconds_total', 'cpuSeconds', 'CPU time of the tasks of a service on this node'],
  ['network_receive_bytes_total', 'receivedBytes', 'Bytes received by the tasks of a service on this node'],
  ['network_transmit_bytes_total', 'sentBytes', 'Bytes sent by the tasks of a service on this node'],
] as const

/**
 * Sums what the tasks on this node use by service, so that the number of series does not grow as tasks are replaced.
 * A service's counters add up its containers' increases, and so do not fall when a task ends.
 */
export class ServiceUsage {
  readonly #counters: TaskCounters
  #totals = new Map<string, Counters>()

  constructor(containers: ContainerSource) {
    this.#counters = new TaskCounters(containers)
  }

  /** Adds the metrics to the registry of one scrape. */
  async collect(node: string, registry: Registry): Promise<void> {
    const containers = await this.#counters.read()
    const totals = new Map<string, Counters>()
    const memory = new Map<string, number>()
    for (const { service, increase, memoryBytes } of containers) {
      const total = { ...(totals.get(service) ?? this.#totals.get(service) ?? ZERO_COUNTERS) }
      for (const [, field] of COUNTERS) total[field] += increase?.[field] ?? 0
      totals.set(service, total)
      memory.set(service, (memory.get(service) ?? 0) + memoryBytes)
    }
    this.#totals = totals
    const options = { labelNames: ['service', 'node'], registers: [registry] }
    for (const [name, field, help] of COUNTERS) {
      const counter = new Counter({ name: `shoal_service_${name}`, help, ...options })
      for (const [service, total] of totals) counter.inc({ service, node }, total[field])
    }
    const help = 'Memory of the tasks of a service on this node, without inactive page cache'
    const gauge = new Gauge({ name: 'shoal_service_memory_usage_bytes', help, ...options })
    for (const [service, bytes] of memory) gauge.set({ service, node }, bytes)
  }
}

/** Adds what the whole host uses. `address` is the node's address in its swarm; "" if it has none. */
export async function collectNodeUsage(
  { node, address }: { readonly node: string; readonly address: string },
  registry: Registry,
): Promise<void> {
  const options = (name: string, help: string, ...labels: string[]) => ({
    name: `shoal_node_${name}`,
    help,
    labelNames: ['node', ...labels],
    registers: [registry],
  })
  new Counter(options('cpu_seconds_total', 'Busy time of all CPUs')).inc({ node }, cpuTimes().busyMs / 1000)
  new Gauge(options('cpus', 'CPUs of the node')).set({ node }, cpus().length)
  new Gauge(options('memory_usage_bytes', 'Memory that is not available')).set({ node }, totalmem() - freemem())
  new Gauge(options('memory_capacity_bytes', 'Memory of the node')).set({ node }, totalmem())
  const received = new Counter(options('network_receive_bytes_total', 'Bytes received', 'device'))
  const sent = new Counter(options('network_transmit_bytes_total', 'Bytes sent', 'device'))
  const devices = await uplinks(address)
  // proc(5): the name, eight fields of received traffic, then those of sent traffic. Bytes come first in both.
  for (const line of (await readFile('/proc/net/dev', 'utf8')).split('\n')) {
    const [device = '', ...fields] = line.trim().split(/[:\s]+/)
    if (!devices.has(device)) continue
    received.inc({ node, device }, Number(fields[0]))
    sent.inc({ node, device }, Number(fields[8]))
  }
}

/** Adds the usage of the data root's file systems. */
export function collectDiskUsage(node: string, fileSystems: readonly FileSystem[], registry: Registry): void {
  const add = (name: string, help: string, value: (fs: FileSystem) => number): void => {
    const labelNames = ['node', 'path']
    const gauge = new Gauge({ name: `shoal_node_disk_${name}`, help, labelNames, registers: [registry] })
    for (const fs of fileSystems) gauge.set({ node, path: fs.path }, value(fs))
  }
  add('usage_bytes', 'Used space of a file system of the data root', (fs) => fs.usedBytes)
  add('capacity_bytes', 'Its used and available space', (fs) => fs.usedBytes + fs.availableBytes)
  add('inodes_used', 'Its used inodes', (fs) => fs.usedInodes)
  add('inodes_capacity', 'Its used and free inodes; 0 if it has no limit', (fs) => fs.usedInodes + fs.availableInodes)
}

/** Adds the usage and the pauses of the volumes that have a size. */
export function collectVolumeUsage(node: string, volumes: ReadonlyMap<string, SizeStatus>, registry: Registry): void {
  const add = (name: string, help: string, value: (status: SizeStatus) => number): void => {
    const options = { name: `shoal_volume_${name}`, help, labelNames: ['node', 'volume'], registers: [registry] }
    const metric = name.endsWith('_total') ? new Counter(options) : new Gauge(options)
    for (const [volume, status] of volumes) metric.inc({ node, volume }, value(status))
  }
  add('usage_bytes', 'Used space of a volume with a size', (s) => s.usedBytes)
  add('capacity_bytes', 'Its used and available space', (s) => s.usedBytes + s.availableBytes)
  add('freezes_total', 'Snapshots that have frozen its containers', (s) => s.pauses?.freezes ?? 0)
  add('frozen_seconds_total', 'Time for which they were frozen', (s) => (s.pauses?.frozenMs ?? 0) / 1000)
  add('longest_freeze_seconds', 'Longest freeze in 15 minutes', (s) => (s.pauses?.longestFreezeMs ?? 0) / 1000)
  add('longest_write_seconds', 'Slowest flushed write in 15 minutes', (s) => (s.pauses?.longestWriteMs ?? 0) / 1000)
}

/** Adds the ages of the standbys on this node. */
export function collectStandbyAges(
  node: string,
  ages: readonly { name: string; ageMs: number }[],
  registry: Registry,
): void {
  const gauge = new Gauge({
    name: 'shoal_volume_standby_age_seconds',
    help: 'Time since the standby on this node requested its newest snapshot',
    labelNames: ['node', 'volume'],
    registers: [registry],
  })
  for (const { name, ageMs } of ages) gauge.set({ node, volume: name }, ageMs / 1000)
}

/** The interfaces with a default route or the node's address. Those of containers would be unbounded. */
async function uplinks(address: string): Promise<Set<string>> {
  const routes = (await readFile('/proc/net/route', 'utf8')).split('\n').map((line) => line.split('\t'))
  const defaults = routes.filter((fields) => fields[7] === '00000000').map((fields) => fields[0]!)
  const own = Object.entries(networkInterfaces()).filter(([, all]) => all?.some((a) => a.address === address))
  return new Set([...defaults, ...own.map(([name]) => name.split(':')[0]!)])
}
