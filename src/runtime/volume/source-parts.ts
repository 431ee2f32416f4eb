// The stored versions that replace only parts of a volume, and the lists of sent files (docs/internals/project-data.md, "Parts").
import { lstat, mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { treeDigest } from '../../common/directory-tree.js'
import { type Clock, conflict, invalid, newHexId, syncDirectory } from '../../common/index.js'
import { hasSameBytes, listFiles, parentsOf } from '../../common/rules/source-files.js'
import { NO_VERSION } from '../../common/rules/source-label.js'
import {
  type SentFiles,
  SMALL_SOURCE_BYTES,
  type SourceVersion,
  summarizeTree,
  type VersionInfo,
  type VersionParts,
} from '../../common/rules/volume-source.js'
import { readIfPresent } from '../../common/state-files.js'
import { copyTree } from '../copy-tree.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import { comparablePart, copyParts, exchangeParts, findPart, inheritOwners } from './part-files.js'
import { SENT_LIST, type SourceDirectory, UNRECORDED, VERSIONS_BYTES_MAX, VERSIONS_MAX } from './source-directory.js'

/** Nodes before 0.6.0 ignore these names, and so never take parts for a whole version. */
const PARTS = 'parts-'
const [FILES, RECORD] = ['files', 'record.json']

interface PartsRecord {
  /** The record that the volume has afterwards. */
  readonly Version: SourceVersion
  /** The id of the version to which it applies. */
  readonly Base: string
  /** Each path, with the digest that it has in the volume unless a container has changed it. */
  readonly Parts: readonly (readonly [name: string, digest: string])[]
  /** As in `VersionParts`. */
  readonly TrackedParts?: readonly string[] | undefined
  /** Whether it has the volume's former files, and not those of a checkout. */
  readonly IsFormer: boolean
  readonly SizeBytes: number
}

/** A directory with the files that lead from one version to another. */
export interface StoredParts extends PartsRecord {
  readonly path: string
}

/** The caller keeps the volume mounted, and makes one change at a time. */
export class SourceParts {
  constructor(
    private readonly directory: SourceDirectory,
    private readonly modules: { readonly tool: LayerTool; readonly clock: Clock },
  ) {}

  /** The files that were sent up to the installed version. */
  async sentFiles(): Promise<SentFiles> {
    const id = (await this.directory.installed())?.ID ?? NO_VERSION
    return (await readJson<SentFiles>(this.#listPath(id))) ?? { Files: [], IsComplete: id === NO_VERSION }
  }

  /**
   * Lists the files of an upload that replaces the whole volume, or only `trackedFiles` if all are too many. `isComplete`: it has
   * all files of its path.
   */
  async listUpload(id: string, isComplete: boolean, trackedFiles?: readonly string[]): Promise<void> {
    const path = this.directory.partialPath(id)
    const all = await listFiles({ path })
    const files = all ?? (trackedFiles && (await listFiles({ path, only: trackedFiles })))
    // Without the list, a deploy compares with the volume's files.
    if (files) await this.#writeList(id, { Files: [...files], IsComplete: isComplete && all !== null }).catch(() => {})
  }

  /** Makes an upload a stored version that applies to the installed one. */
  async commit(id: string, info: VersionInfo, { Parts, RemovedParts, TrackedParts }: VersionParts): Promise<void> {
    const upload = this.directory.partialPath(id)
    const names = new Set([...Parts, ...RemovedParts])
    const wrong =
      Parts.find((name) => !findPart(upload, name).stats) ??
      RemovedParts.find((name) => findPart(upload, name).stats) ??
      [...names].find((name) => parentsOf(name).some((parent) => names.has(parent)))
    if (wrong !== undefined) throw invalid('badParts', `the upload does not match the list of its parts, at ${wrong}`)
    const [sent, files] = [await this.sentFiles(), await listFiles({ path: upload })]
    const kept = sent.Files.filter(([name]) => ![...parentsOf(name), name].some((other) => names.has(other)))
    const IsComplete = sent.IsComplete && files !== null
    await this.#writeList(id, { Files: [...kept, ...(files ?? [])], IsComplete })
    const digests = new Map(sent.Files)
    // With a complete list, the changes of other files are still found.
    const LocalFingerprint = IsComplete ? '' : info.LocalFingerprint
    await this.#store((target) => rename(upload, target), {
      Version: { ...UNRECORDED, ...info, ID: id, Digest: '', LocalFingerprint, IsData: true, Replaces: false },
      Base: (await this.directory.installed())?.ID ?? NO_VERSION,
      Parts: [...names].map((name) => [name, digests.get(name) ?? '']),
      TrackedParts,
      IsFormer: false,
    })
  }

  /** The parts whose installation a crash has interrupted. They come before any other change. */
  async interrupted(): Promise<StoredParts | null> {
    const { Installing } = (await this.directory.installed()) ?? {}
    return (Installing && (await this.#list()).find(({ path }) => basename(path) === Installing.Name)) || null
  }

  /** The first of the stored parts that lead from one version to another; null if none do. */
  async firstStep(from: string, to: string): Promise<StoredParts | null> {
    const all = from === to ? [] : await this.#list()
    const reached = new Map<string, StoredParts | null>([[from, null]])
    for (const [id, first] of reached)
      for (const step of all)
        if (step.Base === id && !reached.has(step.Version.ID)) reached.set(step.Version.ID, first ?? step)
    return reached.get(to) ?? null
  }

  /** Whether the parts would replace a directory or a binary file that a container has changed. */
  async replacesData(stored: StoredParts): Promise<boolean> {
    return (await this.#changedTypes(stored)).some((type) => type !== 'text')
  }

  /** Whether a container has changed a part that may only be replaced as it was sent. */
  async replacesTrackedPart({ Parts, TrackedParts }: StoredParts): Promise<boolean> {
    const tracked = new Set(TrackedParts)
    return (await this.#changedTypes({ Parts: Parts.filter(([name]) => tracked.has(name)) })).length > 0
  }

  /** Replaces the parts in a volume without users. `retire` gets the former files, if a container has changed any. */
  async install(stored: StoredParts, retire: (path: string) => Promise<void>): Promise<void> {
    const { directory } = this
    const { tool, clock } = this.modules
    const { root } = directory
    const names = stored.Parts.map(([name]) => name)
    const blocked = names.map((name) => findPart(root, name)).find(({ isBlocked }) => isBlocked)
    if (blocked) throw conflict('notDirectory', `${blocked.name} is a symbolic link or a file in the volume`)

    const work = await this.#emptyPartial('staged')
    const [staged, trash] = [join(work, FILES), join(work, 'trash')]
    await Promise.all([mkdir(staged), mkdir(trash)])
    await copyTree(join(stored.path, FILES), staged, { clock, skipsFlush: true })
    const parts = new Set(names)
    const isFormer = (name: string): boolean => stored.IsFormer && [...parentsOf(name), name].some((n) => parts.has(n))
    await inheritOwners({ root, staged }, isFormer)
    await directory.flush(staged)

    const installed = await directory.installed()
    const isResumed = installed?.Installing?.Name === basename(stored.path)
    const { WasUnchanged, HasFormerFiles } = isResumed ? installed.Installing! : await this.#begin(stored, retire)
    await exchangeParts({ root, staged, trash }, names, tool)
    const version = { ...stored.Version, IsData: true, HasFormerFiles }
    await directory.writeRecord(root, WasUnchanged ? await withContents(version, root) : version)
    await directory.remove(stored.path)
    await tool.remove(work)
  }

  /** Deletes the parts above the limits, and the lists of the versions that are gone. */
  async prune(): Promise<void> {
    const installed = await this.directory.installed()
    const ids = new Set([installed?.ID, ...(await this.directory.stored()).map(({ version }) => version.ID)])
    let bytes = 0
    for (const [i, { path, Version, SizeBytes }] of (await this.#list()).entries()) {
      if (i > 0) bytes += SizeBytes
      const isKept = (i < VERSIONS_MAX && bytes <= VERSIONS_BYTES_MAX) || basename(path) === installed?.Installing?.Name
      if (isKept) ids.add(Version.ID)
      else await this.directory.remove(path)
    }
    for (const entry of await this.directory.entries())
      if (entry.startsWith(SENT_LIST) && !ids.has(entry.slice(SENT_LIST.length)))
        await rm(join(this.directory.versions, entry))
  }

  /** Deletes former files unless they are small. Their retired copy remains. */
  async releaseReplacedData(): Promise<void> {
    for (const { path, IsFormer, SizeBytes } of await this.#list())
      if (IsFormer && SizeBytes > SMALL_SOURCE_BYTES) await this.directory.remove(path)
  }

  /** Stores the present files as the way back, and records that the installation has begun. */
  async #begin(
    stored: StoredParts,
    retire: (path: string) => Promise<void>,
  ): Promise<NonNullable<SourceVersion['Installing']>> {
    const { directory } = this
    const WasUnchanged = (await directory.compare('exact')).State === 'unchanged'
    const { Installing: _, ...outgoing } = (await directory.installed()) ?? UNRECORDED
    const HasFormerFiles = !WasUnchanged && (await this.#changedTypes(stored)).length > 0
    const names = stored.Parts.map(([name]) => name)
    const Parts: [string, string][] = []
    for (const name of names) Parts.push([name, (await comparablePart(join(stored.path, FILES), name)).Digest])
    for (const other of await this.#list())
      if (other.Base === stored.Version.ID && other.Version.ID === outgoing.ID) await directory.remove(other.path)
    const fill = async (to: string): Promise<void> => {
      await mkdir(to)
      await copyParts({ from: directory.root, to, clock: this.modules.clock }, names)
      if (HasFormerFiles) await retire(to)
    }
    // --replace counts once, as for a whole version.
    const Version = { ...outgoing, Replaces: false, HasFormerCopy: false }
    await this.#store(fill, { Version, Base: stored.Version.ID, Parts, IsFormer: true })
    const Installing = { Name: basename(stored.path), WasUnchanged, HasFormerFiles }
    await directory.writeRecord(directory.root, { ...Version, IsData: true, Installing })
    return Installing
  }

  /** The types of the paths that exist, and that a container has changed. */
  async #changedTypes({ Parts }: Pick<StoredParts, 'Parts'>): Promise<string[]> {
    const types: string[] = []
    for (const [name, digest] of Parts) {
      const { Type, Digest } = await comparablePart(this.directory.root, name)
      if (Type === 'blocked' || (Type !== 'missing' && !hasSameBytes(Digest, digest))) types.push(Type)
    }
    return types
  }

  async #store(fill: (files: string) => Promise<void>, record: Omit<PartsRecord, 'SizeBytes'>): Promise<void> {
    const partial = await this.#emptyPartial('parts')
    await fill(join(partial, FILES))
    const { sizeBytes } = await summarizeTree({ path: join(partial, FILES) })
    await writeFile(join(partial, RECORD), JSON.stringify({ ...record, SizeBytes: sizeBytes }))
    await this.directory.flush(partial)
    await rename(partial, join(this.directory.versions, PARTS + newHexId()))
    await syncDirectory(this.directory.versions)
  }

  async #emptyPartial(name: string): Promise<string> {
    await this.modules.tool.remove(this.directory.partialPath(name))
    return this.directory.createPartial(name)
  }

  /** The stored parts, the newest first. */
  async #list(): Promise<StoredParts[]> {
    const found: (StoredParts & { readonly storedMs: number })[] = []
    for (const entry of (await this.directory.entries()).filter((name) => name.startsWith(PARTS))) {
      const path = join(this.directory.versions, entry)
      const record = await readJson<PartsRecord>(join(path, RECORD))
      if (record) found.push({ ...record, path, storedMs: (await lstat(join(path, RECORD))).mtimeMs })
    }
    return found.sort((a, b) => b.storedMs - a.storedMs)
  }

  #listPath = (id: string): string => join(this.directory.versions, SENT_LIST + id)

  #writeList(id: string, list: SentFiles): Promise<void> {
    return writeFile(this.#listPath(id), JSON.stringify(list), { flush: true })
  }
}

/** The record of a volume that has only files of the project, with their present contents. */
export async function withContents<T extends VersionInfo>(version: T, path: string): Promise<T> {
  const { entries, sizeBytes, fingerprint } = await summarizeTree({ path })
  const contents = { Entries: entries, SizeBytes: sizeBytes, Fingerprint: fingerprint }
  return { ...version, ...contents, Digest: await treeDigest({ path }), IsData: false }
}

async function readJson<T>(path: string): Promise<T | null> {
  const text = await readIfPresent(path)
  try {
    return JSON.parse(text ?? 'null') as T | null
  } catch {
    // A full disk or a crash has cut it off.
    return null
  }
}
