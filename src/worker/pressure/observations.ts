// The shortages that two consecutive samples show, and who causes them (docs/reference/pressure.md). Pure.
import { PressureKind as Kind, ResourcePressure } from '#proto'
import type { ContainerCounters, NodeCounters } from './counters.js'
import type { MemoryHistory } from './memory-history.js'

/** The share of the time in which processes have to wait for a resource. */
const STALL_SHARE = { memory: 0.1, cpu: 0.5, io: 0.5 }
/** Stalls count only if this share of the resource is in use. Below it, they come from a container's own limit. */
const USED_SHARE = { memory: 0.8, cpu: 0.7, pids: 0.9 }
const IO_BYTES_PER_SECOND_MIN = 100_000
/** Growth is reported only from this share of the limit, since most programs grow while they fill their caches. */
const GROWTH_USED_SHARE = 2 / 3
/** The consumer of a node's memory has grown by this share of it, in the shortest of these periods, in minutes. */
const GROWN_SHARE = 0.1
const GROWN_PERIODS = [2, 10, 60, 360]

/** What all containers can use together. */
export interface NodeLimits {
  readonly memoryBytes: number
  readonly cpus: number
  readonly pids: number
}

/** A service, or a standalone container. The other name is empty. */
export type Consumer = Pick<ResourcePressure, 'service' | 'container'>

export const consumerKey = ({ service, container }: Consumer): string => `${service}/${container}`

export interface ContainerInterval {
  readonly id: string
  readonly consumer: Consumer
  readonly before: ContainerCounters
  readonly now: ContainerCounters
  readonly isRunning: boolean
  readonly history: MemoryHistory
}

export interface Interval {
  readonly durationMs: number
  readonly limits: NodeLimits
  readonly before: NodeCounters
  readonly now: NodeCounters
  /** At least one. */
  readonly containers: readonly ContainerInterval[]
}

export interface Observation {
  /** Empty for a shortage of the node. */
  readonly containerId: string
  readonly pressure: ResourcePressure
}

type Fields = Partial<ResourcePressure>
type Measure = (container: ContainerInterval) => number

/** Those of the node come first. */
export function observe(interval: Interval): Observation[] {
  const freeBytes = freeMemory(interval, 'now')
  const observation = (containerId: string, fields: Fields): Observation => ({
    containerId,
    pressure: ResourcePressure.create(fields),
  })
  return [
    ...[...ofNode(interval, freeBytes)].map((fields) => observation('', fields)),
    ...interval.containers
      .filter(({ isRunning }) => isRunning)
      .flatMap((c) =>
        [...ofContainer(c, interval.durationMs, freeBytes)].map((fields) =>
          observation(c.id, { ...c.consumer, ...fields }),
        ),
      ),
  ]
}

function* ofNode(interval: Interval, freeBytes: number): Generator<Fields> {
  const { containers, limits, durationMs, before, now } = interval
  const isStalled = (resource: keyof typeof STALL_SHARE): boolean =>
    now[`${resource}StallMs`] - before[`${resource}StallMs`] >= STALL_SHARE[resource] * durationMs
  if (containers.some(isKilledByNode)) yield { kind: Kind.PRESSURE_NODE_OOM, ...memoryConsumer(interval) }
  if (isStalled('memory') && freeBytes <= (1 - USED_SHARE.memory) * limits.memoryBytes)
    yield { kind: Kind.PRESSURE_NODE_MEMORY, ...memoryConsumer(interval) }

  const pids: Measure = (c) => c.now.pids
  if (sum(containers, pids) >= USED_SHARE.pids * limits.pids)
    yield { kind: Kind.PRESSURE_NODE_PIDS, ...largest(containers, pids), limit: limits.pids }

  const cpus: Measure = (c) => Math.max(0, c.now.cpuMs - c.before.cpuMs) / durationMs
  if (isStalled('cpu') && sum(containers, cpus) >= USED_SHARE.cpu * limits.cpus)
    yield { kind: Kind.PRESSURE_NODE_CPU, ...largest(containers, cpus), limit: limits.cpus }

  const io: Measure = (c) => (Math.max(0, c.now.ioBytes - c.before.ioBytes) * 1000) / durationMs
  if (isStalled('io') && sum(containers, io) >= IO_BYTES_PER_SECOND_MIN)
    yield { kind: Kind.PRESSURE_NODE_IO, ...largest(containers, io) }
}

