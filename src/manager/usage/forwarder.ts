import type { UsageBatch, UsageReport } from '#proto'
import { type Clock, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import {
  USAGE_REPORT_DOMAINS_MAX,
  USAGE_REPORT_RESPONSES_MAX,
  USAGE_REPORT_TASKS_MAX,
} from '../../common/rules/usage.js'
import { BATCH_ENTRIES_MAX, DOMAIN_LENGTH_MAX, FORWARD_MS, TASK_ID_MAX } from './options.js'

export interface ForwarderModules {
  readonly clock: Clock
  readonly logger: Logger
  /** Delivers a batch to the leader. */
  readonly send: (batch: UsageBatch) => Promise<unknown>
}

/**
 * Sends the reports of the nodes with sessions here to the leader, one batch at a time. Only a node's latest report
 * waits, so a node that reports too often does not add to the leader's work. Nothing is retried: the next report follows.
 */
export class UsageForwarder {
  readonly #pending = new Map<string, UsageReport>()
  /** Also set while batches are being sent. */
  #timer: Timer | null = null
  #isStopped = false

  constructor(private readonly modules: ForwarderModules) {}

  /** `nodeId` is that of the session's certificate. */
  add(nodeId: string, report: UsageReport): void {
    if (report.tasks.length > USAGE_REPORT_TASKS_MAX || report.tasks.some((t) => t.taskId.length > TASK_ID_MAX)) return
    if (
      report.domains.length > USAGE_REPORT_DOMAINS_MAX ||
      report.domains.some((d) => d.domain.length > DOMAIN_LENGTH_MAX)
    )
      return
    if (
      report.responses.length > USAGE_REPORT_RESPONSES_MAX ||
      report.responses.some((r) => r.taskId.length > TASK_ID_MAX)
    )
      return
    this.#pending.set(nodeId, { ...report, nodeId })
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (this.#isStopped || this.#timer || this.#pending.size === 0) return
    this.#timer = this.modules.clock.after(FORWARD_MS, () => void this.#flush())
  }

  async #flush(): Promise<void> {
    const batches = batchesOf(this.#pending.values())
    this.#pending.clear()
    try {
      for (const batch of batches) if (!this.#isStopped) await this.modules.send(batch)
    } catch (e) {
      this.modules.logger.debug('failed to send usage to the leader', { error: ShoalError.from(e).message })
    }
    this.#timer = null
    this.#schedule()
  }
}

function batchesOf(reports: Iterable<UsageReport>): UsageBatch[] {
  const batches: UsageBatch[] = []
  let room = 0
  for (const report of reports) {
    const entries = 1 + report.tasks.length + report.domains.length + report.responses.length
    if (entries > room) {
      batches.push({ reports: [] })
      room = BATCH_ENTRIES_MAX
    }
    batches.at(-1)!.reports.push(report)
    room -= entries
  }
  return batches
}
