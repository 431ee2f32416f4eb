import { isAbsolute } from 'node:path'
import { internal, isKind, notFound, redactOptionValues, ShoalError } from '../../common/index.js'
import type { Plugins } from '../plugin/registry.js'

/** dockerd's limit for calls that may have to provide storage, in ms. Others are shorter. */
const LONG_TIMEOUT_MS = 120_000
const SHORT_TIMEOUT_MS = 60_000
/**
 * The limit where every plugin is asked, in ms. One that hangs must delay neither `volume ls` nor the first use of
 * another's volume.
 */
const LIST_TIMEOUT_MS = 10_000

/** The subsystem's name in the plugin API. */
export const VOLUME_DRIVER = 'VolumeDriver'

/** What a plugin says of a volume. */
export interface PluginVolume {
  readonly name: string
  /** The path on the host; empty while it is not mounted. */
  readonly mountpoint: string
  readonly createdAt: string
  readonly status: Readonly<Record<string, unknown>> | null
}

const isFailed = (caught: unknown): boolean => (caught as { code?: string }).code === 'pluginFailed'
const record = (x: unknown): Record<string, unknown> =>
  x !== null && typeof x === 'object' && !Array.isArray(x) ? (x as Record<string, unknown>) : {}

/** Throws a plugin's error without the values of the volume's options. Plugins quote the commands that have failed. */
function rethrowRedacted(caught: unknown, options: Readonly<Record<string, string>>): never {
  if (!isFailed(caught)) throw caught
  const { code, fields } = ShoalError.from(caught)
  const said = redactOptionValues(String(fields.said), options)
  throw internal(code, `${fields.method}: ${said}`, { ...fields, said })
}

/** A plugin that keeps volumes. It speaks docker's volume plugin protocol, version 1. */
export class PluginDriver {
  #scope: 'local' | 'global' | null = null

  constructor(
    readonly name: string,
    private readonly plugins: Plugins,
  ) {}

  async #call(
    method: string,
    body: object,
    timeoutMs: number,
    retry = true,
  ): Promise<{ readonly answer: Record<string, unknown>; readonly hostPath: (path: string) => Promise<string> }> {
    const plugin = await this.plugins.get(this.name, VOLUME_DRIVER).catch((caught: unknown) => {
      if (!isKind(caught, 'notFound')) throw caught
      throw notFound(
        'noVolumeDriver',
        `error looking up volume plugin ${this.name}: plugin "${this.name}" not found`,
        { driver: this.name },
        { cause: caught },
      )
    })
    return {
      answer: await plugin.client.call(`${VOLUME_DRIVER}.${method}`, body, { timeoutMs, retry }),
      hostPath: plugin.hostPath,
    }
  }

  /** Waits for a plugin that is being started. */
  waitForPlugin(): Promise<void> {
    return this.plugins.waitForPlugin(this.name)
  }

  async create(name: string, options: Readonly<Record<string, string>>): Promise<void> {
    await this.#call('Create', { Name: name, Opts: options }, LONG_TIMEOUT_MS).catch((caught: unknown) =>
      rethrowRedacted(caught, options),
    )
  }

  async remove(name: string): Promise<void> {
    await this.#call('Remove', { Name: name }, SHORT_TIMEOUT_MS)
  }

  /** Mounts a volume. `id`: identifies the user, since the plugin may count users. */
  async mount(name: string, id: string, options: Readonly<Record<string, string>>): Promise<string> {
    const { answer, hostPath } = await this.#call('Mount', { Name: name, ID: id }, LONG_TIMEOUT_MS).catch(
      (caught: unknown) => rethrowRedacted(caught, options),
    )
    const path = answer.Mountpoint
    if (typeof path !== 'string' || !isAbsolute(path))
      throw internal(
        'pluginBroken',
        `plugin "${this.name}" mounted volume ${name} on "${String(path ?? '')}", which is not an absolute path`,
        { driver: this.name, name },
      )
    return hostPath(path)
  }

  async unmount(name: string, id: string): Promise<void> {
    await this.#call('Unmount', { Name: name, ID: id }, SHORT_TIMEOUT_MS)
  }

  /** Null if the plugin does not know the volume. `failFast`: uses a short timeout and no retries. */
  async get(name: string, failFast = false): Promise<PluginVolume | null> {
    try {
      const { answer, hostPath } = await this.#call(
        'Get',
        { Name: name },
        failFast ? LIST_TIMEOUT_MS : SHORT_TIMEOUT_MS,
        !failFast,
      )
      return await this.#volume(answer.Volume, hostPath)
    } catch (caught) {
      // The protocol has no way to say "no such volume", so an error of the plugin itself means that.
      if (isFailed(caught)) return null
      throw caught
    }
  }

  async list(): Promise<PluginVolume[]> {
    const { answer, hostPath } = await this.#call('List', {}, LIST_TIMEOUT_MS, false)
    const list = Array.isArray(answer.Volumes) ? answer.Volumes : []
    const volumes = await Promise.all(list.map((v) => this.#volume(v, hostPath)))
    return volumes.filter((v) => v !== null)
  }

  /** Local, if the plugin does not say. */
  async scope(): Promise<'local' | 'global'> {
    if (this.#scope === null) {
      const capabilities = await this.#call('Capabilities', {}, SHORT_TIMEOUT_MS, false).then(
        ({ answer }) => record(answer.Capabilities),
        (caught: unknown): Record<string, unknown> => {
          if (isFailed(caught)) return {}
          throw caught
        },
      )
      this.#scope = capabilities.Scope === 'global' ? 'global' : 'local'
    }
    return this.#scope
  }

  async #volume(x: unknown, hostPath: (path: string) => Promise<string>): Promise<PluginVolume | null> {
    const { Name, Mountpoint, CreatedAt, Status } = record(x)
    if (typeof Name !== 'string' || Name === '') return null
    return {
      name: Name,
      mountpoint: typeof Mountpoint === 'string' && Mountpoint !== '' ? await hostPath(Mountpoint) : '',
      createdAt: typeof CreatedAt === 'string' ? CreatedAt : '',
      status: Status === undefined || Status === null ? null : record(Status),
    }
  }
}
