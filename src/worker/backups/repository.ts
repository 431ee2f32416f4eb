import { access } from 'node:fs/promises'
import { posix } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { type BackupRepository, type BackupRetention, BackupSnapshot, type RepositoryFinding } from '#proto'
import { internal, notFound, ShoalError } from '../../common/index.js'
import { sequenceOf } from '../../common/rules/backup-sequence.js'
import { DamagedFiles } from './damaged-files.js'
import { eraseUnused } from './erase-unused.js'
import { IncrementalCheck } from './incremental-check.js'
import {
  COMMAND_TIMEOUT_MS,
  FORGET_BATCH,
  FULL_CHECK_SNAPSHOTS_MAX,
  OPEN_RETRIES_MAX,
  OPEN_TIMEOUT_MS,
  STALL_TIMEOUT_MS,
  UNPRUNED_BACKUPS_MAX,
} from './options.js'
import { type RepositoryFiles, repositoryFiles } from './repository-files.js'
import { RepositoryIntegrity } from './repository-integrity.js'
import { type RepositoryCall, type ResticCall, type ResticCommands, type ResticHost, runRestic } from './restic.js'
import { filesUnreadable, hasCode, notRemoved } from './restic-errors.js'
import { listSnapshots } from './snapshot-listing.js'
import {
  backupsOf,
  COMPLETE,
  dumpTags,
  expiredDumps,
  INCOMPLETE,
  PINNED,
  type SnapshotJson,
  type StoredDump,
  snapshotOf,
  tagsOf,
  unknownTags,
} from './snapshot-tags.js'
import { VanishedFiles } from './vanished-files.js'

/** What to save: a directory (`name` within `parentDir`), or a stream as one file. */
export type SnapshotSource =
  | {
      readonly parentDir: string
      readonly name: string
      /** The snapshot whose unchanged files need not be read. */
      readonly parent: string | null
      readonly mayMissFiles: boolean
      /** Files that are removed meanwhile are no error. */
      readonly mayVanish?: boolean
      /** Whether the directory is in a snapshot of its file system. */
      readonly isSnapshot?: boolean
    }
  | { readonly name: string; readonly content: NonNullable<ResticCall['stdin']> }

/** A snapshot that is not committed yet. */
export interface SavedSnapshot {
  readonly id: string
  readonly sizeBytes: number
  readonly addedBytes: number
}

/** A line of `restic ls --json`. */
export interface SnapshotFile {
  readonly path: string
  readonly type: string
  readonly uid: number
  readonly gid: number
  readonly size?: number
  /** The file's mode, with the bits of Go's os.FileMode. */
  readonly mode?: number
  readonly mtime: string
}

interface BackupMessage {
  readonly message_type: string
  readonly bytes_done?: number
  readonly files_done?: number
  readonly total_bytes?: number
  readonly snapshot_id?: string
  readonly total_bytes_processed?: number
  readonly data_added?: number
}

/**
 * The feature of restic that keeps it from saving all directories again when their device number changes, as with each
 * btrfs snapshot.
 */
const DEVICE_ID_FEATURE = 'device-id-for-hardlinks'

/** A restic repository as Shoal uses it (docs/reference/backups.md). */
export class Repository {
  /** The result of the last listing, which follows every change of tags. A listing takes most of a second. */
  #listed: readonly SnapshotJson[] = []

  #isListingComplete = true
  /**
   * Whether to prune after this backup. It is false between two periodic full checks,
   * since a prune reads the trees of all snapshots too.
   */
  #isPruneDue = true
  /** Whether earlier backups may have deferred their prune. It is true from a periodic full check until its prune. */
  #hasDeferredPrune = false
  readonly #files: RepositoryFiles
  readonly #incrementalCheck: IncrementalCheck
  readonly integrity: RepositoryIntegrity
  readonly #restic: ResticCommands = {
    run: (call) => this.#run(call),
    runLocked: async (call) => void (await this.#runLocked(call)),
    forget: (ids) => this.#forget(ids),
    hasVersion: (major, minor) => this.hasVersion(major, minor),
  }

  /** `onFinding` is called whenever damage is found, and after each check. */
  constructor(
    private readonly host: ResticHost,
    private readonly location: BackupRepository,
    private readonly signal: AbortSignal,
    onFinding: (finding: RepositoryFinding) => void = () => {},
  ) {
    const restic = this.#restic
    const files = repositoryFiles(location, signal)
    this.#files = files
    this.integrity = new RepositoryIntegrity(location, restic, new DamagedFiles(restic, files), onFinding)
    this.#incrementalCheck = new IncrementalCheck(location.url, { host, restic, files, integrity: this.integrity })
  }

