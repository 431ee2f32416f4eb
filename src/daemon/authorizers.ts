import type { Authorizer } from '../api/index.js'
import { ShoalError } from '../common/index.js'
import type { PluginService } from '../engine/index.js'
import type { Plugins } from '../runtime/index.js'

/** The capability that authorization plugins declare. */
const SUBSYSTEM = 'authz'
/** How long a request waits for a plugin. dockerd has the same limit. */
const CALL_TIMEOUT_MS = 30_000

/** The plugins of the setting `authorization-plugins`, in the form in which the API asks them. */
export class Authorizers {
  constructor(
    /** The plugins' names. A reload may change them. */
    public names: readonly string[],
    private readonly managed: Pick<PluginService, 'list'>,
    private readonly plugins: Plugins,
  ) {}

  /**
   * The plugins to ask, in order. A managed plugin that was disabled is not asked, as with dockerd. Any other plugin
   * that does not answer makes the API refuse every request.
   */
  chain(): readonly Authorizer[] {
    if (this.names.length === 0) return []
    const off = new Set(this.managed.list().flatMap((p) => (p.enabled ? [] : [p.name, p.name.replace(/:latest$/, '')])))
    return this.names.filter((name) => !off.has(name)).map((name) => this.#authorizer(name))
  }

  /**
   * Run at the start: the daemon refuses to start while one of the plugins is missing, since requests would then go
   * unchecked.
   */
  async check(): Promise<void> {
    for (const name of this.names)
      try {
        await this.plugins.get(name, SUBSYSTEM)
      } catch (caught) {
        const e = ShoalError.from(caught)
        throw new ShoalError(e.kind, e.code, `error validating authorization plugin: ${e.message}`, e.fields, {
          cause: e,
        })
      }
  }

  #authorizer(name: string): Authorizer {
    return {
      name,
      call: async (method, payload) => {
        const { client } = await this.plugins.get(name, SUBSYSTEM)
        return client.call(method, payload, { timeoutMs: CALL_TIMEOUT_MS, retry: true })
      },
    }
  }
}
