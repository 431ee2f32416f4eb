import { join } from 'node:path'
import { type Clock, conflict, Mutex, newHexId, notFound, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import {
  type LiveContainer,
  PluginClient,
  PluginDistribution,
  type Plugins,
  type TransferOptions,
} from '../../runtime/index.js'
import { RESTART_DELAY_MAX_MS, RESTART_DELAY_MIN_MS, RESTART_RESET_AFTER_MS } from '../container/restart-policy.js'
import type { EventService } from '../contract.js'
import {
  applySettings,
  checkPrivileges,
  defaultSettings,
  type PluginConfig,
  type PluginPrivilege,
  type PluginSettings,
  parsePluginConfig,
  privilegesOf,
} from './config.js'
import type { PluginProcesses, PluginToRun } from './process.js'
import { type PluginRecord, PluginStore } from './store.js'

/** How long a plugin may take to answer by default, in ms. */
const ENABLE_TIMEOUT_MS = 30_000
/**
 * The same when the daemon starts. A plugin that takes longer is tried again in the background, so that it does not
 * delay everything else.
 */
const STARTUP_TIMEOUT_MS = 10_000

/** From docker's names of what plugins implement to the subsystems of the plugin API. */
const SUBSYSTEMS: Readonly<Record<string, string>> = {
  authz: 'authz',
  logdriver: 'LogDriver',
  secretprovider: 'secretprovider',
  volumedriver: 'VolumeDriver',
}

/** A managed plugin, as the API shows it. */
export interface PluginView {
  readonly id: string
  readonly name: string
  readonly reference: string
  readonly enabled: boolean
  readonly config: PluginConfig
  readonly settings: PluginSettings
}

/** What managed plugins need of the engine. */
export interface PluginServiceModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly distribution: PluginDistribution
  readonly processes: PluginProcesses
  /** Where enabled plugins are found by those that use them. */
  readonly plugins: Plugins
  /** The drivers of all volumes, networks and running containers. */
  readonly driversInUse: () => ReadonlySet<string>
  readonly publish: EventService['publish']
}

interface Entry {
  readonly record: PluginRecord
  readonly lock: Mutex
  live: LiveContainer | null
  /** Ends the wait for the next restart. */
  restarting: AbortController | null
}

/**
 * Managed plugins. They are installed from a registry or a directory, and the engine runs them while they are enabled
 * (docs/internals/plugins.md).
 */
export class PluginService {
  readonly #entries = new Map<string, Entry>()
  readonly #store: PluginStore
  /** The names of plugins that are being installed, so that two requests cannot get the same one. */
  readonly #installing = new Set<string>()
  #isStopping = false

  constructor(
    private readonly options: { readonly root: string; readonly liveRestore: () => boolean },
    private readonly deps: PluginServiceModules,
  ) {
    this.#store = new PluginStore(options.root, deps.distribution, deps.logger)
  }

  /**
   * Adopts running plugins, starts those that should run, and ends those that should not. One that fails is tried again
   * in the background.
   */
  async start(): Promise<void> {
    for (const record of await this.#store.open())
      this.#entries.set(record.id, { record, lock: new Mutex(), live: null, restarting: null })
    await Promise.all(
      [...this.#entries.values()].map(async (e) => {
        const p = this.#toRun(e.record)
        if (!e.record.enabled) {
          this.deps.plugins.drop(e.record.name)
          return this.deps.processes.remove(p)
        }
        const live = await this.deps.processes.adopt(p)
        if (live) return this.#register(e, live)
        await this.deps.processes.remove(p)
        await this.#relaunch(e, RESTART_DELAY_MIN_MS, STARTUP_TIMEOUT_MS)
      }),
    )
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await Promise.all(
      [...this.#entries.values()].map(async (e) => {
        e.restarting?.abort()
        if (this.options.liveRestore()) return
        await e.lock.run(async () => {
          if (e.live) await this.deps.processes.stop(this.#toRun(e.record), e.live)
        })
      }),
    )
  }

  list(): PluginView[] {
    return [...this.#entries.values()]
      .map((e) => e.record)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map(view)
  }

  get(reference: string): PluginView {
    return view(this.#find(reference).record)
  }

  /** The name that a plugin gets: with its tag, and without docker.io. */
  nameOf(reference: string): string {
    return PluginDistribution.names(reference).familiar
  }

  /**
   * The privileges that a plugin requires. If its configuration cannot be fetched, the list is empty, as in dockerd.
   * The following pull reports the cause, and rejects a plugin that requires more than was granted.
   */
  async privileges(remote: string, options: TransferOptions): Promise<PluginPrivilege[]> {
    const config = await this.deps.distribution.config(remote, options).catch((e: unknown) => {
      if (!(e instanceof ShoalError) || e.kind === 'invalid') throw e
      this.deps.logger.warn('failed to fetch plugin privileges', { remote, reason: e.message })
      return null
    })
    return config === null ? [] : privilegesOf(parsePluginConfig(config))
  }

  async pull(
    remote: string,
    options: TransferOptions & { readonly name: string; readonly privileges: readonly PluginPrivilege[] },
  ): Promise<void> {
    const { familiar, full } = PluginDistribution.names(options.name || remote)
    await this.#install(familiar, async (tree) => {
      const pulled = await this.deps.distribution.pull(remote, tree, options)
      const config = parsePluginConfig(pulled.config)
      checkPrivileges(privilegesOf(config), options.privileges)
      return {
        name: familiar,
        reference: options.name ? PluginDistribution.names(remote).full : full,
        enabled: false,
        config,
        settings: defaultSettings(config),
      }
    })
    this.#emitEvent('pull', familiar)
  }

