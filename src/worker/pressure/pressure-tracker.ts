import { PressureKind as Kind, type ResourcePressure } from '#proto'
import { PRESSURE_REPORTS_MAX } from '../../common/rules/usage.js'
import type { ContainerCounters, NodeCounters } from './counters.js'
import { MemoryHistory } from './memory-history.js'
import {
  type Consumer,
  type ContainerInterval,
  consumerKey,
  type NodeLimits,
  type Observation,
  observe,
} from './observations.js'

const MINUTE_MS = 60_000
/** For how long a shortage has to be observed until it is reported, and for how long it is reported afterwards. */
const TIMING: Readonly<Record<Kind, { readonly delayMs: number; readonly holdMs: number }>> = {
  [Kind.PRESSURE_NODE_OOM]: { delayMs: 0, holdMs: 15 * MINUTE_MS },
  [Kind.PRESSURE_NODE_MEMORY]: { delayMs: 30_000, holdMs: 2 * MINUTE_MS },
  [Kind.PRESSURE_NODE_PIDS]: { delayMs: 15_000, holdMs: 2 * MINUTE_MS },
  [Kind.PRESSURE_NODE_CPU]: { delayMs: 5 * MINUTE_MS, holdMs: 2 * MINUTE_MS },
  [Kind.PRESSURE_NODE_IO]: { delayMs: 5 * MINUTE_MS, holdMs: 2 * MINUTE_MS },
  [Kind.PRESSURE_OOM_KILL]: { delayMs: 0, holdMs: 60 * MINUTE_MS },
  [Kind.PRESSURE_MEMORY_LIMIT]: { delayMs: 30_000, holdMs: 2 * MINUTE_MS },
  [Kind.PRESSURE_MEMORY_GROWTH]: { delayMs: 0, holdMs: 15 * MINUTE_MS },
  [Kind.PRESSURE_PIDS_LIMIT]: { delayMs: 0, holdMs: 15 * MINUTE_MS },
}
/** How often the figures of a lasting shortage are updated, in ms. Each update is a write to Raft. */
const REFRESH_MS = 10 * MINUTE_MS
/** The time until a limit is reached is also updated when it has fallen to this share, down to a minute. */
const REFRESH_SHARE = 0.75
/** How long growth is reported after it has ended in an OOM kill, in ms. The next container is likely to grow too. */
const KILLED_HOLD_MS = 60 * MINUTE_MS

export const NO_COUNTERS: ContainerCounters = {
  memoryBytes: 0,
  memoryLimitBytes: 0,
  hasReachedLimit: false,
  oomKills: 0,
  memoryStallMs: 0,
  pids: 0,
  pidsLimit: 0,
  failedForks: 0,
  cpuMs: 0,
  ioBytes: 0,
}

export interface ContainerSample {
  /** Differs for each run of a container, as its counters begin at zero. */
  readonly id: string
  readonly consumer: Consumer
  /** Null if it does not run. */
  readonly counters: ContainerCounters | null
  /** The last two are ends by the OOM killer, with and without a memory limit of its own. */
  readonly state: 'running' | 'stopped' | 'killedAtLimit' | 'killedByNode'
}

export interface Sample {
  /** In ms of the monotonic clock. */
  readonly timeMs: number
  readonly node: NodeCounters
  readonly containers: readonly ContainerSample[]
}

interface Condition extends Observation {
  /** The time in which it was observed, less the time in which it was not. */
  readonly observedMs: number
  readonly lastMs: number
  /** When its figures were taken; null until it is reported. */
  readonly reportedMs: number | null
}

/** Decides from a node's samples which shortages it reports. Pure. */
export class PressureTracker {
  #last: Sample | null = null
  #containers = new Map<string, ContainerInterval>()
  /** The reported ones are in the order of their first report. */
  readonly #conditions = new Map<string, Condition>()

  constructor(private readonly limits: NodeLimits) {}

  /** Oldest first, and one of each kind for a service. Those of the node are never left out. */
  get reported(): ResourcePressure[] {
    const unique = new Map<string, ResourcePressure>()
    for (const { containerId, pressure, reportedMs } of this.#conditions.values()) {
      const key = `${pressure.kind}/${consumerKey(pressure)}`
      const hasRoom = containerId === '' || unique.size < PRESSURE_REPORTS_MAX - Object.keys(TIMING).length
      if (reportedMs !== null && hasRoom && !unique.has(key)) unique.set(key, pressure)
    }
    return [...unique.values()]
  }

