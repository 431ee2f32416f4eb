import { access } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { type BackupRepository, BackupSnapshot } from '#proto'
import { sequenceOf } from '../../common/backup-sequence.js'
import { internal, notFound, parseTime, ShoalError } from '../../common/index.js'
import { COMMAND_TIMEOUT_MS, FORGET_BATCH, OPEN_RETRIES_MAX, OPEN_TIMEOUT_MS, STALL_TIMEOUT_MS } from './options.js'
import { type ResticCall, type ResticHost, runRestic } from './restic.js'
import { filesUnreadable, notRemoved } from './restic-errors.js'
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
  /** With the bits of Go's os.FileMode. */
  readonly mode?: number
  readonly mtime: string
}

interface SnapshotJson {
  readonly id: string
  /** The id before its tags were changed. */
  readonly original?: string
  readonly time: string
  readonly hostname: string
  readonly tags?: readonly string[]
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

/** restic also leaves a snapshot when files were unreadable or its input broke off. Only this tag makes it a backup. */
const COMPLETE = 'complete'
const INCOMPLETE = 'incomplete'
const PINNED = 'pinned'
const MANUAL = 'manual'
const HOME = 'home'

const hasCode = (e: unknown, code: string): boolean => e instanceof ShoalError && e.code === code

/** A restic repository as Shoal uses it (docs/reference/backups.md). */
export class Repository {
  /** The result of the last listing, which follows every change of tags. A listing takes most of a second. */
  #listed: readonly SnapshotJson[] = []

