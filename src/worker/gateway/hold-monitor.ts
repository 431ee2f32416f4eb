import type { ServedDomain } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { RouteStats } from './contract.js'
import { HOLD_POLL_MS } from './options.js'

export interface HoldMonitorModules {
  readonly clock: Clock
  readonly stats: () => Promise<readonly RouteStats[]>
  /** Called when `drainedIds` has changed. */
  readonly onChange: () => void
}

/** Finds the leader's holds whose routes have no running request, so that it can stop the tasks that wait for that. */
export class HoldMonitor {
  #ids: ReadonlySet<string> = new Set()
  #drainedIds: string[] = []
  #timer: Timer | null = null
  #isStopped = false

  constructor(private readonly modules: HoldMonitorModules) {}

  get drainedIds(): string[] {
    return this.#drainedIds
  }

  /** To be called when the proxy has applied the domains. */
  update(domains: readonly ServedDomain[]): void {
    this.#ids = new Set(
      domains.flatMap(({ routes }) => routes.flatMap(({ hold, closure }) => (hold ?? closure)?.id ?? [])),
    )
    this.#setDrained(this.#drainedIds)
    if (this.#drainedIds.length < this.#ids.size) this.#pollAfter(0)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #pollAfter(ms: number): void {
    this.#timer?.cancel()
    if (!this.#isStopped) this.#timer = this.modules.clock.after(ms, () => void this.#poll())
  }

  async #poll(): Promise<void> {
    // A proxy that does not answer is being reloaded.
    const all = await this.modules.stats().catch(() => null)
    const holds = all?.flatMap(({ hold }) => (hold?.id ? hold : [])) ?? []
    const busy = new Set(holds.filter((hold) => hold.runningRequests > 0).map((hold) => hold.id))
    this.#setDrained([...this.#drainedIds, ...holds.map((hold) => hold.id).filter((id) => !busy.has(id))])
    const awaited = all ? busy : this.#ids
    if ([...awaited].some((id) => !this.#drainedIds.includes(id))) this.#pollAfter(HOLD_POLL_MS)
  }

  #setDrained(ids: readonly string[]): void {
    const next = [...new Set(ids)].filter((id) => this.#ids.has(id))
    if (next.join() === this.#drainedIds.join()) return
    this.#drainedIds = next
    this.modules.onChange()
  }
}
