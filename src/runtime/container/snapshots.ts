import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { KeyedMutex, Mutex, writeSmallFiles } from '../../common/index.js'
import type { ChangeKind, Digest, RootfsPlan, SnapshotService } from '../contract.js'
import { type ImageStore, noSuchImage } from '../image/store.js'
import { openDetachedMount } from '../snapshot/detached-mount.js'
import { type LayerProcess, overlayArgs } from '../snapshot/layer-tool.js'

/**
 * A merged tree that a helper process holds. Several callers share it, since an upper directory must not be mounted
 * twice.
 */
interface SharedMount {
  readonly process: LayerProcess
  readonly root: string
  users: number
}

class Snapshots implements SnapshotService {
  readonly #perContainer = new KeyedMutex()
  readonly #mounts = new Map<string, SharedMount>()
  readonly #mounting = new Mutex()
  /** Containers whose records are removed with the next change of the database. */
  #pendingDeletes: { readonly ids: string[]; readonly done: Promise<void> } | null = null

  constructor(private readonly store: ImageStore) {}

  /** Removes container directories that a crash left without a record. Runs at first use. */
  readonly #swept = (() => {
    let done: Promise<void> | null = null
    return (): Promise<void> => {
      done ??= this.#sweep()
      return done
    }
  })()

  async #sweep(): Promise<void> {
    const root = join(this.store.options.root, 'containers')
    await mkdir(root, { recursive: true })
    for (const name of await readdir(root))
      if (!this.store.db.snapshots.has(name)) await this.store.tool.run('remove', ['--root', join(root, name)])
  }

  async prepare(
    containerId: string,
    image: Digest | null,
    options: { readonly isBare?: boolean; readonly isSynced?: boolean } = {},
  ): Promise<RootfsPlan> {
    await this.#swept()
    return this.#perContainer.run(containerId, async () => {
      if (this.store.db.snapshots.has(containerId)) return this.get(containerId)
      try {
        return await this.#create(containerId, image, options)
      } catch (caught) {
        // This happens on a full disk, for example. What was made is removed at once, not only at the next start.
        await this.store.tool.run('remove', ['--root', this.store.containerPath(containerId)])
        throw caught
      }
    })
  }

  async #create(
    containerId: string,
    image: Digest | null,
    { isBare = false, isSynced = true }: { readonly isBare?: boolean; readonly isSynced?: boolean },
  ): Promise<RootfsPlan> {
    const path = this.store.containerPath(containerId)
    await writeSmallFiles([
      { folder: join(path, 'upper'), mode: 0o755 },
      { folder: join(path, 'work'), mode: 0o700 },
    ])
    return this.store.leased(async (lease) => {
      const layers = (image === null ? null : this.store.db.images.get(image)?.layers) ?? []
      const checkImage = (): void => {
        if (image !== null && !this.store.db.images.has(image)) throw noSuchImage(image)
      }
      await lease.pin(...(image === null ? [] : [image]), ...layers)
      checkImage()
      // The merged root is the upper directory itself. It belongs to root and has the mode 0755, whatever the image
      // says, as with dockerd. So images that were packed from a private directory (0700) work with any user.
      if (!isBare) await this.store.layers.initLayer(layers)
      // From here on the collector spares the layers, whatever happens to the image.
      await this.store.exclusive(async () => {
        checkImage() // it may have been removed by now
        const record = { container: containerId, image, layers, ...(isBare ? { isBare } : {}) }
        await this.store.db.commit([{ put: 'snapshot', record }], isSynced)
      })
      return this.get(containerId)
    })
  }

  async get(containerId: string): Promise<RootfsPlan> {
    const upper = this.store.upperOf(containerId)
    const { layers, isBare } = this.store.db.snapshots.get(containerId)!
    const below = this.store.layers.lower(layers)
    return {
      lower: isBare ? below : [await this.store.layers.initLayer(layers), ...below],
      upper,
      work: join(this.store.containerPath(containerId), 'work'),
    }
  }

  async remove(containerId: string): Promise<void> {
    await this.#swept()
    await this.#perContainer.run(containerId, async () => {
      // The files are removed first, since on a full disk that makes the room for removing the record.
      await this.store.tool.remove(this.store.containerPath(containerId))
      if (this.store.db.snapshots.has(containerId)) await this.#deleteRecord(containerId)
    })
  }

  /** Removes records. Those that are to go at the same time are removed together. */
  #deleteRecord(containerId: string): Promise<void> {
    if (this.#pendingDeletes) {
      this.#pendingDeletes.ids.push(containerId)
      return this.#pendingDeletes.done
    }
    const ids = [containerId]
    const done = this.store.exclusive(async () => {
      this.#pendingDeletes = null
      const { images, snapshots } = this.store.db
      const gone = ids.map((key) => ({ delete: 'snapshot' as const, key }))
      // Layers of an image that was removed while the container existed have waited for this.
      const isLast = ids.some((id) => {
        const image = snapshots.get(id)?.image
        return image != null && !images.has(image)
      })
      await this.store.db.commit(gone)
      if (isLast) await this.store.collect()
    })
    this.#pendingDeletes = { ids, done }
    return done
  }

  removeTree(path: string): Promise<void> {
    return this.store.tool.remove(path)
  }

  async usage(containerId: string): Promise<number> {
    return this.store.tool.usage(this.store.upperOf(containerId))
  }

  async changes(containerId: string): Promise<readonly { readonly path: string; readonly kind: ChangeKind }[]> {
    const plan = await this.get(containerId)
    const { output } = await this.store.tool.collect('changes', [...overlayArgs(plan.lower), '--upper', plan.upper])
    const found = new Map<string, ChangeKind>()
    for (const entry of output.toString('utf8').split('\0'))
      if (entry !== '') found.set(entry.slice(1), Number(entry[0]) as ChangeKind)
    // A change counts for all directories above it. The loop also visits the entries that it adds.
    for (const path of found.keys()) {
      const parent = path.slice(0, path.lastIndexOf('/'))
      if (parent !== '' && !found.has(parent)) found.set(parent, 0)
    }
    return [...found]
      .map(([path, kind]) => ({ path, kind }))
      .sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
  }

  async withMounted<T>(containerId: string, fn: (root: string) => Promise<T>): Promise<T> {
    const held = await this.#mounting.run(() => this.#acquireMount(containerId))
    try {
      return await fn(held.root)
    } finally {
      await this.#mounting.run(async () => {
        if (--held.users > 0) return
        this.#mounts.delete(containerId)
        await held.process.finish()
      })
    }
  }

  async #acquireMount(containerId: string): Promise<SharedMount> {
    const there = this.#mounts.get(containerId)
    if (there) {
      there.users++
      return there
    }
    const { lower, upper, work } = await this.get(containerId)
    const held = {
      ...(await openDetachedMount(this.store.tool, [...overlayArgs(lower), '--upper', upper, '--work', work])),
      users: 1,
    }
    this.#mounts.set(containerId, held)
    return held
  }

  async withView<T>(containerId: string, fn: (root: string) => Promise<T>): Promise<T> {
    const { lower, upper } = await this.get(containerId)
    const { root, process } = await openDetachedMount(this.store.tool, [...overlayArgs(lower), '--upper', upper])
    try {
      return await fn(root)
    } finally {
      await process.finish()
    }
  }

  async readFile(plan: RootfsPlan, path: string, maxBytes: number): Promise<Uint8Array | null> {
    const { result, output } = await this.store.tool.collect('cat', [
      ...overlayArgs(plan.lower),
      '--upper',
      plan.upper,
      '--path',
      path,
      '--bytes-max',
      String(maxBytes),
    ])
    return result.found === true ? output : null
  }

  async list(): Promise<readonly string[]> {
    return [...this.store.db.snapshots.keys()]
  }
}

/** Creates the service. It shares the store of `images`, which must start first and stop last. */
export const createSnapshotService = (modules: { readonly images: { readonly store: ImageStore } }): SnapshotService =>
  new Snapshots(modules.images.store)
