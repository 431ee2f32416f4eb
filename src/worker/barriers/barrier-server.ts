import type { BarrierReport, Volume } from '#proto'
import { type Clock, newObjectId, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { LEASE_MS } from '../../common/rules/volume-failover.js'
import type { VolumeCopies } from '../../runtime/index.js'
import type { SnapshotRequests } from '../volumes/index.js'
import { nameOf, type VolumeState } from '../volumes/volume-state.js'
import type { BarrierCall, BarrierReply, BarrierTransport, Renewal } from './contract.js'
import { BarrierLedger } from './ledger.js'
import { LEASE_STATUS_AGE_MAX_MS, TICK_MS, WAIT_MAX_MS, WAIVE_AFTER_MS } from './options.js'
import { type Barrier, forbidsWaivers, isStored, mayWaive } from './rules.js'

export interface BarrierServerModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly state: VolumeState
  readonly copies: Pick<VolumeCopies, 'snapshots'>
  /** Null if the lease has no grant of that epoch. */
  readonly renewalOf: (leaseId: string, epoch: number) => Renewal | null
  /** Has the state of the leases read again soon. */
  readonly refreshLeases: () => void
}

/** The barriers of a volume whose standby is on this node, for one epoch and one set of gateways. */
interface Entry {
  readonly key: string
  readonly ledger: BarrierLedger
  readonly waiting: Set<Barrier & { readonly reply: (reply: BarrierReply) => void }>
}

const UNKNOWN: BarrierReply = { type: 'unknown' }

/** Answers the calls of gateways, as a volume's standby or as its home. */
export class BarrierServer {
  /** By volume id. */
  readonly #entries = new Map<string, Entry>()
  #snapshots: SnapshotRequests | null = null
  #timer: Timer | null = null

