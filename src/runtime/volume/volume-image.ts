// A copy of a volume that has a size: btrfs in a file (docs/internals/volumes.md, "Sized volumes").

import { existsSync, readFileSync } from 'node:fs'
import { lstat, mkdir, open, readlink, realpath, rm, rmdir, stat, statfs, symlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import {
  binarySize,
  conflict,
  HOST_FREE_BYTES_MIN,
  isOutOfSpace,
  ShoalError,
  SIZE_LABEL,
  sizedVolumeObstacle,
  syncDirectory,
} from '../../common/index.js'
import { volumeLoopDevices } from '../../common/mount-table.js'
import { heldTree } from '../snapshot/detached-mount.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import {
  type Allocation,
  allocationDirectory,
  initialFileSystemBytes,
  readAllocation,
  readUnwrittenBytes,
} from './allocation.js'
import { canPreallocate, IMAGE_FILE, uncommittedBytes } from './host-space.js'
import { hasProgram, run, startProgram } from './programs.js'

/** What the link `_data` points to. While the image is not mounted, the link dangles, so nobody gets an empty directory. */
const DATA = 'fs/live/_data'
/** Each fsync writes several nodes of the metadata, so small ones in one copy raise a database's throughput. */
const LAYOUT = ['--metadata', 'single', '--sectorsize', '4096', '--nodesize', '4096']
const MIB = 1024 ** 2
/** Added to an image for a balance. Sizes are whole MiB, so the length of the file says whether it has this. */
const WORK_SPACE_BYTES = 32 * MIB + 64 * 1024
/** For how long the writers of a volume may be frozen for one snapshot. */
export const FROZEN_MS_MAX = 30_000
/** A flush that takes at most this long leaves little for the freeze. */
const SHORT_FLUSH_MS = 30
/** The limits of the work before a freeze. It adds to the age of a standby, and a deploy waits 25 s for its restore point. */
const FLUSHES_MAX = 6
const FLUSHING_MS_MAX = 5000
const DELETION_WAIT_MS_MAX = 6000
/** Within all these limits, a freeze is short without a flush before it. */
const SMALL_CHANGES = { sinceSnapshotMs: 1000, deletionMs: 100, unwrittenBytes: 4 * MIB }

/** Calls `snapshot` with the cgroup directories of the processes that write to the device. Both return the ms of the freeze. */
export interface WithWriters {
  (device: string, snapshot: (cgroups: readonly string[]) => Promise<number>): Promise<number>
  /** Set if no container uses the volume. Its tasks may be waiting for the snapshot, so nothing is done to shorten the freeze. */
  readonly isUnused?: boolean
}

/** Whether a flush would shorten the freeze. Write barriers request several snapshots a second, and each flush is another commit. */
export const needsFlush = (changes: typeof SMALL_CHANGES): boolean =>
  changes.sinceSnapshotMs > SMALL_CHANGES.sinceSnapshotMs ||
  changes.deletionMs > SMALL_CHANGES.deletionMs ||
  changes.unwrittenBytes > SMALL_CHANGES.unwrittenBytes

/**
 * Whether another flush would shorten the freeze, which has to write what has become dirty during the last one.
 * @param flushesMs the durations of the flushes so far
 */
export function needsAnotherFlush(flushesMs: readonly number[]): boolean {
  const [last = 0, previous = Infinity] = flushesMs.toReversed()
  const totalMs = flushesMs.reduce((sum, ms) => sum + ms, 0)
  return last > SHORT_FLUSH_MS && last < previous && flushesMs.length < FLUSHES_MAX && totalMs + last <= FLUSHING_MS_MAX
}

/** Why this host cannot have such volumes; "" if it can. A module that is loaded on demand has its device node already. */
export const hostObstacle = (): string =>
  sizedVolumeObstacle({
    hasPrograms: ['btrfs', 'mkfs.btrfs'].every(hasProgram),
    hasBtrfs: existsSync('/dev/btrfs-control') || /\bbtrfs$/m.test(readFileSync('/proc/filesystems', 'utf8')),
    hasLoopDevices: existsSync('/dev/loop-control'),
    readText: readOnce,
  })

/** Before Linux 5.17, the mount option `flushoncommit` causes kernel warnings. */
export function canFlushOnCommit(): boolean {
  const [major = 0, minor = 0] = (readOnce('/proc/sys/kernel/osrelease') ?? '').split(/\D/).map(Number)
  return major > 5 || (major === 5 && minor >= 17)
}

const hostFiles = new Map<string, string | null>()
/** The distribution, the kernel and its page size do not change while the daemon runs. */
function readOnce(path: string): string | null {
  if (!hostFiles.has(path)) hostFiles.set(path, existsSync(path) ? readFileSync(path, 'utf8') : null)
  return hostFiles.get(path) ?? null
}

