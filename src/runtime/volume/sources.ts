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
  ShoalError,
  unavailable,
  unlessAborted,
} from '../../common/index.js'
import { isDesktopFile } from '../../common/rules/desktop-files.js'
import type { PartState } from '../../common/rules/source-files.js'
import { formerFilesName, NO_VERSION } from '../../common/rules/source-label.js'
import { memberLabels } from '../../common/rules/volume-group.js'
import {
  SMALL_SOURCE_BYTES,
  type SourceContents,
  summarizeTree,
  type VersionInfo,
  type VersionParts,
} from '../../common/rules/volume-source.js'
import type { VolumeService } from '../contract.js'
import { copyFileInto, copyTree } from '../copy-tree.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import type { CopyIdentity } from './copies.js'
import { uncommittedBytes } from './host-space.js'
import { inheritOwners, partState } from './part-files.js'
import { SourceDirectory, type StoredVersion } from './source-directory.js'
import { SourceParts, type StoredParts, withContents } from './source-parts.js'

/** A version of a volume's source. */
export interface VersionReference {
  readonly name: string
  readonly id: string
  /** The swarm's object for the volume, to which a retired copy belongs. */
  readonly owner: Omit<CopyIdentity, 'copyId'>
}

/** The version that the managers want a volume to have. */
export interface WantedVersion extends VersionReference {
  /** The version that a rollback has left. */
  readonly revertedVersion?: string
}

/** What a volume has, compared with its wanted version. */
export interface SourceOutcome {
  /** `pending`: the volume's users have to stop first. `kept`: it has data, which the version does not replace. */
  readonly state: 'pending' | 'installed' | 'kept' | 'missing'
  /** "" if the volume was never filled. */
  readonly installedVersion: string
  /** Not determined if the wanted version is installed. */
  readonly isData: boolean
  readonly hasFormerCopy: boolean
  readonly hasFormerFiles: boolean
  /** Why a replacement has failed. Its version is missing from then on. */
  readonly error: string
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
/** The state of a file that is being written. */
const CHANGING: PartState = { Type: 'other', Digest: '', SizeBytes: 0 }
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
  inspect(name: string, { listsFiles = false } = {}): Promise<SourceContents> {
    return this.#locked(name, async (directory) => {
      await this.#removePartials(name, directory)
      const compared = await directory.compare('quick')
      return {
        ...compared,
        ...(compared.Version?.IsEmptied && { State: 'data' }),
        ...(listsFiles && { Sent: await this.#parts(directory).sentFiles() }),
        OnlyFile: await onlyFile(directory.root),
        FreeBytes: this.#freeBytes(name, directory),
      }
    })
  }

