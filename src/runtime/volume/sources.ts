// Fills this host's volumes with versions of their sources (docs/internals/project-data.md).

import { existsSync, statfsSync } from 'node:fs'
import { opendir, realpath, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { treeDigest } from '../../common/directory-tree.js'
import {
  type Clock,
  conflict,
  HOST_FREE_BYTES_MIN,
  KeyedMutex,
  newHexId,
  unavailable,
  unlessAborted,
} from '../../common/index.js'
import { isDesktopFile } from '../../common/rules/desktop-files.js'
import { memberLabels } from '../../common/rules/volume-group.js'
import {
  SMALL_SOURCE_BYTES,
  type SourceContents,
  summarizeTree,
  type VersionInfo,
} from '../../common/rules/volume-source.js'
import type { VolumeService } from '../contract.js'
import { copyFileInto, copyTree } from '../copy-tree.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import type { CopyIdentity } from './copies.js'
import { uncommittedBytes } from './host-space.js'
import { SourceDirectory, type StoredVersion } from './source-directory.js'

/** A version of a volume's source. */
export interface VersionReference {
  readonly name: string
  readonly id: string
  /** The swarm's object for the volume, to which a former copy belongs. */
  readonly owner: Omit<CopyIdentity, 'copyId'>
}

/** A file or directory of this host that a stopped container has mounted. */
export interface HostSource {
  readonly path: string
  /** When the container started. Files that are newer are its data. */
  readonly startedMs: number
  readonly signal: AbortSignal
  readonly onBytes: (bytes: number) => void
}

export interface SourceModules {
  readonly clock: Clock
  readonly tool: LayerTool
  readonly root: string
  readonly volumes: Pick<VolumeService, 'copies' | 'get' | 'mount' | 'unmount' | 'users'>
  /** Runs `change` while nobody can mount or unmount the volume. */
  readonly withMountLock: <T>(name: string, change: () => Promise<T>) => Promise<T>
}

/** The prefix of this component's own mounts. */
const USER = 'source '
/** An upload checks the free space after this many bytes. */
const SPACE_CHECK_BYTES = 16 * 1024 * 1024

/** Receives versions, and installs them in volumes whose contents no container has changed. */
export class VolumeSources {
  readonly #locks = new KeyedMutex()
  /** By version id: the uploads in progress. */
  readonly #receiving = new Set<string>()
  /** By volume name: the last complete upload, which waits for its commit. */
  readonly #received = new Map<string, string>()

  constructor(private readonly modules: SourceModules) {}

  /** Describes the contents. Containers may be writing, so `install` checks again. */
  inspect(name: string): Promise<SourceContents> {
    return this.#locked(name, async (directory) => {
      await this.#removePartials(name, directory)
      return {
        ...(await directory.compare('quick')),
        OnlyFile: await onlyFile(directory.root),
        FreeBytes: this.#freeBytes(name, directory),
      }
    })
  }

  /** Unpacks a tar archive beside the volume. Nothing uses it until `commit`. */
  receive({ name, id }: VersionReference, archive: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#writePartial(name, id, async (root, directory, cancelled) => {
      const limited = whileSpaceRemains(archive, () => this.#freeBytes(name, directory))
      const unpacker = this.modules.tool.apply({ root, plain: true, skipsDigests: true })
      await unlessAborted(unpacker.consume(limited), cancelled).finally(() => unpacker.kill())
    })
  }

  /** Stores a received version. A volume that is empty and unused gets it at once. */
  commit(reference: VersionReference, info: VersionInfo): Promise<void> {
    return this.#locked(reference.name, async (directory) => {
      const stored = await this.#commit(reference, directory, info)
      if ((await directory.compare('quick')).State === 'empty') await this.#install(reference, directory, stored)
      await directory.prune()
    })
  }

  /** Replaces an unused volume's contents with a copy of a host path. They are data unless they match `info.Digest`. */
  async import(reference: VersionReference, source: HostSource, info: VersionInfo): Promise<void> {
    const { name, id } = reference
    const tree = { path: await realpath(source.path), fileName: info.FileName || null }
    const before = await summarizeTree(tree)
    await this.#writePartial(name, id, async (partial, directory, cancelled) => {
      const signal = AbortSignal.any([source.signal, cancelled])
      const options = { signal, onBytes: source.onBytes, clock: this.modules.clock, skipsFlush: true }
      if (before.diskBytes > this.#freeBytes(name, directory)) throw diskFull()
      if ((await stat(tree.path)).isDirectory()) await copyTree(tree.path, partial, options)
      else await copyFileInto(source.path, partial, options)
      if ((await summarizeTree(tree)).fingerprint !== before.fingerprint)
        throw conflict(
          'sourceChanged',
          `${source.path} changed while it was copied: stop the program that writes to it`,
        )
    })
    await this.#locked(name, async (directory) => {
      const path = directory.partialPath(id)
      const IsData =
        before.sizeBytes > SMALL_SOURCE_BYTES ||
        before.modifiedMs > source.startedMs ||
        (await treeDigest({ path, excludes: isDesktopFile })) !== info.Digest
      // The command leaves out the files of the Finder and of Windows, and the host's copy has them.
      const Digest = IsData ? info.Digest : await treeDigest({ path })
      const stored = await this.#commit(reference, directory, { ...info, Digest, IsData, Replaces: true })
      if (!(await this.#install(reference, directory, stored)))
        throw conflict('volumeInUse', `a container uses volume ${name}: stop it`)
    })
  }

  /**
   * Installs a stored version, unless the volume has data or the version is gone. Returns false, and does nothing, if
   * the volume's users have to stop first.
   */
  async install(reference: VersionReference): Promise<boolean> {
    const isDone = await this.#locked(reference.name, async (directory) => {
      const stored = await directory.find(reference.id)
      if (stored === null) return true
      if (!stored.version.Replaces && (await directory.compare('quick')).State === 'data') return true
      return this.#install(reference, directory, stored)
    })
    // The tasks are being stopped, so they must not wait for a slow `volume cp`.
    if (!isDone) await this.modules.volumes.copies.operations.cancel(reference.name)
    return isDone
  }

  /** Creates a missing directory in the volume, as the engine does for the source of a bind mount. */
  ensureSubpath(name: string, subpath: string): Promise<void> {
    return this.#locked(name, async ({ root }) => {
      if (!existsSync(join(root, subpath))) await this.modules.tool.run('copy', ['--root', root, '--to', `/${subpath}`])
    })
  }

  /** The users of the volume's mounts that an installation waits for. */
  users(name: string): readonly string[] {
    return this.modules.volumes.users(name).filter((user) => !user.startsWith(USER))
  }

  async #install(reference: VersionReference, directory: SourceDirectory, stored: StoredVersion): Promise<boolean> {
    const outcome = await this.modules.withMountLock(reference.name, async () => {
      if (this.users(reference.name).length > 0) return 'inUse'
      const { State } = await directory.compare('exact')
      if (State === 'data' && !stored.version.Replaces) return 'kept'
      const retires = stored.version.Replaces && State !== 'empty'
      if (retires) await this.#keepFormerCopy(reference, directory)
      await directory.install(stored)
      return retires ? 'retired' : 'installed'
    })
    if (outcome === 'inUse') return false
    // The former copy has these files. Small ones also stay here, for a rollback.
    if (outcome === 'retired' && (await this.modules.tool.usage(stored.path)) > SMALL_SOURCE_BYTES)
      await directory.remove(stored.path)
    await directory.prune()
    return true
  }

  /** Copies the volume's files to a retired copy under its own name. */
  async #keepFormerCopy({ name, owner }: VersionReference, directory: SourceDirectory): Promise<void> {
    const { volumes, clock } = this.modules
    const { copies } = volumes
    const { labels, createdMs } = await volumes.get(name)
    const copyId = newHexId()
    try {
      await copyTree(directory.root, await copies.stage(copyId), { clock })
      const record = { name, labels: memberLabels(labels ?? {}), createdMs, cluster: { ...owner, copyId } }
      await copies.completeRetired(copyId, record)
    } catch (caught) {
      await copies.remove(copyId)
      throw caught
    }
  }

  #commit({ name, id }: VersionReference, directory: SourceDirectory, info: VersionInfo): Promise<StoredVersion> {
    if (this.#received.get(name) !== id)
      throw conflict('uploadLost', `the upload to volume ${name} is incomplete, or another deploy has replaced it`)
    this.#received.delete(name)
    return directory.commit(id, info)
  }

  #writePartial(
    name: string,
    id: string,
    write: (partial: string, directory: SourceDirectory, cancelled: AbortSignal) => Promise<void>,
  ): Promise<void> {
    const user = USER + newHexId()
    // As a file operation, it is cancelled by a move, whose stopped tasks would otherwise wait for it.
    return this.modules.volumes.copies.operations.run({ user }, (cancelled) =>
      this.#mounted({ name, user }, async (directory) => {
        this.#receiving.add(id)
        try {
          await write(await directory.createPartial(id), directory, cancelled)
          this.#received.set(name, id)
        } finally {
          this.#receiving.delete(id)
          await this.#locks.run(name, () => this.#removePartials(name, directory))
        }
      }),
    )
  }

  #removePartials(name: string, directory: SourceDirectory): Promise<void> {
    return directory.removePartials((id) => this.#receiving.has(id) || this.#received.get(name) === id)
  }

  /** The free space of a sized volume, or else what the host can spare. */
  #freeBytes(name: string, directory: SourceDirectory): number {
    const { sizes, groups } = this.modules.volumes.copies
    if (!sizes.statuses().has(groups.member(name)?.group ?? name))
      return Math.max(0, uncommittedBytes(this.modules.root) - HOST_FREE_BYTES_MIN)
    const { bavail, bsize } = statfsSync(directory.root)
    return bavail * bsize
  }

  #locked<T>(name: string, use: (directory: SourceDirectory) => Promise<T>): Promise<T> {
    return this.#locks.run(name, () => this.#mounted({ name, user: USER + newHexId() }, use))
  }

  /** The mount keeps a move from sealing the copy meanwhile. */
  async #mounted<T>(
    { name, user }: { readonly name: string; readonly user: string },
    use: (directory: SourceDirectory) => Promise<T>,
  ): Promise<T> {
    const { volumes, tool } = this.modules
    const root = await volumes.mount(name, user)
    try {
      return await use(new SourceDirectory(await realpath(root), name, tool))
    } finally {
      await volumes.unmount(name, user)
    }
  }
}

const diskFull = (): Error => unavailable('diskFull', 'no space left on device')

async function* whileSpaceRemains(
  archive: AsyncIterable<Uint8Array>,
  freeBytes: () => number,
): AsyncGenerator<Uint8Array> {
  let uncheckedBytes = 0
  for await (const chunk of archive) {
    uncheckedBytes += chunk.length
    if (uncheckedBytes > SPACE_CHECK_BYTES) {
      uncheckedBytes = 0
      if (freeBytes() === 0) throw diskFull()
    }
    yield chunk
  }
}

async function onlyFile(root: string): Promise<string> {
  const entries = await opendir(root)
  try {
    const first = await entries.read()
    return first?.isFile() && (await entries.read()) === null ? first.name : ''
  } finally {
    await entries.close()
  }
}
