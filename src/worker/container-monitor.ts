import { ContainerCondition, FailingContainer } from '#proto'
import type { Clock } from '../common/index.js'
import { truncated } from '../common/printable.js'
import { isGatewayContainer } from '../common/rules/gateway.js'
import type { ContainerService, ContainerView } from '../engine/index.js'
import type { Executor } from './contract.js'
import { TASK_LABEL } from './task-label.js'

const POLL_INTERVAL_MS = 5000
/** How long a condition has to last before it is reported, in ms. */
const REPORT_DELAY_MS = 10_000
/** A restarted container counts as restarting until it has run this long, in ms. The engine resets its backoff then. */
const STABLE_MS = 10_000
const REPORTED_MAX = 20
const ERROR_LENGTH_MAX = 300

export interface ContainerMonitorModules {
  readonly clock: Clock
  readonly containers: Pick<ContainerService, 'list'>
  readonly isPausedForBackup: (containerId: string) => boolean
}

/** Finds the outages that no task state shows: standalone containers that fail, and tasks that are paused. */
export class ContainerMonitor {
  /** Since when each container has had a condition, in ms of the monotonic clock. */
  #sinceMs = new Map<string, number>()
  #failing: FailingContainer[] = []

  constructor(private readonly modules: ContainerMonitorModules) {}

  get failing(): FailingContainer[] {
    return this.#failing
  }

  /** Polls until the returned function is called. */
  watch(onChange: () => void): () => void {
    const timer = this.modules.clock.every(POLL_INTERVAL_MS, () => {
      const before = JSON.stringify(this.#failing)
      this.#poll()
      if (JSON.stringify(this.#failing) !== before) onChange()
    })
    return () => timer.cancel()
  }

  #poll(): void {
    const { clock, containers } = this.modules
    const nowMs = clock.monotonic()
    const sinceMs = new Map<string, number>()
    const failing: FailingContainer[] = []
    for (const container of containers.list()) {
      const condition = this.#conditionOf(container)
      if (condition === null) continue
      const { id, name, state, config } = container
      sinceMs.set(id, this.#sinceMs.get(id) ?? nowMs)
      if (nowMs - sinceMs.get(id)! < REPORT_DELAY_MS || failing.length >= REPORTED_MAX) continue
      const error = truncated(state.error, ERROR_LENGTH_MAX)
      failing.push(FailingContainer.create({ name, condition, error, taskId: config.Labels?.[TASK_LABEL] ?? '' }))
    }
    this.#sinceMs = sinceMs
    this.#failing = failing
  }

  #conditionOf(container: ContainerView): ContainerCondition | null {
    const { clock, isPausedForBackup } = this.modules
    const { status, health, startedAtMs } = container.state
    if (container.config.Labels?.[TASK_LABEL])
      return status === 'paused' && !isPausedForBackup(container.id) ? ContainerCondition.CONTAINER_PAUSED : null
    // The gateway has problems of its own.
    if (isGatewayContainer(container)) return null
    if (status === 'restarting') return ContainerCondition.CONTAINER_RESTARTING
    if (status !== 'running') return null
    if (container.restartCount > 1 && clock.now() - startedAtMs < STABLE_MS)
      return ContainerCondition.CONTAINER_RESTARTING
    return health?.status === 'unhealthy' ? ContainerCondition.CONTAINER_UNHEALTHY : null
  }
}

/** An executor that also describes the node's failing containers. */
export const withFailingContainers = (executor: Executor, monitor: ContainerMonitor): Executor => ({
  ...executor,
  describe: async () => ({ ...(await executor.describe()), failingContainers: monitor.failing }),
  onDescriptionChange(listener) {
    const stops = [executor.onDescriptionChange?.(listener), monitor.watch(listener)]
    return () => {
      for (const stop of stops) stop?.()
    }
  },
})
