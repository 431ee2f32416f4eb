import type { Volume } from '#proto'
import {
  conflict,
  KeyedMutex,
  newObjectId,
  ShoalError,
  SIZE_LABEL,
  unavailable,
  VOLUME_NEARLY_FULL_PERCENT,
  volumeUsedPercent,
} from '../../../common/index.js'
import type { Logger } from '../../../common/log.js'
import type { PointRecord, VolumeCopies } from '../../../runtime/index.js'
import { FULL_COPY_PERCENT_MAX, SNAPSHOT_DROP_PERCENT } from '../options.js'
import { latestReleasePoints } from '../point-retention.js'
import { nameOf, type VolumeState } from '../volume-state.js'
import type { CheckResult, SnapshotCall } from './transport.js'

export interface SenderModules {
  readonly logger: Logger
  readonly copies: VolumeCopies
  readonly state: VolumeState
}

const CHANGED: CheckResult = { isUnchanged: false }

/** The home's part. It keeps the snapshot that the standby has acknowledged, as the parent of the next. */
export class SnapshotSender {
  /** The latest call for each volume, by its name. */
  readonly #calls = new Map<string, { readonly copyId: string; readonly abort: AbortController }>()
  readonly #locks = new KeyedMutex()

  constructor(private readonly modules: SenderModules) {}

  async serve(call: SnapshotCall, signal: AbortSignal): Promise<void> {
    const { state } = this.modules
    const volume = [...state.volumes.values()].find(({ standby }) => standby?.copyId === call.copyId)
    if (volume?.home !== state.nodeId() || volume.standby?.nodeId !== call.callerId) throw unknownStandby()
    const name = nameOf(volume)
    const own = { copyId: call.copyId, abort: new AbortController() }
    // The standby has given up on its earlier connection.
    this.#calls.get(name)?.abort.abort(unavailable('superseded', 'the standby has sent another request'))
    this.#calls.set(name, own)
    try {
      await this.#locks.run(name, async () => {
        const result = call.mode && (await this.#check(volume, call))
        if (!result || (!result.isUnchanged && call.mode !== 'check'))
          return this.#send(volume, call, AbortSignal.any([signal, own.abort.signal]))
        call.reply(result)
        // Older ones may have been kept, or the last acknowledgement may have been lost.
        if (result.isUnchanged && !call.keepsOlder) await this.modules.copies.snapshots.prune(name, call.parentId)
      })
    } catch (caught) {
      throw own.abort.signal.reason ?? caught
    } finally {
      if (this.#calls.get(name) === own) this.#calls.delete(name)
    }
  }

  /** Finds whether a new snapshot would give the standby nothing that it lacks. */
  async #check({ id }: Volume, call: SnapshotCall): Promise<CheckResult> {
    const { copies, state } = this.modules
    const volume = state.volumes.get(id)
    if (!volume) return CHANGED
    const name = nameOf(volume)
    const [size, record] = [copies.sizes.statuses().get(name), copies.get(name)]
    if (record?.cluster?.copyId !== volume.copyId || size?.mountError !== '' || call.parentId === '') return CHANGED
    // A move and a cutover wait for a snapshot that names them.
    if (call.sealedBy || record.sealedBy || volume.cutover || volume.standby?.pendingCutoverId) return CHANGED
    const pointIds = (await this.#releasePoints(name))?.map((point) => point.id) ?? call.pointIds ?? []
    if (call.pointIds && pointIds.some((pointId) => !call.pointIds!.includes(pointId))) return CHANGED
    if (!(await copies.snapshots.isUnchanged(name, call.parentId))) return CHANGED
    return { isUnchanged: true, sizeBytes: size.sizeBytes, pointIds }
  }