  /** Whether the last listing could read all snapshots. */
  get isListingComplete(): boolean {
    return this.#isListingComplete
  }

  /** The complete backups, oldest first; null if the repository does not exist. */
  async list(): Promise<BackupSnapshot[] | null> {
    const all = await this.#snapshots()
    return all && backupsOf(all)
  }

  /** The backups as of the last call, oldest first, without the swarm states of other clusters. */
  ownBackups(): BackupSnapshot[] {
    return backupsOf(this.#listed.filter((s) => s.hostname === this.location.host))
  }

  /** Whether this node's restic is at least of this version. One that does not say is taken to be new. */
  async hasVersion(major: number, minor: number): Promise<boolean> {
    const found = /(\d+)\.(\d+)\.\d+/.exec((await this.#run({ args: ['version'] })).toString())
    return !found || (Number(found[1]) - major || Number(found[2]) - minor) >= 0
  }

  async #hasFeature(name: string): Promise<boolean> {
    // Before 0.17, restic lacks the command.
    const table = await this.#run({ args: ['features'] }).catch(() => '')
    return new RegExp(`^${name} +(alpha|beta) `, 'm').test(table.toString())
  }

  async init(): Promise<void> {
    await this.#run({ args: ['init'], timeoutMs: OPEN_TIMEOUT_MS, retriesMax: OPEN_RETRIES_MAX })
  }

  /** Creates the repository if needed, and removes what failed runs have left. Returns the latest backup. */
  async prepare(): Promise<BackupSnapshot | null> {
    const all = await this.#snapshots()
    if (all === null) await this.init()
    const leftovers = (all ?? []).filter((s) => s.tags?.includes(INCOMPLETE))
    await this.#forget(leftovers.map((s) => s.id)).catch((e: unknown) => {
      // The target may still take a new backup. `forget` tries again after it, and reports the failure.
      if (!hasCode(e, 'notRemoved') && !hasCode(e, 'targetDenied')) throw e
    })
    return backupsOf(all ?? []).at(-1) ?? null
  }

