import { hash } from 'node:crypto'
import { LogLine, NodeDescription, type Task, TaskUsage, UsageReport } from '#proto'
import { type Clock, unimplemented } from '../common/index.js'
import { FEATURES } from '../common/rules/features.js'
import { USAGE_INTERVAL_MS, USAGE_REPORT_TASKS_MAX } from '../common/rules/usage.js'
import type { Executor, TaskController } from '../worker/contract.js'
import { nodePlatform } from '../worker/executor/node-description.js'
import { timestampOf } from '../worker/tasks/index.js'

/** The engine label of simulated workers. */
export const SIMULATED_LABEL = 'shoal.simulated'
const RESOURCES = { nanoCpus: 4e9, memoryBytes: 16 * 2 ** 30, pids: 0, generic: [] }
const STDERR = 2

/** Why a task of this node has no logs, and no command can run in it. */
export const noContainers = (hostname: string): string =>
  `node ${hostname} is a simulated worker and runs no containers; to keep a service on real hosts, add the constraint engine.labels.${SIMULATED_LABEL}!=true`

export interface SimulatedNode {
  readonly hostname: string
  readonly address: string
  readonly engineVersion: string
  /** The root certificates that the node trusts now, in PEM. */
  readonly ca: () => string
}

/** An executor without containers. A task starts at once and runs until it is stopped; that of a job completes at once. */
export class SimulatedExecutor implements Executor {
  /** The IDs of the running tasks. */
  readonly running = new Set<string>()
  taskStarts = 0
  #description: { readonly ca: string; readonly value: NodeDescription } | null = null

  constructor(
    private readonly node: SimulatedNode,
    private readonly clock: Clock,
  ) {}

  async describe(): Promise<NodeDescription> {
    const ca = this.node.ca()
    if (this.#description?.ca === ca) return this.#description.value
    const value = NodeDescription.create({
      hostname: this.node.hostname,
      platform: nodePlatform(),
      resources: RESOURCES,
      engineVersion: this.node.engineVersion,
      engineLabels: { [SIMULATED_LABEL]: 'true' },
      // A simulated node has no log files.
      features: FEATURES.filter((feature) => feature !== 'log-retention'),
      trustRoot: Buffer.from(ca),
      dataPathAddress: this.node.address,
    })
    this.#description = { ca, value }
    return value
  }

  controller({ id, nodeId, serviceId, jobIteration }: Task): TaskController {
    const { running, clock, node } = this
    const containerId = hash('sha256', id)
    const stop = async (): Promise<void> => void running.delete(id)
    return {
      prepare: async () => {},
      start: async () => {
        running.add(id)
        this.taskStarts++
        return true
      },
      async wait(signal) {
        if (jobIteration === null) await aborted(signal)
        await stop()
        return { exitCode: 0, message: '' }
      },
      shutdown: stop,
      remove: stop,
      update: async () => {},
      status: async () => ({ container: { containerId, pid: 0, exitCode: 0 }, ports: [] }),
      async *logs({ stderr }) {
        if (!stderr) return
        // The docker command rejects a line without them.
        const attributes = {
          'com.docker.swarm.node.id': nodeId,
          'com.docker.swarm.service.id': serviceId,
          'com.docker.swarm.task.id': id,
        }
        const data = Buffer.from(`${noContainers(node.hostname)}\n`)
        yield LogLine.create({ taskId: id, timestamp: timestampOf(clock.now()), stream: STDERR, data, attributes })
      },
    }
  }

  /** Tasks use nothing, but the managers have the same work with their reports. */
  async sampleUsage(): Promise<UsageReport> {
    const tasks = [...this.running].slice(0, USAGE_REPORT_TASKS_MAX).map((taskId) => TaskUsage.create({ taskId }))
    return UsageReport.create({ intervalMs: USAGE_INTERVAL_MS, tasks })
  }

  async knownTasks(): Promise<readonly string[]> {
    return [...this.running]
  }

  async removeTask(taskId: string): Promise<void> {
    this.running.delete(taskId)
  }

  async examineNetworks(): Promise<string> {
    throw unimplemented('simulated', `node ${this.node.hostname} is a simulated worker and has no networks`)
  }

  async configureNode(): Promise<void> {}
  async applyMembers(): Promise<void> {}
  async applyNetworkUpdate(): Promise<void> {}
  async keepNetworks(): Promise<void> {}
  async ensureNetwork(): Promise<void> {}
}

/** Rejects when the signal fires. */
const aborted = (signal: AbortSignal): Promise<never> =>
  new Promise((_, reject) => {
    signal.throwIfAborted()
    signal.addEventListener('abort', () => reject(signal.reason), { once: true })
  })
