import { type Clock, notFound, ShoalError, unavailable, unlessAborted } from '../../common/index.js'

/** Plugins by name, as the daemon finds them (src/runtime/plugin). */
export interface NetworkPlugins {
  /**
   * Finds a plugin by its name. `retry`: waits until it appears. @throws notFound `noSuchPlugin` if there is none that
   * implements `subsystem`
   */
  get(
    name: string,
    subsystem: string,
    retry?: boolean,
  ): Promise<{
    readonly client: {
      call(
        method: string,
        body: object,
        options: { readonly timeoutMs: number; readonly retry?: boolean },
      ): Promise<Record<string, unknown>>
    }
  }>
}

/** A call of a plugin. It is recorded, so that it can be repeated. */
export interface PluginCall {
  readonly plugin: string
  /** For example "NetworkDriver.Join". */
  readonly method: string
  readonly body: object
}

/** The timeout of a call that a user waits for, in ms. It is enough for a plugin that is restarting. */
const REQUEST_TIMEOUT_MS = 60_000
/** The timeout of a release call, in ms. A hung plugin must not block the removal of a container. */
const NO_RETRY_TIMEOUT_MS = 10_000

/** Calls plugins for networks and addresses. Errors contain the plugin's name and its own message. */
export class PluginCalls {
  #stop = new AbortController()
  /** The replays in progress, by plugin. They never reject. */
  readonly #replays = new Map<string, Promise<unknown>>()

  constructor(
    private readonly plugins: NetworkPlugins | null,
    private readonly clock: Clock,
  ) {}

  /**
   * Runs `work`, which restores a plugin's state through the `calls` that it is given. Other calls to the plugin wait
   * for it: an earlier allocation could get an address that is in use, and an earlier release would be undone.
   */
  replay(plugin: string, work: (calls: PluginCalls) => Promise<void>): Promise<void> {
    const calls = new PluginCalls(this.plugins, this.clock)
    calls.#stop = this.#stop
    const running = work(calls).finally(() => this.#replays.delete(plugin))
    this.#replays.set(plugin, Promise.allSettled([running]))
    return running
  }

  /** Aborts all calls in flight. Their allocations still have to be released. */
  stop(): void {
    this.#stop.abort(unavailable('stopping', 'this daemon is stopping'))
  }

  async request(call: PluginCall): Promise<Record<string, unknown>> {
    return this.#call(call, { timeoutMs: REQUEST_TIMEOUT_MS, retry: true })
  }

  /** Calls the plugin without waiting for one that is not there. */
  async requestOnce(call: PluginCall): Promise<Record<string, unknown>> {
    return this.#call(call, { timeoutMs: NO_RETRY_TIMEOUT_MS })
  }

  /** Null if the plugin does not know the method or fails, since not every plugin has it. */
  async requestOptional(call: PluginCall): Promise<Record<string, unknown> | null> {
    try {
      return await this.request(call)
    } catch (caught) {
      if (isRefusal(caught)) return null
      throw caught
    }
  }

  async #call(
    { plugin, method, body }: PluginCall,
    options: { readonly timeoutMs: number; readonly retry?: boolean },
  ): Promise<Record<string, unknown>> {
    if (!this.plugins) throw notFound('noSuchPlugin', `plugin "${plugin}" not found`, { plugin })
    const { client } = await this.plugins.get(plugin, method.split('.')[0]!, options.retry ?? false)
    await this.#waitForReplay(plugin, method, options.timeoutMs)
    const answer = await unlessAborted(client.call(method, body, options), this.#stop.signal)
    // IPAM plugins answer with "Error", all others with "Err".
    if (typeof answer.Error === 'string' && answer.Error !== '')
      throw new ShoalError('internal', 'pluginFailed', `${method}: ${answer.Error}`, { plugin, method })
    return answer
  }

  async #waitForReplay(plugin: string, method: string, timeoutMs: number): Promise<void> {
    const replay = this.#replays.get(plugin)
    if (!replay) return
    const timeout = new AbortController()
    const timer = this.clock.after(timeoutMs, () =>
      timeout.abort(
        unavailable('pluginTimeout', `plugin "${plugin}" is not responding (${method}); check that it is running`, {
          plugin,
          method,
        }),
      ),
    )
    await unlessAborted(unlessAborted(replay, timeout.signal), this.#stop.signal).finally(() => timer.cancel())
  }
}

/** Whether the plugin lacks the method, as many do. */
export const isUnknownMethod = (caught: unknown): boolean =>
  isRefusal(caught) && (caught as ShoalError).fields.status === 404

/** Whether the plugin has answered and refused. It has not done anything, and would refuse again. */
export const isRefusal = (caught: unknown): boolean => (caught as { code?: unknown }).code === 'pluginFailed'
