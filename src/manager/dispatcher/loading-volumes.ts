import type { BackupJob, Task } from '#proto'
import { unloadedCopyIds } from '../backups/unloaded-copies.js'

/** Tracks the tasks that mount a volume whose dump is not loaded. They get traffic only from each other. */
export class LoadingVolumes {
  /** By backup job. */
  readonly #copyIds = new Map<string, readonly string[]>()
  /** The tasks that mount a volume with a home, by id. */
  readonly #tasks = new Map<string, Task>()

  isLoading(task: Task): boolean {
    return this.copyIdOf(task) !== ''
  }

  /** The unloaded copy that the task mounts; "" if there is none. */
  copyIdOf(task: Task): string {
    return (
      task.volumes.find(({ copyId }) => [...this.#copyIds.values()].some((ids) => ids.includes(copyId)))?.copyId ?? ''
    )
  }

  /** `task`: null if it has ended. */
  updateTask(id: string, task: Task | null): void {
    if (task && task.volumes.length > 0) this.#tasks.set(id, task)
    else this.#tasks.delete(id)
  }

  /** Returns the tasks for which `isLoading` may have changed. */
  updateJob(job: BackupJob, isRemoved: boolean): Task[] {
    const before = this.#copyIds.get(job.id) ?? []
    const after = isRemoved ? [] : unloadedCopyIds(job)
    if (before.join() === after.join()) return []
    if (after.length > 0) this.#copyIds.set(job.id, after)
    else this.#copyIds.delete(job.id)
    return [...this.#tasks.values()].filter((task) => mountsAny(task, [...before, ...after]))
  }
}

const mountsAny = (task: Task, copyIds: readonly string[]): boolean =>
  task.volumes.some(({ copyId }) => copyIds.includes(copyId))
