import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Clock, isKind, unlessAborted } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { ContainerService } from '../../engine/index.js'
import { RESTART_TIMEOUT_MS } from './options.js'

/** What suspending containers needs of the daemon. */
export interface SuspensionModules {
  readonly containers: Pick<ContainerService, 'list' | 'pause' | 'unpause' | 'stop'>
  readonly clock: Clock
  readonly logger: Logger
}

/** What a task's controller needs to know of containers that backups stop. */
export interface StoppedContainers {
  /**
   * Call it when a task's container has exited. If a backup has stopped it, this waits for the backup, calls `start`, and
   * returns true: the task goes on.
   */
  restart(containerId: string, start: () => Promise<void>, signal: AbortSignal): Promise<boolean>
  /** The task is shut down, so its container does not start again. */
  forget(containerId: string): Promise<void>
  isPaused(containerId: string): boolean
  isStopped(containerId: string): boolean
}

type Latch = PromiseWithResolvers<void>

/**
 * Pauses or stops containers for a backup, and makes sure that they continue. Each has a file `<id>.paused` or
 * `<id>.stopped` in the exec root meanwhile, by which the next daemon resumes it. Like the containers, these files do not
 * survive a reboot.
 */
export class Suspensions implements StoppedContainers {
  readonly #stopped = new Map<string, { readonly released: Latch; readonly restarted: Latch }>()
  readonly #paused = new Set<string>()

  constructor(
    private readonly dir: string,
    private readonly modules: SuspensionModules,
  ) {}

  /** Resumes what the last daemon had suspended. Call it after the engine has started, and before the agent does. */
  async recover(): Promise<void> {
    const known = new Set(this.modules.containers.list().map((c) => c.id))
    for (const file of await readdir(this.dir).catch(() => [])) {
      const [id = '', state] = file.split('.')
      if (!known.has(id)) await rm(join(this.dir, file), { force: true })
      else if (state === 'paused') await this.unpause(id)
      else this.#register(id).resolve()
    }
  }

  /** Call `unpause` afterwards, also if this fails. */
  async pause(id: string): Promise<void> {
    this.#paused.add(id)
    await this.#record(`${id}.paused`)
    await this.modules.containers.pause(id)
  }

  /** Never throws. */
  async unpause(id: string): Promise<void> {
    const { containers, logger } = this.modules
    this.#paused.delete(id)
    try {
      if (containers.list().some((c) => c.id === id && c.state.status === 'paused')) await containers.unpause(id)
      await rm(join(this.dir, `${id}.paused`), { force: true })
    } catch (e) {
      logger.error('failed to unpause container after backup', { containerId: id, error: String(e) })
    }
  }

  /** Stops the container of a running task. Call `start` afterwards, also if this fails. */
  async stop(id: string, timeoutSeconds: number): Promise<void> {
    await this.#record(`${id}.stopped`)
    this.#register(id)
    try {
      await this.modules.containers.stop(id, { timeoutSeconds })
    } catch (e) {
      // It has exited by itself, which is for the task's restart policy to handle.
      if (isKind(e, 'notModified') || isKind(e, 'notFound')) await this.forget(id)
      else throw e
    }
  }

  isPaused(id: string): boolean {
    return this.#paused.has(id)
  }

  isStopped(id: string): boolean {
    return this.#stopped.has(id)
  }

  /** Lets the task's controller start the container again, and waits for that. Never throws. */
  async start(id: string): Promise<void> {
    const entry = this.#stopped.get(id)
    if (!entry) return
    entry.released.resolve()
    const timeout = this.modules.clock.after(RESTART_TIMEOUT_MS, entry.restarted.resolve)
    await entry.restarted.promise
    timeout.cancel()
  }

  async restart(id: string, start: () => Promise<void>, signal: AbortSignal): Promise<boolean> {
    const entry = this.#stopped.get(id)
    if (!entry) return false
    await unlessAborted(entry.released.promise, signal)
    if (this.#stopped.get(id) !== entry) return false
    try {
      await start()
    } finally {
      await this.forget(id)
    }
    return true
  }

  async forget(id: string): Promise<void> {
    const entry = this.#stopped.get(id)
    if (!entry) return
    this.#stopped.delete(id)
    try {
      await rm(join(this.dir, `${id}.stopped`), { force: true })
    } finally {
      entry.released.resolve()
      entry.restarted.resolve()
    }
  }

  #register(id: string): Latch {
    const released = Promise.withResolvers<void>()
    this.#stopped.set(id, { released, restarted: Promise.withResolvers<void>() })
    return released
  }

  async #record(file: string): Promise<void> {
    await mkdir(this.dir, { recursive: true, mode: 0o700 })
    await writeFile(join(this.dir, file), '')
  }
}
