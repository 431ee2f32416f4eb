import { readFile } from 'node:fs/promises'
import { cpus, freemem, networkInterfaces, totalmem } from 'node:os'
import { Counter, Gauge, type Registry } from 'prom-client'
import { cpuTimes, memoryUsed } from '../api/index.js'
import { Limiter, Mutex } from '../common/index.js'
import type { ContainerView, StatsSample } from '../engine/index.js'

const SERVICE_LABEL = 'com.docker.swarm.service.name'
/** How many containers are sampled at a time. */
const CONCURRENCY = 8

/** The counters of a service, with their help texts. */
const COUNTERS = {
  cpu_seconds_total: 'CPU time of the tasks of a service on this node',
  network_receive_bytes_total: 'Bytes received by the tasks of a service on this node',
  network_transmit_bytes_total: 'Bytes sent by the tasks of a service on this node',
} as const
type Counters = Record<keyof typeof COUNTERS, number>
const COUNTER_NAMES = Object.keys(COUNTERS) as (keyof Counters)[]
const ZERO: Readonly<Counters> = {
  cpu_seconds_total: 0,
  network_receive_bytes_total: 0,
  network_transmit_bytes_total: 0,
}

/** The containers of this host. */
export interface ContainerSource {
  list(): readonly Pick<ContainerView, 'id' | 'config' | 'state'>[]
  stats(id: string): Promise<StatsSample>
}

/**
 * Sums what the tasks on this node use by service, so that the number of series does not grow as tasks are replaced.
 * A service's counters add up its containers' increases, and so do not fall when a task ends.
 */
export class ServiceUsage {
  /** By container id. Null for one that ran before this daemon: its first sample is no increase. */
  #last: Map<string, Counters | null>
  #totals = new Map<string, Counters>()
  readonly #scrapes = new Mutex()
  readonly #limiter = new Limiter(CONCURRENCY)

  constructor(private readonly containers: ContainerSource) {
    this.#last = new Map(containers.list().map((c) => [c.id, null]))
  }

  /** Adds the metrics to the registry of one scrape. */
  collect(node: string, registry: Registry): Promise<void> {
    return this.#scrapes.run(async () => {
      const memory = await this.#sample()
      const options = { labelNames: ['service', 'node'], registers: [registry] }
      for (const name of COUNTER_NAMES) {
        const counter = new Counter({ name: `shoal_service_${name}`, help: COUNTERS[name], ...options })
        for (const [service, totals] of this.#totals) counter.inc({ service, node }, totals[name])
      }
      const help = 'Memory of the tasks of a service on this node, without inactive page cache'
      const gauge = new Gauge({ name: 'shoal_service_memory_usage_bytes', help, ...options })
      for (const [service, bytes] of memory) gauge.set({ service, node }, bytes)
    })
  }

  /** Updates the counters, and returns the memory by service. */
  async #sample(): Promise<Map<string, number>> {
    const tasks = this.containers.list().filter((c) => c.config.Labels?.[SERVICE_LABEL])
    const samples = await Promise.all(tasks.map((c) => (c.state.pid > 0 ? this.#stats(c.id) : null)))
    const last = new Map<string, Counters | null>()
    const totals = new Map<string, Counters>()
    const memory = new Map<string, number>()
    for (const [i, { id, config }] of tasks.entries()) {
      const service = config.Labels![SERVICE_LABEL]!
      const total = totals.get(service) ?? { ...(this.#totals.get(service) ?? ZERO) }
      const sample = samples[i]
      const before = this.#last.has(id) ? this.#last.get(id)! : ZERO
      const now = sample ? countersOf(sample) : before
      if (before && now) for (const name of COUNTER_NAMES) total[name] += Math.max(0, now[name] - before[name])
      last.set(id, now)
      totals.set(service, total)
      memory.set(service, (memory.get(service) ?? 0) + (sample ? memoryUsed(sample) : 0))
    }
    this.#last = last
    this.#totals = totals
    return memory
  }

  /** Null if the container has ended since the list was made. No error of one container may fail the scrape. */
  #stats(id: string): Promise<StatsSample | null> {
    return this.#limiter.run(() => this.containers.stats(id)).catch(() => null)
  }
}

const countersOf = ({ cpuTotalNs, networks }: StatsSample): Counters => ({
  cpu_seconds_total: cpuTotalNs / 1e9,
  network_receive_bytes_total: networks.reduce((sum, n) => sum + n.rxBytes, 0),
  network_transmit_bytes_total: networks.reduce((sum, n) => sum + n.txBytes, 0),
})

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

/** The interfaces with a default route or the node's address. Those of containers would be unbounded. */
async function uplinks(address: string): Promise<Set<string>> {
  const routes = (await readFile('/proc/net/route', 'utf8')).split('\n').map((line) => line.split('\t'))
  const defaults = routes.filter((fields) => fields[7] === '00000000').map((fields) => fields[0]!)
  const own = Object.entries(networkInterfaces()).filter(([, all]) => all?.some((a) => a.address === address))
  return new Set([...defaults, ...own.map(([name]) => name.split(':')[0]!)])
}
