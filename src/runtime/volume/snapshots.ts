import { rename, statfs } from 'node:fs/promises'
import { uptime } from 'node:os'
import { dirname, join } from 'node:path'
import { conflict, isKind, KeyedMutex, ShoalError, syncDirectory } from '../../common/index.js'
import type { VolumeRecord } from '../contract.js'
import type { RuntimeModules } from '../options.js'
import { BatchedLayerTool } from '../snapshot/batched-layer-tool.js'
import { bootId } from '../snapshot/boot-id.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import type { ImageMonitor } from './image-monitor.js'
import { ImagePoints } from './image-points.js'
import { ImageSnapshots, type Mark } from './image-snapshots.js'
import { SnapshotReaders } from './snapshot-readers.js'
import type {
  Confirmation,
  IncomingPoint,
  IncomingSnapshot,
  SendOptions,
  StandbySnapshot,
  VolumeSnapshots,
} from './standby-contract.js'
import { VolumeImage, type WithWriters, withoutWorkSpace } from './volume-image.js'

/** The host's present boot. */
export interface Boot {
  id(): string
  uptimeMs(): number
}

export const hostBoot: Boot = { id: bootId, uptimeMs: () => uptime() * 1000 }

export interface SnapshotModules extends Pick<RuntimeModules, 'clock' | 'logger'> {
  readonly boot: Boot
  readonly root: string
  readonly tool: LayerTool
  readonly locks: KeyedMutex
  readonly monitor: ImageMonitor
  readonly records: ReadonlyMap<string, VolumeRecord>
  readonly writersOf: (name: string) => WithWriters
  readonly copies: {
    stage(id: string, sizeBytes: number): Promise<string>
    remove(id: string): Promise<void>
    /** Of a standby copy; null if there is none with this id. */
    standbyDirectory(id: string): string | null
    /** Makes the directory a standby copy. */
    addStandby(id: string, directory: string, record: IncomingSnapshot['record']): Promise<void>
    setStandbyMembers(id: string, members: NonNullable<IncomingSnapshot['record']['members']>): Promise<void>
    demote(name: string, id: string): Promise<void>
    readonly sizes: { unmount(directory: string): Promise<void> }
  }
}

/** A standby copy exists only once it has a complete snapshot, and keeps one from then on. */
export class LocalVolumeSnapshots implements VolumeSnapshots {
  readonly #newest = new Map<string, StandbySnapshot>()
  /** When the last snapshot was taken, by the volume's name. */
  readonly #takenMs = new Map<string, number>()

  /** A snapshot needs several commands, and write barriers request several snapshots a second. */
  readonly #tool: LayerTool
  readonly #readers: SnapshotReaders
  /** By copy id. It is held while a standby's snapshots are deleted, and while a read begins. */
  readonly #deletionLocks = new KeyedMutex()

  constructor(private readonly modules: SnapshotModules) {
    this.#tool = new BatchedLayerTool(modules.tool.path, modules.clock)
    this.#readers = new SnapshotReaders(modules.clock)
  }

  list = (name: string): Promise<readonly string[]> => this.#ofVolume(name).list()

