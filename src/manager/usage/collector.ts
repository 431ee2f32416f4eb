import type { DomainUsage, Node, Task, TaskUsage, UsageBatch, UsageReport } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { USAGE_INTERVAL_MS } from '../../common/rules/usage.js'
import type { CpuSample } from '../autoscale/recommendation.js'
import { isGatewayNode } from '../gateway/index.js'
import { clusterMs } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { CPU_MARGIN, DOMAIN_FIGURE_MAX, FORWARD_MS, REPORT_MAX_AGE_MS, RUN_MIN_MS, TRAFFIC_MAX } from './options.js'
import { addFigures, type Figures, noFigures, Sums } from './series.js'

export interface CollectorModules {
  readonly store: Pick<Store, 'now' | 'view'>
  readonly clock: Clock
  readonly logger: Logger
  /** Called once in each interval. */
  readonly onSample?: (sums: Sums) => void
}

interface TaskFigures {
  readonly serviceId: string
  readonly usage: TaskUsage
}

interface AcceptedReport {
  /** In ms of the monotonic clock. */
  readonly receivedMs: number
  readonly beganMs: number
  readonly intervalMs: number
  /** By task id. */
  readonly tasks: ReadonlyMap<string, TaskFigures>
  readonly domains: readonly DomainUsage[]
  readonly diskUsedPercent: number | null
}

/** Keeps each node's latest report in the leader's memory, and sums them for each service, node and domain. */
export class UsageCollector {
  readonly #reports = new Map<string, AcceptedReport>()
  /** The nodes whose latest report had invalid figures. Only the first of a series is logged. */
  readonly #invalid = new Set<string>()
  readonly #timer: Timer
  #isFirstInterval = true

  constructor(private readonly modules: CollectorModules) {
    this.#timer = modules.clock.every(USAGE_INTERVAL_MS, () => this.#record())
  }

  stop(): void {
    this.#timer.cancel()
  }

  accept({ reports }: UsageBatch): void {
    const view = this.modules.store.view()
    for (const report of reports) {
      const node = view.get('node', report.nodeId)
      if (node) this.#acceptReport(view, node, report)
    }
  }

  /** Null if the task's node has not reported on it recently. */
  cpuOf(task: Task): CpuSample | null {
    const report = this.#reports.get(task.nodeId)
    const figures = report && this.#isCurrent(report) ? report.tasks.get(task.id) : undefined
    if (!report || !figures) return null
    const { cpus, runMs } = figures.usage
    const share = runMs > 0 ? Math.min(1, Math.max(runMs, RUN_MIN_MS) / report.intervalMs) : 1
    return { cpus, cpusWhileRunning: cpus / share, beganMs: report.beganMs }
  }

  #acceptReport(view: ReadView, node: Node, report: UsageReport): void {
    const { clock, logger } = this.modules
    const error = validate(node, report)
    if (error) {
      if (!this.#invalid.has(node.id)) logger.warn('discarding invalid usage reports', { nodeId: node.id, error })
      this.#invalid.add(node.id)
      this.#reports.delete(node.id)
      return
    }
    this.#invalid.delete(node.id)
    const tasks = new Map<string, TaskFigures>()
    for (const usage of report.tasks) {
      const task = view.get('task', usage.taskId)
      // An unknown task is no error: it may just have been deleted.
      if (task?.nodeId === node.id) tasks.set(task.id, { serviceId: task.serviceId, usage })
    }
    const beganMs = clusterMs(this.modules.store.now()) - FORWARD_MS - report.intervalMs
    const domains =
      report.domains.length > 0 && isGatewayNode(view, node)
        ? report.domains.filter(({ domain }) => view.get('domain', domain))
        : []
    this.#reports.set(node.id, {
      receivedMs: clock.monotonic(),
      beganMs,
      intervalMs: report.intervalMs,
      tasks,
      domains,
      diskUsedPercent: report.diskUsedPercent,
    })
  }

  #isCurrent(report: AcceptedReport): boolean {
    return this.modules.clock.monotonic() - report.receivedMs <= REPORT_MAX_AGE_MS
  }

  #record(): void {
    // Not all nodes have reported to a new leader yet, so the sums would be too low.
    if (this.#isFirstInterval) {
      this.#isFirstInterval = false
      return
    }
    const sums = new Sums()
    const services = new Map<string, Figures>()
    const largestTasks = new Map<string, Figures>()
    for (const [nodeId, report] of this.#reports) {
      if (!this.#isCurrent(report)) {
        this.#reports.delete(nodeId)
        continue
      }
      const node = noFigures()
      for (const { serviceId, usage } of report.tasks.values()) {
        if (!services.has(serviceId)) services.set(serviceId, noFigures())
        addFigures(services.get(serviceId)!, usage)
        addFigures(node, usage)
        if (!usage.unreclaimableBytes) continue
        const largest = largestTasks.get(serviceId) ?? noFigures()
        largest.cpus = Math.max(largest.cpus, usage.cpus)
        largest.memoryBytes = Math.max(largest.memoryBytes, usage.unreclaimableBytes)
        largestTasks.set(serviceId, largest)
      }
      sums.add('node', nodeId, { ...node, diskUsedPercent: report.diskUsedPercent })
      for (const usage of report.domains) sums.add('domain', usage.domain, usage)
    }
    for (const [serviceId, figures] of services) sums.add('service', serviceId, figures)
    for (const [serviceId, figures] of largestTasks) sums.add('largestTask', serviceId, figures)
    this.modules.onSample?.(sums)
    const view = this.modules.store.view()
    for (const nodeId of this.#invalid) if (!view.get('node', nodeId)) this.#invalid.delete(nodeId)
  }
}

/** Why the report cannot be true; null if it is plausible. */
function validate(node: Node, { intervalMs, tasks, domains, diskUsedPercent }: UsageReport): string | null {
  const { nanoCpus = 0, memoryBytes = 0 } = node.description?.resources ?? {}
  const cpus = Number(nanoCpus) / 1e9
  const limits: readonly (readonly [Exclude<keyof TaskUsage, 'taskId'>, number])[] = [
    ['cpus', cpus * CPU_MARGIN],
    ['memoryBytes', Math.fround(Number(memoryBytes))],
    ['unreclaimableBytes', Math.fround(Number(memoryBytes))],
    ['receivedBytesPerSecond', TRAFFIC_MAX],
    ['sentBytesPerSecond', TRAFFIC_MAX],
  ]
  if (!(intervalMs > 0)) return 'the report has no interval'
  if (diskUsedPercent !== null && !(diskUsedPercent >= 0 && diskUsedPercent <= 100))
    return `the disk is ${diskUsedPercent}% full`
  for (const { requestsPerSecond, errorsPerSecond, latencyMs } of domains)
    if (![requestsPerSecond, errorsPerSecond, latencyMs].every((value) => value >= 0 && value <= DOMAIN_FIGURE_MAX))
      return `a domain has a figure outside of 0 to ${DOMAIN_FIGURE_MAX}`
  for (const [field, max] of limits)
    for (const task of tasks)
      if (!(task[field] >= 0 && task[field] <= max)) return `a task has ${field} ${task[field]}, outside of 0 to ${max}`
  const total = tasks.reduce((sum: number, task: TaskUsage) => sum + task.cpus, 0)
  return total > cpus * CPU_MARGIN ? `the tasks use ${total.toFixed(1)} CPUs, and the node has ${cpus}` : null
}
