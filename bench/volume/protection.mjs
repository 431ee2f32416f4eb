import { existsSync, mkdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  KeyedMutex,
  newObjectId,
  nullLogger,
  systemClock,
  VOLUME_NEARLY_FULL_PERCENT,
  volumeUsedPercent,
} from '../../build/src/common/index.js'
import { POINT_USAGE_PERCENT_MAX } from '../../build/src/common/rules/restore-points.js'
import { isMetadataFull } from '../../build/src/runtime/volume/allocation.js'
import { Balancer } from '../../build/src/runtime/volume/balancer.js'
import { FileOperations } from '../../build/src/runtime/volume/file-operations.js'
import { ImagePoints } from '../../build/src/runtime/volume/image-points.js'
import { ImageSnapshots } from '../../build/src/runtime/volume/image-snapshots.js'
import { LocalVolumePoints } from '../../build/src/runtime/volume/points.js'
import { startProgram } from '../../build/src/runtime/volume/programs.js'
import { expiredPoints } from '../../build/src/worker/volumes/point-retention.js'
import { PointSpaceMonitor } from '../../build/src/worker/volumes/point-space-monitor.js'

/** What `shoal protect` sets. */
export const RETENTION_MS = 24 * 3_600_000

/** The daemon's code for the standby, restore points and space of a PostgresVolume, in one process without a network. */
export class Protection {
  /** How often the space monitor has deleted restore points. */
  deletions = 0
  /** How much faster the space monitor's time passes, so that it does not take the writes of aging for a burst. */
  timeFactor = 1
  #name
  #offsetMs = -performance.now()
  #locks = new KeyedMutex()
  #balancer = new Balancer()
  #statuses = new Map()
  #takenMs = -Infinity
  #pruned = Promise.resolve()
  #reclaimed = Promise.resolve()
  #points
  #monitor

