// The snapshots in one image that are sent to a standby, or were received (docs/internals/standby.md, "On disk").
import { existsSync } from 'node:fs'
import { lstat, mkdir, readdir, readFile, realpath, statfs } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { conflict, invalid, isObjectId, replaceFile, ShoalError, volumeUsedPercent } from '../../common/index.js'
import { mountTable } from '../../common/mount-table.js'
import { POINT_USAGE_PERCENT_MAX } from '../../common/rules/restore-points.js'
import { ImagePoints } from './image-points.js'
import { run, startProgram } from './programs.js'
import { withHoles } from './send-holes.js'
import type { IncomingPoint, SendOptions } from './standby-contract.js'
import { canFlushOnCommit, type VolumeImage, type WithWriters } from './volume-image.js'

/** Names the newest complete snapshot. A failed receive leaves a subvolume too, so nothing else counts. */
export interface Mark {
  readonly id: string
  readonly sealedBy: string
  readonly requestedWallMs: number
  /** The host's uptime at the request, and the boot in which that was. */
  readonly requestedUptimeMs: number
  readonly bootId: string
}

type Incoming = Pick<IncomingPoint, 'pointIds' | 'stream'>

const SNAPSHOTS = 'snapshots/standby'
const MARK = 'snapshots/standby.json'

/** The directory with the files of an image that is mounted on `top`. A standby has them only in a snapshot. */
export async function dataDirectoryIn(top: string): Promise<string> {
  return requireData(existsSync(join(top, 'live')) ? join(top, 'live') : await markedSnapshotIn(top))
}

/** The image has to be mounted. */
export class ImageSnapshots {
  readonly #directory: string
  readonly #live: string

  constructor(readonly image: VolumeImage) {
    this.#directory = join(image.top, SNAPSHOTS)
    this.#live = dirname(image.data)
  }

