import { access } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { type BackupRepository, BackupSnapshot } from '#proto'
import { internal, notFound, parseTime, ShoalError } from '../../common/index.js'
import { COMMAND_TIMEOUT_MS, OPEN_RETRIES_MAX, OPEN_TIMEOUT_MS, STALL_TIMEOUT_MS } from './options.js'
import { type ResticCall, type ResticHost, runRestic } from './restic.js'

/** What to save: a directory (`name` within `parentDir`), or a stream as one file. */
export type SnapshotSource =
  | {
      readonly parentDir: string
      readonly name: string
      /** The snapshot whose unchanged files need not be read. */
      readonly parent: string | null
      readonly mayMissFiles: boolean
    }
  | { readonly name: string; readonly content: NonNullable<ResticCall['stdin']> }

/** A snapshot that is not committed yet. */
export interface SavedSnapshot {
  readonly id: string
  readonly sizeBytes: number
  readonly addedBytes: number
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

const hasCode = (e: unknown, code: string): boolean => e instanceof ShoalError && e.code === code

/** A restic repository as Shoal uses it (docs/manual/backups.md). */
export class Repository {
  constructor(
    private readonly host: ResticHost,
    private readonly location: BackupRepository,
    private readonly signal: AbortSignal,
  ) {}

  /** The complete backups, oldest first; null if the repository does not exist. */
  async list(): Promise<BackupSnapshot[] | null> {
    const all = await this.#snapshots()
    return all?.filter((s) => s.tags?.includes(COMPLETE)).map(snapshotOf) ?? null
  }

  async init(): Promise<void> {
    await this.#run({ args: ['init'], timeoutMs: OPEN_TIMEOUT_MS, retriesMax: OPEN_RETRIES_MAX })
  }

  /** Creates the repository if needed, and removes what failed runs have left. Returns the latest backup. */
  async prepare(): Promise<BackupSnapshot | null> {
    const all = await this.#snapshots()
    if (all === null) await this.init()
    const leftovers = (all ?? []).filter((s) => s.tags?.includes(INCOMPLETE))
    if (leftovers.length > 0) await this.#runLocked({ args: ['forget', ...leftovers.map((s) => s.id)] })
    const latest = all?.findLast((s) => s.tags?.includes(COMPLETE))
    return latest ? snapshotOf(latest) : null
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
      await this.#runLocked({ ...common, args: [...args, ...parent, source.name], cwd: source.parentDir }).catch(
        (e: unknown) => {
          if (!source.mayMissFiles || !hasCode(e, 'filesUnreadable')) throw e
        },
      )
    }
    if (!saved) throw internal('resticFailed', `restic backup reported no snapshot in ${this.location.url}`)
    return saved
  }

  /** Makes a saved snapshot a backup. Returns it with its new id. */
  async commit(
    saved: SavedSnapshot,
    about: Pick<BackupSnapshot, 'mode' | 'hostname' | 'volumes'>,
  ): Promise<BackupSnapshot> {
    const tags = [
      COMPLETE,
      `size=${saved.sizeBytes}`,
      `mode=${about.mode}`,
      `node=${about.hostname.replaceAll(',', '')}`,
      ...about.volumes.map((name) => `volume=${name}`),
    ]
    await this.#runLocked({ args: ['tag', ...tags.flatMap((tag) => ['--set', tag]), saved.id] })
    const committed = (await this.#snapshots())?.find((s) => s.original?.startsWith(saved.id))
    if (!committed) throw internal('resticFailed', `snapshot ${saved.id} is missing from ${this.location.url}`)
    return snapshotOf(committed)
  }

  /** Removes the given snapshots and the backups that `keep` does not cover, then their data. An empty `keep` keeps all. */
  async forget(ids: readonly string[], keep: Readonly<Record<string, number>>): Promise<void> {
    const policy = Object.entries(keep).flatMap(([period, count]) => [`--keep-${period}`, String(count)])
    if (ids.length > 0) await this.#runLocked({ args: ['forget', ...ids, ...(policy.length > 0 ? [] : ['--prune'])] })
    if (policy.length === 0) return
    // The path differs between data roots, so it must not form groups.
    const selection = ['--host', this.location.host, '--tag', COMPLETE, '--group-by', 'host']
    await this.#runLocked({ args: ['forget', ...selection, ...policy, '--prune'] })
  }

  /** Writes a snapshot's files below `dir`, and reads them back. Needs no write access to the target. */
  async restore(id: string, dir: string): Promise<void> {
    await this.#run({ args: ['restore', '--no-lock', '--verify', '--target', dir, id] })
  }

  /** One file of a snapshot. With `read`, it is streamed and the result is empty. */
  dump(id: string, name: string, read?: ResticCall['read']): Promise<Buffer> {
    return this.#run({ args: ['dump', '--no-lock', id, `/${name}`], ...(read && { read }) })
  }

  async #snapshots(): Promise<SnapshotJson[] | null> {
    try {
      const args = ['snapshots', '--json', '--no-lock']
      const output = await this.#run({ args, timeoutMs: OPEN_TIMEOUT_MS, retriesMax: OPEN_RETRIES_MAX })
      const all = (JSON.parse(output.toString()) as SnapshotJson[] | null) ?? []
      return all.sort((a, b) => parseTime(a.time) - parseTime(b.time))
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
      throw notFound('targetNotMounted', `${targetUrl} is not the backup target on this node: mount it there`)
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

function snapshotOf({ id, time, hostname, tags = [] }: SnapshotJson): BackupSnapshot {
  const values = (name: string): string[] =>
    tags.flatMap((tag) => (tag.startsWith(`${name}=`) ? [tag.slice(name.length + 1)] : []))
  return BackupSnapshot.create({
    id,
    timeMs: Math.floor(parseTime(time)),
    sizeBytes: Number(values('size')[0]) || 0,
    mode: values('mode')[0] ?? '',
    hostname: values('node')[0] ?? hostname,
    volumes: values('volume'),
  })
}