/** The size of a volume, from that of its file or its file system. */
export const withoutWorkSpace = (bytes: number): number =>
  (bytes - WORK_SPACE_BYTES) % MIB === 0 ? bytes - WORK_SPACE_BYTES : bytes

/** Whether a copy's directory has a complete image. */
export const hasVolumeImage = async (directory: string): Promise<boolean> =>
  (await readlink(join(directory, '_data')).catch(() => '')) === DATA

/** The image in one copy's directory. The directory can be renamed while the image is mounted. */
export class VolumeImage {
  readonly data: string
  readonly file: string
  readonly top: string

  constructor(
    readonly directory: string,
    readonly tool: LayerTool,
  ) {
    this.data = join(directory, DATA)
    this.file = join(directory, IMAGE_FILE)
    this.top = join(directory, 'fs')
  }

  /** The copy's directory, from an image's `data`. */
  static directoryOf = (data: string): string => data.slice(0, -DATA.length - 1)

  /** Leaves it mounted. The directory must have no `_data`. @throws conflict `sizeUnsupported`, `noSpace` */
  async create(sizeBytes: number, dataBytes = 0): Promise<void> {
    const obstacle = hostObstacle()
    if (obstacle) throw conflict('sizeUnsupported', `${SIZE_LABEL} cannot be used on this host: ${obstacle}`)
    await (await open(this.file, 'a', 0o600)).close()
    await this.tool.run('nocow', ['--source', this.file])
    await this.#allocate(sizeBytes)
    const initialBytes = initialFileSystemBytes(sizeBytes, dataBytes)
    // Without --nodiscard, mkfs would release the space again.
    await run('mkfs.btrfs', '--quiet', '--nodiscard', ...LAYOUT, '--byte-count', String(initialBytes), this.file)
    await this.mount()
    await run('btrfs', 'subvolume', 'create', dirname(this.data))
    await mkdir(this.data, { mode: 0o755 })
    await mkdir(join(this.top, 'snapshots'), { mode: 0o700 })
    if (initialBytes < sizeBytes) {
      await this.balance('-mlimit=1')
      await this.#resize(sizeBytes)
    }
    await this.flush()
    await symlink(DATA, join(this.directory, '_data'))
    await syncDirectory(this.directory)
  }

  /** Does nothing if it is mounted. */
  async mount(): Promise<void> {
    await mkdir(this.top, { recursive: true })
    if ((await stat(this.top)).dev !== (await stat(this.directory)).dev) return
    await this.tool.run('loop-mount', ['--source', this.file, '--root', this.top]).catch((cause: unknown) => {
      throw conflict(
        'mountFailed',
        `its file system does not mount: ${hostObstacle() || ShoalError.from(cause).message}`,
      )
    })
  }

  /** Returns the loop devices that have to be removed. */
  async unmount(): Promise<string[]> {
    const top = await realpath(this.top).catch(() => null)
    const devices = top === null ? [] : volumeLoopDevices([top])
    if (devices.length === 0) return []
    await this.tool.run('umount', ['--root', this.top])
    // This detaches the copies that other mount namespaces have.
    await rmdir(this.top)
    return devices
  }

  /** Stays the same when the directory is renamed. */
  async id(): Promise<string> {
    return String((await stat(this.file, { bigint: true })).ino)
  }

  /** Whether the data root is btrfs, and needs new space each time that a block of the file is overwritten. */
  async isCopyOnWrite(): Promise<boolean> {
    return (await this.tool.run('nocow', ['--source', this.file])).isCopyOnWrite === true
  }

  async disableDiscards(): Promise<void> {
    await this.tool.run('loop-nodiscard', ['--source', this.file])
  }