  add(sample: Sample): void {
    const last = this.#last
    const containers = this.#intervals(sample)
    this.#last = sample
    if (!last || sample.timeMs <= last.timeMs) return
    const durationMs = sample.timeMs - last.timeMs
    const interval = { durationMs, limits: this.limits, before: last.node, now: sample.node, containers }
    if (containers.length > 0) for (const found of observe(interval)) this.#record(found, sample.timeMs, durationMs)
    this.#expire(sample, durationMs)
  }

  /** The change of each container that runs, or was killed since the last sample. The first sample is no change. */
  #intervals({ containers, timeMs }: Sample): ContainerInterval[] {
    const known = this.#containers
    const killed = new Set(this.#last?.containers.flatMap((c) => (c.state === 'killedByNode' ? c.id : [])))
    this.#containers = new Map()
    return containers.flatMap(({ id, consumer, counters, state }) => {
      if (!counters && (state !== 'killedByNode' || killed.has(id))) return []
      const before = known.get(id)?.now ?? NO_COUNTERS
      const history = known.get(id)?.history ?? new MemoryHistory(this.#last !== null)
      const now = counters ?? { ...NO_COUNTERS, oomKills: before.oomKills + 1 }
      const interval = { id, consumer, before, now, history, isRunning: counters !== null }
      // After a kill the usage drops, and that minimum would look like growth.
      history.add(timeMs, Math.max(before.memoryBytes, now.memoryBytes))
      this.#containers.set(id, interval)
      return interval
    })
  }

  #record(found: Observation, nowMs: number, durationMs: number): void {
    const key = `${found.pressure.kind}/${found.containerId}`
    const known = this.#conditions.get(key)
    const reportedMs = known?.reportedMs ?? null
    const observedMs = (known?.observedMs ?? 0) + durationMs
    const leftSeconds = known?.pressure.kind === Kind.PRESSURE_MEMORY_GROWTH ? known.pressure.seconds : 0
    const isCloser = leftSeconds > 60 && found.pressure.seconds <= REFRESH_SHARE * leftSeconds
    const isDue =
      reportedMs === null
        ? observedMs >= TIMING[found.pressure.kind].delayMs
        : isCloser || nowMs - reportedMs >= REFRESH_MS
    if (reportedMs === null) this.#conditions.delete(key)
    const figures = known && !isDue ? known : found
    this.#conditions.set(key, { ...figures, observedMs, lastMs: nowMs, reportedMs: isDue ? nowMs : reportedMs })
  }

  #expire({ containers, timeMs }: Sample, durationMs: number): void {
    for (const [key, known] of this.#conditions) {
      const condition = withKill(known, containers)
      const { pressure, lastMs, reportedMs } = condition
      const observedMs = condition.observedMs - (lastMs < timeMs ? durationMs : 0)
      const holdMs = pressure.wasKilled ? KILLED_HOLD_MS : TIMING[pressure.kind].holdMs
      const lasts = reportedMs === null ? observedMs > 0 : timeMs - lastMs < holdMs
      if (lasts && stillApplies(condition, containers)) this.#conditions.set(key, { ...condition, observedMs })
      else this.#conditions.delete(key)
    }
  }
}

/** Marks growth whose container the OOM killer has ended, which is no recovery. */
function withKill(condition: Condition, containers: readonly ContainerSample[]): Condition {
  if (condition.pressure.kind !== Kind.PRESSURE_MEMORY_GROWTH) return condition
  const state = containers.find(({ id }) => id === condition.containerId)?.state
  if (state !== 'killedAtLimit' && state !== 'killedByNode') return condition
  return { ...condition, pressure: { ...condition.pressure, wasKilled: true } }
}

/** A container's shortage ends when it stops. That of a node or of a killed container ends when its consumer is removed. */
function stillApplies({ containerId, pressure }: Condition, containers: readonly ContainerSample[]): boolean {
  if (containerId && !pressure.wasKilled)
    return containers.some(({ id, state }) => id === containerId && state === 'running')
  return containers.some(({ consumer }) => consumerKey(consumer) === consumerKey(pressure))
}
