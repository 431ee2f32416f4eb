import { type Clock, conflict, notFound, unavailable } from '../../common/index.js'
import { KeyedWaiters } from '../client/waiters.js'
import { Build, type BuildDeps, type BuildRequest } from './build.js'
import { Progress } from './progress.js'
import type { BuildOutcome } from './result.js'

/**
 * How long progress is kept for a build that has not begun or has ended. Clients ask for it over another connection,
 * which may be early or late.
 */
const PROGRESS_TTL_MS = 60_000

/** What the client passes to Return: the outcome to export (null for nothing). An error cancels the build. */
export interface ClientReturn {
  readonly outcome: BuildOutcome | null
}

/** Is notified when a build starts. The returned function is called when the build has stopped completely. */
export interface Recorder {
  begin(build: Build): (ended: { readonly error: unknown }) => void
}

interface ActiveBuild {
  readonly build: Build
  readonly verdict: Promise<ClientReturn>
  readonly decide: (verdict: ClientReturn | Promise<ClientReturn>) => void
}

/** The running builds, by their client-chosen refs. */
export class Builds {
  readonly #active = new Map<string, ActiveBuild>()
  readonly #progress = new Map<string, Progress>()
  readonly #running = new Set<Promise<unknown>>()
  readonly #waiters: KeyedWaiters
  #isStopping = false

  constructor(
    private readonly place: BuildDeps,
    private readonly clock: Clock,
    private readonly recorder: Recorder,
  ) {
    this.#waiters = new KeyedWaiters(clock)
  }

  /** Runs a build from start to end. `fn` produces the response to its client. */
  run<T>(request: BuildRequest, fn: (build: Build, verdict: Promise<ClientReturn>) => Promise<T>): Promise<T> {
    if (this.#isStopping) throw unavailable('stopping', 'this daemon is stopping')
    if (this.#active.has(request.ref)) throw conflict('buildExists', `build ${request.ref} already exists`)
    let decide: ActiveBuild['decide'] = () => {}
    const verdict = new Promise<ClientReturn>((resolve) => {
      // Only the first decision counts. Nobody waits for one that is rejected later, so its error is dropped.
      decide = (v) => {
        if (v instanceof Promise) v.catch(() => {})
        resolve(v)
      }
    })
    verdict.catch(() => {})
    const build = new Build(request, this.progressOf(request.ref), this.place)
    build.signal.addEventListener('abort', () => decide(Promise.reject(build.signal.reason)), { once: true })
    this.#active.set(request.ref, { build, verdict, decide })
    this.#waiters.notify(request.ref)
    const record = this.recorder.begin(build)
    const running = (async () => {
      let error: unknown = null
      try {
        return await fn(build, verdict)
      } catch (caught) {
        error = caught
        throw caught
      } finally {
        this.#active.delete(request.ref)
        await build.close()
        record({ error })
        this.clock.after(PROGRESS_TTL_MS, () => this.#progress.delete(request.ref))
      }
    })()
    const settled = running.catch(() => {}).finally(() => this.#running.delete(settled))
    this.#running.add(settled)
    return running
  }

  /**
   * A build by its name. Waits if it is not there yet, since calls about a build arrive beside the one that opens it.
   * @throws notFound `noBuild`
   */
  async get(ref: string): Promise<ActiveBuild> {
    const open = this.#active.get(ref) ?? (await this.#waiters.wait(ref, () => this.#active.get(ref)))
    if (!open) throw notFound('noBuild', `there is no build ${ref}, or it has ended`)
    return open
  }

  isRunning(ref: string): boolean {
    return this.#active.has(ref)
  }

  /** The progress of a build that is there or is still to come. */
  progressOf(ref: string): Progress {
    return this.#progress.getOrInsertComputed(ref, () => new Progress(this.clock))
  }

  /** Drops the progress of a build that never started, when its reader has disconnected. */
  forget(ref: string): void {
    if (!this.#active.has(ref) && this.#progress.get(ref)?.isUntouched) this.#progress.delete(ref)
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    for (const { build } of this.#active.values()) build.abort(unavailable('stopping', 'this daemon is stopping'))
    await Promise.all(this.#running)
  }
}