  /** Describes paths below the volume's root; "" is the root. `read` get a `ContentDigest`. Containers may be writing, so this is only advice. */
  describe(name: string, parts: readonly string[], read: ReadonlySet<string> = new Set()): Promise<PartState[]> {
    return this.#locked(name, async ({ root }) => {
      const states: PartState[] = []
      for (const part of parts) {
        const state = await partState(root, part, { readsContents: read.has(part) }).catch(() => CHANGING)
        const isDirectory = state.Type === 'directory'
        states.push(isDirectory ? { ...state, SizeBytes: await this.modules.tool.usage(join(root, part)) } : state)
      }
      return states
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

  /** Stores a received version. A volume that is empty and unused gets it at once. `trackedFiles` are those that git tracks. */
  commit(reference: VersionReference, info: VersionInfo, trackedFiles?: readonly string[]): Promise<void> {
    return this.#locked(reference.name, async (directory) => {
      this.#takeUpload(reference)
      const upload = directory.partialPath(reference.id)
      const isEmptied = info.IsData && info.Replaces
      if (isEmptied) await inheritOwners({ root: directory.root, staged: upload })
      await this.#parts(directory).listUpload(reference.id, !info.IsData, trackedFiles)
      const record = isEmptied ? await withContents({ ...info, IsEmptied: true }, upload) : info
      const stored = await directory.commit(reference.id, record)
      // The installation checks this again, but by then the tasks are stopped.
      if (info.Replaces && (await directory.compare('quick')).State !== 'empty')
        await this.modules.volumes.copies
          .requireSpaceToRetire(directory.root, reference.name)
          .catch((caught: unknown) => discard(directory, stored, caught))
      if ((await directory.compare('quick')).State === 'empty') await this.#install(reference, directory, stored)
      await this.#prune(directory)
    })
  }

  /** Stores a received version that replaces only these parts of the installed one. */
  commitParts(reference: VersionReference, info: VersionInfo, parts: VersionParts): Promise<void> {
    return this.#locked(reference.name, async (directory) => {
      this.#takeUpload(reference)
      await this.#parts(directory).commit(reference.id, info, parts)
      await this.#prune(directory)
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
      await this.#replace(reference, directory, { ...info, Digest, IsData })
    })
  }

  /** Replaces an unused volume's contents with a received version, which is data. */
  importReceived(reference: VersionReference, info: VersionInfo): Promise<void> {
    return this.#locked(reference.name, (directory) => this.#replace(reference, directory, { ...info, IsData: true }))
  }

  /** Installs the wanted version if the volume is unused, has no data, and does not have it yet. */
  async install(wanted: WantedVersion): Promise<SourceOutcome> {
    const outcome = await this.#locked(wanted.name, async (directory) => {
      const chooseNext = (): Promise<Choice> => choose(directory, this.#parts(directory), wanted)
      // Parts apply to one version, so the way to the wanted one may have several steps.
      for (let { next, outcome } = await chooseNext(); ;) {
        if (next === null) return outcome
        try {
          const done =
            'Base' in next ? this.#installParts(wanted, directory, next) : this.#install(wanted, directory, next)
          if (!(await done)) return outcome
        } catch (caught) {
          // A failed replacement has discarded its version, so the tasks can start on the present files.
          const after = await chooseNext()
          if (after.outcome.state !== 'missing') throw caught
          return { ...after.outcome, error: ShoalError.from(caught).message }
        }
        const after = await chooseNext()
        if (after.outcome.installedVersion === outcome.installedVersion) return after.outcome
        next = after.next
        outcome = after.outcome
      }
    })
    // The tasks are being stopped, so they must not wait for a slow `volume cp`.
    if (outcome.state === 'pending') await this.modules.volumes.copies.operations.cancel(wanted.name)
    return outcome
  }

  /** Compares the volume with its wanted version, and installs nothing. */
  check(wanted: WantedVersion): Promise<SourceOutcome> {
    return this.#locked(
      wanted.name,
      async (directory) => (await choose(directory, this.#parts(directory), wanted)).outcome,
    )
  }

  /** Deletes large replaced data that was kept for a rollback. */
  releaseReplacedData(name: string): Promise<void> {
    return this.#locked(name, async (directory) => {
      await directory.releaseReplacedData()
      await this.#parts(directory).releaseReplacedData()
    })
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

  /** Returns false, and does nothing, if the volume is in use. */
  async #install(reference: VersionReference, directory: SourceDirectory, stored: StoredVersion): Promise<boolean> {
    const isUnused = await this.modules.withMountLock(reference.name, async () => {
      if (this.users(reference.name).length > 0) return false
      const { State } = await directory.compare('exact')
      if (State === 'data' && !stored.version.Replaces) return true
      if (stored.version.Replaces && State !== 'empty')
        await this.#keepFormerCopy(reference, directory.root)
          .then(() => directory.prepareReplacement(stored, State === 'data'))
          .catch((caught: unknown) => discard(directory, stored, caught))
      await directory.install(stored)
      return true
    })
    if (isUnused) await this.#prune(directory)
    return isUnused
  }

  /** Returns false, and does nothing, if the volume is in use. */
  async #installParts(wanted: WantedVersion, directory: SourceDirectory, stored: StoredParts): Promise<boolean> {
    const parts = this.#parts(directory)
    const isUnused = await this.modules.withMountLock(wanted.name, async () => {
      if (this.users(wanted.name).length > 0) return false
      if (await isKeptOut(parts, stored, wanted)) return true
      // The copy has its own name, so that nobody adopts it as the whole volume.
      const copy = { ...wanted, owner: { volumeId: '', generation: 0 } }
      await parts
        .install(stored, (path) => this.#keepFormerCopy(copy, path, formerFilesName(wanted.name)))
        .catch(async (caught: unknown) => {
          // Once a part may have been exchanged, only the next attempt leads to a known state.
          if (stored.IsFormer || (await parts.interrupted())) throw caught
          await discard(directory, stored, caught)
        })
      return true
    })
    if (isUnused) await this.#prune(directory)
    return isUnused
  }

  async #replace(reference: VersionReference, directory: SourceDirectory, info: VersionInfo): Promise<void> {
    this.#takeUpload(reference)
    if (!info.IsData) await this.#parts(directory).listUpload(reference.id, true)
    const stored = await directory.commit(reference.id, { ...info, Replaces: true })
    if (!(await this.#install(reference, directory, stored)))
      await discard(directory, stored, conflict('volumeInUse', `a container uses volume ${reference.name}: stop it`))
  }

  #parts(directory: SourceDirectory): SourceParts {
    return new SourceParts(directory, this.modules)
  }

  async #prune(directory: SourceDirectory): Promise<void> {
    await directory.prune()
    await this.#parts(directory).prune()
  }

  /** Copies files of the volume to a retired copy, by default under the volume's own name. */
  async #keepFormerCopy({ name: volume, owner }: VersionReference, path: string, name = volume): Promise<void> {
    const { volumes } = this.modules
    const { labels, createdMs } = await volumes.get(volume)
    const cluster = { ...owner, copyId: newHexId() }
    await volumes.copies.copyToRetired(path, { name, labels: memberLabels(labels ?? {}), createdMs, cluster })
  }

  #takeUpload({ name, id }: VersionReference): void {
    if (this.#received.get(name) !== id)
      throw conflict('uploadLost', `the upload to volume ${name} is incomplete, or another deploy has replaced it`)
    this.#received.delete(name)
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

/** `next` is what to install, if the outcome is pending. */
interface Choice {
  readonly outcome: SourceOutcome
  readonly next: StoredVersion | StoredParts | null
}

/** Whether parts must not be installed. Only a deploy replaces data, where a flag or a setting names it, and never a rollback. */
async function isKeptOut(parts: SourceParts, step: StoredParts, wanted: WantedVersion): Promise<boolean> {
  const isRollback = step.IsFormer || Boolean(wanted.revertedVersion)
  if ((!isRollback && !step.TrackedParts?.length) || (await parts.interrupted())) return false
  return isRollback ? parts.replacesData(step) : parts.replacesTrackedPart(step)
}

/** Compares a volume with its wanted version. */
async function choose(directory: SourceDirectory, parts: SourceParts, wanted: WantedVersion): Promise<Choice> {
  const { id, revertedVersion = '' } = wanted
  const installed = await directory.installed()
  const { ID = '', HasFormerCopy = false, HasFormerFiles = false } = installed ?? {}
  const known = { installedVersion: ID, hasFormerCopy: HasFormerCopy, hasFormerFiles: HasFormerFiles, error: '' }
  const step = (installed?.Installing && (await parts.interrupted())) || (await parts.firstStep(ID || NO_VERSION, id))
  if (step && (await isKeptOut(parts, step, wanted)))
    return { outcome: { ...known, state: 'kept', isData: true }, next: null }
  if (step) return { outcome: { ...known, state: 'pending', isData: false }, next: step }
  // A restore can leave a version both installed and stored.
  if (installed?.ID === id) return { outcome: { ...known, state: 'installed', isData: false }, next: null }
  const isData = (await directory.compare('quick')).State === 'data'
  const stored = await directory.stored()
  const isReverted = known.hasFormerCopy && known.installedVersion === revertedVersion
  let found =
    stored.find(({ version }) => isReverted && version.ReplacedBy === revertedVersion) ??
    stored.find(({ version }) => version.ID === id)
  for (const other of stored) found ??= (await parts.firstStep(other.version.ID, id)) ? other : undefined
  if (!found) return { outcome: { ...known, state: id === NO_VERSION ? 'installed' : 'missing', isData }, next: null }
  // A rollback replaces no data, even with a version whose own deploy has ended before it could.
  const next = revertedVersion ? { ...found, version: { ...found.version, Replaces: false } } : found
  if (isData && !next.version.Replaces) return { outcome: { ...known, state: 'kept', isData }, next: null }
  return { outcome: { ...known, state: 'pending', isData }, next }
}

/** Deletes a version whose replacement has failed, so that no later start of a task replaces data. */
async function discard(
  directory: SourceDirectory,
  { path }: { readonly path: string },
  cause: unknown,
): Promise<never> {
  await directory.remove(path)
  throw cause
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
  await using entries = await opendir(root)
  const first = await entries.read()
  return first?.isFile() && (await entries.read()) === null ? first.name : ''
}
