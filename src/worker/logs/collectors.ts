import type { Clock, Logger, Timer } from '../../common/index.js'
import type { EngineEvent, LocalLog } from '../../engine/index.js'
import { ContainerCollector } from './container-collector.js'
import type { Appender } from './log-program.js'
import { COLLECT_DELAY_MS } from './options.js'
import { isTaskOrGateway, type NamedContainer } from './origin.js'
import type { SegmentStore } from './segment-store.js'

/** What log retention needs of the engine. */
export interface LogContainers {
  list(): readonly NamedContainer[]
  get(id: string): NamedContainer
  localLog(id: string): LocalLog | null
}

interface Modules {
  readonly store: SegmentStore
  readonly appender: Appender
  readonly containers: LogContainers
  readonly clock: Clock
  readonly logger: Logger
}

/** Runs a collector for each task and for the gateway, round-robin, while retention is on. */
export class Collectors {
  /** By container id. */
  readonly #collectors = new Map<string, ContainerCollector>()
  /** Those that wait for the timer, and those that wait for the lock. */
  readonly #delayed = new Set<ContainerCollector>()
  readonly #queued = new Set<ContainerCollector>()
  #timer: Timer | null = null
  /** Those whose last attempt has failed. Only the first failure is logged. */
  readonly #failing = new WeakSet<ContainerCollector>()

  constructor(private readonly modules: Modules) {}

  /** Follows a new policy. The caller holds the store's lock, as for `restart` and `stop`. */
  async applyPolicy(): Promise<void> {
    if (!this.modules.store.state.isEnabled) return this.stop()
    for (const collector of this.#collectors.values()) collector.applyPolicy()
    for (const container of this.modules.containers.list()) this.#add(container)
  }

  /** Collects these services again after a deletion, which may have removed later lines too. */
  async restart(serviceNames: readonly string[]): Promise<void> {
    for (const collector of [...this.#collectors.values()])
      if (collector.origin && serviceNames.includes(collector.origin.service!.name)) await this.#remove(collector)
    await this.applyPolicy()
  }

  handleEvent({ type, action, actorId }: Pick<EngineEvent, 'type' | 'action' | 'actorId'>): void {
    if (type !== 'container' || !this.modules.store.state.isEnabled) return
    if (action === 'start') this.#add(this.modules.containers.get(actorId))
    const collector = this.#collectors.get(actorId)
    if (!collector || (action !== 'die' && action !== 'destroy')) return
    collector.isRemoved ||= action === 'destroy'
    collector.checkFiles()
    this.#schedule(collector, true)
  }

  /** Queues the collectors that wait for the timer. */
  flush(): void {
    this.#timer?.cancel()
    this.#timer = null
    for (const collector of this.#delayed) this.#schedule(collector, true)
  }

  async stop(): Promise<void> {
    for (const collector of [...this.#collectors.values()]) await this.#remove(collector)
    this.modules.appender.stop()
  }

  #add(container: NamedContainer): void {
    if (this.#collectors.has(container.id) || !isTaskOrGateway(container)) return
    const log = this.modules.containers.localLog(container.id)
    if (!log) return
    const modules = { ...this.modules, schedule: this.#schedule.bind(this) }
    this.#collectors.set(container.id, new ContainerCollector(container, log, modules))
  }

  async #remove(collector: ContainerCollector): Promise<void> {
    this.#collectors.delete(collector.container.id)
    await collector.close()
  }

  #schedule(collector: ContainerCollector, isUrgent: boolean): void {
    if (!isUrgent) {
      this.#delayed.add(collector)
      this.#timer ??= this.modules.clock.after(COLLECT_DELAY_MS, () => this.flush())
      return
    }
    this.#delayed.delete(collector)
    if (this.#queued.has(collector)) return
    this.#queued.add(collector)
    void this.modules.store.mutex.run(() => this.#collect(collector))
  }

  async #collect(collector: ContainerCollector): Promise<void> {
    const { store, clock, logger } = this.modules
    const { isRemoved, container } = collector
    this.#queued.delete(collector)
    if (this.#collectors.get(container.id) !== collector) return
    try {
      const hasMore = await collector.collect()
      this.#failing.delete(collector)
      if (hasMore) return this.#schedule(collector, true)
    } catch (caught) {
      if (!this.#failing.has(collector))
        logger.warn("failed to keep a container's log", { container: container.name, error: String(caught) })
      this.#failing.add(collector)
      // The open files of a removed container would keep a full disk full.
      if (!isRemoved) this.#schedule(collector, false)
      else if (collector.origin) store.state.addGap(collector.gapUntil(clock.now()))
    }
    if (isRemoved) await this.#remove(collector)
  }
}