  constructor(volume) {
    const { root, home, standby, withWriters } = volume
    this.volume = volume
    this.home = new ImageSnapshots(home)
    this.standby = new ImageSnapshots(standby)
    this.#name = basename(home.directory)
    const clock = { ...systemClock, now: this.nowMs, monotonic: () => this.timeFactor * performance.now() }
    const records = new Map([[this.#name, {}]])
    const writersOf = () => withWriters
    const [locks, operations] = [this.#locks, new FileOperations(() => [])]
    const points = new LocalVolumePoints({ clock, root, tool: home.tool, locks, records, operations, writersOf })
    // The ages of points follow the skipped time, and not `timeFactor`.
    points.now = () => Math.floor(this.nowMs())
    const reclaim = points.reclaim.bind(points)
    points.reclaim = (name) => (this.#reclaimed = reclaim(name))
    this.#points = points
    const sizes = { statuses: () => this.#statuses, refresh: () => this.#measure() }
    const warn = () => this.deletions++
    this.#monitor = new PointSpaceMonitor({ clock, logger: nullLogger, copies: { points, sizes }, warn })
  }

  /** Records the daemon's work as events of the timeline. */
  traceIn(timeline) {
    const { home, standby } = this.volume
    timeline.trace(home, 'awaitDeletions', 'deletion of snapshots')
    timeline.trace(home, 'flush', 'flush')
    timeline.trace(this.volume, 'freeze', 'freeze')
    timeline.trace(this.standby, 'receive', 'transfer')
    timeline.trace(standby, 'flush', "the standby's flush")
    timeline.trace(this.standby, 'mark', "the standby's mark")
    timeline.trace(this.#points, 'take', 'new restore point')
    timeline.trace(this.#points, 'remove', 'deletion of restore points')
    timeline.trace(this.#points, 'reclaim', 'deletion of restore points')
    timeline.trace(ImagePoints.prototype, 'empty', 'emptying of a restore point')
    timeline.trace(home, 'balance', 'balance')
    timeline.trace(standby, 'balance', "the standby's balance")
  }

  /** The age of the volume, which is the time of its restore points. */
  nowMs = () => performance.now() + this.#offsetMs

  skipTo(ageMs) {
    this.#offsetMs += Math.max(0, ageMs - this.nowMs())
  }

  /** Reads the restore points of the mounted home, and continues at the time of the newest. */
  async load() {
    // `reclaim` needs this directory, which otherwise comes with the first point.
    mkdirSync(`${this.volume.home.top}/snapshots/points`, { recursive: true })
    await this.#points.load(this.#name)
    this.skipTo(this.points().at(-1)?.createdMs ?? 0)
  }

  points() {
    return this.#points.state(this.#name).points
  }

  space() {
    return this.#points.space(this.#name)
  }

  /** Reads both copies' metadata into the page cache, where a running host has it. Returns the extents of each file of the home. */
  async readMetadata() {
    const files = 'find home/fs/live standby/fs/snapshots -path "*/base/*" -size +8M'
    const output = await this.volume.sh(`${files} | timeout 40 xargs -P 24 -n 1 filefrag || true`)
    return [...output.matchAll(/^home.*: (\d+) extent/gm)].map(([, count]) => Number(count))
  }

  /** Takes a periodic point and deletes the expired ones, as `RestorePoints` does. */
  async takePoint() {
    if (this.points().length === 0 && (await this.#isLow())) return
    const point = { id: newObjectId(), reason: 'periodic', revisionId: '', retentionMs: RETENTION_MS }
    await this.#points.take(this.#name, point)
    await this.removePoints(expiredPoints(this.points(), RETENTION_MS, this.nowMs()))
    this.#monitor.watch(this.#name)
  }

  removePoints(points) {
    const ids = points.map(({ id }) => id)
    return this.#points.remove(this.#name, ids)
  }

  /** Relocates block groups if that is due, as `ImageMonitor` does. After a failure, the next call tries again. */
  async balance(signal) {
    for (const image of [this.volume.home, this.volume.standby])
      if (existsSync(join(image.top, 'snapshots')))
        await this.#balancer.balance(image, signal).catch(({ message }) => console.error(message))
    await this.#measure()
  }

  /** Balances the volume, and waits until the space monitor has nothing more to delete. */
  async makeSpace() {
    await this.balance()
    if (this.points().length > 0) this.#monitor.watch(this.#name)
    while (this.points().length > 0 && (this.#statuses.get(this.#name).isMetadataFull || (await this.#isLow()))) {
      await sleep(200)
      await this.#measure()
    }
    await this.#reclaimed
  }

  /** Also waits until the space of deleted snapshots is free. */
  async settle() {
    await this.makeSpace()
    await this.#points.reclaim(this.#name)
  }

  /** Makes the standby a copy of the home's image, as after a move. A full send would defragment it. */
  async copyToStandby() {
    const { volume } = this
    const id = newObjectId()
    await this.home.take(id, volume.withWriters)
    await this.home.mark({ id, sealedBy: 'move' })
    await volume.unmount()
    const { file } = volume.standby
    await volume.sh(`dd if=${volume.home.file} of=${file} bs=1M iflag=direct oflag=direct conv=sparse`)
    await volume.sh(`btrfstune -m ${file}`)
    for (const image of [volume.home, volume.standby]) await image.mount()
    await this.load()
  }

  /**
   * Sends the standby a new snapshot. Returns the ms until it is stored.
   *
   * @param isUnchanged all rewritten pages have their old content, so they need not be sent
   * @param deletions for write barriers: the batch that says when the older snapshots are deleted
   */
  async sendSnapshot({ isUnchanged = false, deletions = null } = {}) {
    const requestedMs = performance.now()
    const keepsOlder = deletions?.accepts(requestedMs)
    const id = newObjectId()
    const { id: parentId } = await this.standby.readMark()
    await this.#pruned
    await this.#locks.run(this.#name, () =>
      this.home.take(id, this.volume.withWriters, performance.now() - this.#takenMs),
    )
    this.#takenMs = performance.now()
    // The daemon begins a send between two relocations.
    await this.#balancer.exclusively(this.volume.home, async () => {})
    const chunks = isUnchanged
      ? this.#sendWithoutData(id, parentId)
      : this.home.send({ id, parentId, keepsHoles: true })
    let bytes = 0
    const stream = Readable.from(chunks).map((chunk) => {
      bytes += chunk.length
      return chunk
    })
    await this.standby.receive({ id, sealedBy: '' }, { stream })
    const storedMs = performance.now() - requestedMs
    if (keepsOlder) {
      const space = await this.space()
      const spareBytes = ((space.usedBytes + space.availableBytes) * VOLUME_NEARLY_FULL_PERCENT) / 100 - space.usedBytes
      deletions.add({ bytes, spareBytes })
      return storedMs
    }
    await this.standby.prune(id)
    deletions?.clear(performance.now())
    // The home does this after the standby's acknowledgement.
    this.#pruned = this.home.prune(id).then(() => this.volume.home.beginDeletions())
    return storedMs
  }

  async stop() {
    this.#monitor.stop()
    await this.#pruned
    await this.#points.load(this.#name)
    await this.#reclaimed
    await this.#points.reclaim(this.#name)
  }

  async *#sendWithoutData(id, parentId) {
    const [path, parent] = [id, parentId].map((name) => `${this.volume.home.top}/snapshots/standby/${name}`)
    const { stdout, done } = startProgram('btrfs', ['send', '--no-data', '-p', parent, path])
    yield* stdout
    await done
  }

  async #isLow() {
    return volumeUsedPercent(await this.space()) >= POINT_USAGE_PERCENT_MAX
  }

  async #measure() {
    // The volume may be unmounted by the time that the space monitor calls this.
    const allocation = await this.volume.home.allocation().catch(() => null)
    this.#statuses.set(this.#name, { isMetadataFull: allocation !== null && isMetadataFull(allocation) })
  }
}
