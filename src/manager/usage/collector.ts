import type { Node, Task, TaskUsage, UsageBatch, UsageReport, UsageSample } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { USAGE_INTERVAL_MS } from '../../common/usage.js'
import type { CpuSample } from '../autoscale/recommendation.js'
import { clusterMs } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { type Figures, History } from './history.js'
import { CPU_MARGIN, FORWARD_MS, REPORT_MAX_AGE_MS, RUN_MIN_MS, TRAFFIC_MAX } from './options.js'

export interface CollectorModules {
  readonly store: Pick<Store, 'now' | 'view'>
  readonly clock: Clock
  readonly logger: Logger
}

type TaskFigures = Figures & { readonly serviceId: string; readonly cpusWhileRunning: number }

interface AcceptedReport {
  /** In ms of the monotonic clock. */
  readonly receivedMs: number
  readonly beganMs: number
  /** By task id. */
  readonly tasks: ReadonlyMap<string, TaskFigures>
}

/** Keeps each node's latest report and the last hour of each service and node, in the leader's memory. */
export class UsageCollector {
  readonly #reports = new Map<string, AcceptedReport>()
  readonly #history = { service: new History(), node: new History() }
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
    return { cpus: figures.cpus, cpusWhileRunning: figures.cpusWhileRunning, beganMs: report.beganMs }
  }

  /** The last hour, oldest first. */
  samples(kind: 'service' | 'node', id: string): UsageSample[] {
    return this.#history[kind].samples(id)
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
    for (const { taskId, runMs, ...figures } of report.tasks) {
      const task = view.get('task', taskId)
      // An unknown task is no error: it may just have been deleted.
      if (task?.nodeId !== node.id) continue
      const share = runMs > 0 ? Math.min(1, Math.max(runMs, RUN_MIN_MS) / report.intervalMs) : 1
      tasks.set(task.id, { ...figures, serviceId: task.serviceId, cpusWhileRunning: figures.cpus / share })
    }
    const beganMs = clusterMs(this.modules.store.now()) - FORWARD_MS - report.intervalMs
    this.#reports.set(node.id, { receivedMs: clock.monotonic(), beganMs, tasks })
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
    const sums = { service: new Map<string, Figures>(), node: new Map<string, Figures>() }
    for (const [nodeId, report] of this.#reports) {
      if (!this.#isCurrent(report)) {
        this.#reports.delete(nodeId)
        continue
      }
      const ofNode = sumFor(sums.node, nodeId)
      for (const task of report.tasks.values()) {
        add(ofNode, task)
        add(sumFor(sums.service, task.serviceId), task)
      }
    }
    const view = this.modules.store.view()
    for (const kind of ['service', 'node'] as const)
      this.#history[kind].append(this.modules.clock.now(), sums[kind], (id) => view.get(kind, id) !== null)
    for (const nodeId of this.#invalid) if (!view.get('node', nodeId)) this.#invalid.delete(nodeId)
  }
}

/** Why the report cannot be true; null if it is plausible. */
function validate(node: Node, { intervalMs, tasks }: UsageReport): string | null {
  const { nanoCpus = 0, memoryBytes = 0 } = node.description?.resources ?? {}
  const cpus = nanoCpus / 1e9
  const limits: readonly (readonly [keyof Figures, number])[] = [
    ['cpus', cpus * CPU_MARGIN],
    ['memoryBytes', Math.fround(memoryBytes)],
    ['receivedBytesPerSecond', TRAFFIC_MAX],
    ['sentBytesPerSecond', TRAFFIC_MAX],
  ]
  if (!(intervalMs > 0)) return 'the report has no interval'
  for (const task of tasks)
    for (const [field, max] of limits)
      if (!(task[field] >= 0 && task[field] <= max)) return `a task has ${field} ${task[field]}, outside of 0 to ${max}`
  const total = tasks.reduce((sum: number, task: TaskUsage) => sum + task.cpus, 0)
  return total > cpus * CPU_MARGIN ? `the tasks use ${total.toFixed(1)} CPUs, and the node has ${cpus}` : null
}

function sumFor(sums: Map<string, Figures>, id: string): Figures {
  let sum = sums.get(id)
  if (!sum) {
    sum = { cpus: 0, memoryBytes: 0, receivedBytesPerSecond: 0, sentBytesPerSecond: 0 }
    sums.set(id, sum)
  }
  return sum
}

function add(sum: Figures, figures: Figures): void {
  sum.cpus += figures.cpus
  sum.memoryBytes += figures.memoryBytes
  sum.receivedBytesPerSecond += figures.receivedBytesPerSecond
  sum.sentBytesPerSecond += figures.sentBytesPerSecond
}