  async create(name: string, tar: AsyncIterable<Uint8Array>): Promise<void> {
    const { familiar, full } = PluginDistribution.names(name)
    await this.#install(familiar, async (tree) => {
      const config = parsePluginConfig(await this.#store.unpackContext(tar, tree))
      const { rootfs: _, ...rest } = config
      const packed = parsePluginConfig((await this.deps.distribution.pack(tree, rest)).config)
      return { name: familiar, reference: full, enabled: false, config: packed, settings: defaultSettings(packed) }
    })
    this.#emitEvent('create', familiar)
  }

  async #install(
    name: string,
    fill: (tree: string) => Promise<Omit<PluginRecord, 'version' | 'id' | 'tree'>>,
  ): Promise<void> {
    const isTaken = this.#installing.has(name) || [...this.#entries.values()].some((e) => e.record.name === name)
    if (isTaken) throw conflict('pluginExists', `plugin "${name}" already exists`, { name })
    this.#installing.add(name)
    try {
      const record = await this.#store.install(newHexId(), fill)
      this.#entries.set(record.id, { record, lock: new Mutex(), live: null, restarting: null })
    } finally {
      this.#installing.delete(name)
    }
  }

  async upgrade(
    reference: string,
    remote: string,
    options: TransferOptions & { readonly privileges: readonly PluginPrivilege[] },
  ): Promise<void> {
    const e = this.#find(reference)
    await this.#locked(e, async () => {
      if (e.record.enabled)
        throw conflict('pluginEnabled', `plugin must be disabled before upgrading: plugin ${e.record.name} is enabled`)
      await this.#store.replace(e.record, async (tree) => {
        const config = parsePluginConfig((await this.deps.distribution.pull(remote, tree, options)).config)
        checkPrivileges(privilegesOf(config), options.privileges)
        return { reference: PluginDistribution.names(remote).full, config, settings: defaultSettings(config) }
      })
    })
    this.#emitEvent('upgrade', e.record.name)
  }

  async push(reference: string, options: TransferOptions): Promise<void> {
    const { record } = this.#find(reference)
    await this.deps.distribution.push(record.name, this.#store.treeDir(record), options)
    this.#emitEvent('push', record.name)
  }

  /**
   * Starts the process, waits for its socket, and then writes the record: a plugin that is enabled on disk has answered
   * once.
   */
  async enable(reference: string, options: { readonly timeoutSeconds: number }): Promise<void> {
    const e = this.#find(reference)
    await this.#locked(e, async () => {
      if (e.record.enabled)
        throw conflict('pluginEnabled', `plugin ${e.record.name} is already enabled`, { name: e.record.name })
      const p = this.#toRun(e.record)
      const live = await this.deps.processes.launch(
        p,
        options.timeoutSeconds > 0 ? options.timeoutSeconds * 1000 : ENABLE_TIMEOUT_MS,
      )
      try {
        await this.#store.put({ ...e.record, enabled: true })
      } catch (caught) {
        await this.deps.processes.remove(p)
        throw caught
      }
      e.record.enabled = true
      this.#register(e, live)
    })
    this.#emitEvent('enable', e.record.name)
  }

  /** Writes the record, and then ends the process. After a crash in between, the next start ends it. */
  async disable(reference: string, options: { readonly force: boolean }): Promise<void> {
    const e = this.#find(reference)
    await this.#locked(e, async () => {
      if (!e.record.enabled)
        throw conflict('pluginDisabled', `plugin ${e.record.name} is already disabled`, { name: e.record.name })
      if (!options.force) this.#checkUnused(e.record)
      await this.#disable(e)
    })
    this.#emitEvent('disable', e.record.name)
  }

  async #disable(e: Entry): Promise<void> {
    await this.#store.put({ ...e.record, enabled: false })
    e.record.enabled = false
    e.restarting?.abort()
    this.deps.plugins.drop(e.record.name)
    const p = this.#toRun(e.record)
    const { live } = e
    e.live = null
    if (live) await this.deps.processes.stop(p, live)
    else await this.deps.processes.remove(p)
  }

  async remove(reference: string, options: { readonly force: boolean }): Promise<PluginView> {
    const e = this.#find(reference)
    await this.#locked(e, async () => {
      if (e.record.enabled && !options.force)
        throw conflict('pluginEnabled', `plugin ${e.record.name} is enabled; disable it first, or use force`, {
          name: e.record.name,
        })
      if (!options.force) this.#checkUnused(e.record)
      if (e.record.enabled) await this.#disable(e)
      await this.#store.remove(e.record)
      this.#entries.delete(e.record.id)
    })
    this.#emitEvent('remove', e.record.name)
    return view(e.record)
  }

  async set(reference: string, changes: readonly string[]): Promise<void> {
    const e = this.#find(reference)
    await this.#locked(e, async () => {
      if (e.record.enabled)
        throw conflict(
          'pluginEnabled',
          `cannot set on an active plugin, disable plugin ${e.record.name} before setting`,
        )
      const settings = applySettings(e.record.config, e.record.settings, changes)
      await this.#store.put({ ...e.record, settings })
      e.record.settings = settings
    })
  }

  /** Makes one change of a plugin at a time. If the plugin was removed meanwhile, a waiting change fails. */
  #locked<T>(e: Entry, change: () => Promise<T>): Promise<T> {
    return e.lock.run(async () => {
      if (this.#entries.get(e.record.id) !== e)
        throw notFound('noSuchPlugin', `plugin "${e.record.name}" not found`, { plugin: e.record.name })
      return change()
    })
  }

  #find(reference: string): Entry {
    const all = [...this.#entries.values()]
    const tagged = /:[^/]+$/.test(reference) ? reference : `${reference}:latest`
    const byName = all.find((e) => e.record.name === tagged || e.record.reference === tagged)
    if (byName) return byName
    const byId =
      reference.length >= 1 && /^[0-9a-f]+$/.test(reference) ? all.filter((e) => e.record.id.startsWith(reference)) : []
    if (byId.length > 1) throw conflict('ambiguousPlugin', `multiple plugins found with the id prefix "${reference}"`)
    if (byId.length === 1) return byId[0]!
    throw notFound('noSuchPlugin', `plugin "${reference}" not found`, { plugin: reference })
  }

  #checkUnused(record: PluginRecord): void {
    if (this.deps.driversInUse().has(record.name))
      throw conflict(
        'pluginInUse',
        `plugin ${record.name} is in use: volumes, networks or running containers have it as their driver; remove them, or use force`,
        {
          name: record.name,
        },
      )
  }

  #toRun(record: PluginRecord): PluginToRun {
    const { id, name, config, settings } = record
    return { id, name, config, settings, dir: this.#store.dir(id), rootfs: join(this.#store.treeDir(record), 'rootfs') }
  }

  /** Registers a running plugin and monitors it for exit. */
  #register(e: Entry, live: LiveContainer): void {
    const p = this.#toRun(e.record)
    e.live = live
    this.deps.plugins.add({
      name: p.name,
      client: new PluginClient(p.name, { socket: this.deps.processes.socket(p) }, this.deps.clock),
      implements: p.config.Interface.Types.flatMap((t) => SUBSYSTEMS[/^docker\.([a-z]+)\//.exec(t)?.[1] ?? ''] ?? []),
      hostPath: (path) => this.deps.processes.hostPath(p, path),
      startedMs: live.startedAtMs,
    })
    const sinceMs = this.deps.clock.monotonic()
    void live.exited
      .then(async (exit) => {
        if (e.live !== live || this.#isStopping) return
        e.live = null
        this.deps.logger.warn('plugin exited unexpectedly; restarting', {
          plugin: p.name,
          exitCode: exit.exitCode,
        })
        const ran = this.deps.clock.monotonic() - sinceMs
        await this.deps.processes.remove(p)
        const delay = ran >= RESTART_RESET_AFTER_MS ? RESTART_DELAY_MIN_MS : RESTART_DELAY_MIN_MS * 5
        await this.#scheduleRestart(e, delay)
      })
      .catch((caught: unknown) =>
        this.deps.logger.error('failed to restart plugin', { plugin: p.name, error: String(caught) }),
      )
  }

  async #scheduleRestart(e: Entry, delayMs: number): Promise<void> {
    const stop = new AbortController()
    e.restarting = stop
    await this.deps.clock.sleep(delayMs, stop.signal).catch(() => {}) // an aborted wait is noticed below
    if (!stop.signal.aborted && !this.#isStopping) await this.#relaunch(e, delayMs)
  }

  /** Restarts a plugin with exponential backoff until it runs or is disabled. Never throws. */
  async #relaunch(e: Entry, lastDelayMs: number, timeoutMs = ENABLE_TIMEOUT_MS): Promise<void> {
    try {
      await e.lock.run(async () => {
        if (!e.record.enabled || e.live) return
        this.#register(e, await this.deps.processes.launch(this.#toRun(e.record), timeoutMs))
      })
    } catch (caught) {
      this.deps.logger.error('failed to start enabled plugin', {
        plugin: e.record.name,
        error: ShoalError.from(caught).message,
      })
      void this.#scheduleRestart(e, Math.min(lastDelayMs * 2, RESTART_DELAY_MAX_MS))
    }
  }

  #emitEvent(action: string, name: string): void {
    this.deps.publish({ type: 'plugin', action, actorId: name, attributes: { name }, scope: 'local' })
  }
}

const view = ({ id, name, reference, enabled, config, settings }: PluginRecord): PluginView => ({
  id,
  name,
  reference,
  enabled,
  config,
  settings,
})
