import type { Volume } from '#proto'
import { type Clock, conflict, isKind, Mutex, ShoalError, type Timer } from '../../../common/index.js'
import type { Logger } from '../../../common/log.js'
import { isGroup } from '../../../common/rules/volume-kind.js'
import type { IncomingSnapshot, VolumeCopies } from '../../../runtime/index.js'
import { RECEIVE_FAILURES_MAX, RETRY_MS, SNAPSHOT_RETRY_MS } from '../options.js'
import { identityOf, nameOf, type VolumeState } from '../volume-state.js'
import { DeletionBatch } from './deletions.js'
import { nextIntervalMs, type SnapshotTransfer } from './interval.js'
import { PointReceiver } from './point-receiver.js'
import { SnapshotSpacing } from './spacing.js'
import type { CheckResult, SnapshotSink, SnapshotTransport } from './transport.js'

/** A home has no more points from before releases. */
const POINTS_PER_SNAPSHOT_MAX = 4
/** From `btrfs receive`. The kernel clones nothing between files with and without checksums. */
export const CLONE_FAILURE = /failed to clone extents .*Invalid argument/

export interface ReceiverModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly copies: VolumeCopies
  readonly state: Pick<VolumeState, 'membersOf'>
  readonly snapshotTransport: SnapshotTransport
  /** Called when what the node reports may have changed. */
  readonly onStatus: () => void
  /** Called after each request that has succeeded, unless that has only found changes. */
  readonly onStored: (volumeId: string) => void
}

/** Why a snapshot is requested. */
interface Purpose {
  /** As in the request. */
  readonly sealedBy: string
  /** `barrier`: only write barriers need it. `check`: the same, but no snapshot may be taken yet. */
  readonly kind: 'regular' | 'barrier' | 'check'
}

/** `unchanged`: nothing was written to disk. `marked`: only the later time was. `changed`: a check has found that a snapshot is needed. */
type Outcome = 'stored' | 'unchanged' | 'marked' | 'changed'

/** The standby's part for one volume: it requests one snapshot after the other. */
export class SnapshotReceiver {
  /** Of the last request. */
  error: ShoalError | null = null
  /** The committed cutover whose data the newest snapshot has. */
  cutoverId = ''
  readonly #abort = new AbortController()
  readonly #mutex = new Mutex()
  readonly #points: PointReceiver
  readonly #spacing = new SnapshotSpacing()
  readonly #deletions = new DeletionBatch()
  #timer: Timer | null = null
  /** The time of the last request that is recorded on disk. */
  #markedMs = Number.NEGATIVE_INFINITY
  /** Cleared if the copy has a file that cannot get holes, until a full copy has replaced it. */
  #keepsHoles = true
  /** The last transfer, if that was incremental and has succeeded. */
  #transfer: SnapshotTransfer | null = null
  #failures = 0
  #storeFailures = 0
  /** Whether a request is running, or has been brought forward. */
  #isBusy = false
  /** Whether the home has ever begun to send to this receiver. */
  #hasBegun = false

  constructor(
    private volume: Volume,
    private readonly modules: ReceiverModules,
  ) {
    this.#points = new PointReceiver(modules)
    this.#schedule(0)
  }

  update(volume: Volume): void {
    const hasNewInterval = this.#intervalMs(volume) !== this.#intervalMs(this.volume)
    // Until the next snapshot, a failover would bring back the data that the restore has replaced.
    const isRestored = appliedRestoreId(volume) !== '' && appliedRestoreId(volume) !== appliedRestoreId(this.volume)
    // The standby gets the last writes before a cutover, and the cutover waits until it has the new data.
    const isCutoverDue = volume.cutover !== null && volume.cutover.isCommitted !== this.volume.cutover?.isCommitted
    const pendingId = volume.standby?.pendingCutoverId
    const isAwaited = Boolean(pendingId) && pendingId !== this.volume.standby?.pendingCutoverId
    this.volume = volume
    if (hasNewInterval || isRestored || isCutoverDue || isAwaited) this.#schedule(0)
  }

  /** Resolves when nothing writes to the copy any more. */
  async stop(): Promise<void> {
    this.#abort.abort()
    this.#timer?.cancel()
    await this.#mutex.idle()
  }

  /** Brings the next request forward, unless one is under way or has failed. */
  requestSoon(): void {
    if (this.#isBusy || this.error) return
    this.#isBusy = true
    const delayMs = this.#spacing.delayMs(this.modules.clock.monotonic())
    this.#start(delayMs > 0 ? 'check' : 'barrier')
  }

  /** Gets a snapshot with all that was written before this call. `sealedBy` is as in the request. */
  sync(sealedBy = ''): Promise<void> {
    return this.#run({ sealedBy, kind: 'regular' })
  }

  #start(kind: Purpose['kind']): void {
    // A failure is in `error`.
    this.#run({ sealedBy: '', kind }).catch(() => {})
  }