  constructor(private readonly modules: BarrierServerModules) {
    // An entry must not outlast a change of its volume, even if the next one reverts it.
    modules.state.changed.on(() => {
      for (const volumeId of [...this.#entries.keys()]) this.#entryOf(volumeId)
    })
  }

  /** Begins to answer calls. */
  serve(transport: BarrierTransport, snapshots: SnapshotRequests): void {
    this.#snapshots = snapshots
    transport.serve(async (call, callerId) => this.#handle(call, callerId))
    snapshots.onStored((volumeId) => {
      const [volume, entry] = [this.modules.state.volumes.get(volumeId), this.#entries.get(volumeId)]
      if (volume) entry?.ledger.snapshotStored(this.#snapshotMs(volume), this.modules.clock.monotonic())
      this.#settle(volumeId)
    })
  }

  /** Null unless this node is the standby of a volume that has barriers. */
  report(volume: Volume): BarrierReport | null {
    return this.#entryOf(volume.id)?.ledger.report(this.#snapshotMs(volume), this.modules.clock.monotonic()) ?? null
  }

  /** Whether a failover loses no acknowledged write. `grantedMs` is no earlier than the last grant, which has expired. */
  isLossless(volume: Volume, grantedMs: number): boolean {
    const facts = { homeId: volume.home, grantedMs, snapshotMs: this.#snapshotMs(volume) }
    // In a cutover, the home sends a restore point instead of the present data.
    return volume.cutover === null && (this.#entryOf(volume.id)?.ledger.isLossless(facts) ?? false)
  }

  #handle(call: BarrierCall, callerId: string): BarrierReply | Promise<BarrierReply> {
    const { clock, state, renewalOf, refreshLeases } = this.modules
    const [volume, nowMs] = [state.volumes.get(call.volumeId), clock.monotonic()]
    if (volume && volume.failoverEpoch > call.epoch)
      return (volume.lastFailover?.generation ?? 0) < call.generation ? { type: 'disarmed' } : UNKNOWN
    if (call.type === 'renewal') {
      const renewal = renewalOf(call.leaseId, call.epoch)
      if (renewal && nowMs - renewal.readMs > TICK_MS / 2) refreshLeases()
      return renewal ? { type: 'renewal', ageMs: nowMs - renewal.renewedMs } : UNKNOWN
    }
    const entry = volume?.failoverEpoch === call.epoch ? this.#entryOf(call.volumeId) : null
    if (!entry?.ledger.gatewayIds.includes(callerId)) return UNKNOWN
    if (call.type === 'barrier')
      return new Promise((reply) => {
        entry.waiting.add({ receivedMs: nowMs, beganMs: nowMs - (Number(call.waitedMs) || 0), reply })
        this.#settle(call.volumeId)
      })
    const renewal = renewalOf(volume!.lease!.id, call.epoch)
    if (!renewal || nowMs - renewal.readMs > LEASE_STATUS_AGE_MAX_MS) return UNKNOWN
    const heartbeat = { term: String(call.term), echo: String(call.echo), coversStreams: call.coversStreams === true }
    const stamp = entry.ledger.heartbeat(callerId, heartbeat, nowMs)
    this.#settle(call.volumeId)
    return { type: 'heartbeat', stamp, hasLease: nowMs - renewal.renewedMs < LEASE_MS }
  }

  /** Answers the barriers that need not wait any longer, and requests a snapshot for the others. */
  #settle(volumeId: string): void {
    const { clock, logger, state, renewalOf, refreshLeases } = this.modules
    const entry = this.#entryOf(volumeId)
    if (!entry) return
    const { ledger, waiting } = entry
    const volume = state.volumes.get(volumeId)!
    const [snapshotMs, nowMs] = [this.#snapshotMs(volume), clock.monotonic()]
    const renewedMs = renewalOf(volume.lease!.id, volume.failoverEpoch)?.renewedMs ?? Number.NEGATIVE_INFINITY
    const lacking = [...waiting].filter((barrier) => !isStored(barrier, snapshotMs))
    if (!ledger.isWaived && lacking.some((barrier) => mayWaive(barrier, renewedMs, nowMs))) {
      logger.warn('standby is too slow, writes no longer wait for it', { volume: nameOf(volume) })
      ledger.waive(nowMs)
    }
    for (const barrier of waiting) {
      if (isStored(barrier, snapshotMs)) barrier.reply({ type: 'stored' })
      else if (ledger.isWaived && !forbidsWaivers(volume)) barrier.reply({ type: 'waived' })
      else if (nowMs - barrier.receivedMs > WAIT_MAX_MS) barrier.reply(UNKNOWN)
      else continue
      waiting.delete(barrier)
    }
    if (waiting.size > 0 || ledger.needsSnapshot(snapshotMs, nowMs)) this.#snapshots?.request(volume)
    if (waiting.size === 0) return
    this.#timer ??= clock.after(TICK_MS, () => {
      this.#timer = null
      const all = [...this.#entries.values()].flatMap((other) => [...other.waiting])
      if (all.some(({ beganMs }) => clock.monotonic() - beganMs >= WAIVE_AFTER_MS)) refreshLeases()
      this.settleAll()
    })
  }

  /** Call it whenever the state of the leases was read. */
  settleAll(): void {
    for (const volumeId of [...this.#entries.keys()]) this.#settle(volumeId)
  }

  /** Returns the volume's entry, which it creates, replaces or removes as the volume requires. */
  #entryOf(volumeId: string): Entry | null {
    const { clock, state } = this.modules
    const volume = state.volumes.get(volumeId)
    const gatewayIds = volume?.isArmed && volume.standby?.nodeId === state.nodeId() ? volume.lease?.gatewayIds : null
    const key = gatewayIds?.length ? `${volume!.lease!.id} ${volume!.failoverEpoch} ${gatewayIds}` : null
    const known = this.#entries.get(volumeId)
    if (known?.key === key) return known
    for (const { reply } of known?.waiting ?? []) reply(UNKNOWN)
    this.#entries.delete(volumeId)
    if (key === null) return null
    const ledger = new BarrierLedger(newObjectId(), gatewayIds!, clock.monotonic())
    const entry: Entry = { key, ledger, waiting: new Set() }
    this.#entries.set(volumeId, entry)
    return entry
  }

  #snapshotMs({ standby }: Volume): number {
    return this.modules.copies.snapshots.newest(standby?.copyId ?? '')?.requestedMs ?? Number.NEGATIVE_INFINITY
  }
}
