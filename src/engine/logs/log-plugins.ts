import { open, rm } from 'node:fs/promises'
import { conflict, isKind, ShoalError, type Timer, unlessAborted } from '../../common/index.js'
import type { LiveContainer, PluginHandle } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { ContainerIndex } from '../container/container-index.js'
import type { RecordStore } from '../container/record.js'
import type { EngineModules, LogEntry, LogQuery } from '../contract.js'
import { isPluginDriver, LOG_DRIVERS, refuseDriver } from './drivers.js'
import { canReadLogs, createFifo, readLogs, startLogging, stopLogging } from './plugin-protocol.js'

const SUBSYSTEM = 'LogDriver'
const RECONNECT_INTERVAL_MS = 5_000

interface Modules extends Pick<EngineModules, 'clock' | 'logger' | 'plugins'> {
  readonly registry: ContainerIndex
  readonly store: RecordStore
}

/**
 * Connects the shims of containers to log driver plugins (docs/internals/logs.md, "Plugins"). Does nothing for containers
 * with a built-in driver. Only a container's start waits for its plugin.
 */
export class LogPlugins {
  readonly #starting = new Map<Container, AbortController>()
  readonly #stopping = new Map<Container, Promise<void>>()
  readonly #reconnecting = new Set<Container>()
  #retry: Timer | null = null
  #unsubscribe: (() => void) | null = null

  constructor(private readonly modules: Modules) {}

  /** Reconnects running containers to plugins that have restarted, now and later. */
  start(): void {
    this.#unsubscribe = this.modules.plugins.onAdd(() => this.#reconnectAll())
    this.#reconnectAll()
  }

  /** Waits for StopLogging, in which plugins send their last lines. */
  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#unsubscribe = null
    this.#retry?.cancel()
    await Promise.all(this.#stopping.values())
  }

  /** The built-in drivers and the enabled plugins. */
  async drivers(): Promise<string[]> {
    return [...LOG_DRIVERS, ...(await this.modules.plugins.list(SUBSYSTEM)).names]
  }

  /** @throws invalid unless the driver is built in or an enabled plugin */
  async check(driver = ''): Promise<void> {
    if (isPluginDriver(driver)) await this.#find(driver)
  }

  /** Before the shim is created: asks whether the plugin serves `logs`, or the local cache does. */
  prepare(container: Container): Promise<void> {
    return this.#duringStart(container, async (plugin, signal) => {
      // Plugins keep their state by container id, so the last run's StopLogging has to come first.
      this.disconnect(container)
      await unlessAborted(Promise.resolve(this.#stopping.get(container)), signal)
      container.record.pluginReadsLogs = await unlessAborted(canReadLogs(plugin), signal)
    })
  }

