import type { Clock, Logger } from '../../common/index.js'
import { notFound } from '../../common/index.js'
import { PluginClient, RETRY_WAITS_MS } from './client.js'
import { findPlugin, type PluginDirs, pluginNames } from './discovery.js'

/** How long the activation of a plugin may take, in ms. */
const ACTIVATE_TIMEOUT_MS = 30_000
/** How long a plugin may take to appear in lists, in ms. A slower one is left out. */
const LIST_TIMEOUT_MS = 5_000

/** An enabled plugin that Shoal runs itself. */
export interface ManagedPlugin {
  /** With its tag: "vendor/name:latest". */
  readonly name: string
  readonly client: PluginClient
  /** What its configuration says that it implements, such as "VolumeDriver". */
  readonly implements: readonly string[]
  /** Translates a path that the plugin sees to the host's. */
  readonly hostPath: (path: string) => Promise<string>
  /** When its process started. */
  readonly startedMs?: number
}

/** A plugin that answers, managed or not. */
export interface PluginHandle {
  readonly name: string
  readonly client: PluginClient
  readonly hostPath: (path: string) => Promise<string>
  /** When its process started. Only known for managed plugins. */
  readonly startedMs?: number
}

/**
 * All plugins of this host: the managed ones, and those that others run, which are found by their sockets and spec
 * files.
 */
export class Plugins {
  readonly #managed = new Map<string, ManagedPlugin>()
  /** Managed plugins that do not run. Nobody waits for them. */
  readonly #dropped = new Set<string>()
  readonly #clients = new Map<string, PluginClient>()
  readonly #listeners = new Set<() => void>()

  constructor(
    private readonly dirs: PluginDirs,
    private readonly modules: { readonly clock: Clock; readonly logger: Logger },
  ) {}

  add(plugin: ManagedPlugin): void {
    this.#managed.set(plugin.name, plugin)
    this.#dropped.delete(plugin.name)
    for (const listener of this.#listeners) listener()
  }

  /** Calls the listener whenever a managed plugin has started. Returns the function that unsubscribes. */
  onAdd(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  drop(name: string): void {
    this.#managed.delete(name)
    this.#dropped.add(name)
  }

  /** Waits for a plugin that is still starting, as dockerd does. Also resolves on timeout. */
  async waitForPlugin(name: string): Promise<void> {
    for (const wait of RETRY_WAITS_MS) {
      if (this.#managed.has(this.canonical(name)) || this.#dropped.has(name) || this.#dropped.has(`${name}:latest`))
        return
      if (await this.#legacy(name)) return
      await this.modules.clock.sleep(wait)
    }
  }

  /** "vendor/name:latest" for "vendor/name", if there is such a managed plugin. */
  canonical(name: string): string {
    return !this.#managed.has(name) && this.#managed.has(`${name}:latest`) ? `${name}:latest` : name
  }

  /**
   * Finds a plugin by its name. `retry`: waits for one that is being restarted. @throws notFound `noSuchPlugin` if
   * there is none that implements `subsystem`
   */
  async get(name: string, subsystem: string, retry = true): Promise<PluginHandle> {
    const managed = this.#managed.get(this.canonical(name))
    if (managed) {
      if (!managed.implements.includes(subsystem)) throw this.#missing(name)
      return managed
    }
    const client = await this.#legacy(name)
    if (!client) throw this.#missing(name)
    const subsystems = await client.implements({ timeoutMs: retry ? ACTIVATE_TIMEOUT_MS : LIST_TIMEOUT_MS, retry })
    if (!subsystems.includes(subsystem)) throw this.#missing(name)
    return { name, client, hostPath: async (path) => path }
  }

  /** The names of all plugins that implement `subsystem`, and warnings for those that could not be queried. */
  async list(subsystem: string): Promise<{ readonly names: readonly string[]; readonly warnings: readonly string[] }> {
    const names = [...this.#managed.values()].filter((p) => p.implements.includes(subsystem)).map((p) => p.name)
    const warnings: string[] = []
    await Promise.all(
      (await pluginNames(this.dirs)).map(async (name) => {
        try {
          const client = await this.#legacy(name)
          if ((await client?.implements({ timeoutMs: LIST_TIMEOUT_MS }))?.includes(subsystem)) names.push(name)
        } catch (caught) {
          warnings.push((caught as Error).message)
        }
      }),
    )
    return { names: names.sort(), warnings }
  }

  async #legacy(name: string): Promise<PluginClient | null> {
    const address = await findPlugin(this.dirs, name)
    if (!address) {
      this.#clients.delete(name)
      return null
    }
    const known = this.#clients.get(name)
    if (known && JSON.stringify(known.address) === JSON.stringify(address)) return known
    const client = new PluginClient(name, address, this.modules.clock)
    this.#clients.set(name, client)
    return client
  }

  #missing(name: string): Error {
    return notFound('noSuchPlugin', `plugin "${name}" not found`, { plugin: name })
  }
}
