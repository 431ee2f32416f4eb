import type { Duplex } from 'node:stream'
import type { LogDeletions, LogPolicy } from '#proto'
import type { Clock, Logger, Timer } from '../../common/index.js'
import type { EventService } from '../../engine/index.js'
import { Collectors, type LogContainers } from './collectors.js'
import { Appender, type LogPaths, scan } from './log-program.js'
import { LogSession } from './log-session.js'
import { EXPIRE_INTERVAL_MS, SYNC_DELAY_MS } from './options.js'
import { RetentionState } from './retention-state.js'
import { SegmentStore } from './segment-store.js'

export interface NodeLogsModules {
  readonly containers: LogContainers
  readonly events: Pick<EventService, 'listen'>
  readonly clock: Clock
  readonly logger: Logger
}

/** A node's part of log retention and search (docs/internals/log-retention.md). */
export class NodeLogs {
  readonly #store: SegmentStore
  readonly #collectors: Collectors
  readonly #sessions = new Set<LogSession>()
  #loaded: Promise<void> = Promise.resolve()
  #stopListening: (() => void) | null = null
  #expiry: Timer | null = null
  #syncTimer: Timer | null = null
  #lastError = ''

  constructor(
    private readonly paths: LogPaths,
    private readonly modules: NodeLogsModules,
  ) {
    this.#store = new SegmentStore(paths.dir, new RetentionState(paths.dir, modules), modules.logger)
    this.#collectors = new Collectors({ ...modules, store: this.#store, appender: new Appender(paths, modules.clock) })
    this.#store.changed.on(() => this.#syncLater())
  }

  /** Must precede the agent's start, which may remove containers. The segments are loaded in the background. */
  async start(): Promise<void> {
    const store = this.#store
    await store.state.load()
    this.#loaded = store.mutex.run(() => store.load())
    this.#stopListening = this.modules.events.listen((event) => {
      try {
        this.#collectors.handleEvent(event)
      } catch (caught) {
        this.#report(caught)
      }
    })
    await this.#applyPolicy()
  }

  /** Serves a tunnel from a manager. */
  accept(connection: Duplex): void {
    const session = new LogSession(connection, {
      ...this.modules,
      paths: this.paths,
      store: this.#store,
      configure: (policy) => this.#configure(policy),
      applyDeletions: (deletions) => this.#applyDeletions(deletions),
      scanCount: () => [...this.#sessions].filter(({ isScanning }) => isScanning).length,
    })
    this.#sessions.add(session)
    void this.#loaded.then(() => session.run()).finally(() => this.#sessions.delete(session))
  }

  /** @throws invalid `badPattern` */
  async checkPattern(pattern: string): Promise<void> {
    await scan(this.paths, { pattern, untilMs: 0, tail: 0, ranges: [] }).next()
  }

  /** Deletes all kept lines. A node outside the swarm would learn of no deletion. */
  async leave(): Promise<void> {
    for (const session of this.#sessions) session.close()
    await this.#store.mutex.run(async () => {
      await this.#store.clear()
      await this.#applyPolicy()
    })
  }

  async stop(): Promise<void> {
    this.#stopListening?.()
    for (const session of this.#sessions) session.close()
    this.#collectors.flush()
    await this.#store.mutex.run(() => this.#collectors.stop())
    this.#expiry?.cancel()
    this.#syncTimer?.cancel()
    await this.#sync()
  }

  #configure(policy: LogPolicy): Promise<void> {
    return this.#store.mutex.run(async () => {
      this.#store.state.policy = policy
      await this.#applyPolicy()
      await this.#prune()
    })
  }

  #applyPolicy(): Promise<void> {
    const { state, mutex } = this.#store
    this.#expiry?.cancel()
    if (state.isEnabled)
      this.#expiry = this.modules.clock.every(EXPIRE_INTERVAL_MS, () => void mutex.run(() => this.#prune()))
    return this.#collectors.applyPolicy()
  }

  #applyDeletions(deletions: LogDeletions): Promise<void> {
    const store = this.#store
    return store.mutex.run(async () => {
      const services = store.state.addDeletions(deletions)
      if (services.length > 0) {
        await this.#collectors.restart(services)
        this.#syncLater()
      }
      // Also for known deletions: a node that has failed to remove the files must not answer a search.
      if (deletions.deletions.length > 0) await store.prune()
    })
  }

  async #prune(): Promise<void> {
    try {
      await this.#store.prune()
      await this.#store.state.save()
    } catch (caught) {
      this.#report(caught)
    }
  }

  #syncLater(): void {
    this.#syncTimer ??= this.modules.clock.after(SYNC_DELAY_MS, () => {
      this.#syncTimer = null
      void this.#sync()
    })
  }

  async #sync(): Promise<void> {
    try {
      await this.#store.sync()
      await this.#store.mutex.run(() => this.#store.state.save())
    } catch (caught) {
      this.#report(caught)
    }
  }

  /** Logs an error of background work, unless it repeats the last one. */
  #report(caught: unknown): void {
    const error = String(caught)
    if (error !== this.#lastError) this.modules.logger.warn('failed to maintain the kept logs', { error })
    this.#lastError = error
  }
}
