import type { Assignments, Task, TaskStatus } from '#proto'
import { TaskState } from '#proto'
import { type Clock, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Executor, TaskController, TaskRecords } from '../contract.js'
import { DependencyStore } from '../dependencies/index.js'
import { withState } from './state-machine.js'
import { TaskRunner } from './task-runner.js'
import { TaskStore, type TaskStoreOptions } from './task-store.js'

/**
 * All tasks of the node. Assignments add and remove them. Between these, they depend only on their records, so neither
 * a lost manager nor a new daemon affects them.
 */
export class TaskSet {
  readonly #runners = new Map<string, TaskRunner>()
  /** Removed tasks whose containers still exist. */
  readonly #leaving = new Map<string, TaskRunner>()
  readonly #records: TaskRecords
  readonly dependencies = new DependencyStore()

  constructor(
    records: TaskStoreOptions,
    private readonly modules: {
      readonly clock: Clock
      readonly logger: Logger
      readonly executor: Executor
      readonly records?: TaskRecords | undefined
      readonly onStatus: (taskId: string, status: TaskStatus) => void
    },
  ) {
    this.#records = modules.records ?? new TaskStore(records)
  }

  /** Continues the tasks of an earlier daemon, and removes containers of tasks that have no record. */
  async start(): Promise<void> {
    const { executor, logger } = this.modules
    const tasks = await this.#records.open()
    const known = new Set(await executor.knownTasks())
    for (const task of tasks) {
      this.#runners.set(task.id, this.#runner(task, true, known.has(task.id)))
      // What an earlier daemon wrote down may not have reached a manager.
      if (task.status !== null && task.status.state > TaskState.TASK_ASSIGNED)
        this.modules.onStatus(task.id, task.status)
    }
    for (const id of known) {
      if (this.#runners.has(id)) continue
      executor.removeTask(id).catch((error: unknown) => {
        logger.error('failed to remove the container of an unknown task', { taskId: id, error: String(error) })
      })
    }
    for (const runner of this.#runners.values()) runner.kick()
  }

  /** Leaves every task's container as it is. */
  async stop(): Promise<void> {
    await Promise.all([...this.#runners.values(), ...this.#leaving.values()].map((r) => r.release()))
    await this.#records.close()
  }

  /** Removes the records of all tasks. To be called after `stop`. */
  forget(): Promise<void> {
    return this.#records.remove()
  }

  /** Stops and removes everything, since the node leaves the cluster. */
  async removeAll(): Promise<void> {
    for (const id of [...this.#runners.keys()]) this.#remove(id)
    await Promise.all([...this.#leaving.values()].map((r) => r.idle()))
  }

  /**
   * Applies dependencies first, since a task has to find those that it needs. The order within a message is the
   * managers'.
   */
  async apply(assignments: Assignments): Promise<void> {
    const tasks: Task[] = []
    const secretIds = new Set<string>()
    const configIds = new Set<string>()
    for (const { task, secret, config } of assignments.upserts) {
      if (secret) {
        this.dependencies.putSecret(secret)
        secretIds.add(secret.id)
      } else if (config) {
        this.dependencies.putConfig(config)
        configIds.add(config.id)
      } else if (task) tasks.push(task)
    }
    if (assignments.full) {
      this.dependencies.retain(secretIds, configIds)
      const present = new Set(tasks.map((t) => t.id))
      for (const id of [...this.#runners.keys()]) if (!present.has(id)) this.#remove(id)
      for (const { id, status } of tasks) this.#runners.get(id)?.repeatStatus(status)
    }
    for (const id of assignments.removedTasks) this.#remove(id)
    // A dependency is removed with the last task that needs it, which is being stopped by now.
    for (const id of assignments.removedSecrets) this.dependencies.removeSecret(id)
    for (const id of assignments.removedConfigs) this.dependencies.removeConfig(id)
    await Promise.all(tasks.map((t) => this.#assign(t)))
    for (const runner of this.#runners.values()) runner.kick()
  }

  /** Whether tasks will run in a moment, so that their statuses are about to come. */
  get isStarting(): boolean {
    for (const runner of this.#runners.values()) if (runner.isStarting) return true
    return false
  }

  /** Null if the node has no such task. */
  controller(taskId: string): Pick<TaskController, 'logs'> | null {
    return this.#runners.get(taskId) ?? this.#leaving.get(taskId) ?? null
  }

  async #assign(task: Task): Promise<void> {
    const present = this.#runners.get(task.id)
    if (present !== undefined) {
      present.assign(task)
      await this.#records.update(present.task).catch((error: unknown) => this.#logWriteError(task, error))
      return
    }
    // A task is only known to be further than assigned if its records were lost. Then the host's containers decide.
    const isResumed = (task.status?.state ?? 0) > TaskState.TASK_ASSIGNED
    const hasContainer = isResumed && (await this.modules.executor.knownTasks()).includes(task.id)
    const runner = this.#runner(await this.#add(task), isResumed, hasContainer)
    this.#runners.set(task.id, runner)
    runner.kick()
  }

  /**
   * Writes the record of a new task. Without one it must not start, so it is rejected, and the managers replace it. The
   * session goes on, since the node's other tasks need it.
   */
  async #add(task: Task): Promise<Task> {
    try {
      await this.#records.add(task)
      return task
    } catch (error) {
      this.#logWriteError(task, error)
      if ((task.status?.state ?? 0) >= TaskState.TASK_STARTING) return task
      const err = `failed to store the task on its node: ${ShoalError.from(error).message}`
      const rejected = withState(task, TaskState.TASK_REJECTED, { err }, this.modules.clock.now())!
      this.modules.onStatus(task.id, rejected.status!)
      return rejected
    }
  }

  #logWriteError(task: Task, error: unknown): void {
    this.modules.logger.error('failed to persist task', { taskId: task.id, error: String(error) })
  }

  #remove(id: string): void {
    const runner = this.#runners.get(id)
    if (runner === undefined) return
    this.#runners.delete(id)
    this.#leaving.set(id, runner)
    runner.remove()
  }

  #runner(task: Task, isResumed: boolean, hasContainer: boolean): TaskRunner {
    const { clock, logger, executor, onStatus } = this.modules
    return new TaskRunner(task, isResumed, hasContainer, {
      clock,
      logger,
      controller: (t) => executor.controller(t, this.dependencies),
      hasDependencies: (t) => this.dependencies.isReadyFor(t),
      bootId: () => executor.bootId?.() ?? '',
      save: (t) => this.#records.update(t),
      forget: async (id) => {
        await this.#records.delete(id)
        this.#leaving.delete(id)
      },
      onStatus,
    })
  }
}
