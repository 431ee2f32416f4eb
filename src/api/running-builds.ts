import type { BuildSummary } from '../buildkit/index.js'
import type { BuildJson } from '../common/api/builds.js'
import { conflict, newHexId, shortId } from '../common/index.js'
import { printable } from '../common/printable.js'
import type { ApiModules } from './contract.js'

/** The code of the error of a build that an admin has cancelled. */
export const BUILD_CANCELLED = 'buildCancelled'

interface RunningBuild {
  readonly user: string
  readonly startedMs: number
  readonly summary: () => BuildSummary
  readonly cancel: AbortController
}

/** The builds that this daemon runs, of all users and of both builders. */
export class RunningBuilds {
  readonly #byId = new Map<string, RunningBuild>()

  constructor(private readonly modules: Pick<ApiModules, 'clock' | 'facts'>) {}

  /** Lists a build while it runs. The signal aborts when an admin cancels it. */
  async run<T>(user: string, summary: () => BuildSummary, build: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const id = shortId(newHexId())
    const cancel = new AbortController()
    this.#byId.set(id, { user, startedMs: this.modules.clock.now(), summary, cancel })
    try {
      return await build(cancel.signal)
    } catch (caught) {
      cancel.signal.throwIfAborted()
      throw caught
    } finally {
      this.#byId.delete(id)
    }
  }

  list(): BuildJson[] {
    return [...this.#byId].map(([id, { user, startedMs, summary }]) => {
      const { stack, images, steps } = summary()
      return {
        ID: id,
        Node: this.modules.facts.name,
        User: user,
        Stack: stack,
        Images: images,
        StartedAt: new Date(startedMs).toISOString(),
        Steps: steps,
      }
    })
  }

  /** Cancels a build in the name of a user. Returns what it was for, or null if it does not run here. */
  cancel(id: string, user: string): BuildSummary | null {
    const build = this.#byId.get(id)
    const summary = build?.summary() ?? null
    build?.cancel.abort(conflict(BUILD_CANCELLED, `the build was cancelled by an admin (${printable(user, 100)})`))
    return summary
  }
}
