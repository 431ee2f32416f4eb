import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import type { RootfsPlan, SnapshotService } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'
import { type ResolvedUser, resolveUser } from '../spec/user.js'

/** How much of /etc/passwd and /etc/group is read, in bytes. */
const MAX_BYTES = 4 * 1024 * 1024
/** Number of images whose files are cached, a few KiB each. */
const MAX_CACHED_IMAGES = 64
/** Number of layers for which the presence of /etc is cached. */
const MAX_CACHED_LAYERS = 4096

interface Accounts {
  readonly passwd: string | null
  readonly group: string | null
}

/**
 * Cache of containers' /etc/passwd and /etc/group. Reading layers costs a helper process and image layers are
 * immutable, so the image's files are used while the writable layer has no /etc. Layers without /etc are left out of
 * the key, so that the steps of a build, each on a new layer, mostly read the files once.
 */
export class PasswdCache {
  readonly #byLayers = new Map<string, Promise<Accounts>>()
  readonly #hasEtc = new Map<string, boolean>()

  constructor(private readonly snapshots: SnapshotService) {}

  async get(plan: RootfsPlan): Promise<Accounts> {
    if (exists(join(plan.upper, 'etc'))) return this.#read(plan)
    const key = this.#withEtc(plan.lower).join(':')
    const cached = this.#byLayers.get(key)
    if (cached) return cached
    const reading = this.#read(plan)
    this.#byLayers.set(key, reading)
    reading.catch(() => this.#byLayers.delete(key))
    if (this.#byLayers.size > MAX_CACHED_IMAGES) this.#byLayers.delete(this.#byLayers.keys().next().value!)
    return reading
  }

  #withEtc(layers: readonly string[]): readonly string[] {
    if (this.#hasEtc.size > MAX_CACHED_LAYERS) this.#hasEtc.clear()
    for (const dir of layers) if (!this.#hasEtc.has(dir)) this.#hasEtc.set(dir, exists(join(dir, 'etc')))
    return layers.filter((dir) => this.#hasEtc.get(dir) !== false)
  }

  async #read(plan: RootfsPlan): Promise<Accounts> {
    const read = async (path: string): Promise<string | null> => {
      const bytes = await this.snapshots.readFile(plan, path, MAX_BYTES)
      return bytes && Buffer.from(bytes).toString('utf8')
    }
    const [passwd, group] = await Promise.all([read('/etc/passwd'), read('/etc/group')])
    return { passwd, group }
  }
}

/** Synchronous: both the writable layer and the image's layers were just accessed, so this hits the dentry cache. */
const exists = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined

/** Looks the user up in the container's own account files, with groups and home directory. */
export async function containerUser(ctx: EngineContext, container: Container, user: string): Promise<ResolvedUser> {
  const accounts = await ctx.accounts.get(container.rootfs)
  return resolveUser({ user, groupAdd: container.record.hostConfig.GroupAdd ?? [], ...accounts })
}
