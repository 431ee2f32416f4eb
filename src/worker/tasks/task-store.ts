import { Task, TaskState } from '#proto'
import { isOutOfSpace, RecordDatabase, ShoalError, unavailable } from '../../common/index.js'

/** Where the records are. */
export interface TaskStoreOptions {
  /** Directory of the database. */
  readonly dir: string
  /** A directory in memory, for a copy of the database while the disk is full (RecordDatabase). */
  readonly scratchDir: string
}

/**
 * Persists the node's tasks and their states. Writes survive a daemon crash; only the terminal state of a task that
 * exited by itself is fsynced. A power failure stops every container, so its task has failed anyway, and managers
 * resend the assignments. Secrets are never written: their data are not part of a task, and registry credentials are
 * stripped.
 */
export class TaskStore {
  readonly #db: RecordDatabase<Uint8Array>

  constructor(private readonly options: TaskStoreOptions) {
    this.#db = new RecordDatabase({ path: options.dir, scratchDir: options.scratchDir, valueEncoding: 'view' })
  }

  async open(): Promise<readonly Task[]> {
    try {
      return (await this.#db.open()).map(([, value]) => Task.decode(value))
    } catch (cause) {
      if (cause instanceof ShoalError && cause.code === 'damaged') throw cause
      const { dir } = this.options
      const reason = isOutOfSpace(cause) ? 'no space left on device' : 'is another daemon using this data root?'
      throw unavailable('taskRecords', `failed to open the task database in ${dir}: ${reason}`, { dir }, { cause })
    }
  }

  /** A task that is new here; rejects when the disk is full. */
  add(task: Task): Promise<void> {
    return this.#db.write([{ key: task.id, value: bytes(task) }], false)
  }

  /** Writes the task's new state. A full disk does not make this fail; the state is written later then. */
  update(task: Task): Promise<void> {
    const state = task.status?.state ?? TaskState.TASK_NEW
    const endedByItself = state > TaskState.TASK_RUNNING && state !== TaskState.TASK_SHUTDOWN
    return this.#db.writeState(task.id, bytes(task), endedByItself)
  }

  delete(taskId: string): Promise<void> {
    return this.#db.write([{ key: taskId }], false)
  }

  /** Waits for what is being written. */
  close(): Promise<void> {
    return this.#db.close()
  }

  /** Removes all records. To be called after `close`. */
  remove(): Promise<void> {
    return this.#db.remove()
  }
}

const bytes = (task: Task): Uint8Array => Task.encode(withoutCredentials(task))

/** Credentials are not written to disk. Their field stays, so that a later daemon waits until the manager sends them again. */
function withoutCredentials(task: Task): Task {
  const container = task.spec?.container
  if (!task.spec || !container?.pullOptions) return task
  return { ...task, spec: { ...task.spec, container: { ...container, pullOptions: { registryAuth: '' } } } }
}