  async #send(volume: Volume, call: SnapshotCall, signal: AbortSignal): Promise<void> {
    const { copies, state } = this.modules
    const { snapshots, sizes } = copies
    const name = nameOf(volume)
    const isMoving = (): boolean => state.volumes.get(volume.id)?.move?.copyId === call.sealedBy
    await state.until(() => !isMoving() || copies.get(name)?.sealedBy === call.sealedBy, signal)
    const [size, record] = [(await sizes.refresh()).get(name), copies.get(name)]
    if (record?.cluster?.copyId !== volume.copyId || !size)
      throw conflict('volumeMissing', 'the volume is missing on its home')
    if (size.mountError) throw conflict('mountFailed', size.mountError)
    const parentId = (await snapshots.list(name)).includes(call.parentId) ? call.parentId : ''
    const keepsOlder = call.keepsOlder && parentId !== ''
    if (!keepsOlder) await snapshots.prune(name, parentId)
    if (volumeUsedPercent(size) >= (parentId ? SNAPSHOT_DROP_PERCENT : FULL_COPY_PERCENT_MAX)) throw tooFull()
    const id = newObjectId()
    const present = state.volumes.get(volume.id) ?? volume
    const points = await this.#releasePoints(name)
    // The standby's last snapshot is nearest to a new point, so the point goes before the changes of its deploy.
    const mayGetPoint = parentId !== '' && record.sealedBy === undefined && call.pointIds
    const point = mayGetPoint ? points?.findLast((other) => !call.pointIds!.includes(other.id)) : undefined
    const sealedBy = await snapshots.take(name, id, point?.id ?? this.#pointToSend(present))
    const cutoverId = present.cutover?.isCommitted ? present.cutover.id : (present.standby?.pendingCutoverId ?? '')
    const { labels, createdMs } = record
    const { sizeBytes, usedBytes, availableBytes } = size
    const spareBytes = ((usedBytes + availableBytes) * VOLUME_NEARLY_FULL_PERCENT) / 100 - usedBytes
    const header = { id, isIncremental: parentId !== '', sealedBy, sizeBytes, spareBytes, labels, createdMs, cutoverId }
    const pointIds = points?.map((other) => other.id) ?? call.pointIds ?? []
    const stream = snapshots.send(name, { id, parentId, keepsHoles: call.keepsHoles }, signal)
    await call.send({ ...header, pointIds, ...(point && { point }) }, stream)
    if (!keepsOlder) await snapshots.prune(name, point ? parentId : id)
  }

  /** Returns the points that the standby keeps; null if they cannot be read, which must not cost it its snapshots. */
  async #releasePoints(name: string): Promise<PointRecord[] | null> {
    const { points } = this.modules.copies
    // The next update of the volume's points reports the error.
    if (!points.state(name)) await points.load(name).catch(() => {})
    const state = points.state(name)
    return state && latestReleasePoints(state.points)
  }

  /** Returns the restore point that the standby gets while a cutover can be undone; "" for the present data. */
  #pointToSend(volume: Volume): string {
    const { cutover, pointRequests } = volume
    if (!cutover || cutover.isCommitted) return ''
    const points = this.modules.copies.points.state(nameOf(volume))
    if (points?.points.some(({ id }) => id === cutover.id)) return cutover.id
    // No task starts before the point is taken.
    if (points?.handledRequestIds.includes(cutover.id) === false && pointRequests.some(({ id }) => id === cutover.id))
      return ''
    throw unavailable('noSuchPoint', 'a rehearsed deploy is updating the volume, and its restore point is missing')
  }

  /** Ends the calls of all other standbys, and waits for them. */
  async retain(copyIds: ReadonlySet<string>): Promise<void> {
    for (const [name, { copyId, abort }] of [...this.#calls]) {
      if (copyIds.has(copyId)) continue
      abort.abort(unknownStandby())
      await this.#locks.run(name, async () => {})
    }
  }

  /** Deletes the snapshots that no standby needs, or that are about to fill their volume. Never rejects. */
  async dropSnapshots(): Promise<void> {
    const { copies, state, logger } = this.modules
    for (const [name, size] of [...copies.sizes.statuses()]) {
      const isFull = volumeUsedPercent(size) >= SNAPSHOT_DROP_PERCENT
      const isUnneeded = (): boolean => state.isSynced && !state.byName(name)?.standby
      if (size.mountError || !(isFull || isUnneeded())) continue
      try {
        if ((await copies.snapshots.list(name)).length === 0) continue
        if (isFull) {
          logger.warn('volume is nearly full, deleting the snapshot for its standby', { volume: name })
          this.#calls.get(name)?.abort.abort(tooFull())
        }
        await this.#locks.run(name, async () => {
          if (isFull || isUnneeded()) await copies.snapshots.prune(name)
        })
      } catch (caught) {
        logger.error('failed to delete snapshots, retrying', { volume: name, error: ShoalError.from(caught).message })
      }
    }
  }
}

const unknownStandby = (): ShoalError =>
  unavailable('unknownStandby', 'the home does not know this node as its standby')

const tooFull = (): ShoalError =>
  conflict(
    'volumeFull',
    `the volume is too full for snapshots: raise ${SIZE_LABEL} or delete files, until less than ${FULL_COPY_PERCENT_MAX} % are used`,
  )
