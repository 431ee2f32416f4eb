// A volume's directory and the stored versions of its source (docs/internals/project-data.md).
import { lstat, mkdir, open, readdir, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { TreeChangedError, treeDigest, walkTree } from '../../common/directory-tree.js'
import { syncDirectory } from '../../common/index.js'
import { isVersionId, NO_VERSION } from '../../common/rules/source-label.js'
import {
  SMALL_SOURCE_BYTES,
  type SourceContents,
  type SourceVersion,
  summarizeTree,
  type VersionInfo,
} from '../../common/rules/volume-source.js'
import type { LayerTool } from '../snapshot/layer-tool.js'

/** Limits for the stored versions of one volume. The latest is kept whatever its size. */
export const VERSIONS_MAX = 20
export const VERSIONS_BYTES_MAX = 2 * SMALL_SOURCE_BYTES
/** A larger tree is flushed with its whole file system, which also waits for the writes of other programs. */
const FSYNC_ENTRIES_MAX = 32
/** Directories with this prefix are being written or deleted. */
const PARTIAL = 'partial-'
/** The record that data without one gets when it is replaced. */
export const UNRECORDED: SourceVersion = {
  ...{ ID: NO_VERSION, Digest: '', FileName: '', Origin: '', LocalFingerprint: '', Permissions: '' },
  ...{ IsData: true, Replaces: false, Entries: 0, SizeBytes: 0, Fingerprint: '' },
}

/** A complete version that is not in use. */
export interface StoredVersion {
  readonly path: string
  readonly version: SourceVersion
}

/** The directory with a volume's stored versions. `parent` contains the volume's root, so a rename reaches them. */
export const versionsPath = (parent: string, volume: string): string => join(parent, '.sources', volume)

/** The prefix of the lists of sent files in that directory. */
export const SENT_LIST = 'sent-'

/** The caller keeps the volume mounted, and makes one change at a time. */
export class SourceDirectory {
  /** The directory with the stored versions. */
  readonly versions: string

  constructor(
    readonly root: string,
    name: string,
    private readonly tool: LayerTool,
  ) {
    this.versions = versionsPath(dirname(root), name)
  }

  /**
   * Compares the volume with the version that filled it, and records a difference. `quick` trusts the modification
   * times of a large volume. Only `exact`, without a writer, may decide about a replacement.
   */
  async compare(mode: 'quick' | 'exact'): Promise<Omit<SourceContents, 'FreeBytes' | 'OnlyFile'>> {
    const version = await this.installed()
    const data = { State: 'data', Version: version?.ID === NO_VERSION ? null : version, Paths: [] } as const
    if (version?.IsData) return data
    try {
      const found = await summarizeTree({ path: this.root }, version?.Entries ?? 0)
      if (version === null) return found.entries === 0 ? { ...data, State: 'empty' } : data
      const trustsTimes = mode === 'quick' && found.sizeBytes > SMALL_SOURCE_BYTES
      const isUnchanged =
        found.entries === version.Entries &&
        found.sizeBytes === version.SizeBytes &&
        ((trustsTimes && found.fingerprint === version.Fingerprint) ||
          (await treeDigest({ path: this.root })) === version.Digest)
      // The record only saves the next comparison, so a full disk is no error.
      if (!isUnchanged || found.fingerprint !== version.Fingerprint)
        await this.writeRecord(this.root, { ...version, IsData: !isUnchanged, Fingerprint: found.fingerprint }).catch(
          () => {},
        )
      return isUnchanged ? { State: 'unchanged', Version: version, Paths: found.samplePaths } : data
    } catch (caught) {
      if (caught instanceof TreeChangedError || (caught as NodeJS.ErrnoException).code === 'ENOENT') return data
      throw caught
    }
  }

  /** The record of the version that the volume was last filled with. */
  async installed(): Promise<SourceVersion | null> {
    return (await this.#readRecords([this.root]))[0] ?? null
  }

  partialPath = (id: string): string => join(this.versions, PARTIAL + id)

  /** Creates the directory for an upload. */
  async createPartial(id: string): Promise<string> {
    await mkdir(this.versions, { recursive: true, mode: 0o700 })
    await mkdir(this.partialPath(id), { mode: 0o755 })
    return this.partialPath(id)
  }

  /** Deletes what interrupted uploads have left. */
  async removePartials(isActive: (id: string) => boolean): Promise<void> {
    for (const entry of await this.entries())
      if (entry.startsWith(PARTIAL) && !isActive(entry.slice(PARTIAL.length)))
        await this.tool.remove(join(this.versions, entry))
  }

  /** Flushes an upload, and makes it a stored version. */
  async commit(id: string, info: VersionInfo): Promise<StoredVersion> {
    const partial = this.partialPath(id)
    const { entries, sizeBytes, fingerprint } = await summarizeTree({ path: partial })
    const version = { ...info, ID: id, Entries: entries, SizeBytes: sizeBytes, Fingerprint: fingerprint }
    await this.flush(partial)
    await this.writeRecord(partial, version)
    const path = join(this.versions, id)
    await rename(partial, path)
    await syncDirectory(this.versions)
    return { path, version }
  }

  /** Writes a directory beside the volume to disk. */
  async flush(path: string): Promise<void> {
    const { entries } = await summarizeTree({ path }, FSYNC_ENTRIES_MAX)
    if (entries > FSYNC_ENTRIES_MAX) await this.tool.run('sync', ['--root', path])
    else await flushEntries(path)
  }

  /** The stored versions. Only its record identifies one, since an exchange leaves it under another version's name. */
  async stored(): Promise<StoredVersion[]> {
    return (await this.#list()).flatMap(({ path, version }) => (version ? { path, version } : []))
  }

  /** Records that the volume's files have a retired copy, and are about to be replaced by the stored version. */
  async prepareReplacement({ path, version }: StoredVersion, isData: boolean): Promise<void> {
    await this.writeRecord(path, { ...version, HasFormerCopy: true })
    if (!isData) return
    // No rollback may return to data from before an earlier replacement, which has its own retired copy.
    for (const other of await this.stored())
      if (other.version.IsData && other.path !== path) await this.remove(other.path)
    const outgoing = (await this.installed()) ?? UNRECORDED
    await this.writeRecord(this.root, { ...outgoing, IsData: true, ReplacedBy: version.ID })
  }

  /** Exchanges the volume's contents with a stored version, atomically. */
  async install({ path }: StoredVersion): Promise<void> {
    const outgoing = await this.installed()
    // --replace counts once: a rollback to that version must not replace later data.
    if (outgoing?.Replaces) await this.writeRecord(this.root, { ...outgoing, Replaces: false, HasFormerCopy: false })
    await this.tool.run('exchange', ['--source', path, '--root', this.root])
    await Promise.all([syncDirectory(dirname(this.root)), syncDirectory(this.versions)])
  }

  /** Deletes the stored versions above the limits. Replaced data is left to `releaseReplacedData`. */
  async prune(): Promise<void> {
    let bytes = 0
    const versions = (await this.#list()).filter(({ version }) => !version?.ReplacedBy)
    for (const [i, { path, version }] of versions.entries()) {
      if (i > 0) bytes += version?.SizeBytes ?? 0
      if (version === null || i >= VERSIONS_MAX || bytes > VERSIONS_BYTES_MAX) await this.remove(path)
    }
  }

  /** Deletes replaced data unless it is small. Its retired copy remains. */
  async releaseReplacedData(): Promise<void> {
    for (const { path, version } of await this.stored())
      if (version.ReplacedBy && (await this.tool.usage(path)) > SMALL_SOURCE_BYTES) await this.remove(path)
  }

  /** Deletes a stored version. The rename comes first, so that a crash leaves no version with a part of its files. */
  async remove(path: string): Promise<void> {
    const removed = this.partialPath('removed')
    await this.tool.remove(removed)
    await rename(path, removed)
    await syncDirectory(this.versions)
    await this.tool.remove(removed)
  }

  /** The stored versions, the most recently sent or used first. */
  async #list(): Promise<{ readonly path: string; readonly version: SourceVersion | null }[]> {
    const paths = (await this.entries()).filter(isVersionId).map((entry) => join(this.versions, entry))
    const records = await this.#readRecords(paths)
    const stats = await Promise.all(paths.map((path) => lstat(path)))
    return paths
      .map((path, i) => ({ path, version: records[i] ?? null, changedMs: stats[i]!.ctimeMs }))
      .sort((a, b) => b.changedMs - a.changedMs)
  }

  entries(): Promise<string[]> {
    return readdir(this.versions).catch((caught: NodeJS.ErrnoException) => {
      if (caught.code === 'ENOENT') return []
      throw caught
    })
  }

  async #readRecords(paths: readonly string[]): Promise<(SourceVersion | null)[]> {
    if (paths.length === 0) return []
    const { output } = await this.tool.collect('get-version', ['--', ...paths])
    return output.toString().split('\n', paths.length).map(parseRecord)
  }

  async writeRecord(path: string, version: SourceVersion): Promise<void> {
    await this.tool.run('set-version', ['--root', path, '--options', JSON.stringify(version)])
  }
}

async function flushEntries(root: string): Promise<void> {
  for await (const { type, path } of walkTree({ path: root })) {
    if (type !== 'file' && type !== 'directory') continue
    const file = await open(path)
    await file.sync().finally(() => file.close())
  }
}

function parseRecord(line: string): SourceVersion | null {
  try {
    const record = JSON.parse(line) as SourceVersion
    return isVersionId(record.ID) ? record : null
  } catch {
    // Contents without a valid record count as data.
    return null
  }
}
