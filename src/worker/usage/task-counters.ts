import { Limiter, Mutex } from '../../common/index.js'
import {
  type ContainerView,
  memoryUnreclaimable,
  memoryUsed,
  type StatsSample,
  type StatsScope,
} from '../../engine/index.js'
import { SERVICE_LABEL } from '../task-label.js'

/** How many containers are sampled at a time. */
const CONCURRENCY = 8

/** The containers of this host. */
export interface ContainerSource {
  list(): readonly Pick<ContainerView, 'id' | 'config' | 'state'>[]
  stats(id: string, scope: StatsScope): Promise<StatsSample>
}

export interface Counters {
  readonly cpuSeconds: number
  readonly receivedBytes: number
  readonly sentBytes: number
}

export const ZERO_COUNTERS: Counters = { cpuSeconds: 0, receivedBytes: 0, sentBytes: 0 }

/** What a task's container has used since the previous call of `TaskCounters.read`. */
export interface ContainerUsage {
  readonly service: string
  readonly labels: Readonly<Record<string, string>>
  /** In ms since 1970; null if it has never run. */
  readonly startedAtMs: number | null
  /** False if the container does not run, or could not be read. */
  readonly isSampled: boolean
  /** Null in the first sample of a container that ran before this daemon. */
  readonly increase: Counters | null
  readonly memoryBytes: number
  readonly unreclaimableBytes: number
}

/** Reads the counters of this node's tasks, and returns their increase. */
export class TaskCounters {
  /** By container id. Null for one that ran before this daemon: its first sample is no increase. */
  #last: Map<string, Counters | null>
  readonly #reads = new Mutex()
  readonly #limiter = new Limiter(CONCURRENCY)

  constructor(private readonly containers: ContainerSource) {
    this.#last = new Map(containers.list().map((c) => [c.id, null]))
  }

  /** One entry for each container of a task, running or not. */
  read(): Promise<ContainerUsage[]> {
    return this.#reads.run(async () => {
      const tasks = this.containers.list().filter((c) => c.config.Labels?.[SERVICE_LABEL])
      const samples = await Promise.all(tasks.map((c) => (c.state.pid > 0 ? this.#stats(c.id) : null)))
      const previous = this.#last
      this.#last = new Map()
      return tasks.map(({ id, config, state }, i) => {
        const sample = samples[i]
        const before = previous.has(id) ? previous.get(id)! : ZERO_COUNTERS
        const now = sample ? countersOf(sample) : before
        this.#last.set(id, now)
        return {
          service: config.Labels![SERVICE_LABEL]!,
          labels: config.Labels!,
          startedAtMs: state.startedAtMs,
          isSampled: Boolean(sample),
          increase: before && now && increaseOf(before, now),
          memoryBytes: sample ? memoryUsed(sample) : 0,
          unreclaimableBytes: sample ? memoryUnreclaimable(sample.memoryStats) : 0,
        }
      })
    })
  }

  /** Null if the container has ended since the list was made. No error of one container may fail the others. */
  #stats(id: string): Promise<StatsSample | null> {
    return this.#limiter.run(() => this.containers.stats(id, 'usage')).catch(() => null)
  }
}

const countersOf = ({ cpuTotalNs, networks }: StatsSample): Counters => ({
  cpuSeconds: cpuTotalNs / 1e9,
  receivedBytes: networks.reduce((sum, n) => sum + n.rxBytes, 0),
  sentBytes: networks.reduce((sum, n) => sum + n.txBytes, 0),
})

const increaseOf = (before: Counters, now: Counters): Counters => ({
  cpuSeconds: Math.max(0, now.cpuSeconds - before.cpuSeconds),
  receivedBytes: Math.max(0, now.receivedBytes - before.receivedBytes),
  sentBytes: Math.max(0, now.sentBytes - before.sentBytes),
})
