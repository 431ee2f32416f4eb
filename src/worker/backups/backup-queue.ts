import type { BackupVolumeOperation } from '#proto'
import { Limiter, unlessAborted } from '../../common/index.js'

type Backup = Pick<BackupVolumeOperation, 'mode' | 'taskIds'>

/**
 * Runs a node's backups one at a time: two must not pause and unpause the same container, and each restic needs memory.
 * One whose command is slow lets the next begin, unless that would stop the command's container.
 */
export class BackupQueue {
  readonly #limiter = new Limiter(1)
  /** The promises never reject. */
  readonly #running = new Map<Backup, Promise<unknown>>()

  async run<T>(backup: Backup, work: (release: () => void) => Promise<T>, signal: AbortSignal): Promise<T> {
    for (;;) {
      const release = await this.#acquire(signal)
      const conflict = [...this.#running].find(
        ([other]) => backup.mode === 'stop' && other.taskIds.some((id) => backup.taskIds.includes(id)),
      )
      if (!conflict) {
        const result = work(release).finally(() => {
          this.#running.delete(backup)
          release()
        })
        this.#running.set(backup, Promise.allSettled([result]))
        return result
      }
      release()
      await unlessAborted(conflict[1], signal)
    }
  }

  #acquire(signal: AbortSignal): Promise<() => void> {
    return new Promise((resolve, reject) => {
      this.#limiter.run(() => new Promise<void>((release) => resolve(release)), signal).catch(reject)
    })
  }
}
