// A copy of a volume that has a size: btrfs in a file (docs/internals/volumes.md, "Sized volumes").

import { existsSync, readFileSync } from 'node:fs'
import { mkdir, open, readlink, realpath, rmdir, stat, statfs, symlink, truncate } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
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
import { hasProgram, run } from './programs.js'

/** What the link `_data` points to. While the image is not mounted, the link dangles, so nobody gets an empty directory. */
const DATA = 'fs/live/_data'
/** Each fsync writes several nodes of the metadata, so small ones in one copy raise a database's throughput. */
const LAYOUT = ['--metadata', 'single', '--sectorsize', '4096', '--nodesize', '4096']
/** For how long the writers of a volume may be frozen for one snapshot. */
const FROZEN_MS_MAX = 30_000

/** Calls `snapshot` with the cgroup directories of the processes that write to the device. */
export type WithWriters = <T>(device: string, snapshot: (cgroups: readonly string[]) => Promise<T>) => Promise<T>

/** Why this host cannot have such volumes; "" if it can. A module that is loaded on demand has its device node already. */
export const hostObstacle = (): string =>
  sizedVolumeObstacle({
    hasPrograms: ['btrfs', 'mkfs.btrfs'].every(hasProgram),
    hasBtrfs: existsSync('/dev/btrfs-control') || /\bbtrfs$/m.test(readFileSync('/proc/filesystems', 'utf8')),
    hasLoopDevices: existsSync('/dev/loop-control'),
  })

/** Whether a copy's directory has a complete image. */
export const hasVolumeImage = async (directory: string): Promise<boolean> =>
  (await readlink(join(directory, '_data')).catch(() => '')) === DATA

/** The image in one copy's directory. The directory can be renamed while the image is mounted. */
export class VolumeImage {
  readonly data: string
  readonly file: string
  readonly top: string

  constructor(
    private readonly directory: string,
    private readonly tool: LayerTool,
  ) {
    this.data = join(directory, DATA)
    this.file = join(directory, 'volume.img')
    this.top = join(directory, 'fs')
  }

  /** The copy's directory, from an image's `data`. */
  static directoryOf = (data: string): string => data.slice(0, -DATA.length - 1)

  /** Leaves it mounted. The directory must have no `_data`. @throws conflict `sizeUnsupported`, `noSpace` */
  async create(sizeBytes: number): Promise<void> {
    const obstacle = hostObstacle()
    if (obstacle) throw conflict('sizeUnsupported', `${SIZE_LABEL} cannot be used on this host: ${obstacle}`)
    await this.#allocate(sizeBytes)
    // Without --nodiscard, mkfs would release the space again.
    await run('mkfs.btrfs', '--quiet', '--nodiscard', ...LAYOUT, this.file)
    await this.mount()
    await run('btrfs', 'subvolume', 'create', dirname(this.data))
    await mkdir(this.data, { mode: 0o755 })
    await mkdir(join(this.top, 'snapshots'), { mode: 0o700 })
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

  async flush(): Promise<void> {
    await this.tool.run('sync', ['--root', this.top])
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

  /** Undoes `trim`. @throws conflict `noSpace` */
  async reserve(): Promise<void> {
    if ((await this.releasedBytes()) > 0) await this.#allocate(await this.fileBytes())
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
    return (await stat(this.file)).size
  }

  /** Each step can be repeated after a crash. @throws conflict `noSpace` */
  async grow(sizeBytes: number): Promise<void> {
    await this.#allocate(sizeBytes)
    await this.tool.run('loop-grow', ['--source', this.file])
    await run('btrfs', 'filesystem', 'resize', String(sizeBytes), this.top)
  }

  async #allocate(sizeBytes: number): Promise<void> {
    const file = await open(this.file, 'a', 0o600)
    try {
      const [{ size, blocks }, { bavail, bsize }] = [await file.stat(), await statfs(this.directory)]
      const missingBytes = sizeBytes - Math.min(size, blocks * 512)
      const neededBytes = missingBytes + HOST_FREE_BYTES_MIN
      if (missingBytes > 0 && neededBytes > bavail * bsize)
        throw conflict(
          'noSpace',
          `a ${SIZE_LABEL} of ${binarySize(sizeBytes)} needs ${binarySize(neededBytes)} of free space, and the data root has ${binarySize(bavail * bsize)}: free some, or give a smaller size`,
        )
      await run('fallocate', '--length', String(sizeBytes), this.file).catch(async (cause: unknown) => {
        await truncate(this.file, size)
        throw cause
      })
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
    o: { readonly isReadOnly: boolean; readonly withWriters: WithWriters },
  ): Promise<number> {
    const live = dirname(this.data)
    const [device = ''] = volumeLoopDevices([await realpath(this.top)])
    const args = ['--source', live, '--root', dirname(path), '--name', basename(path), '--timeout', `${FROZEN_MS_MAX}`]
    if (o.isReadOnly) args.push('--read-only')
    // Most data is written while the writers still run.
    await this.flush().catch(throwSnapshotError)
    const { pausedMs } = await o
      .withWriters(device, (cgroups) => this.tool.run('snapshot', [...args, '--', ...cgroups]))
      .catch(throwSnapshotError)
    const [, nested] = / path (?:.*?_data\/)?(.*)/.exec(await run('btrfs', 'subvolume', 'list', '-o', live)) ?? []
    if (nested)
      throw conflict(
        'nestedSubvolume',
        `${nested} is a btrfs subvolume, which a snapshot leaves out: make it a directory`,
      )
    return Number(pausedMs)
  }

  async removeSnapshot(): Promise<void> {
    if (existsSync(this.#snapshot)) await run('btrfs', 'subvolume', 'delete', '--commit-after', this.#snapshot)
  }

  get #snapshot(): string {
    return join(this.top, 'snapshots/backup')
  }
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