function* ofContainer(container: ContainerInterval, durationMs: number, nodeFreeBytes: number): Generator<Fields> {
  const { before, now, history } = container
  const used = now.memoryBytes
  const limit = now.memoryLimitBytes
  if (now.oomKills > before.oomKills) yield { kind: Kind.PRESSURE_OOM_KILL, limit: now.hasReachedLimit ? limit : 0 }

  const isStalled = now.memoryStallMs - before.memoryStallMs >= STALL_SHARE.memory * durationMs
  if (isStalled && limit > 0 && used >= USED_SHARE.memory * limit)
    yield { kind: Kind.PRESSURE_MEMORY_LIMIT, used, limit }

  const isLimitFirst = limit > 0 && limit - used <= nodeFreeBytes
  const freeBytes = Math.max(0, isLimitFirst ? limit - used : nodeFreeBytes)
  const leftMs = used >= GROWTH_USED_SHARE * (used + freeBytes) ? history.timeToFillMs(freeBytes) : null
  if (leftMs !== null)
    yield {
      kind: Kind.PRESSURE_MEMORY_GROWTH,
      used,
      limit: isLimitFirst ? limit : 0,
      seconds: Math.ceil(leftMs / 1000),
    }

  if (now.failedForks > before.failedForks && now.pidsLimit > 0 && now.pids >= USED_SHARE.pids * now.pidsLimit)
    yield { kind: Kind.PRESSURE_PIDS_LIMIT, used: now.pids, limit: now.pidsLimit }
}

const isKilledByNode = ({ before, now }: ContainerInterval): boolean =>
  now.oomKills > before.oomKills && !now.hasReachedLimit

const freeMemory = (interval: Interval, at: 'before' | 'now'): number =>
  Math.min(
    interval[at].availableBytes,
    interval.limits.memoryBytes - sum(interval.containers, (c) => c[at].memoryBytes),
  )

/** The consumer that has grown the most, or else the largest. The kernel kills the largest process, which may be another's. */
function memoryConsumer(interval: Interval): Fields {
  const { containers, limits } = interval
  const sampled: Measure = (c) => Math.max(c.before.memoryBytes, c.now.memoryBytes)
  // Memory that ran out between two samples, and that no container has now, was taken by the killed processes.
  const unseenBytes = Math.max(
    0,
    freeMemory(interval, 'before') - sum(containers, (c) => sampled(c) - c.before.memoryBytes),
  )
  const victims = containers.filter(isKilledByNode).length
  const peak: Measure = (c) => sampled(c) + (isKilledByNode(c) ? unseenBytes / victims : 0)
  for (const minutes of GROWN_PERIODS) {
    const { used: growth, ...consumer } = largest(containers, (c) => peak(c) - c.history.lowest(minutes))
    if (growth < GROWN_SHARE * limits.memoryBytes) continue
    const own = containers.filter((c) => consumerKey(c.consumer) === consumerKey(consumer))
    return { ...consumer, used: sum(own, peak), growth, seconds: minutes * 60, limit: limits.memoryBytes }
  }
  return { ...largest(containers, peak), limit: limits.memoryBytes }
}

const sum = (containers: readonly ContainerInterval[], measure: Measure): number =>
  containers.reduce((total, container) => total + measure(container), 0)

/** The consumer whose containers together have the highest value. */
function largest(containers: readonly ContainerInterval[], measure: Measure): Consumer & { used: number } {
  const totals = new Map<string, Consumer & { used: number }>()
  for (const container of containers) {
    const key = consumerKey(container.consumer)
    totals.set(key, { ...container.consumer, used: (totals.get(key)?.used ?? 0) + measure(container) })
  }
  return [...totals.values()].reduce((a, b) => (b.used > a.used ? b : a))
}