  async removeLocks(): Promise<void> {
    if ((await this.#snapshots()) !== null) await this.#run({ args: ['unlock', '--remove-all'] })
  }

  /** Saves an incomplete snapshot. `signal` ends this call only. */
  async save(
    source: SnapshotSource,
    onProgress: (doneBytes: number, totalBytes: number) => void,
    signal = this.signal,
  ): Promise<SavedSnapshot> {
    let saved: SavedSnapshot | undefined
    const read = async (stdout: Readable, resetTimeout: () => void): Promise<void> => {
      let done = 0
      for await (const line of createInterface({ input: stdout })) {
        if (!line.startsWith('{')) continue
        const m = JSON.parse(line) as BackupMessage
        if (m.snapshot_id)
          saved = { id: m.snapshot_id, sizeBytes: m.total_bytes_processed ?? 0, addedBytes: m.data_added ?? 0 }
        const now = (m.bytes_done ?? 0) + (m.files_done ?? 0)
        if (now <= done) continue
        done = now
        resetTimeout()
        onProgress(m.bytes_done ?? 0, m.total_bytes ?? 0)
      }
    }
    const args = ['backup', '--json', '--cleanup-cache', '--host', this.location.host, '--tag', INCOMPLETE]
    const common = { read, signal, timeoutMs: STALL_TIMEOUT_MS }
    if ('content' in source) {
      // Without --force, restic looks for a parent, and fails if a snapshot is damaged.
      const call = {
        ...common,
        args: [...args, '--force', '--stdin', '--stdin-filename', source.name],
        stdin: source.content,
      }
      if (Array.isArray(source.content)) await this.#runLocked(call)
      else {
        // A stream can be read only once, so stale locks have to go before the first attempt.
        await this.#run({ args: ['unlock'] })
        await this.#write(call)
      }
    } else {
      const parent = source.parent ? ['--parent', source.parent] : ['--force']
      const vanished = new VanishedFiles(source.parentDir, this.host.clock.now())
      const onErrorLine = (line: string): void => vanished.add(line)
      try {
        await this.#runLocked({
          ...common,
          args: [...args, ...parent, source.name],
          cwd: source.parentDir,
          ...(source.isSnapshot && (await this.#hasFeature(DEVICE_ID_FEATURE)) && { features: DEVICE_ID_FEATURE }),
          onErrorLine,
        })
      } catch (e) {
        if (!hasCode(e, 'filesUnreadable') || !(source.mayMissFiles || source.mayVanish)) throw e
        const unreadable = source.mayMissFiles ? null : await vanished.unreadable()
        if (unreadable !== null) throw unreadable === '' ? e : filesUnreadable(unreadable)
      }
    }
    if (!saved) throw internal('resticFailed', `restic backup reported no snapshot in ${this.location.url}`)
    return saved
  }

  /** Checks and repairs the repository between `save` and `commit`. With many snapshots the check is incremental. */
  async checkAfterSave({ keep }: BackupRetention): Promise<void> {
    this.#isPruneDue = true
    this.#hasDeferredPrune = false
    if (this.#listed.length <= FULL_CHECK_SNAPSHOTS_MAX) {
      await this.integrity.checkAndRepair()
      return
    }
    const { isPruneDue } = await this.#incrementalCheck.run()
    // Without a retention there is no periodic prune, so the data of failed backups is removed at once.
    if (Object.keys(keep).length === 0) return
    this.#isPruneDue = isPruneDue
    this.#hasDeferredPrune = isPruneDue
  }

  /** Makes a saved snapshot a backup. Returns it with its new id. */
  commit(saved: SavedSnapshot, about: Partial<BackupSnapshot>): Promise<BackupSnapshot> {
    const sequenceMin = sequenceOf(backupsOf(this.#listed).at(-1)) + 1
    return this.#setTags(saved.id, BackupSnapshot.create({ ...about, sizeBytes: saved.sizeBytes, sequenceMin }))
  }

  /** Makes a saved snapshot, whose id `dump` has, a dump of a backup. */
  async commitDump(stored: StoredDump): Promise<void> {
    await this.#replaceTags(stored.dump.id, stored.dump.id, dumpTags(stored))
  }

  /** Changes what a backup's tags say. Returns it with its new id; the one that users see stays. */
  async change(backup: BackupSnapshot, fields: Partial<BackupSnapshot>): Promise<BackupSnapshot> {
    const changed = { ...backup, ...fields }
    if (tagsOf(changed).join() === tagsOf(backup).join()) return backup
    return this.#setTags(backup.id, { ...changed, firstId: backup.firstId || backup.id })
  }

  /** Pins or unpins a backup. `id` is the full form of the ID that users see. */
  async setPinned(id: string, isPinned: boolean): Promise<void> {
    const backup = (await this.list())?.find((s) => (s.firstId || s.id) === id)
    if (!backup) throw notFound('noBackup', `backup ${id} has just been removed from ${this.location.url}`)
    await this.change(backup, { isPinned })
  }

  async #setTags(id: string, backup: BackupSnapshot): Promise<BackupSnapshot> {
    const { url } = this.location
    const stored = this.#listed.find((s) => s.id === id && s.tags?.includes(COMPLETE))
    const tags = [...tagsOf(backup), ...(stored ? unknownTags(stored) : [])]
    // restic keeps the very first id as `original`.
    const changed = await this.#replaceTags(id, stored?.original ?? id, tags)
    if (!backup.isPinned && this.#listed.some((s) => s.id === id && s.tags?.includes(PINNED))) throw notRemoved(url)
    return snapshotOf(changed)
  }

  async #replaceTags(id: string, original: string, tags: readonly string[]): Promise<SnapshotJson> {
    const { url } = this.location
    await this.#runLocked({ args: ['tag', ...tags.flatMap((tag) => ['--set', tag]), id] })
    const all = (await this.#snapshots()) ?? []
    const changed = all.find((s) => s.original?.startsWith(original) && s.tags?.join() === tags.join())
    if (!changed) throw internal('resticFailed', `the tags of snapshot ${id} in ${url} were not changed`)
    return changed
  }

  /**
   * Removes these backups, their dumps and the incomplete snapshots, then their data if a prune is due. Call it only after a
   * check without damage.
   *
   * @param noun what they are called in the result
   * @returns "" or else what was removed before which failure
   */
  forget(backupIds: readonly string[], noun = 'old snapshots'): Promise<string> {
    return this.#forgetWithDumps(backupIds, noun, () => {
      // Beside the only backup, unused data may be that of backups whose snapshot files are lost, and can be put back.
      const isOnlyBackup = backupIds.length === 0 && backupsOf(this.#listed).length <= 1
      const prunes = !isOnlyBackup && (this.#isPruneDue || backupIds.length > UNPRUNED_BACKUPS_MAX)
      if (prunes) this.#hasDeferredPrune = false
      return prunes ? ['--prune'] : []
    })
  }

  /**
   * Removes backups with their dumps. `flags` returns the flags of restic's last call, and is only called if there is
   * something to remove.
   */
  async #forgetWithDumps(backupIds: readonly string[], noun: string, flags: () => string[]): Promise<string> {
    const incomplete = this.#listed.filter((s) => s.tags?.includes(INCOMPLETE))
    const dumpIds = backupIds.length > 0 && this.#isListingComplete ? expiredDumps(this.#listed, backupIds) : []
    const ids = new Set([...backupIds, ...dumpIds, ...incomplete.map((s) => s.id)])
    if (ids.size === 0) return ''
    let error = ''
    const onError = (e: unknown): void => {
      error ||= ShoalError.from(e).message
    }
    await this.#forget([...ids], flags()).catch(onError)
    // Before 0.19, restic may exit with status 0 although the target has refused. It may also fail after the removal.
    const left = (await this.#snapshots().catch(onError))?.filter((s) => ids.has(s.id))
    if (!left) return `it is not known whether ${noun} were removed: ${error || 'the repository has disappeared'}`
    if (left.length === 0) return error && `${noun} were removed, but their space was not freed: ${error}`
    const removed = backupIds.filter((id) => !left.some((s) => s.id === id)).length
    const outcome = removed > 0 ? `${removed} of ${backupIds.length} ${noun} were removed` : `${noun} were not removed`
    return `${outcome}: ${error || notRemoved(this.location.url).message}`
  }

  /**
   * Removes backups as `forget` does, and leaves none of their data in files that other backups use. Call it only after a
   * check without damage.
   *
   * @returns "" or else what was removed before which failure
   */
  async erase(backupIds: readonly string[]): Promise<string> {
    const isAll = backupsOf(this.#listed).every(({ id }) => backupIds.includes(id))
    const ids = isAll ? this.#listed.map(({ id }) => id) : backupIds
    const error = await this.#forgetWithDumps(ids, 'the backups', () => [])
    if (error !== '') return error
    return eraseUnused({
      prune: async (flags) => String(await this.#runLocked({ args: ['prune', ...flags] })),
      freeBytes: () => this.#files.freeBytes(),
    }).then(
      () => '',
      (e: unknown) =>
        `the backups were removed, but not all of their data: ${ShoalError.from(e).message}. The next "shoal backup rm" of this volume erases the rest`,
    )
  }

  /**
   * Runs the periodic prune if `forget` has not, since no backup has expired. Call it only after a check without damage.
   *
   * @returns "" or else a warning
   */
  async runDeferredPrune(): Promise<string> {
    if (!this.#hasDeferredPrune || backupsOf(this.#listed).length <= 1) return ''
    this.#hasDeferredPrune = false
    return this.#runLocked({ args: ['prune'] }).then(
      () => '',
      (e: unknown) => `the space of old snapshots was not freed: ${ShoalError.from(e).message}`,
    )
  }

  /** Removes what failed backups have written. It repacks nothing, which would need space. Never rejects. */
  async removeUnusedData(): Promise<void> {
    try {
      await this.prepare()
      // Files that a damaged index does not list would count as unused.
      await this.integrity.checkAndRepair()
      if (this.integrity.damage) return
      await this.#runLocked({ args: ['prune', '--max-repack-size', '0'] })
    } catch {
      // The backup's own error is reported, and the next failure tries again.
    }
  }

  async #forget(ids: readonly string[], flagsOfLastCall: readonly string[] = []): Promise<void> {
    for (let at = 0; at < ids.length; at += FORGET_BATCH) {
      const flags = at + FORGET_BATCH >= ids.length ? flagsOfLastCall : []
      await this.#runLocked({ args: ['forget', ...ids.slice(at, at + FORGET_BATCH), ...flags] })
    }
  }

  /** Writes a snapshot's files below `dir`, all or those in `paths`, and reads them back. Needs no write access to the target. */
  async restore(id: string, dir: string, paths: readonly string[] = []): Promise<void> {
    const included = paths.flatMap((path) => ['--include', path])
    await this.#read(id, { args: ['restore', '--no-lock', '--verify', ...included, '--target', dir, id] })
  }

  /** Visits `path` and all that is below it. */
  async walk(id: string, path: string, visit: (file: SnapshotFile) => void, isRecursive = true): Promise<void> {
    const read = async (stdout: Readable, resetTimeout: () => void): Promise<void> => {
      for await (const line of createInterface({ input: stdout })) {
        resetTimeout()
        const file = line.startsWith('{') ? (JSON.parse(line) as SnapshotFile) : null
        if (file && `${file.path}/`.startsWith(`${path}/`)) visit(file)
      }
    }
    await this.#read(id, {
      args: ['ls', '--json', '--no-lock', ...(isRecursive ? ['--recursive'] : []), id, path],
      read,
      timeoutMs: STALL_TIMEOUT_MS,
    })
  }

  /** Visits paths of the second snapshot that `dump` can read, and that cover all data that the first lacks. */
  async diff(fromId: string, toId: string, visit: (path: string) => void): Promise<void> {
    const read = async (stdout: Readable): Promise<void> => {
      for await (const line of createInterface({ input: stdout })) {
        const { path, modifier } = (line.startsWith('{') ? JSON.parse(line) : {}) as Record<string, string | undefined>
        if (!path || modifier === '-') continue
        // What is new may be a symbolic link or a device, which can be read only with its directory.
        visit(posix.resolve('/', path, path.endsWith('/') || modifier?.startsWith('M') ? '.' : '..'))
      }
    }
    await this.#run({ args: ['diff', '--json', '--no-lock', fromId, toId], read })
  }

  /**
   * Reads one file of a snapshot, or a directory's contents as a tar archive. With `read`, it is streamed and the
   * result is empty.
   */
  dump(id: string, name: string, read?: ResticCall['read']): Promise<Buffer> {
    return this.#read(id, { args: ['dump', '--no-lock', id, `/${name}`], ...(read && { read }) })
  }

  async #snapshots(): Promise<SnapshotJson[] | null> {
    try {
      const { snapshots, isComplete, corruptedIds } = await listSnapshots(this.#restic)
      if (corruptedIds.length > 0) this.integrity.report(`snapshot file ${corruptedIds[0]} is corrupted`, corruptedIds)
      this.#listed = snapshots
      this.#isListingComplete = isComplete
      return snapshots
    } catch (e) {
      this.#reportIfDamaged(e)
      if (!hasCode(e, 'noRepository')) throw e
      await this.#checkMounted()
      return null
    }
  }

  /** Checks that a target's directory is mounted. Otherwise a backup would go to the node's own disk. */
  async #checkMounted(): Promise<void> {
    const { requiredFile, targetUrl } = this.location
    if (requiredFile === '') return
    await access(requiredFile).catch(() => {
      throw notFound(
        'targetNotMounted',
        `${targetUrl} is not the backup target on this node: mount it there, or, if its contents were deleted, remove the target and add it again`,
      )
    })
  }

  /**
   * Runs a command that locks the repository, and tries again after `unlock` if that is locked. `unlock` removes only
   * locks whose process is gone or has not renewed them.
   */
  async #runLocked(call: RepositoryCall): Promise<Buffer> {
    try {
      return await this.#write(call)
    } catch (e) {
      if (!hasCode(e, 'repositoryLocked')) throw e
      await this.#run({ args: ['unlock'] })
      return this.#write(call)
    }
  }

  #write(call: RepositoryCall): Promise<Buffer> {
    return this.#run(call).catch((e: unknown) => {
      this.#reportIfDamaged(e)
      throw e
    })
  }

  #read(snapshotId: string, call: RepositoryCall): Promise<Buffer> {
    return this.#run(call).catch(async (e: unknown) => {
      throw await this.integrity.explainReadError(e, snapshotId)
    })
  }

  #reportIfDamaged(error: unknown): void {
    if (hasCode(error, 'repositoryDamaged')) this.integrity.report(String(ShoalError.from(error).fields.cause))
  }

  async #run(call: RepositoryCall): Promise<Buffer> {
    try {
      return await runRestic(this.host, this.location, { signal: this.signal, timeoutMs: COMMAND_TIMEOUT_MS, ...call })
    } catch (e) {
      // If the directory was unmounted meanwhile, all files seem to be missing.
      if (hasCode(e, 'repositoryDamaged') || call.args[0] === 'check') await this.#checkMounted()
      throw e
    }
  }
}