  /** Before the process starts. Call `disconnect` also if this fails. */
  connect(container: Container, live: LiveContainer): Promise<void> {
    return this.#duringStart(container, async (plugin, signal) => {
      const fifo = await createFifo(plugin)
      container.record.logStream = { fifo, pluginStartedMs: plugin.startedMs }
      await this.modules.store.putNoSync(container.record)
      await live.connectLog(fifo)
      await unlessAborted(startLogging(plugin, fifo, container), signal)
    })
  }

  /** Fails a start that is waiting for the plugin. */
  cancelStart(container: Container): void {
    this.#starting.get(container)?.abort(conflict('removing', 'the container is being removed'))
  }

  /** After the shim's last write: calls StopLogging in the background. The caller stores the record. */
  disconnect(container: Container): void {
    const { logStream } = container.record
    if (!logStream) return
    delete container.record.logStream
    this.#stopping.set(
      container,
      this.#close(container, logStream.fifo).finally(() => this.#stopping.delete(container)),
    )
  }

  /**
   * Reads the log of a container whose plugin implements ReadLogs. A plugin may delete its copy at StopLogging, as Loki's
   * does, so the cache serves a stopped container of which the plugin has no line.
   */
  async *read(
    container: Container,
    query: LogQuery,
    signal: AbortSignal,
    readCache: () => AsyncGenerator<LogEntry>,
  ): AsyncGenerator<LogEntry> {
    let isEmpty = true
    for await (const entry of this.#readPlugin(container, query, signal)) {
      isEmpty = false
      yield entry
    }
    if (isEmpty && !container.record.logStream) yield* readCache()
  }

  async *#readPlugin(container: Container, query: LogQuery, signal: AbortSignal): AsyncGenerator<LogEntry> {
    const plugin = await this.#find(driverOf(container))
    await this.#stopping.get(container)
    if (container.record.logStream) return yield* readLogs(plugin, container, query, signal)
    // Plugins know a container only between StartLogging and StopLogging, so dockerd calls both for a stopped one too.
    const fifo = await createFifo(plugin)
    const writer = await open(fifo, 'r+')
    try {
      await startLogging(plugin, fifo, container)
      yield* readLogs(plugin, container, query, signal)
    } finally {
      await writer.close()
      await this.#close(container, fifo)
    }
  }

  #find(driver: string): Promise<PluginHandle> {
    return this.modules.plugins.get(driver, SUBSYSTEM, false).catch((caught: unknown) => {
      if (!isKind(caught, 'notFound')) throw caught
      return refuseDriver(driver)
    })
  }

  async #duringStart(
    container: Container,
    step: (plugin: PluginHandle, signal: AbortSignal) => Promise<void>,
  ): Promise<void> {
    if (!isPluginDriver(driverOf(container))) return
    const cancel = new AbortController()
    this.#starting.set(container, cancel)
    try {
      await step(await this.#find(driverOf(container)), cancel.signal)
    } catch (cause) {
      const { kind, message, fields } = ShoalError.from(cause)
      throw new ShoalError(kind, 'logPlugin', `failed to initialize logging driver: ${message}`, fields, { cause })
    } finally {
      this.#starting.delete(container)
    }
  }

  /** Never rejects. */
  async #close(container: Container, fifo: string): Promise<void> {
    await this.#find(driverOf(container))
      .then((plugin) => stopLogging(plugin, fifo))
      .finally(() => rm(fifo, { force: true }))
      .catch((caught: unknown) => this.#warn('failed to stop logging to plugin', container, caught))
  }

  #reconnectAll(): void {
    for (const container of this.modules.registry.all()) {
      const { live, record } = container
      if (!record.logStream) continue
      if (live && !this.#reconnecting.has(container)) void this.#reconnect(container, live)
      else if (live || this.#starting.has(container)) this.#retryLater()
    }
  }

  #retryLater(): void {
    if (!this.#unsubscribe) return
    this.#retry ??= this.modules.clock.after(RECONNECT_INTERVAL_MS, () => {
      this.#retry = null
      this.#reconnectAll()
    })
  }

  /** Does not take the container's lock, which a plugin that hangs must not hold. Never rejects. */
  async #reconnect(container: Container, live: LiveContainer): Promise<void> {
    const old = container.record.logStream!
    let unused: string | null = null
    this.#reconnecting.add(container)
    try {
      const plugin = await this.modules.plugins.get(driverOf(container), SUBSYSTEM, false)
      if (plugin.startedMs === old.pluginStartedMs) return
      const fifo = await createFifo(plugin)
      unused = fifo
      await live.connectLog(fifo)
      await startLogging(plugin, fifo, container)
      if (container.live !== live) return
      unused = null
      container.record.logStream = { fifo, pluginStartedMs: plugin.startedMs }
      await this.modules.store.putNoSync(container.record)
      await rm(old.fifo, { force: true })
    } catch (caught) {
      this.#warn('failed to reconnect to log plugin', container, caught)
      // A plugin that is enabled later causes the next attempt itself.
      if (!isKind(caught, 'notFound')) this.#retryLater()
    } finally {
      if (unused) await this.#close(container, unused)
      this.#reconnecting.delete(container)
    }
  }

  #warn(message: string, container: Container, caught: unknown): void {
    const error = ShoalError.from(caught).message
    this.modules.logger.warn(message, { containerId: container.id, plugin: driverOf(container), error })
  }
}

const driverOf = ({ record }: Container): string => record.hostConfig.LogConfig?.Type ?? ''