  constructor(
    private readonly host: ResticHost,
    private readonly location: BackupRepository,
    private readonly signal: AbortSignal,
  ) {}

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
      const call = { ...common, args: [...args, '--stdin', '--stdin-filename', source.name], stdin: source.content }
      if (Array.isArray(source.content)) await this.#runLocked(call)
      else {
        // A stream can be read only once, so stale locks have to go before the first attempt.
        await this.#run({ args: ['unlock'] })
        await this.#run(call)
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

  /** Makes a saved snapshot a backup. Returns it with its new id. */
  commit(saved: SavedSnapshot, about: Partial<BackupSnapshot>): Promise<BackupSnapshot> {
    const sequenceMin = sequenceOf(backupsOf(this.#listed).at(-1)) + 1
    return this.#setTags(saved.id, BackupSnapshot.create({ ...about, sizeBytes: saved.sizeBytes, sequenceMin }))
  }

  /** Changes what a backup's tags say. Returns it with its new id; the one that users see stays. */
  async change(backup: BackupSnapshot, fields: Partial<BackupSnapshot>): Promise<BackupSnapshot> {
    const changed = { ...backup, ...fields }
    if (tagsOf(changed).join() === tagsOf(backup).join()) return backup
    return this.#setTags(backup.id, { ...changed, firstId: backup.firstId || backup.id })
  }

  /** @param id the one that users see, in full */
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
    const original = stored?.original ?? id
    await this.#runLocked({ args: ['tag', ...tags.flatMap((tag) => ['--set', tag]), id] })
    const all = (await this.#snapshots()) ?? []
    const changed = all.find((s) => s.original?.startsWith(original) && s.tags?.join() === tags.join())
    if (!changed) throw internal('resticFailed', `the tags of snapshot ${id} in ${url} were not changed`)
    if (!backup.isPinned && all.some((s) => s.id === id && s.tags?.includes(PINNED))) throw notRemoved(url)
    return snapshotOf(changed)
  }

  /** Removes these backups and the incomplete snapshots, then their data. */
  async forget(backupIds: readonly string[]): Promise<void> {
    const incomplete = this.#listed.filter((s) => s.tags?.includes(INCOMPLETE))
    const ids = new Set([...backupIds, ...incomplete.map((s) => s.id)])
    if (ids.size === 0) return
    await this.#forget([...ids], ['--prune'])
    // Before 0.19, restic may exit with status 0 although the target has refused.
    if ((await this.#snapshots())?.some((s) => ids.has(s.id))) throw notRemoved(this.location.url)
  }

  /** Removes what failed backups have written. It repacks nothing, which would need space. Never rejects. */
  async removeUnusedData(): Promise<void> {
    try {
      await this.prepare()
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
    await this.#run({ args: ['restore', '--no-lock', '--verify', ...included, '--target', dir, id] })
  }

  /** Visits `path` and all that is below it. */
  async walk(id: string, path: string, visit: (file: SnapshotFile) => void): Promise<void> {
    const read = async (stdout: Readable, resetTimeout: () => void): Promise<void> => {
      for await (const line of createInterface({ input: stdout })) {
        resetTimeout()
        const file = line.startsWith('{') ? (JSON.parse(line) as SnapshotFile) : null
        if (file && `${file.path}/`.startsWith(`${path}/`)) visit(file)
      }
    }
    await this.#run({ args: ['ls', '--json', '--no-lock', '--recursive', id, path], read, timeoutMs: STALL_TIMEOUT_MS })
  }

  /** One file of a snapshot, or a directory's contents as a tar archive. With `read`, it is streamed and the result is empty. */
  dump(id: string, name: string, read?: ResticCall['read']): Promise<Buffer> {
    return this.#run({ args: ['dump', '--no-lock', id, `/${name}`], ...(read && { read }) })
  }

  async #snapshots(): Promise<SnapshotJson[] | null> {
    try {
      const args = ['snapshots', '--json', '--no-lock']
      const output = await this.#run({ args, timeoutMs: OPEN_TIMEOUT_MS, retriesMax: OPEN_RETRIES_MAX })
      const all = (JSON.parse(output.toString()) as SnapshotJson[] | null) ?? []
      this.#listed = all
      return all
    } catch (e) {
      if (!hasCode(e, 'noRepository')) throw e
      await this.#checkMounted()
      return null
    }
  }

  /** Without this check, a backup to a directory that is not mounted would go to the node's own disk. */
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

  /** For commands that lock the repository. `unlock` removes only locks whose process is gone or has not renewed them. */
  async #runLocked(call: Call): Promise<void> {
    try {
      await this.#run(call)
    } catch (e) {
      if (!hasCode(e, 'repositoryLocked')) throw e
      await this.#run({ args: ['unlock'] })
      await this.#run(call)
    }
  }

  #run(call: Call): Promise<Buffer> {
    return runRestic(this.host, this.location, { signal: this.signal, timeoutMs: COMMAND_TIMEOUT_MS, ...call })
  }
}

type Call = Pick<ResticCall, 'args'> & Partial<ResticCall>

/** A change of tags saves a new snapshot and deletes the old one. Where that was refused, the pinned one counts. */
function backupsOf(all: readonly SnapshotJson[]): BackupSnapshot[] {
  const byId = new Map<string, BackupSnapshot>()
  for (const backup of all.filter((s) => s.tags?.includes(COMPLETE)).map(snapshotOf)) {
    const id = backup.firstId || backup.id
    const other = byId.get(id)
    if (!other || backup.isPinned || (!other.isPinned && backup.firstId !== '')) byId.set(id, backup)
  }
  return [...byId.values()].sort((a, b) => sequenceOf(a) - sequenceOf(b))
}

function tagsOf(backup: BackupSnapshot): string[] {
  return [
    COMPLETE,
    `size=${backup.sizeBytes}`,
    `mode=${backup.mode}`,
    `node=${backup.hostname.replaceAll(',', '')}`,
    ...backup.volumes.map((name) => `volume=${name}`),
    ...backup.images.map((key) => `image=${key}`),
    ...backup.members.map((name) => `member=${name}`),
    backup.stack && `stack=${backup.stack}`,
    backup.nodeId && `node-id=${backup.nodeId}`,
    backup.firstId && `id=${backup.firstId}`,
    backup.sequenceMin > 0 ? `sequence=${backup.sequenceMin}` : '',
    backup.hasHome ? HOME : '',
    backup.isManual ? MANUAL : '',
    backup.isPinned ? PINNED : '',
  ].filter((tag) => tag !== '')
}

/** Those that a user or a later version has added. */
function unknownTags(snapshot: SnapshotJson): string[] {
  const known = tagsOf(snapshotOf(snapshot))
  return snapshot.tags?.filter((tag) => !known.includes(tag)) ?? []
}

function snapshotOf({ id, time, hostname, tags = [] }: SnapshotJson): BackupSnapshot {
  const values = (name: string): string[] =>
    tags.flatMap((tag) => (tag.startsWith(`${name}=`) ? [tag.slice(name.length + 1)] : []))
  return BackupSnapshot.create({
    id,
    timeMs: Math.floor(parseTime(time)),
    sizeBytes: Number(values('size')[0]) || 0,
    sequenceMin: Number(values('sequence').find((text) => /^\d{1,15}$/.test(text)) ?? 0),
    mode: values('mode')[0] ?? '',
    hostname: values('node')[0] ?? hostname,
    volumes: values('volume'),
    images: values('image'),
    members: values('member'),
    stack: values('stack')[0] ?? '',
    nodeId: values('node-id')[0] ?? '',
    firstId: values('id')[0] ?? '',
    clusterId: values('mode')[0] === 'swarm' ? hostname : '',
    hasHome: tags.includes(HOME),
    isManual: tags.includes(MANUAL),
    isPinned: tags.includes(PINNED),
  })
}
