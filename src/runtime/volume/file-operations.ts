import { conflict } from '../../common/index.js'

/** What an operation holds: the volumes that it mounts as `user`, or the active copy with the name `copy`. */
type Held = { readonly user: string } | { readonly copy: string }

interface Operation {
  readonly held: Held
  readonly abort: AbortController
  readonly done: Promise<unknown>
}

/**
 * The operations on the files of active copies, such as `volume cp` and `cp`. Unlike a container, one is cancelled when its
 * copy is to be sealed or retired, since the volume's tasks are stopped by then.
 */
export class FileOperations {
  readonly #running = new Set<Operation>()

  /** @param usersOf returns the users of all mounts of a copy */
  constructor(private readonly usersOf: (copy: string) => readonly string[]) {}

  /** Runs an operation. It has to unmount its volumes before it ends, and to end soon after its signal is aborted. */
  run<T>(held: Held, operate: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const abort = new AbortController()
    const done: Promise<T> = Promise.resolve(abort.signal)
      .then(operate)
      .finally(() => this.#running.delete(operation))
    const operation = { held, abort, done }
    this.#running.add(operation)
    return done
  }

  /** Whether the user of a mount is such an operation. */
  hasUser(user: string): boolean {
    return [...this.#running].some(({ held }) => 'user' in held && held.user === user)
  }

  holds(copy: string): boolean {
    return this.#on(copy).length > 0
  }

  /** Cancels the operations on the copy, and waits until they have ended. */
  async cancel(copy: string): Promise<void> {
    const operations = this.#on(copy)
    for (const { abort } of operations)
      abort.abort(conflict('copyGone', `volume ${copy} is being moved or replaced: repeat the command`))
    await Promise.allSettled(operations.map(({ done }) => done))
  }

  #on(copy: string): Operation[] {
    const users = this.usersOf(copy)
    return [...this.#running].filter(({ held }) => ('user' in held ? users.includes(held.user) : held.copy === copy))
  }
}
