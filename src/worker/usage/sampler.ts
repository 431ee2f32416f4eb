import { type TaskUsage, UsageReport } from '#proto'
import type { Clock } from '../../common/index.js'
import { USAGE_INTERVAL_MS, USAGE_REPORT_TASKS_MAX } from '../../common/rules/usage.js'
import { TASK_LABEL } from '../task-label.js'
import { type ContainerSource, TaskCounters } from './task-counters.js'

/** Rates over a shorter interval are imprecise, and those over a longer one are out of date. In ms. */
const INTERVAL_MIN_MS = USAGE_INTERVAL_MS / 3
const INTERVAL_MAX_MS = USAGE_INTERVAL_MS * 4

/** Measures what this node's tasks use, for the leader. */
export class UsageSampler {
  readonly #counters: TaskCounters
  /** When the counters were last read, in ms of the monotonic clock. */
  #readMs = Number.NEGATIVE_INFINITY
  #isReading = false

  constructor(
    containers: ContainerSource,
    private readonly clock: Clock,
  ) {
    this.#counters = new TaskCounters(containers)
  }

  /** The usage since the previous sample. Null if there is none, or if it is too recent or too old. */
  async sample(): Promise<UsageReport | null> {
    const nowMs = this.clock.monotonic()
    const intervalMs = nowMs - this.#readMs
    if (this.#isReading || intervalMs < INTERVAL_MIN_MS) return null
    this.#readMs = nowMs
    this.#isReading = true
    const containers = await this.#counters.read().finally(() => {
      this.#isReading = false
    })
    if (intervalMs > INTERVAL_MAX_MS) return null
    const seconds = intervalMs / 1000
    const tasks = containers.flatMap((container): TaskUsage | [] => {
      const { labels, startedAtMs, isSampled, increase, memoryBytes, unreclaimableBytes } = container
      const taskId = labels[TASK_LABEL]
      if (!taskId || !isSampled || !increase) return []
      const runMs = startedAtMs ? Math.max(1, Math.round(this.clock.now() - startedAtMs)) : intervalMs
      return {
        taskId,
        runMs: runMs < intervalMs ? runMs : 0,
        cpus: increase.cpuSeconds / seconds,
        memoryBytes,
        unreclaimableBytes,
        receivedBytesPerSecond: increase.receivedBytes / seconds,
        sentBytesPerSecond: increase.sentBytes / seconds,
      }
    })
    return UsageReport.create({ intervalMs: Math.round(intervalMs), tasks: tasks.slice(0, USAGE_REPORT_TASKS_MAX) })
  }
}
