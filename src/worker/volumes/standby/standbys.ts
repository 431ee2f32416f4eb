import { VolumeState as CreationState, StandbyStatus, type Volume } from '#proto'
import {
  Emitter,
  failoverMaxLossMs,
  standbyAgeMaxMs,
  standbyIntervalMs,
  type Timer,
  unavailable,
  unlessAborted,
} from '../../../common/index.js'
import { expectedRefusal, LACKS_DEPLOY_DATA } from '../../../common/rules/failover-loss.js'
import { ImagePrefetcher, type ImagePrefetcherModules } from '../../images/index.js'
import type { SnapshotRequests } from '../contract.js'
import { IMAGE_CHECKS } from '../options.js'
import { nameOf } from '../volume-state.js'
import { type ReceiverModules, SnapshotReceiver } from './receiver.js'
import { type SenderModules, SnapshotSender } from './sender.js'

/** How often a standby compares its age with `shoal.failover.max-loss`, in ms. */
const AGE_CHECK_MS = 1000
/** It reports a refusal this much earlier, in ms, so that the managers have stored it by the time it applies. */
const REPORT_LEAD_MS = 3000

/** How long ago a standby on this node requested its newest snapshot. */
export interface StandbyAge {
  readonly name: string
  readonly copyId: string
  readonly ageMs: number
}

/** This node's part in standbys, as the home or as the standby (docs/internals/standby.md). */
export class Standbys implements SnapshotRequests {
  readonly #stored = new Emitter<string>()
  readonly #sender: SnapshotSender
  /** The images that tasks need after a failover. The home may be the only other node that has them. */
  readonly #images: ImagePrefetcher
  /** By copy id. */
  readonly #receivers = new Map<string, SnapshotReceiver>()
  #ageCheck: Timer | null = null