  #run(purpose: Purpose): Promise<void> {
    const { clock, logger, onStatus, onStored } = this.modules
    return this.#mutex.run(async () => {
      this.#abort.signal.throwIfAborted()
      this.#timer?.cancel()
      this.#isBusy = true
      const beganMs = clock.monotonic()
      const outcome = await this.#request(purpose).catch((caught: unknown) => {
        this.#transfer = null
        if (!this.#abort.signal.aborted) this.#retryAfter(ShoalError.from(caught))
        this.#isBusy = false
        onStatus()
        throw caught
      })
      if (outcome === 'changed') return this.#schedule(this.#spacing.delayMs(clock.monotonic()), 'barrier')
      if (outcome === 'stored') this.#spacing.take(beganMs, clock.monotonic())
      if (outcome !== 'unchanged') this.#markedMs = beganMs
      if (this.error) logger.info('standby receives snapshots again', { volume: nameOf(this.volume) })
      this.error = null
      this.#failures = this.#storeFailures = 0
      this.#scheduleRegular()
      this.#isBusy = false
      if (outcome !== 'unchanged') onStatus()
      onStored(this.volume.id)
    })
  }

  #scheduleRegular(): void {
    const { cutover, standby } = this.volume
    const awaitedId = cutover?.isCommitted ? cutover.id : standby?.pendingCutoverId
    const isAwaited = awaitedId && awaitedId !== this.cutoverId
    const intervalMs = isAwaited || this.#deletions.isFull ? SNAPSHOT_RETRY_MS.min : this.#intervalMs(this.volume)
    this.#schedule(this.#markedMs + intervalMs - this.modules.clock.monotonic())
  }

  /** Requests a snapshot. The home may first send up to `pointsLeft` restore points, each in answer to a request of its own. */
  async #request(purpose: Purpose, pointsLeft = POINTS_PER_SNAPSHOT_MAX): Promise<Outcome> {
    const { clock, copies, snapshotTransport } = this.modules
    const [{ volume }, { sealedBy, kind }] = [this, purpose]
    const { copyId } = volume.standby!
    const newest = copies.snapshots.newest(copyId)
    // A sealed volume does not change, and both copies go on from this snapshot after the move.
    if (newest && newest.sealedBy === volume.move?.copyId) return kind === 'check' ? 'changed' : 'stored'
    const parentId = this.#storeFailures < RECEIVE_FAILURES_MAX ? (newest?.id ?? '') : ''
    const acceptsPoint = parentId !== '' && sealedBy === '' && pointsLeft > 0 && !this.error
    const pointIds = acceptsPoint ? await this.#points.unwantedIds(copyId) : undefined
    const times = { requestedMs: clock.monotonic(), requestedWallMs: clock.now() }
    const keepsOlder = kind !== 'regular' && this.#deletions.accepts(times.requestedMs)
    const members = this.#members()
    const received = { isIncremental: false, bytes: 0, spareBytes: 0 }
    let cutoverId = ''
    let isPoint = false
    const store: SnapshotSink = ({ id, labels, createdMs, ...header }, stream) => {
      const keptIds = Array.isArray(header.pointIds) ? header.pointIds : []
      isPoint = header.point !== undefined
      if (isPoint)
        return this.#points.receive(copyId, { snapshotId: id, point: header.point!, pointIds: keptIds, stream })
      // A standby can ask before the home knows of it. That error must not last as long as the first copy does.
      if (this.error && !newest && !this.#hasBegun) {
        this.error = null
        this.modules.onStatus()
      }
      this.#hasBegun = true
      received.isIncremental = header.isIncremental && parentId !== ''
      cutoverId = String(header.cutoverId ?? '')
      received.spareBytes = Number(header.spareBytes) || 0
      return copies.snapshots.receive(copyId, {
        snapshot: { id, sealedBy: String(header.sealedBy), ...times },
        isIncremental: received.isIncremental,
        sizeBytes: Number(header.sizeBytes),
        record: { name: nameOf(volume), labels, createdMs, ...members, cluster: { ...identityOf(volume), copyId } },
        pointIds: keptIds,
        keepsOlder,
        stream: countBytes(stream, received),
      })
    }
    // Only a new snapshot clears the seal of a move that has ended.
    const mode = kind === 'check' ? 'check' : newest?.sealedBy ? undefined : 'ifChanged'
    const request = { copyId, parentId, sealedBy, pointIds, mode, keepsOlder, keepsHoles: this.#keepsHoles } as const
    const result = await snapshotTransport
      .request(volume, request, store, this.#abort.signal)
      .catch((caught: unknown) => {
        if (CLONE_FAILURE.test(ShoalError.from(caught).message)) this.#keepsHoles = false
        // A point that fails must not keep the present data from the standby.
        if (!isPoint || this.#abort.signal.aborted) throw caught
      })
    if (result) return this.#confirm(result, { kind, parentId, ...times })
    if (isPoint && !acceptsPoint)
      throw conflict('homeFailed', 'the home has sent a restore point in place of a snapshot')
    if (isPoint) return this.#request(purpose, pointsLeft - 1)
    this.cutoverId = cutoverId
    this.#keepsHoles ||= !received.isIncremental
    const [parentMs, { requestedMs }] = [received.isIncremental ? (newest?.requestedMs ?? null) : null, times]
    const durationMs = clock.monotonic() - requestedMs
    this.#transfer = parentMs === null ? null : { ...received, sinceParentMs: requestedMs - parentMs, durationMs }
    if (keepsOlder) this.#deletions.add(this.#transfer)
    else this.#deletions.clear(clock.monotonic())
    return 'stored'
  }

  /** Handles an answer without a snapshot. Write barriers cause no write to disk, except in place of a regular request. */
  async #confirm(
    result: CheckResult,
    {
      kind,
      parentId,
      ...times
    }: Pick<Purpose, 'kind'> & { parentId: string; requestedMs: number; requestedWallMs: number },
  ): Promise<Outcome> {
    if (result.isUnchanged !== true) {
      if (kind === 'check') return 'changed'
      throw conflict('homeFailed', 'the home has sent no snapshot')
    }
    this.#transfer = null
    const isDue = times.requestedMs >= this.#markedMs + this.#intervalMs(this.volume)
    const isDurable = kind === 'regular' || isDue || this.error !== null
    await this.modules.copies.snapshots.confirm(this.volume.standby!.copyId, parentId, {
      ...times,
      isDurable,
      sizeBytes: Number(result.sizeBytes),
      pointIds: Array.isArray(result.pointIds) ? result.pointIds : [],
      record: this.#members(),
    })
    if (kind === 'regular') this.#deletions.clear(this.modules.clock.monotonic())
    return isDurable ? 'marked' : 'unchanged'
  }

  /** Returns that part of the copy's record. */
  #members(): Pick<IncomingSnapshot['record'], 'members'> {
    const { clock, state } = this.modules
    if (!isGroup(this.volume)) return {}
    const members = Object.entries(state.membersOf(this.volume))
    return { members: Object.fromEntries(members.map(([name, labels]) => [name, { labels, createdMs: clock.now() }])) }
  }

  #intervalMs({ spec, move }: Volume): number {
    // In a move, the task is stopped for the last transfer, so that has to be short.
    const transfer = move ? null : this.#transfer
    // A standby outlasts its label while the home is down.
    return nextIntervalMs(spec?.annotations?.labels ?? {}, transfer) || SNAPSHOT_RETRY_MS.max
  }

  #retryAfter(error: ShoalError): void {
    if (error.code !== this.error?.code)
      this.modules.logger.warn('failed to receive a snapshot, retrying', {
        volume: nameOf(this.volume),
        error: error.message,
      })
    this.error = error
    if (['receiveFailed', 'programFailed', 'layerTool'].includes(error.code)) this.#storeFailures++
    // Without space for a second file, only the present one can catch up.
    if (error.code === 'noSpace') this.#storeFailures = 0
    const maxMs = isKind(error, 'unavailable') ? RETRY_MS : SNAPSHOT_RETRY_MS.max
    this.#schedule(Math.min(maxMs, SNAPSHOT_RETRY_MS.min * 2 ** this.#failures++))
  }

  #schedule(delayMs: number, kind: Purpose['kind'] = 'regular'): void {
    this.#timer?.cancel()
    if (this.#abort.signal.aborted) return
    this.#timer = this.modules.clock.after(Math.max(0, delayMs), () => this.#start(kind))
  }
}

const appliedRestoreId = ({ pointRestore }: Volume): string => (pointRestore?.isApplied ? pointRestore.id : '')

async function* countBytes(stream: AsyncIterable<Uint8Array>, counter: { bytes: number }): AsyncIterable<Uint8Array> {
  for await (const chunk of stream) {
    counter.bytes += chunk.length
    yield chunk
  }
}