  /** Null if it is not mounted. */
  async allocation(): Promise<Allocation | null> {
    const [device] = volumeLoopDevices([await realpath(this.top)])
    return device ? readAllocation(device, await this.#fileSystemBytes()) : null
  }

  /** Returns whether the filter has matched a block group. */
  async balance(filter: string, signal?: AbortSignal): Promise<boolean> {
    // A filter for metadata would apply to the system block group too, unless that has its own.
    const system = filter.startsWith('-m') ? ['--force', '-susage=0'] : []
    const { stdout, done } = startProgram('btrfs', ['balance', 'start', filter, ...system, this.#inside], signal)
    const [output] = await Promise.all([text(stdout), done])
    return !output.includes('relocate 0 out of')
  }

  /** Returns how many ms it has taken. */
  async flush(): Promise<number> {
    return Number((await this.tool.run('sync', ['--root', this.top])).elapsedMs)
  }

  /** Mounts it read-only, outside all mount tables. `top` is valid until `close`, or until this process exits. */
  async openReadOnly(): Promise<{ readonly top: string; readonly close: () => Promise<unknown> }> {
    const view = this.tool.start('loop-view', ['--source', this.file])
    return { top: (await heldTree(view)).root, close: () => view.finish() }
  }

  /** Punches holes into the file where the file system has no data. It must not be mounted. */
  async trim(): Promise<void> {
    await this.tool.run('loop-trim', ['--source', this.file])
  }

  /** Fills the holes that a trim has left. It never changes the file's length. @throws conflict `noSpace` */
  async reserve(): Promise<void> {
    const missingBytes = await this.releasedBytes()
    if (missingBytes === 0) return
    const [sizeBytes, { bavail, bsize }] = [await this.fileBytes(), await statfs(this.directory)]
    requireSpace({ sizeBytes, missingBytes, freeBytes: bavail * bsize })
    if (!canPreallocate(this.file)) return
    await run('fallocate', '--keep-size', '--length', String((await stat(this.file)).size), this.file)
    const file = await open(this.file, 'r')
    await file.sync().finally(() => file.close())
  }

  /** The space that it takes on the host. */
  async allocatedBytes(): Promise<number> {
    return (await stat(this.file)).blocks * 512
  }

  async releasedBytes(): Promise<number> {
    return Math.max(0, (await this.fileBytes()) - (await this.allocatedBytes()))
  }

  /** The size of the file system. */
  async fileBytes(): Promise<number> {
    return withoutWorkSpace((await stat(this.file)).size)
  }

  /** Each step can be repeated after a crash. No balance may run. @throws conflict `noSpace` */
  async grow(sizeBytes: number): Promise<void> {
    await this.#allocate(sizeBytes)
    await this.#resize(sizeBytes)
  }

  async hasWorkSpace(): Promise<boolean> {
    const { size } = await stat(this.file)
    return withoutWorkSpace(size) < size
  }

  /** Gives the file system unallocated space beyond the volume's size. @throws conflict `noSpace` */
  async addWorkSpace(): Promise<void> {
    await this.grow((await this.fileBytes()) + WORK_SPACE_BYTES)
  }

  async removeWorkSpace(): Promise<void> {
    await this.#resize(await this.fileBytes())
  }

  /** Resizes the file system within the file, and truncates the rest. */
  async #resize(bytes: number): Promise<void> {
    const file = await open(this.file, 'r+')
    try {
      await this.tool.run('loop-grow', ['--source', this.file])
      await run('btrfs', 'filesystem', 'resize', String(bytes), this.#inside)
      const { size, ino } = await file.stat({ bigint: true })
      if (size <= bytes) return
      await this.tool.run('sync', ['--root', this.#inside])
      // Another copy may have got the directory's name meanwhile.
      if ((await this.#fileSystemBytes()) !== bytes || (await this.id()) !== String(ino)) return
      await file.truncate(bytes)
      await file.sync()
      await this.tool.run('loop-grow', ['--source', this.file])
    } finally {
      await file.close()
    }
  }

  async #fileSystemBytes(): Promise<number> {
    const { blocks, bsize } = await statfs(this.#inside)
    return blocks * bsize
  }

  /** Unlike `top`, this exists only while the image is mounted, so a command cannot reach the host's btrfs instead. */
  get #inside(): string {
    return join(this.top, 'snapshots')
  }

  /** The file gets its length in one step, and only with the space. */
  async #allocate(sizeBytes: number): Promise<void> {
    const file = await open(this.file, 'r+')
    try {
      const { size } = await file.stat()
      if (sizeBytes <= size) return
      const missingBytes = sizeBytes - size
      requireSpace({ sizeBytes, missingBytes, freeBytes: Math.max(0, uncommittedBytes(this.directory)) })
      const range = ['--offset', String(size), '--length', String(missingBytes)]
      await run('fallocate', '--keep-size', ...range, this.file).catch(async (cause: unknown) => {
        await file.truncate(size)
        throw cause
      })
      await file.truncate(sizeBytes)
      await file.sync()
    } finally {
      await file.close()
    }
  }

  /** Takes the snapshot for a backup, and returns its directory `_data`. @throws conflict `nestedSubvolume` */
  async snapshot(nowMs: number, withWriters: WithWriters): Promise<string> {
    await this.removeSnapshot()
    await this.snapshotTo(this.#snapshot, { isReadOnly: false, withWriters })
    // Of a write during the snapshot, it may have the time without the data. The next backup would take that file for
    // unchanged, so the file gets another ctime here.
    const since = `@${Math.floor(nowMs / 1000) - 1}`
    await run('find', this.#snapshot, '-type', 'f', '-newerct', since, '-exec', 'touch', '-a', '-c', '{}', '+').catch(
      throwSnapshotError,
    )
    return join(this.#snapshot, '_data')
  }

  /**
   * Returns for how many ms the writers were frozen. After an error, the caller deletes the snapshot.
   * @throws conflict `volumeFull`, `nestedSubvolume`, `snapshotTimeout`
   */
  async snapshotTo(
    path: string,
    o: { readonly isReadOnly: boolean; readonly withWriters: WithWriters; readonly sinceSnapshotMs?: number },
  ): Promise<number> {
    const live = dirname(this.data)
    const [device = ''] = volumeLoopDevices([await realpath(this.top)])
    const args = ['--source', live, '--root', dirname(path), '--name', basename(path), '--timeout', `${FROZEN_MS_MAX}`]
    if (o.isReadOnly) args.push('--read-only')
    await (o.withWriters.isUnused ? this.flush() : this.#prepareFreeze(device, o.sinceSnapshotMs)).catch(
      throwSnapshotError,
    )
    let hasSubvolumes = false
    const pausedMs = await o
      .withWriters(device, async (cgroups) => {
        const result = await this.tool.run('snapshot', [...args, '--', ...cgroups])
        hasSubvolumes = result.hasSubvolumes === true
        return Number(result.pausedMs)
      })
      .catch(throwSnapshotError)
    const list = hasSubvolumes ? await run('btrfs', 'subvolume', 'list', '-o', live) : ''
    const [, nested] = / path (?:.*?_data\/)?(.*)/.exec(list) ?? []
    if (nested)
      throw conflict(
        'nestedSubvolume',
        `${nested} is a btrfs subvolume, which a snapshot leaves out: make it a directory`,
      )
    return pausedMs
  }

  /** Does the work that a snapshot's commit would include, while the writers still run. */
  async #prepareFreeze(device: string, sinceSnapshotMs = Number.POSITIVE_INFINITY): Promise<void> {
    let deletionMs = await this.awaitDeletions(DELETION_WAIT_MS_MAX)
    const counters = await allocationDirectory(device)
    if (counters && !needsFlush({ sinceSnapshotMs, deletionMs, unwrittenBytes: readUnwrittenBytes(counters) })) return
    const flushesMs = [await this.flush()]
    while (needsAnotherFlush(flushesMs)) {
      // A restore point may have been deleted during the last flush.
      if (deletionMs < DELETION_WAIT_MS_MAX) deletionMs += await this.awaitDeletions(DELETION_WAIT_MS_MAX - deletionMs)
      flushesMs.push(await this.flush())
    }
  }

  /** Has the kernel begin to free the deleted snapshots. By itself it does that every 30 s, for all at once, which delays the next commit. */
  async beginDeletions(): Promise<void> {
    await this.awaitDeletions(0)
  }

  /** Waits until the deleted snapshots are freed, or for `timeoutMs`. Returns how many ms it has taken. */
  async awaitDeletions(timeoutMs: number): Promise<number> {
    return Number((await this.tool.run('wait-deleted', ['--root', this.top, '--timeout', `${timeoutMs}`])).elapsedMs)
  }

  /** Deletes a subvolume, or whatever else has its name. */
  async removeSubvolume(path: string): Promise<void> {
    const found = await lstat(path).catch(() => null)
    if (found?.isDirectory())
      await this.tool.run('delete-subvolume', ['--root', dirname(path), '--name', basename(path)])
    else if (found) await rm(path)
  }

  async removeSnapshot(): Promise<void> {
    if (existsSync(this.#snapshot)) await run('btrfs', 'subvolume', 'delete', '--commit-after', this.#snapshot)
  }

  get #snapshot(): string {
    return join(this.top, 'snapshots/backup')
  }
}

/** @throws conflict `noSpace` */
function requireSpace(o: { sizeBytes: number; missingBytes: number; freeBytes: number }): void {
  const neededBytes = o.missingBytes + HOST_FREE_BYTES_MIN
  if (neededBytes <= o.freeBytes) return
  throw conflict(
    'noSpace',
    `a ${SIZE_LABEL} of ${binarySize(o.sizeBytes)} needs ${binarySize(neededBytes)} of free space, and the data root has ${binarySize(o.freeBytes)}: free some, or give a smaller size`,
  )
}

/** Converts a timeout and a lack of space, and rethrows anything else. */
function throwSnapshotError(caught: unknown): never {
  if (ShoalError.from(caught).fields.errno === 'ETIMEDOUT')
    throw conflict(
      'snapshotTimeout',
      `a snapshot took more than ${FROZEN_MS_MAX / 1000} s, so the containers were resumed: check the load of the host's disk`,
    )
  if (!isOutOfSpace(caught)) throw caught
  throw conflict('volumeFull', `the volume is too full for a snapshot: raise its label ${SIZE_LABEL}, or delete files`)
}