  async list(): Promise<string[]> {
    return existsSync(this.#directory) ? readdir(this.#directory) : []
  }

  /** @param sinceSnapshotMs the time since the end of the last call, if known */
  async take(id: string, withWriters: WithWriters, sinceSnapshotMs?: number): Promise<void> {
    const path = this.#path(id)
    await mkdir(this.#directory, { recursive: true })
    await this.image
      .snapshotTo(path, { isReadOnly: true, withWriters, sinceSnapshotMs })
      .catch(async (caught: unknown) => {
        await this.image.removeSubvolume(path)
        throw caught
      })
  }

  async takeOfPoint(id: string, pointId: string): Promise<void> {
    await mkdir(this.#directory, { recursive: true })
    await run(
      'btrfs',
      'subvolume',
      'snapshot',
      '-r',
      dirname(new ImagePoints(this.image).dataOf(pointId)),
      this.#path(id),
    )
  }

  /** Whether the snapshot has all that was written to `live` before this call. @throws if either is missing, or the flush fails */
  async isUnchanged(id: string): Promise<boolean> {
    const args = ['--source', this.#live, '--root', this.#path(id)]
    return (await this.image.tool.run('unchanged', args)).isUnchanged === true
  }

  async *send({ id, parentId, keepsHoles }: SendOptions, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const parent = parentId === '' ? [] : ['-p', this.#path(parentId)]
    const sender = startProgram('btrfs', ['send', ...parent, this.#path(id)], signal)
    try {
      yield* keepsHoles ? withHoles(sender.stdout) : sender.stdout
      await sender.done
    } finally {
      await sender.kill()
    }
  }

  /** Resolves when the snapshot is on disk and marked. @throws conflict `receiveFailed`, or the stream's error */
  async receive(mark: Mark, incoming: Incoming): Promise<void> {
    await this.#receive(mark.id, incoming)
    await this.image.flush()
    // Directly after a flush, this needs no commit.
    await this.image.beginDeletions()
    await this.mark(mark)
  }

  /** Resolves when the restore point is on disk. @throws conflict `receiveFailed`, `volumeFull`, or the stream's error */
  async receivePoint(incoming: IncomingPoint): Promise<void> {
    await this.#receive(incoming.snapshotId, incoming)
    await this.image.flush()
    if (await this.#isLowOnSpace()) throw conflict('volumeFull', 'the standby has no space for it')
    await new ImagePoints(this.image).add(this.#path(incoming.snapshotId), incoming.point)
  }

  async #isLowOnSpace(): Promise<boolean> {
    const { blocks, bfree, bavail } = await statfs(this.image.top)
    return volumeUsedPercent({ usedBytes: blocks - bfree, availableBytes: bavail }) >= POINT_USAGE_PERCENT_MAX
  }

  /** Deletes a standby's other restore points. They must not take the space that the snapshots need. */
  async retainPoints(pointIds: readonly string[] = []): Promise<void> {
    await new ImagePoints(this.image).retain(pointIds.length > 0 && (await this.#isLowOnSpace()) ? [] : pointIds)
  }

  async #receive(id: string, { stream, pointIds }: Incoming): Promise<void> {
    // A former home's would be promoted in place of this snapshot.
    await this.image.removeSubvolume(this.#live)
    await this.retainPoints(pointIds)
    await mkdir(this.#directory, { recursive: true })
    // After a move, this host has sent the parent. btrfs-progs before 6.10.1 clones only from snapshots that were received.
    const parent = await this.readMark()
    if (parent?.sealedBy)
      await this.image.tool.run('set-received', ['--root', this.#path(parent.id)]).catch(throwReceiveFailed)
    // The stream could otherwise create a node for one of this host's disks, and write to it.
    await this.#remount('nodev')
    const receiver = startProgram('btrfs', ['receive', '--chroot', this.#directory])
    receiver.stdout.resume()
    try {
      for await (const chunk of stream) {
        const error = await new Promise((written) => receiver.stdin.write(chunk, written))
        if (error) break
      }
      receiver.stdin.end()
      await receiver.done.catch(throwReceiveFailed)
    } finally {
      await receiver.kill()
    }
    await requireData(this.#path(id))
  }

  /** Returns the directory with a snapshot's files. */
  dataOf(id: string): Promise<string> {
    return requireData(this.#path(id))
  }

  remove(id: string): Promise<void> {
    return this.image.removeSubvolume(this.#path(id))
  }

  mark(mark: Mark): Promise<void> {
    return replaceFile(join(this.image.top, MARK), JSON.stringify(mark))
  }

  /** Null if there is no complete snapshot. */
  readMark(): Promise<Mark | null> {
    return readMarkIn(this.image.top)
  }

  /** Returns whether it has deleted any. */
  async prune(...keptIds: string[]): Promise<boolean> {
    const ids = (await this.list()).filter((id) => !keptIds.includes(id))
    for (const id of ids) await this.image.removeSubvolume(join(this.#directory, id))
    return ids.length > 0
  }

  /** Gives a standby's image the subvolume that containers mount. Any other image has it already. */
  async promote(): Promise<void> {
    if (existsSync(this.#live)) return
    const snapshot = await markedSnapshotIn(this.image.top)
    await requireData(snapshot)
    await new ImagePoints(this.image).markPromoted((await this.readMark())!.requestedWallMs)
    await this.#remount('dev')
    await run('btrfs', 'subvolume', 'snapshot', snapshot, this.#live)
  }

  /** Sets the mount options of a standby (`nodev`) or of a home. */
  async #remount(option: 'dev' | 'nodev'): Promise<void> {
    const top = await realpath(this.image.top)
    if (
      mountTable()
        .findLast(({ target }) => target === top)
        ?.options.includes(option)
    )
      return
    const remount = (options: string): Promise<string> =>
      run('mount', '--no-mtab', '-o', `remount,${options}`, this.image.top)
    // The commits of `btrfs receive` then include the data, so the flush needs none. Without this, it is only slower.
    if (canFlushOnCommit())
      await remount(`noatime,nodiscard,${option === 'nodev' ? '' : 'no'}flushoncommit`).catch(() => {})
    await remount(`bind,noatime,${option}`)
  }

  #path(id: string): string {
    return snapshotIn(this.image.top, id)
  }
}

function throwReceiveFailed(caught: unknown): never {
  throw conflict('receiveFailed', ShoalError.from(caught).message)
}

function snapshotIn(top: string, id: string): string {
  if (!isObjectId(id)) throw invalid('badSnapshotId', 'invalid id of a snapshot')
  return join(top, SNAPSHOTS, id)
}

async function readMarkIn(top: string): Promise<Mark | null> {
  if (!existsSync(join(top, MARK))) return null
  const mark = JSON.parse(await readFile(join(top, MARK), 'utf8')) as Mark
  return existsSync(snapshotIn(top, mark.id)) ? mark : null
}

async function markedSnapshotIn(top: string): Promise<string> {
  const mark = await readMarkIn(top)
  if (mark === null) throw conflict('noSnapshot', 'the copy has no complete snapshot')
  return snapshotIn(top, mark.id)
}

/** Returns its `_data`. With a symbolic link, another node could make a container mount any directory of this host. */
async function requireData(subvolume: string): Promise<string> {
  const data = join(subvolume, '_data')
  for (const path of [subvolume, data])
    if (!(await lstat(path).catch(() => null))?.isDirectory())
      throw conflict('receiveFailed', 'the snapshot has no directory _data')
  return data
}