  constructor(private readonly modules: SenderModules & Omit<ReceiverModules, 'onStored'> & ImagePrefetcherModules) {
    this.#sender = new SnapshotSender(modules)
    this.#images = new ImagePrefetcher(IMAGE_CHECKS, modules)
    modules.snapshotTransport.serve((call, signal) => this.#sender.serve(call, signal))
  }

  /** Ends the transfers of all other standbys than those of these volumes. Their copies can then change their state. */
  async retain(volumes: readonly Volume[]): Promise<void> {
    const copyIds = new Set(volumes.flatMap(({ standby }) => standby?.copyId ?? []))
    const nodeId = this.modules.state.nodeId()
    this.#images.keep(volumes.flatMap(({ standby }) => (standby?.nodeId === nodeId ? standby.images : [])))
    for (const [copyId, receiver] of [...this.#receivers])
      if (!copyIds.has(copyId) && this.#receivers.delete(copyId)) {
        await receiver.stop()
        await this.modules.copies.snapshots.cancelReads(copyId)
      }
    if (this.#receivers.size === 0) {
      this.#ageCheck?.cancel()
      this.#ageCheck = null
    }
    await this.#sender.retain(copyIds)
  }

  /** Starts to receive, if this node is the volume's standby and that is due. */
  ensure(volume: Volume): void {
    const { copies, state } = this.modules
    const { standby } = volume
    this.#listenFor(volume)
    if (standby?.nodeId !== state.nodeId() || volume.state !== CreationState.VOLUME_CREATED) return
    const known = this.#receivers.get(standby.copyId)
    known?.update(volume)
    // A former home's copy is first retired, or becomes the standby copy.
    if (!known && copies.get(nameOf(volume))?.cluster?.volumeId !== volume.id)
      this.#receivers.set(
        standby.copyId,
        new SnapshotReceiver(volume, { ...this.modules, onStored: (id) => this.#stored.emit(id) }),
      )
    this.#ageCheck ??= this.#checkAges()
  }

  /** Call it whenever the volumes were measured. Never rejects. */
  poll(): Promise<void> {
    for (const volume of this.modules.state.volumes.values()) this.#listenFor(volume)
    return this.#sender.dropSnapshots()
  }

  /** Gets a snapshot now, for a move. With `sealedBy`, the home first seals the volume. */
  async sync({ standby }: Volume, sealedBy = ''): Promise<void> {
    const receiver = this.#receivers.get(standby?.copyId ?? '')
    await receiver?.sync(sealedBy)
    if (!receiver || (sealedBy !== '' && this.modules.copies.snapshots.newest(standby!.copyId)?.sealedBy !== sealedBy))
      throw unavailable('standbyUnavailable', 'the standby has not received the last changes')
  }

  /** Gets a snapshot now, and calls `read` with its directory. @throws if the standby does not work, or is low on space */
  async read(
    volume: Volume,
    read: (root: string, signal: AbortSignal) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { snapshots } = this.modules.copies
    const { copyId } = volume.standby!
    const isWorking = (): boolean => this.#receivers.get(copyId)?.error === null && snapshots.newest(copyId) !== null
    if (isWorking()) await unlessAborted(this.sync(volume), signal)
    if (!isWorking()) throw unavailable('standbyUnavailable', 'the standby has no current snapshot')
    await snapshots.read(copyId, read)
  }

  request({ standby }: Volume): void {
    this.#receivers.get(standby?.copyId ?? '')?.requestSoon()
  }

  onStored(listener: (volumeId: string) => void): void {
    this.#stored.on(listener)
  }

  ages(): StandbyAge[] {
    const { clock, copies } = this.modules
    return [...copies.inactive()].flatMap(({ id, record }) => {
      const newest = copies.snapshots.newest(id)
      if (newest === null) return []
      const { requestedMs, requestedWallMs } = newest
      const sinceStartMs = clock.monotonic()
      const ageMs =
        requestedMs === null ? Math.max(sinceStartMs, clock.now() - requestedWallMs) : sinceStartMs - requestedMs
      return { name: record.name, copyId: id, ageMs: Math.max(0, Math.ceil(ageMs)) }
    })
  }

  statuses(): StandbyStatus[] {
    const { copies, state } = this.modules
    const ages = new Map(this.ages().map(({ copyId, ageMs }) => [copyId, ageMs]))
    return [...new Set([...ages.keys(), ...this.#receivers.keys()])].sort().map((copyId) => {
      const volume = [...state.volumes.values()].find(({ standby }) => standby?.copyId === copyId)
      const error = this.#receivers.get(copyId)?.error
      return StandbyStatus.create({
        copyId,
        hasSnapshot: ages.has(copyId),
        isBehind: (ages.get(copyId) ?? 0) > standbyAgeMaxMs(volume?.spec?.annotations?.labels),
        error: error?.message ?? '',
        isHomeError: error?.code === 'homeFailed',
        sealedBy: copies.snapshots.newest(copyId)?.sealedBy ?? '',
        cutoverId: this.#receivers.get(copyId)?.cutoverId ?? '',
        failoverRefusal: volume ? this.#failoverRefusal(volume) : null,
        reserveError: copies.snapshots.reserveError(copyId),
        imageError: this.#images.errorOf(volume?.standby?.images ?? []),
      })
    })
  }

  /** Null if the question does not arise. */
  #failoverRefusal({ spec, standby }: Volume): string | null {
    const { clock, copies } = this.modules
    const [limitMs, newest] = [
      failoverMaxLossMs(spec?.annotations?.labels),
      copies.snapshots.newest(standby?.copyId ?? ''),
    ]
    if (limitMs === 0 || newest === null) return null
    const pendingId = standby!.pendingCutoverId
    if (pendingId && pendingId !== this.#receivers.get(standby!.copyId)?.cutoverId) return LACKS_DEPLOY_DATA
    const { requestedMs } = newest
    return expectedRefusal(requestedMs === null ? null : clock.monotonic() - requestedMs + REPORT_LEAD_MS, limitMs)
  }

  /** A transfer that hangs causes no other report. */
  #checkAges(): Timer {
    const { clock, state, onStatus } = this.modules
    let last = ''
    return clock.every(AGE_CHECK_MS, () => {
      const refusals = JSON.stringify([...state.volumes.values()].map((volume) => this.#failoverRefusal(volume)))
      if (refusals !== last) onStatus()
      last = refusals
    })
  }

  /** A home listens already before a standby is chosen, or its first copy could go through the managers. A standby listens for gateways. */
  #listenFor({ home, spec, standby, lease }: Volume): void {
    const nodeId = this.modules.state.nodeId()
    if (
      home === nodeId
        ? standbyIntervalMs(spec?.annotations?.labels)
        : standby?.nodeId === nodeId && lease?.gatewayIds.length
    )
      this.modules.snapshotTransport.listen()
  }
}