  isUnchanged(name: string, id: string): Promise<boolean> {
    // If the cause lasts, the snapshot that is taken instead reports it.
    return this.modules.locks.run(name, () => this.#ofVolume(name).isUnchanged(id)).catch(() => false)
  }

  async *send(name: string, options: SendOptions, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const snapshots = this.#ofVolume(name)
    const chunks = snapshots.send(options, signal)[Symbol.asyncIterator]()
    try {
      // Once the send has begun, a kernel that cannot do both refuses the balance.
      let next = await this.modules.monitor.balancer.exclusively(snapshots.image, () => chunks.next())
      for (; !next.done; next = await chunks.next()) yield next.value
    } finally {
      await chunks.return?.()
    }
  }

  reserveError(copyId: string): string {
    return this.modules.monitor.reserveError(this.modules.copies.standbyDirectory(copyId) ?? '')
  }

  take(name: string, id: string, pointId = ''): Promise<string> {
    const { clock, locks, records, writersOf } = this.modules
    return locks.run(name, async () => {
      const snapshots = this.#ofVolume(name)
      const sealedBy = records.get(name)?.sealedBy ?? ''
      const mark = this.#markOf({ id, sealedBy, requestedMs: clock.monotonic(), requestedWallMs: clock.now() })
      if (pointId === '') {
        await snapshots.take(id, writersOf(name), clock.monotonic() - (this.#takenMs.get(name) ?? -Infinity))
        this.#takenMs.set(name, clock.monotonic())
      } else await snapshots.takeOfPoint(id, pointId)
      // If the move succeeds, this copy goes on as the standby.
      if (sealedBy !== '') await snapshots.mark(mark)
      return sealedBy
    })
  }

  prune(name: string, keptId?: string): Promise<void> {
    if (!keptId) this.#takenMs.delete(name)
    return this.modules.locks.run(name, async () => {
      const snapshots = this.#ofVolume(name)
      // The next snapshot would have to wait for that.
      if ((await snapshots.prune(keptId ?? '')) && keptId) await snapshots.image.beginDeletions()
    })
  }

  newest(copyId: string): StandbySnapshot | null {
    if (this.modules.copies.standbyDirectory(copyId) === null) this.#newest.delete(copyId)
    return this.#newest.get(copyId) ?? null
  }

  /** Mounts a standby copy, and reads its mark. If that fails, it has no snapshot, and the next one replaces its file. */
  async load(copyId: string): Promise<void> {
    const { copies, logger } = this.modules
    const snapshots = this.#in(copies.standbyDirectory(copyId)!)
    try {
      await snapshots.image.mount()
      const mark = await snapshots.readMark()
      // The time in memory may be later than the mark's.
      if (mark && mark.id !== this.#newest.get(copyId)?.id) this.#newest.set(copyId, this.#snapshotOf(mark))
      if (mark) return
    } catch (caught) {
      logger.error('failed to open the standby of a volume', { copyId, error: ShoalError.from(caught).message })
    }
    this.#newest.delete(copyId)
  }

  async receive(copyId: string, incoming: IncomingSnapshot): Promise<void> {
    await (incoming.isIncremental ? this.#receiveChanges(copyId, incoming) : this.#receiveIntoNewFile(copyId, incoming))
    // The mark's time is only as exact as the host's uptime, which has steps of 10 ms.
    if (this.newest(copyId)?.id === incoming.snapshot.id) this.#newest.set(copyId, incoming.snapshot)
    if (incoming.record.members) await this.modules.copies.setStandbyMembers(copyId, incoming.record.members)
  }

  async confirm(copyId: string, id: string, confirmation: Confirmation): Promise<void> {
    const { requestedMs, requestedWallMs, record } = confirmation
    const newest = this.newest(copyId)
    if (newest?.id !== id) throw conflict('noSnapshot', 'the standby no longer has the snapshot that it has named')
    const snapshot = { ...newest, requestedMs, requestedWallMs }
    if (confirmation.isDurable)
      await this.#update(copyId, confirmation, async (snapshots) => {
        await snapshots.retainPoints(confirmation.pointIds)
        await snapshots.mark(this.#markOf(snapshot))
      })
    if (this.newest(copyId)?.id === id) this.#newest.set(copyId, snapshot)
    if (record.members) await this.modules.copies.setStandbyMembers(copyId, record.members)
  }

  #receiveChanges(copyId: string, incoming: IncomingSnapshot): Promise<void> {
    const mark = this.#markOf(incoming.snapshot)
    return this.#update(copyId, incoming, (snapshots) => snapshots.receive(mark, incoming))
  }

  /** Gives a standby copy the home's size, and changes it. */
  async #update(
    copyId: string,
    { sizeBytes, keepsOlder = false }: Pick<IncomingSnapshot, 'sizeBytes' | 'keepsOlder'>,
    change: (snapshots: ImageSnapshots) => Promise<void>,
  ): Promise<void> {
    const snapshots = this.#in(this.modules.copies.standbyDirectory(copyId)!)
    let prunes = true
    try {
      await snapshots.image.mount()
      const { blocks, bsize } = await statfs(snapshots.image.top)
      if (sizeBytes > withoutWorkSpace(blocks * bsize))
        await this.modules.monitor.balancer.exclusively(snapshots.image, () => snapshots.image.grow(sizeBytes))
      await change(snapshots)
      prunes = !keepsOlder
    } catch (caught) {
      // A snapshot that is being read, or a restore point, may have taken the space. A lost connection is no reason.
      if (!isKind(caught, 'unavailable')) await this.cancelReads(copyId)
      if (ShoalError.from(caught).code === 'receiveFailed') await new ImagePoints(snapshots.image).retain([])
      throw caught
    } finally {
      // Also after a failure, only the disk knows which snapshot is marked.
      await this.load(copyId)
      if (prunes) await this.#pruneStandby(copyId, snapshots)
    }
  }

  async #pruneStandby(copyId: string, snapshots: ImageSnapshots): Promise<void> {
    const newest = this.newest(copyId)
    if (newest) await this.#deletionLocks.run(copyId, () => snapshots.prune(newest.id, ...this.#readers.idsOf(copyId)))
  }

  pointIds(copyId: string): Promise<string[]> {
    return new ImagePoints(this.#in(this.modules.copies.standbyDirectory(copyId)!).image).list()
  }

  async receivePoint(copyId: string, incoming: IncomingPoint): Promise<void> {
    const snapshots = this.#in(this.modules.copies.standbyDirectory(copyId)!)
    await snapshots.receivePoint(incoming).finally(() => this.#pruneStandby(copyId, snapshots))
  }

  /** The present file may have no space for all data a second time. It stays until the new one is complete. */
  async #receiveIntoNewFile(copyId: string, { snapshot, sizeBytes, stream, record }: IncomingSnapshot): Promise<void> {
    const { copies } = this.modules
    const stagedId = `${copyId}-incoming`
    try {
      const directory = VolumeImage.directoryOf(await copies.stage(stagedId, sizeBytes))
      await this.#in(directory).receive(this.#markOf(snapshot), { stream })
      const present = copies.standbyDirectory(copyId)
      if (present === null) return await copies.addStandby(copyId, directory, record)
      await this.cancelReads(copyId)
      for (const mounted of [directory, present]) await copies.sizes.unmount(mounted)
      const { file } = this.#in(present).image
      await rename(this.#in(directory).image.file, file)
      await syncDirectory(dirname(file))
    } finally {
      if (copies.standbyDirectory(copyId) !== null) await this.load(copyId)
      await copies.remove(stagedId)
      await this.modules.monitor.check()
    }
  }

  async read<T>(copyId: string, read: (root: string, signal: AbortSignal) => Promise<T>): Promise<T> {
    const { copies, logger } = this.modules
    const { id, done } = await this.#deletionLocks.run(copyId, async () => {
      const newest = this.newest(copyId)
      if (newest === null) throw conflict('noSnapshot', 'the standby has no complete snapshot')
      const root = await this.#in(copies.standbyDirectory(copyId)!).dataOf(newest.id)
      const reading = this.#readers.run({ copyId, id: newest.id, root }, read)
      // It is awaited below, after the lock is released.
      reading.catch(() => {})
      return { id: newest.id, done: reading }
    })
    // The next snapshot may be far off, or may need the space to arrive.
    const release = async (): Promise<void> => {
      if ([this.newest(copyId)?.id ?? id, ...this.#readers.idsOf(copyId)].includes(id)) return
      const snapshots = this.#in(copies.standbyDirectory(copyId)!)
      await snapshots.remove(id)
      await snapshots.image.beginDeletions()
    }
    return done.finally(() =>
      this.#deletionLocks.run(copyId, release).catch((caught: unknown) => {
        logger.warn('failed to delete a snapshot of a standby', { copyId, error: ShoalError.from(caught).message })
      }),
    )
  }

  cancelReads = (copyId: string): Promise<void> => this.#readers.cancel(copyId)

  async demote(name: string, copyId: string): Promise<void> {
    await this.modules.copies.demote(name, copyId)
    this.#newest.delete(copyId)
    await this.load(copyId)
  }

  #markOf({ requestedMs, ...snapshot }: StandbySnapshot): Mark {
    return { ...snapshot, requestedUptimeMs: requestedMs! + this.#uptimeOffsetMs(), bootId: this.modules.boot.id() }
  }

  #snapshotOf({ requestedUptimeMs, bootId, ...mark }: Mark): StandbySnapshot {
    const isThisBoot = bootId === this.modules.boot.id()
    return { ...mark, requestedMs: isThisBoot ? requestedUptimeMs - this.#uptimeOffsetMs() : null }
  }

  #uptimeOffsetMs(): number {
    return this.modules.boot.uptimeMs() - this.modules.clock.monotonic()
  }

  #ofVolume(name: string): ImageSnapshots {
    return this.#in(join(this.modules.root, name))
  }

  #in(directory: string): ImageSnapshots {
    return new ImageSnapshots(new VolumeImage(directory, this.#tool))
  }
}
